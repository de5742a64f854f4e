//! Options of the connections between servers.

use super::directory::{CurrentDirectory, Directory};
use super::members_file::MembersFile;
use oxkeeper_config::Configuration;
use oxkeeper_machine::net::TcpStream;
use oxkeeper_machine::sync::Arc;
use oxkeeper_machine::time::Duration;
pub use oxkeeper_peer::tls::PeerTls;
use oxkeeper_types::ServerId;
use oxkeeper_zab::Members;
use std::io;
use std::net::SocketAddr;

/// Validated settings of the election port and the quorum port.
#[derive(Clone, Debug)]
pub struct PeerOptions {
    pub me: ServerId,
    /// The membership at start-up.
    pub directory: Directory,
    /// `quorumListenOnAllIPs`
    pub listen_on_all: bool,
    /// `electionPortBindRetry`; `None`: unlimited.
    pub bind_retries_max: Option<u32>,
    /// `cnxTimeout`: for a dial on the election port.
    pub election_connect_timeout: Duration,
    /// For the greeting of an election connection, and for a response on it: `quorumCnxnTimeoutMs`,
    /// or `syncLimit` ticks.
    pub greeting_timeout: Duration,
    /// `tcpKeepAlive`. It has no effect: election connections always use keep-alives.
    pub keep_alive: bool,
    /// `multiAddress.enabled`: greetings list all addresses.
    pub multi_address: bool,
    /// `connectToLearnerMasterLimit`, or `initLimit`: the deadline for all attempts to reach the
    /// leader.
    pub leader_connect_limit: Duration,
    /// `initLimit`: how long a snapshot transfer may stall, on either side.
    pub snapshot_pause_max: Duration,
    /// `leaderConnectDelayDuringRetryMs`
    pub leader_retry_delay: Duration,
    /// `observer.reconnectDelayMs`
    pub observer_reconnect_delay: Duration,
    /// `leader.nodelay`, `follower.nodelay`
    pub leader_no_delay: bool,
    pub learner_no_delay: bool,
    /// The maximum data length of a packet: `jute.maxbuffer` plus its extra size.
    pub packet_bytes_max: usize,
    /// `snapshotSizeFactor`: how much log a learner may be sent, as a fraction of the newest
    /// snapshot or of the tree, whichever is larger. It applies only beyond `commitLogCount`
    /// transactions.
    pub history_factor: f64,
    /// `None`: no TLS between servers.
    pub tls: Option<PeerTls>,
    /// Stores new memberships; `None` without `reconfigEnabled`.
    pub members_file: Option<Arc<MembersFile>>,
}

/// A shorter limit would not survive one lost packet.
const SILENCE_LIMIT_MIN: Duration = Duration::from_secs(2);

impl PeerOptions {
    /// How long an open election connection may be unresponsive.
    pub(super) fn silence_limit(&self) -> Duration {
        self.greeting_timeout.max(SILENCE_LIMIT_MIN)
    }

    /// Wraps an accepted socket in TLS, if configured. Host name verification accepts any member's
    /// host.
    pub fn protect_accepted(&self, socket: TcpStream, directory: &CurrentDirectory) -> TcpStream {
        let Some(tls) = &self.tls else { return socket };
        let hosts = if tls.context.options.client_names {
            directory.get().hosts()
        } else {
            Vec::new()
        };
        socket.secured(&tls.context, tls.plain_too, hosts)
    }

    /// Wraps an outgoing socket in TLS, if configured, without performing the handshake.
    pub fn protect_dialled(
        &self,
        socket: TcpStream,
        host: &str,
        address: SocketAddr,
    ) -> io::Result<TcpStream> {
        oxkeeper_peer::dial::secure(self.tls.as_ref(), socket, host, address)
    }

