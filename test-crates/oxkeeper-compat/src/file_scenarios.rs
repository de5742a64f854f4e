//! Scenarios for data directories written by particular releases. Each script runs against a server
//! that is then killed. Oxkeeper and the ZooKeeper release that it matches must both start on the
//! files and show the same tree.

use crate::Failure;
use crate::dump;
use crate::files::{Directories, open};
use crate::requests::{AclArg, Data, Part, Request};
use crate::servers::{Server, ServerConfig, ServerKind};
use crate::wire::{Connection, Received};
use oxkeeper_launcher::wire::connect_request;
use oxkeeper_proto::client::ReplyHeader;
use oxkeeper_proto::jute::{Reader, Writer};
use oxkeeper_storage::log::{LogFileReader, Next, format, reader::Opened};
use oxkeeper_storage::names::{list_logs, list_snapshots};
use oxkeeper_storage::snapshot::{SnapshotOptions, write_frozen};
use oxkeeper_storage::{Dirs, Disk, RealDisk, RecoverOptions, recover};
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::{Acl, Id, OpCode, Perms, SessionId, Xid, Zxid};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

/// The snapshot from which a hundred creates cross the end of the 32-bit counter.
const BEFORE_THE_END: Zxid = Zxid(0xffff_ffd0);

/// The server that writes the files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum WrittenBy {
    Release(&'static str),
    Candidate,
}

pub struct Scenario {
    pub name: &'static str,
    pub reason: &'static str,
    pub writers: &'static [WrittenBy],
    /// Extra zoo.cfg lines for all servers.
    extra: &'static [&'static str],
    /// Changes to the directory before the script, and (`after`) to the files after it.
    before: fn(&Path) -> ScriptResult,
    script: fn(&mut Runner) -> ScriptResult,
    after: fn(&Path) -> ScriptResult,
    /// Additional releases that must read the files.
    readers: &'static [&'static str],
}

type ScriptResult = Result<(), Failure>;

const OLD_RELEASES: &[WrittenBy] = &[
    WrittenBy::Release("3.4.14"),
    WrittenBy::Release("3.5.10"),
    WrittenBy::Release("3.6.4"),
    WrittenBy::Release("3.7.2"),
    WrittenBy::Release("3.8.4"),
    WrittenBy::Release("3.9.6"),
];

const NOTHING: fn(&Path) -> ScriptResult = |_| Ok(());

