//! Ensembles of real processes, of one implementation or mixed. [`Ensemble`] configures, starts and
//! stops them, and finds the leader. The other modules are scenarios and their tools, which treat
//! the servers as black boxes.

pub mod cleanup;
pub mod client_suite;
pub mod clients;
pub mod corruption;
pub mod faults;
pub mod interop;
pub mod load;
pub mod member;
pub mod members;
pub mod mixed;
pub mod network;
pub mod pipelined;
pub mod reconfigure;
pub mod rolling;
pub mod rollover;
pub mod secured;
pub mod soak;
pub mod unreadable;
pub mod visibility;

pub use member::{Member, Role, TIMEOUT};

use crate::servers::{SUPER_DIGEST, ServerError, ServerKind, free_port, io, new_dir};
use network::Network;
use oxkeeper_client::blocking::{Client, Options};
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Milliseconds.
pub const TICK_MS: u32 = 500;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Suits processes that live for seconds: starts faster, and less memory.
const QUICK_JVM: &str = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC -XX:-UsePerfData -Xshare:auto";

#[derive(Debug, thiserror::Error)]
pub enum EnsembleError {
    #[error(transparent)]
    Server(#[from] ServerError),
    #[error("after {} s still not: {what}\n{state}", TIMEOUT.as_secs())]
    Late { what: String, state: String },
    #[error("{0}")]
    Wrong(String),
    #[error("{what}: {error}")]
    Client {
        what: String,
        error: oxkeeper_client::ClientError,
    },
}

/// Names the step in which a client's call failed.
pub fn during(
    what: impl Into<String>,
) -> impl FnOnce(oxkeeper_client::ClientError) -> EnsembleError {
    let what = what.into();
    move |error| EnsembleError::Client { what, error }
}

/// Reports each step with the time since the previous one.
fn timed(step: &mut dyn FnMut(&str)) -> impl FnMut(&str) {
    let mut started = Instant::now();
    move |text: &str| {
        step(&format!(
            "{text} ({:.1} s)",
            started.elapsed().as_secs_f32()
        ));
        started = Instant::now();
    }
}

/// A client with long timeouts, for set-up and verification.
pub(super) fn long_timeout_client(hosts: &str) -> Result<Client, oxkeeper_client::ClientError> {
    Client::connect(
        hosts,
        Options {
            connect_timeout: TIMEOUT,
            call_timeout: TIMEOUT,
            ..Options::default()
        },
    )
}

/// What to set up. Ids are 1, 2, 3 .. in the order of `members`.
#[derive(Clone, Debug)]
pub struct Layout {
    /// Kind, and whether it is an observer.
    pub members: Vec<(ServerKind, bool)>,
    pub snap_count: u32,
    /// Ticks.
    pub sync_limit: u32,
    /// Milliseconds between runs of the reaper of containers and TTL nodes.
    pub reaper_interval_ms: u32,
    pub heap_mb: u32,
    /// Whether the JVM uses its optimising compiler, which slows its start.
    pub long_lived: bool,
    /// Client ports; free ones where this is empty.
    pub client_ports: Vec<u16>,
    /// Each member in a network namespace of its own.
    pub namespaces: bool,
    /// More `key=value` lines.
    pub extra: Vec<String>,
}

impl Layout {
    pub fn of(members: Vec<(ServerKind, bool)>) -> Layout {
        Layout {
            members,
            snap_count: 400,
            sync_limit: 10,
            reaper_interval_ms: 3_600_000,
            heap_mb: 256,
            long_lived: false,
            client_ports: Vec::new(),
            namespaces: false,
            extra: Vec::new(),
        }
    }