    /// `None` for a standalone server.
    pub fn from_configuration(config: &Configuration) -> Option<PeerOptions> {
        let ensemble = config.ensemble.as_ref()?;
        let tick = u64::from(config.sessions.tick_time_ms);
        let ticks = |n: u32| Duration::from_millis(tick * u64::from(n));
        let election = &ensemble.election;

        Some(PeerOptions {
            me: ensemble.my_id,
            directory: Directory::new(
                ensemble.my_id,
                &Members {
                    active: ensemble.members.clone(),
                    proposed: ensemble.last_seen.clone(),
                },
            ),
            listen_on_all: ensemble.listen_on_all_ips,
            bind_retries_max: election.bind_retries_max,
            election_connect_timeout: Duration::from_millis(election.connect_timeout_ms),
            greeting_timeout: match election.read_timeout_ms {
                Some(ms) => Duration::from_millis(ms),
                None => ticks(ensemble.sync_limit_ticks),
            },
            keep_alive: election.tcp_keep_alive,
            multi_address: ensemble.multi_address,
            leader_connect_limit: ticks(ensemble.connect_to_learner_master_limit_ticks),
            snapshot_pause_max: ticks(ensemble.init_limit_ticks),
            leader_retry_delay: Duration::from_millis(ensemble.leader_connect_retry_delay_ms),
            observer_reconnect_delay: Duration::from_millis(ensemble.observer_reconnect_delay_ms),
            leader_no_delay: ensemble.leader_tcp_no_delay,
            learner_no_delay: ensemble.follower_tcp_no_delay,
            packet_bytes_max: packet_bytes_max(config),
            history_factor: config.storage.snapshot_size_factor.unwrap_or(0.0),
            // Set by the caller that loads the key stores.
            tls: None,
            members_file: config
                .config_file
                .clone()
                .filter(|_| config.reconfig_enabled)
                .map(|file| {
                    Arc::new(MembersFile::new(
                        file,
                        ensemble.my_id,
                        ensemble.members.version(),
                    ))
                }),
        })
    }
}

/// A transaction adds a header to its request, so it can exceed the request limit.
fn packet_bytes_max(config: &Configuration) -> usize {
    let requests = config.client.request_bytes_max as usize;
    requests + config.client.request_extra_bytes as usize
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::testing::configuration;

    /// The options of server 1, given the active membership and one proposed before the last
    /// shutdown.
    fn options(more: &str, members: &str, proposed: &str) -> PeerOptions {
        let text = format!(
            "dataDir=/data\n\
             clientPort=1\n\
             initLimit=5\n\
             syncLimit=5\n\
             dynamicConfigFile=/c/list\n\
             {more}"
        );
        let files = [
            ("/c/list", members),
            ("zoo.cfg.dynamic.next", proposed),
            ("myid", "1"),
        ];
        PeerOptions::from_configuration(&configuration(&text, &files)).unwrap()
    }

    fn dialled(options: &PeerOptions, server: i64) -> Vec<String> {
        options
            .directory
            .election_places(ServerId(server))
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    #[test]
    fn member_is_dialled_at_its_active_and_proposed_addresses() {
        let members = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2";
        let proposed =
            "server.1=z:1:2\nserver.2=b:1:2\nserver.3=new:1:2\nserver.4=d:1:2\nversion=5";
        let both = options("reconfigEnabled=true\n", members, proposed);
        assert_eq!(dialled(&both, 2), ["b:2"], "no address twice");
        assert_eq!(dialled(&both, 3), ["c:2", "new:2"]);
        assert_eq!(dialled(&both, 4), ["d:2"]);
        assert!(
            dialled(&both, 5).is_empty()
                && both.directory.is_member(ServerId(4))
                && !both.directory.is_member(ServerId(5))
        );
        assert_eq!(
            (
                both.directory.own[0].host.as_str(),
                both.directory.own_texts(false)
            ),
            ("a", vec!["a:2".to_owned()])
        );

        // The quorum port is dialled only at its address in the active membership.
        assert_eq!(both.directory.quorum_places(ServerId(3)).len(), 1);

        let files_only = options("", members, proposed);
        assert_eq!(
            (
                dialled(&files_only, 3),
                files_only.directory.is_member(ServerId(4))
            ),
            (vec!["c:2".to_owned()], false)
        );
    }

    #[test]
    fn greeting_lists_all_addresses_with_multi_address() {
        let members = "server.1=a:1:2|a2:3:4\nserver.2=b:1:2\nserver.3=c:1:2";
        assert_eq!(
            options("multiAddress.enabled=true\n", members, "")
                .directory
                .own_texts(true),
            ["a:2", "a2:4"]
        );
    }
}
