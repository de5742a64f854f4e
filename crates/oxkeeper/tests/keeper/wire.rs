//! Keeper's requests for the raw client. They are encoded here, so that they share no mistake with
//! the server.

use oxkeeper_launcher::wire::{self, Client};
use oxkeeper_proto::jute::{Reader, Writer, read_stat};
use oxkeeper_types::{ErrorCode, Stat, Zxid};

pub(crate) use oxkeeper_launcher::wire::int;

pub(crate) const FLAGS: &str = "/keeper/feature_flags";
pub(crate) const ALL: u8 = 0;
pub(crate) const PERSISTENT: u8 = 1;
pub(crate) const EPHEMERAL: u8 = 2;
pub(crate) const MULTI: i32 = 14;
pub(crate) const MULTI_READ: i32 = 22;

/// Matches every stat.
pub(crate) const ANY: Stat = Stat {
    czxid: Zxid(-1),
    mzxid: Zxid(-1),
    ctime: -1,
    mtime: -1,
    version: -1,
    cversion: -1,
    aversion: -1,
    ephemeral_owner: -1,
    data_length: -1,
    num_children: -1,
    pzxid: Zxid(-1),
};

/// A request's type and body.
pub(crate) type Op = (i32, Vec<u8>);

pub(crate) fn sized(bytes: impl AsRef<[u8]>) -> Vec<u8> {
    wire::frame(bytes.as_ref())
}

pub(crate) fn stat_bytes(stat: &Stat) -> Vec<u8> {
    let mut bytes = Vec::new();
    Writer::new(&mut bytes).stat(stat);
    bytes
}

pub(crate) fn op(code: i32, path: &str, rest: &[u8]) -> Op {
    (code, [&sized(path), rest].concat())
}

/// A create of type `code` that grants everyone `perms`.
pub(crate) fn create_as(code: i32, path: &str, data: &[u8], perms: i32, flags: i32) -> Op {
    op(
        code,
        path,
        &[sized(data), wire::world_acl(perms), int(flags)].concat(),
    )
}

pub(crate) fn create(path: &str, data: &[u8], flags: i32) -> Op {
    create_as(1, path, data, 31, flags)
}

pub(crate) fn create_if_not_exists(path: &str, data: &[u8], flags: i32) -> Op {
    create_as(502, path, data, 31, flags)
}

pub(crate) fn get(path: &str) -> Op {
    op(4, path, &[0])
}

pub(crate) fn check_not_exists(path: &str, version: i32) -> Op {
    op(501, path, &int(version))
}

pub(crate) fn check_stat(path: &str, version: i32, stat: Stat) -> Op {
    op(504, path, &[int(version), stat_bytes(&stat)].concat())
}

pub(crate) fn part(code: i32, error: i32, body: &[u8]) -> Vec<u8> {
    [&int(code), &[0][..], &int(error), body].concat()
}

pub(crate) fn parts(parts: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
    parts
        .into_iter()
        .chain([int(-1), vec![1], int(-1)])
        .collect::<Vec<_>>()
        .concat()
}

pub(crate) fn multi(code: i32, ops: impl IntoIterator<Item = Op>) -> Op {
    (
        code,
        parts(ops.into_iter().map(|(code, body)| part(code, -1, &body))),
    )
}

/// The results of a failed multi.
pub(crate) fn failure(codes: &[ErrorCode]) -> Vec<u8> {
    parts(
        codes
            .iter()
            .map(|code| part(-1, code.number(), &int(code.number()))),
    )
}

#[derive(Debug)]
pub(crate) struct Reply {
    pub xid: i32,
    pub zxid: Zxid,
    pub error: ErrorCode,
    pub body: Vec<u8>,
}

pub(crate) struct Wire {
    pub raw: Client,
}

impl Wire {
    pub(crate) fn plain(port: u16) -> Wire {
        Wire {
            raw: Client::resume(wire::dial(port), 600_000, 0, &[0; 16]),
        }
    }

    /// A connection that has read the flags, which must be these.
    pub(crate) fn keeper(port: u16, flags: [u8; 2]) -> Wire {
        let mut wire = Wire::plain(port);
        assert_eq!(wire.ok(get(FLAGS))[..6], sized(flags));
        wire
    }

    /// Sends the requests at once. Their xids count from 1.
    pub(crate) fn send(&mut self, ops: impl IntoIterator<Item = Op>) {
        let frames = ops
            .into_iter()
            .zip(1..)
            .map(|((code, body), xid)| wire::request(xid, code, &body));
        self.raw.send(&frames.collect::<Vec<_>>().concat());
    }

    pub(crate) fn receive(&mut self) -> Reply {
        let wire::Reply {
            xid,
            zxid,
            error,
            body,
        } = self.raw.receive();
        Reply {
            xid,
            zxid: Zxid(zxid),
            error: ErrorCode::from_number(error).unwrap(),
            body,
        }
    }

    pub(crate) fn call(&mut self, op: Op) -> Reply {
        self.send([op]);
        self.receive()
    }

    #[track_caller]
    pub(crate) fn ok(&mut self, op: Op) -> Vec<u8> {
        let reply = self.call(op);
        assert_eq!((reply.xid, reply.error), (1, ErrorCode::Ok));
        reply.body
    }

    /// The code of a response without a body.
    #[track_caller]
    pub(crate) fn status(&mut self, op: Op) -> ErrorCode {
        let reply = self.call(op);
        assert_eq!((reply.xid, &reply.body[..]), (1, &[][..]));
        reply.error
    }

    pub(crate) fn stat(&mut self, path: &str) -> Stat {
        read_stat(&mut Reader::unbounded(&self.ok(op(3, path, &[0])))).unwrap()
    }

    pub(crate) fn is_closed(&mut self) -> bool {
        wire::is_closed(&mut self.raw.socket)
    }
}