pub const ALL: &[Scenario] = &[
    Scenario {
        name: "refused_writes_that_the_server_cannot_read",
        reason: "3.9 logs them under the zxid before, also as the first of a file",
        writers: OLD_RELEASES,
        // A 3.4 server that stops early has no snapshot yet.
        extra: &["snapshot.trust.empty=true"],
        before: NOTHING,
        script: unreadable_writes,
        after: NOTHING,
        readers: &[],
    },
    Scenario {
        name: "a_hundred_creates_across_the_end_of_the_counter",
        reason: "a standalone server's counter overflows into the epoch",
        writers: &[
            WrittenBy::Release("3.4.14"),
            WrittenBy::Release("3.9.6"),
            WrittenBy::Candidate,
        ],
        extra: &[],
        before: snapshot_before_the_end,
        script: hundred_creates,
        after: NOTHING,
        readers: &[],
    },
    Scenario {
        name: "every_kind_of_write",
        reason: "each release has its own records",
        // A 3.4 server that stops early has no snapshot yet; a later scenario covers that.
        writers: &[
            WrittenBy::Release("3.5.10"),
            WrittenBy::Release("3.6.4"),
            WrittenBy::Release("3.7.2"),
            WrittenBy::Release("3.8.4"),
            WrittenBy::Release("3.9.6"),
        ],
        extra: &[],
        before: NOTHING,
        script: every_write,
        after: NOTHING,
        readers: &[],
    },
    Scenario {
        name: "every_kind_of_write_without_digests_and_paths_of_closed_sessions",
        reason: "switches of 3.6 and later leave out what they log",
        writers: &[WrittenBy::Release("3.6.4"), WrittenBy::Release("3.9.6")],
        extra: &[
            "digest.enabled=false",
            "closeSessionTxn.enabled=false",
            "serializeLastProcessedZxid.enabled=false",
        ],
        before: NOTHING,
        script: every_write,
        after: NOTHING,
        readers: &[],
    },
    Scenario {
        name: "nodes_with_a_time_to_live_as_3_5_3_marked_them",
        reason: "the TTL is encoded in the node's owner",
        writers: &[WrittenBy::Release("3.5.10"), WrittenBy::Release("3.9.6")],
        extra: &["emulate353TTLNodes=true"],
        before: NOTHING,
        script: every_write,
        after: NOTHING,
        readers: &[],
    },
    Scenario {
        name: "a_log_without_its_snapshot",
        reason: "servers of 3.4 have none before their first",
        writers: &[WrittenBy::Release("3.4.14"), WrittenBy::Release("3.9.6")],
        extra: &["snapshot.trust.empty=true"],
        before: NOTHING,
        script: every_write,
        after: remove_snapshots,
        readers: &[],
    },
    Scenario {
        name: "older_releases_read_what_we_leave",
        reason: "they ignore trailing fields",
        writers: &[WrittenBy::Candidate],
        extra: &[],
        before: NOTHING,
        script: every_write,
        after: NOTHING,
        readers: &["3.6.4", "3.8.4"],
    },
    Scenario {
        name: "transactions_that_stand_in_the_log_twice",
        reason: "followers before 3.9 log again what they are sent again",
        writers: &[WrittenBy::Release("3.8.4")],
        extra: &[],
        before: NOTHING,
        script: hundred_creates,
        after: repeat_the_last,
        readers: &[],
    },
];

/// Runs the scenario on `writer`, then compares the trees that `reference` and `candidate` recover.
pub fn run(
    scenario: &Scenario,
    writer: WrittenBy,
    reference: &ServerKind,
    candidate: &ServerKind,
) -> Result<String, Failure> {
    let mut config = ServerConfig::default();
    config
        .extra
        .extend(scenario.extra.iter().map(|line| line.to_string()));
    let (kind, minor) = match writer {
        WrittenBy::Release(version) => {
            let minor = version
                .split('.')
                .nth(1)
                .and_then(|minor| minor.parse().ok());
            (
                ServerKind::parse(&format!("java:{version}")),
                minor.ok_or(Failure(format!("{version} is not a release")))?,
            )
        }
        WrittenBy::Candidate => (candidate.clone(), 9),
    };

    let mut server = Server::start(&kind, &config)?;
    server.stop();
    (scenario.before)(&server.data_dir())?;
    server.restart(&kind, &config)?;

    let mut runner = Runner {
        server,
        kind,
        config,
        minor,
        session: (SessionId(0), vec![0; 16]),
        open: None,
        xid: 0,
    };
    (scenario.script)(&mut runner).map_err(|e| {
        Failure(format!(
            "{e}\n  the server's output: {}",
            runner.server.output()
        ))
    })?;

    let Runner { server, config, .. } = runner;
    let left = server.keep_files();
    let result = (scenario.after)(&left.join("data"));
    let directories = Directories::copied_from(left)?;
    match result.and_then(|()| compare(scenario, &config, &directories, reference, candidate)) {
        Ok(nodes) => Ok(format!("{nodes} nodes")),
        Err(reason) => Err(Failure(format!(
            "{reason}\n  files as the kill left them: {}",
            directories.keep()
        ))),
    }
}