    /// Three servers of one kind that live long enough to be measured, with room for a tree of so
    /// many nodes.
    pub fn measured(kind: &ServerKind, nodes: usize) -> Layout {
        Layout {
            // Snapshots of a large tree after every 100,000 transactions would fill the disk.
            snap_count: (nodes as u32 / 3).max(100_000),
            long_lived: true,
            heap_mb: if nodes > 100_000 { 3000 } else { 512 },
            ..Layout::of(vec![(kind.clone(), false); 3])
        }
    }
}

/// The processes and their files. Dropping it ends the processes and removes the files.
#[derive(Debug)]
pub struct Ensemble {
    pub members: Vec<Member>,
    pub network: Option<Network>,
    layout: Layout,
    dir: PathBuf,
    keep: bool,
}

impl Ensemble {
    /// Writes the files; starts nothing.
    pub fn prepare(layout: &Layout) -> Result<Ensemble, EnsembleError> {
        let dir = new_dir()?;
        cleanup::add_directory(&dir);

        let mut members = Vec::new();
        for (n, (kind, observer)) in layout.members.iter().enumerate() {
            let id = n as u8 + 1;
            let own = dir.join(format!("member-{id}"));
            let inner = oxkeeper_launcher::Member::new(id, &own).map_err(io("prepare", &own))?;
            let mut member = Member::new(inner, kind.clone());
            member.observer = *observer;
            if let Some(port) = layout.client_ports.get(n) {
                member.address.set_port(*port);
            }
            member.heap_mb = layout.heap_mb;
            // ZooKeeper reads this only as a system property, not from zoo.cfg.
            let quick = if layout.long_lived { "" } else { QUICK_JVM };
            member.jvm_flags = format!(
                "{quick} -Dznode.container.checkIntervalMs={}",
                layout.reaper_interval_ms
            );
            members.push(member);
        }

        let mut ensemble = Ensemble {
            members,
            network: None,
            layout: layout.clone(),
            dir,
            keep: false,
        };
        if layout.namespaces {
            ensemble.enter_namespaces()?;
        }
        for member in &ensemble.members {
            ensemble.write_conf(member)?;
        }
        Ok(ensemble)
    }

    fn enter_namespaces(&mut self) -> Result<(), EnsembleError> {
        let network = Network::set_up(self.members.len())?;
        for (n, member) in self.members.iter_mut().enumerate() {
            member.namespace = Some(network.namespace(n));
            member.address.set_ip(IpAddr::V4(network.client_ip(n)));
            member.peer_ip = IpAddr::V4(network.peer_ip(n));
        }

        self.network = Some(network);
        Ok(())
    }

    fn write_conf(&self, member: &Member) -> Result<(), ServerError> {
        let lines: Vec<String> = self.members.iter().map(|member| member.line()).collect();
        self.write_membership(member.id, &lines)
    }

    /// The zoo.cfg of a member, with these lines for the membership.
    pub fn write_membership(&self, id: u8, lines: &[String]) -> Result<(), ServerError> {
        let member = &self.members[usize::from(id) - 1];
        let text = member.config(&conf(&self.layout), lines);
        let path = member.config_file();
        fs::write(&path, text).map_err(io("write", &path))
    }

    /// Writes the files, starts all members and waits until they serve.
    pub fn start(layout: &Layout) -> Result<Ensemble, EnsembleError> {
        let mut ensemble = Ensemble::prepare(layout)?;
        ensemble.start_all()?;
        Ok(ensemble)
    }

    pub fn start_all(&mut self) -> Result<(), EnsembleError> {
        for member in self
            .members
            .iter_mut()
            .filter(|member| !member.is_running())
        {
            member.start()?;
        }
        self.wait_serving()
    }

    /// Starts these in this order, each at once, and waits until they serve.
    pub fn start_some(&mut self, ids: &[u8]) -> Result<(), EnsembleError> {
        for id in ids {
            self.member(*id).start()?;
        }
        self.wait_serving()
    }

    pub fn member(&mut self, id: u8) -> &mut Member {
        &mut self.members[usize::from(id) - 1]
    }

    /// Waits until every running member serves and exactly one leads.
    pub fn wait_serving(&mut self) -> Result<(), EnsembleError> {
        self.until("every running member serves and one leads", |ensemble| {
            let roles: Vec<Option<Role>> = ensemble
                .members
                .iter()
                .filter(|m| m.is_running() && !m.is_paused())
                .map(Member::role)
                .collect();
            roles.iter().all(Option::is_some)
                && roles
                    .iter()
                    .filter(|role| **role == Some(Role::Leader))
                    .count()
                    == 1
        })
    }

    /// Waits until all running members have applied the same zxid.
    pub fn wait_caught_up(&mut self) -> Result<(), EnsembleError> {
        self.until("all show one zxid", |ensemble| {
            let mut zxids = ensemble
                .members
                .iter()
                .filter(|member| member.is_running())
                .map(Member::zxid);
            let first = zxids.next().flatten();
            first.is_some() && zxids.all(|zxid| zxid == first)
        })
    }

    /// Stops all members at the same zxid, so that the highest ID wins the next election.
    pub fn stop_caught_up(&mut self) -> Result<(), EnsembleError> {
        self.wait_caught_up()?;
        self.members.iter_mut().try_for_each(Member::stop)
    }

