//! The named workloads. They use a seeded random number generator, so runs are repeatable.

use crate::conn::Conn;
use oxkeeper_types::ErrorCode;
use oxkeeper_types::internal::Rng;
use std::time::Instant;

/// The steady workloads: each connection always has something to send next.
#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Kind {
    /// Reads and writes over a fixed set of keys; `reads_percent` of them getData, the rest
    /// setData.
    Mix {
        reads_percent: u64,
    },
    Create,
    /// Creates an ephemeral, then deletes it.
    Ephemeral,
    List,
    /// Sets each watch on its own missing node, so that none is there already.
    NewWatch,
}

pub struct Workload {
    kind: Kind,
    root: String,
    keys: Vec<String>,
    data: Vec<u8>,
    random: Rng,
    run: u32,
}

impl Workload {
    pub fn new(kind: Kind, root: &str, keys: usize, size: usize) -> Workload {
        Workload {
            kind,
            root: root.to_owned(),
            keys: (0..keys).map(|k| format!("{root}/key{k}")).collect(),
            data: vec![b'v'; size],
            random: Rng(0),
            run: std::process::id(),
        }
    }

    /// Creates one key. The caller spreads the keys over the connections.
    pub fn prepare(&self, key: usize, conn: &mut Conn, now: Instant) {
        conn.create(&self.keys[key], &self.data, 0, now);
    }

    pub fn keys(&self) -> usize {
        self.keys.len()
    }

    pub fn expected_code(&self) -> ErrorCode {
        match self.kind {
            Kind::NewWatch => ErrorCode::NoNode,
            _ => ErrorCode::Ok,
        }
    }

    /// Queues the next request of connection `index`.
    pub fn issue(&mut self, conn: &mut Conn, index: usize, due: Instant) {
        match self.kind {
            Kind::Mix { reads_percent } => {
                let key = self.random.pick(&self.keys);
                if self.random.chance(reads_percent) {
                    conn.get(key, due);
                } else {
                    conn.set(key, &self.data, due);
                }
            }
            Kind::Create => {
                conn.made += 1;
                let path = format!("{}/c{}-{index}-{}", self.root, self.run, conn.made);
                conn.create(&path, &self.data, 0, due);
            }
            Kind::Ephemeral => match conn.to_delete.take() {
                Some(path) => conn.delete(&path, due),
                None => {
                    conn.made += 1;
                    let path = format!("{}/e{}-{index}-{}", self.root, self.run, conn.made);
                    conn.create(&path, &self.data, 1, due);
                    conn.to_delete = Some(path);
                }
            },
            Kind::List => conn.list(&self.root, due),
            Kind::NewWatch => {
                conn.made += 1;
                conn.exists(&format!("{}/w{index}-{}", self.root, conn.made), true, due);
            }
        }
    }
}