/// Checks that all readers see the same tree, and returns its size.
fn compare(
    scenario: &Scenario,
    config: &ServerConfig,
    directories: &Directories,
    reference: &ServerKind,
    candidate: &ServerKind,
) -> Result<usize, Failure> {
    let read = |kind: &ServerKind, dir: &Path| {
        open(kind, config, dir, &[]).map_err(|lines| Failure(lines.join("\n")))
    };
    let ours = read(candidate, &directories.other)?.tree;

    // Each release opens the files that the previous one left.
    let others = scenario
        .readers
        .iter()
        .map(|version| ServerKind::parse(&format!("java:{version}")));
    for kind in others.chain([reference.clone()]) {
        let theirs = read(&kind, &directories.writer)?.tree;
        let lines = dump::differences((&kind.name(), &theirs), (&candidate.name(), &ours));
        if !lines.is_empty() {
            return Err(Failure(lines.join("\n")));
        }
    }

    Ok(ours.len())
}

/// Runs a script in one session, which it resumes after each disconnect.
struct Runner {
    server: Server,
    kind: ServerKind,
    config: ServerConfig,
    /// The release's minor version.
    minor: u32,
    session: (SessionId, Vec<u8>),
    open: Option<Connection>,
    xid: i32,
}

impl Runner {
    fn connection(&mut self) -> Result<&mut Connection, Failure> {
        if self.open.is_none() {
            let mut connection = Connection::open(self.server.address, TIMEOUT)?;
            let (session, password) = self.session.clone();
            let response = connection
                .handshake(&connect_request(150_000, session.0, &password))
                .ok_or(Failure("no response to the handshake".into()))?;
            self.session = (response.session, response.password.to_vec());
            self.open = Some(connection);
        }

        Ok(self.open.as_mut().expect("opened above"))
    }

    /// The response's error code, or `None` if the server closed the connection.
    fn call(&mut self, request: &Request) -> Result<Option<i32>, Failure> {
        self.xid += 1;
        let xid = Xid(self.xid);
        let connection = self.connection()?;
        connection.send_request(xid, request.number(), &request.body(Zxid(0)));

        match connection.receive() {
            Received::Frame(frame) => match ReplyHeader::read(&mut Reader::unbounded(&frame)) {
                Ok(header) => Ok(Some(header.error)),
                Err(e) => Err(Failure(format!("{request:?} got an invalid response: {e}"))),
            },
            Received::Closed => {
                self.open = None;
                Ok(None)
            }
            Received::Silence => Err(Failure(format!("{request:?} got no response"))),
        }
    }

    fn done(&mut self, request: Request) -> ScriptResult {
        match self.call(&request)? {
            Some(0) => Ok(()),
            other => Err(Failure(format!("{request:?} returned {other:?}"))),
        }
    }

    fn refused(&mut self, request: Request) -> ScriptResult {
        match self.call(&request)? {
            // A multi reports its failure in the body.
            Some(0) if !matches!(request, Request::Multi { .. }) => {
                Err(Failure(format!("{request:?} is not refused")))
            }
            _ => Ok(()),
        }
    }

    /// Kills the server and restarts it on the same files.
    fn restart(&mut self) -> ScriptResult {
        self.open = None;
        self.server
            .restart(&self.kind, &self.config)
            .map_err(Failure::from)
    }
}

fn create(path: &str) -> Request {
    create_as(path, Data::text("x"), open_acl(), 0)
}

fn create_as(path: &str, data: Data, acl: Vec<Acl>, flags: i32) -> Request {
    Request::Create {
        op: OpCode::Create,
        path: path.into(),
        data,
        acl: AclArg(Some(acl)),
        flags,
    }
}

fn set(path: &str, data: Data, version: i32) -> Request {
    Request::SetData {
        path: path.into(),
        data,
        version,
    }
}