    /// Polls until `done`, and fails when a member has ended or time is up.
    pub fn until(
        &mut self,
        what: &str,
        done: impl Fn(&Ensemble) -> bool,
    ) -> Result<(), EnsembleError> {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            if done(self) {
                return Ok(());
            }
            if let Some(ended) = self.members.iter_mut().find_map(Member::ended) {
                return Err(ended.into());
            }
            std::thread::sleep(POLL_INTERVAL);
        }

        Err(EnsembleError::Late {
            what: what.to_string(),
            state: self.state(),
        })
    }

    /// Each member's role and recent output, for error messages.
    pub fn state(&self) -> String {
        let mut text = String::new();
        for member in &self.members {
            let role = match (member.is_running(), member.is_paused()) {
                (false, _) => "not running".to_string(),
                (true, true) => "paused".to_string(),
                (true, false) => format!("{:?}", member.role()),
            };
            writeln!(text, "--- {} at {}: {role}", member.name(), member.address)
                .expect("writing to a string cannot fail");
            if member.is_running() {
                writeln!(text, "{}", member.output()).expect("writing to a string cannot fail");
            }
        }

        text
    }

    /// The member that reports itself as leader.
    pub fn leader(&self) -> Option<u8> {
        self.members
            .iter()
            .filter(|member| member.is_running() && !member.is_paused())
            .find(|member| member.role() == Some(Role::Leader))
            .map(|member| member.id)
    }

    /// Like [`Ensemble::leader`], but waits for one, because a busy leader can respond too late.
    pub fn some_leader(&self) -> Result<u8, EnsembleError> {
        let deadline = Instant::now() + TIMEOUT;
        while Instant::now() < deadline {
            if let Some(leader) = self.leader() {
                return Ok(leader);
            }
            std::thread::sleep(POLL_INTERVAL);
        }

        Err(EnsembleError::Late {
            what: "a member leads".into(),
            state: self.state(),
        })
    }

    pub fn expect_leader(&self, id: u8) -> Result<(), EnsembleError> {
        match self.some_leader()? {
            leader if leader == id => Ok(()),
            other => Err(EnsembleError::Wrong(format!(
                "{other} leads, expected {id}\n{}",
                self.state()
            ))),
        }
    }

    /// IDs of the running members.
    pub fn running(&self) -> Vec<u8> {
        self.members
            .iter()
            .filter(|member| member.is_running())
            .map(|member| member.id)
            .collect()
    }

    /// Client addresses of the running members.
    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.members
            .iter()
            .filter(|member| member.is_running())
            .map(|member| member.address)
            .collect()
    }

    pub fn hosts(&self) -> String {
        self.addresses()
            .iter()
            .map(SocketAddr::to_string)
            .collect::<Vec<_>>()
            .join(",")
    }

    pub fn names(&self) -> String {
        self.members
            .iter()
            .map(Member::name)
            .collect::<Vec<_>>()
            .join(", ")
    }

    pub fn kinds(&self) -> BTreeSet<String> {
        self.members
            .iter()
            .map(|member| member.kind.name())
            .collect()
    }

    /// If the run failed, keeps the files and prints their location and each member's state.
    pub fn explained<T>(&mut self, result: Result<T, EnsembleError>) -> Result<T, EnsembleError> {
        if result.is_err() {
            eprintln!("files: {}\n{}", self.keep_files(), self.state());
        }
        result
    }

    /// Keeps the files for inspection and returns their location.
    pub fn keep_files(&mut self) -> String {
        self.keep = true;
        cleanup::remove_directory(&self.dir);
        self.dir.display().to_string()
    }
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        for member in &mut self.members {
            member.kill();
        }
        self.network = None;
        if !self.keep {
            cleanup::remove_directory(&self.dir);
            // Left-over files of a test are no reason to fail it.
            let _ = fs::remove_dir_all(&self.dir);
        }
    }
}

fn conf(layout: &Layout) -> String {
    let mut conf = String::new();
    let mut line =
        |text: String| writeln!(conf, "{text}").expect("writing to a string cannot fail");

    line(format!("tickTime={TICK_MS}"));
    line("initLimit=60".into());
    line(format!("syncLimit={}", layout.sync_limit));
    line("minSessionTimeout=1000".into());
    line("maxSessionTimeout=600000".into());
    line("maxClientCnxns=0".into());
    line("admin.enableServer=false".into());
    line(format!("snapCount={}", layout.snap_count));
    line("extendedTypesEnabled=true".into());
    line(format!(
        "DigestAuthenticationProvider.superDigest={SUPER_DIGEST}"
    ));
    line(format!(
        "znode.container.checkIntervalMs={}",
        layout.reaper_interval_ms
    ));

    for text in &layout.extra {
        line(text.clone());
    }
    conf
}
