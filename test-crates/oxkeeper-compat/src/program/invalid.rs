//! Generates invalid input: malformed requests, unknown operations and bad frames.

use super::Generator;
use crate::malformed;
use crate::requests::{AclArg, Data, Part, Request};
use crate::step::Step;
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::{OpCode, Zxid, path};

impl Generator {
    /// Malformed requests and unknown operations.
    pub(super) fn malformed(&mut self, slot: usize) -> Request {
        let path = self.bias.path(&mut self.rng);
        if self.rng.chance(15) {
            self.open[slot] = None;
            return match self.rng.index(3) {
                0 => Request::Check { path, version: -1 },
                1 => Request::Raw {
                    op: *self.rng.pick(&[-2, 0, 10, 23, 50, 99, 108, 1000, i32::MAX]),
                    body: Data(None),
                },
                _ => Request::Raw {
                    op: -1,
                    body: Data(None),
                },
            };
        }

        if self.rng.chance(10) {
            // These get no response: the connection is closed.
            self.open[slot] = None;
            let op = *self.rng.pick(&[OpCode::Auth, OpCode::Sasl]);
            let body = [
                &b""[..],
                &[0, 0],
                &[0xff, 0xff, 0xff, 0xfe],
                &[0x7f, 0xff, 0xff, 0xff, b'/'],
            ];
            return Request::Raw {
                op: op.number(),
                body: Data(Some(self.rng.pick(&body).to_vec())),
            };
        }

        self.with_malformed_body()
    }

    /// A request with a malformed body that still gets a response.
    pub(super) fn with_malformed_body(&mut self) -> Request {
        use OpCode::*;
        let op = *self.rng.pick(&[
            Create,
            Create2,
            CreateContainer,
            CreateTtl,
            Delete,
            SetData,
            SetAcl,
            Reconfig,
            Multi,
            Exists,
            GetData,
            GetAcl,
            GetChildren,
            GetChildren2,
            GetEphemerals,
            GetAllChildrenNumber,
            CheckWatches,
            RemoveWatches,
            AddWatch,
            MultiRead,
            Sync,
            SetWatches,
            SetWatches2,
        ]);

        let proper = self.proper(op).body(Zxid(0));
        Request::Raw {
            op: op.number(),
            body: malformed::body(op, proper, &mut self.rng),
        }
    }

    /// A request of this operation as a client would send it.
    fn proper(&mut self, op: OpCode) -> Request {
        let bias = &self.bias;
        let rng = &mut self.rng;
        let path = bias.path(rng);
        let acl = || AclArg(Some(open_acl()));
        let data = if path.starts_with(path::QUOTA) {
            bias.data(&path, rng)
        } else {
            Data::text("x")
        };

        match op {
            OpCode::Create | OpCode::Create2 => Request::Create {
                op,
                path,
                data,
                acl: acl(),
                flags: *rng.pick(&[0, 0, 1, 2, 5, 77]),
            },
            OpCode::CreateContainer => Request::Create {
                op,
                path,
                data,
                acl: acl(),
                flags: 4,
            },
            OpCode::CreateTtl => {
                let flags = *rng.pick(&[5, 5, 6, 0, 77]);
                Request::CreateTtl {
                    path,
                    data,
                    acl: acl(),
                    flags,
                    ttl_ms: *rng.pick(&[3_600_000, 0]),
                }
            }
            OpCode::Delete => Request::Delete { path, version: -1 },
            OpCode::SetData => Request::SetData {
                path,
                data,
                version: -1,
            },
            OpCode::SetAcl => Request::SetAcl {
                path,
                acl: acl(),
                version: -1,
            },
            OpCode::Reconfig => Request::Reconfig {
                joining: None,
                leaving: Some("1".into()),
                members: None,
                version: -1,
            },
            OpCode::Multi => {
                let set = Request::SetData {
                    path: path.clone(),
                    data: data.clone(),
                    version: -1,
                };
                let create = Request::Create {
                    op: OpCode::Create,
                    path,
                    data,
                    acl: acl(),
                    flags: 0,
                };
                Request::Multi {
                    op,
                    parts: vec![Part::of(create), Part::of(set)],
                }
            }
            OpCode::MultiRead => {
                let get = Request::Read {
                    op: OpCode::GetData,
                    path,
                    watch: false,
                };
                Request::Multi {
                    op,
                    parts: vec![Part::of(get.clone()), Part::of(get)],
                }
            }
            OpCode::CheckWatches | OpCode::RemoveWatches => Request::Watches { op, path, kind: 3 },
            OpCode::AddWatch => Request::AddWatch { path, mode: 0 },
            OpCode::SetWatches | OpCode::SetWatches2 => Request::SetWatches {
                op,
                back: 0,
                lists: Default::default(),
            },
            OpCode::GetAcl
            | OpCode::GetEphemerals
            | OpCode::GetAllChildrenNumber
            | OpCode::Sync => Request::Path {
                op,
                path: Some(path),
            },
            _ => Request::Read {
                op,
                path,
                watch: rng.chance(50),
            },
        }
    }

    pub(super) fn bad_frame(&mut self, slot: usize) -> Step {
        self.open[slot] = None;
        let bytes = match self.rng.index(4) {
            0 => vec![0, 0, 0, 0],
            1 => vec![0, 0, 0, 3, 1, 2, 3],
            2 => vec![0xff, 0xff, 0xff, 0xff],
            _ => vec![0, 0x10, 0, 0],
        };
        Step::Bytes { slot, bytes }
    }
}