/// Writes that are truncated or lack a required field.
fn unreadable(minor: u32) -> Vec<Request> {
    let body = |write: &dyn Fn(&mut Writer)| {
        let mut bytes = Vec::new();
        write(&mut Writer::new(&mut bytes));
        Data(Some(bytes))
    };
    let raw = |op: OpCode, body: Data| Request::Raw {
        op: op.number(),
        body,
    };
    let null_acl = Request::Create {
        op: OpCode::Create,
        path: "/null-acl".into(),
        data: Data::text("x"),
        acl: AclArg(None),
        flags: 0,
    };

    let mut requests = vec![
        Request::Multi {
            op: OpCode::Multi,
            parts: vec![Part::of(null_acl)],
        },
        raw(
            OpCode::SetData,
            body(&|w| {
                w.string("/a");
                w.buffer(Some(b"no version"));
            }),
        ),
        raw(
            OpCode::CreateTtl,
            body(&|w| {
                w.string("/no-ttl");
                w.buffer(None);
                w.acl_list(&open_acl());
                w.int(5);
            }),
        ),
        raw(
            OpCode::Create,
            body(&|w| {
                w.int(-1);
                w.buffer(None);
                w.acl_list(&open_acl());
                w.int(0);
            }),
        ),
        raw(OpCode::Reconfig, Data(Some(Vec::new()))),
    ];

    // Releases before 3.5 have no such operations, and close the connection.
    requests.retain(|request| {
        minor >= 5
            || ![OpCode::CreateTtl, OpCode::Reconfig]
                .map(OpCode::number)
                .contains(&request.number())
    });
    requests
}

fn unreadable_writes(runner: &mut Runner) -> ScriptResult {
    runner.done(create("/a"))?;
    for (n, request) in unreadable(runner.minor).into_iter().enumerate() {
        runner.refused(request)?;
        runner.done(create(&format!("/behind-{n}")))?;
    }

    // Several under one zxid, then as the first transaction after a restart.
    for round in 0..2 {
        unreadable(runner.minor)
            .into_iter()
            .try_for_each(|request| runner.refused(request))?;
        runner.restart()?;
        unreadable(runner.minor)
            .into_iter()
            .take(2)
            .try_for_each(|request| runner.refused(request))?;
        runner.done(create(&format!("/round-{round}")))?;
    }

    Ok(())
}

fn hundred_creates(runner: &mut Runner) -> ScriptResult {
    (0..100).try_for_each(|n| runner.done(create(&format!("/n{n}"))))
}

/// Every operation of the release, alone and in multis, successful and failed, before and after a
/// restart.
fn every_write(runner: &mut Runner) -> ScriptResult {
    for round in 0..2 {
        let top = format!("/top-{round}");
        let below = |name: &str| format!("{top}/{name}");
        let digest = |user: &str| Acl::new(Perms(31), Id::new("digest", user));
        let mut odd = vec![
            digest("u\u{1f600}:x"),
            digest("u:x"),
            Acl::new(Perms(0), Id::new("ip", "10.0.0.1")),
            Acl::new(Perms(0x7fff_ffff), Id::new("world", "anyone")),
        ];
        if runner.minor >= 5 {
            odd.push(Acl::new(Perms(1), Id::new("ip", "10.0.0.0/8")));
        }

        runner.done(create(&top))?;
        runner.done(create_as(&below("null"), Data(None), open_acl(), 0))?;
        runner.done(create_as(
            &below("odd\u{e9}\u{4e2d}"),
            Data::text(""),
            odd.clone(),
            0,
        ))?;
        runner.done(create_as(&below("ephemeral"), Data(None), open_acl(), 1))?;
        (0..3).try_for_each(|_| {
            runner.done(create_as(&below("s-"), Data::text("s"), open_acl(), 2))
        })?;
        runner.done(create_as(&below("es-"), Data::text("s"), open_acl(), 3))?;

        if runner.minor >= 5 {
            let op = OpCode::CreateContainer;
            let acl = AclArg(Some(open_acl()));
            let data = Data::text("c");
            let flags = 4;
            runner.done(Request::Create {
                op,
                path: below("container"),
                data: data.clone(),
                acl: acl.clone(),
                flags,
            })?;
            let op = OpCode::Create2;
            runner.done(Request::Create {
                op,
                path: below("two"),
                data: data.clone(),
                acl: acl.clone(),
                flags: 0,
            })?;
            runner.done(Request::CreateTtl {
                path: below("ttl"),
                data,
                acl,
                flags: 5,
                ttl_ms: 3_600_000,
            })?;
        }

        runner.done(set(&below("null"), Data::text("now some"), 0))?;
        runner.done(set(&below("null"), Data(None), 1))?;
        runner.refused(set(&below("null"), Data::text("late"), 1))?;
        runner.done(Request::SetAcl {
            path: below("null"),
            acl: AclArg(Some(odd)),
            version: -1,
        })?;

        runner.done(create(&below("gone")))?;
        runner.done(Request::Delete {
            path: below("gone"),
            version: -1,
        })?;
        runner.refused(Request::Delete {
            path: top.clone(),
            version: -1,
        })?;

        let check = |version| {
            Part::of(Request::Check {
                path: top.clone(),
                version,
            })
        };
        for (name, version) in [("good", 0), ("bad", 9)] {
            let path = below(name);
            let node = Part::of(create(&path));
            let change = Part::of(set(&path, Data::text("changed"), 0));
            let delete = Part::of(Request::Delete {
                path: below("s-0000000003"),
                version: -1,
            });
            // A multi's header has error code 0 even if a part fails.
            let parts = vec![node, check(version), change, delete];
            runner.call(&Request::Multi {
                op: OpCode::Multi,
                parts,
            })?;
        }
        runner.call(&Request::Multi {
            op: OpCode::Multi,
            parts: Vec::new(),
        })?;

        if round == 0 {
            runner.done(Request::Bare {
                op: OpCode::CloseSession,
            })?;
            runner.open = None;
            runner.session = (SessionId(0), vec![0; 16]);
            runner.done(create("/between"))?;
            runner.restart()?;
        }
    }

    Ok(())
}

fn dirs(data: &Path) -> Dirs {
    Dirs::new(data, None)
}

/// Replaces the files with a snapshot of an empty tree at a high zxid.
fn snapshot_before_the_end(data: &Path) -> ScriptResult {
    let dirs = dirs(data);
    std::fs::remove_dir_all(&dirs.snapshots)?;
    let mut tree = recover(Arc::new(RealDisk), &dirs, &RecoverOptions::default())?.tree;
    remove_snapshots(data)?;
    tree.set_last_processed(BEFORE_THE_END);

    // As 3.4 wrote them.
    let options = SnapshotOptions {
        digest: false,
        last_processed: false,
        ..Default::default()
    };
    write_frozen(Arc::new(RealDisk), &dirs, &mut tree, &options)?;
    Ok(())
}

fn remove_snapshots(data: &Path) -> ScriptResult {
    let snapshots = list_snapshots(&RealDisk, &dirs(data).snapshots)?;
    snapshots
        .iter()
        .try_for_each(|snapshot| std::fs::remove_file(&snapshot.path))
        .map_err(Failure::from)
}

/// Appends the last ten transactions to the log a second time.
fn repeat_the_last(data: &Path) -> ScriptResult {
    let logs = list_logs(&RealDisk, &dirs(data).logs)?;
    let log = &logs
        .last()
        .ok_or(Failure("the server has left no log".into()))?
        .path;
    let Opened::Log(mut reader) = LogFileReader::open(&RealDisk, log)? else {
        return Err(Failure(format!("{} has no header", log.display())));
    };

    let mut records = Vec::new();
    let end = loop {
        match reader.read_next()? {
            Next::Record(record) => records.push(record.body),
            Next::Stop(stop) => break stop.offset(),
        }
    };

    let mut again = Vec::new();
    records
        .iter()
        .rev()
        .take(10)
        .rev()
        .for_each(|body| format::write_record(&mut again, body));
    RealDisk
        .open(log)
        .and_then(|file| file.write_at(end, &again))
        .map_err(Failure::from)
}
