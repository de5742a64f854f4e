//! The quorum and election settings of an ensemble member.

use std::path::{Path, PathBuf};

use oxkeeper_types::ServerId;
use oxkeeper_types::ensemble::{Ensemble, HostPort, Member, Role};

use super::client::location;
use super::membership::{Membership, check_my_id};
use super::{checked, positive};
use crate::reader::Reader;
use crate::report::ConfigError;

type Result<T> = std::result::Result<T, ConfigError>;

/// The additional settings of an ensemble member.
#[derive(Clone, Debug)]
pub struct EnsembleConfig {
    pub my_id: ServerId,
    /// This server's role in the membership.
    pub role: Role,
    pub members: Ensemble,
    /// A membership that was proposed but not activated before the last stop
    /// (`<zoo.cfg>.dynamic.next`). Only with `reconfigEnabled`.
    pub last_seen: Option<Ensemble>,
    /// `None` if the membership is in the configuration file itself.
    pub dynamic_config_file: Option<PathBuf>,
    pub init_limit_ticks: u32,
    pub sync_limit_ticks: u32,
    /// `init_limit_ticks` unless set.
    pub connect_to_learner_master_limit_ticks: u32,
    pub listen_on_all_ips: bool,
    /// Where a follower serves observers; `None`: it does not.
    pub observer_master_port: Option<u16>,
    pub observer_master_limit_bytes: u32,
    /// Whether an observer writes logs and snapshots.
    pub sync_enabled: bool,
    pub leader_serves: bool,
    /// How long a leader waits for a quorum to accept its epoch; `None`: as long as
    /// `init_limit_ticks`.
    pub epoch_wait_ms_max: Option<u64>,
    /// Observers that are synced at a time.
    pub snapshot_syncs_max: u32,
    pub diff_syncs_max: u32,
    pub leader_connect_retry_delay_ms: u64,
    pub observer_reconnect_delay_ms: u64,
    pub observer_election_delay_ms: u64,
    /// The value after which an epoch's counter starts. Only tests set it.
    pub counter_initial: u32,
    pub leader_tcp_no_delay: bool,
    pub follower_tcp_no_delay: bool,
    pub multi_address: bool,
    /// TLS between servers.
    pub tls: bool,
    /// TLS and plain on the servers' ports.
    pub port_unification: bool,
    pub reload_certificates: bool,
    pub election: ElectionSettings,
    pub sasl: QuorumSasl,
}

/// Settings of the election port.
#[derive(Clone, Debug)]
pub struct ElectionSettings {
    pub connect_timeout_ms: u64,
    /// `None`: by tick time and sync limit.
    pub read_timeout_ms: Option<u64>,
    /// `None`: no limit.
    pub bind_retries_max: Option<u32>,
    pub tcp_keep_alive: bool,
    pub notification_ms_min: u64,
    pub notification_ms_max: u64,
}

/// SASL between servers.
#[derive(Clone, Debug)]
pub struct QuorumSasl {
    pub enabled: bool,
    pub learner_requires: bool,
    pub server_requires: bool,
    /// Sections of the JAAS file.
    pub learner_section: String,
    pub server_section: String,
    pub service_principal: String,
}

impl EnsembleConfig {
    /// Reads the settings in any case, so that a standalone server reports invalid ones too.
    pub(crate) fn read(
        r: &mut Reader,
        membership: Membership,
        data_dir: &Path,
        extended_types: bool,
    ) -> Result<Option<EnsembleConfig>> {
        let settings = PartialEnsemble::read(r)?;
        if !membership.distributed {
            return Ok(None);
        }

        let my_id = check_my_id(r, &membership, data_dir, extended_types)?;
        let ticks = |set: Option<i64>, key, advice| match set {
            Some(ticks) if ticks > 0 => Ok(checked::<u32>(ticks)),
            _ => Err(ConfigError::Missing {
                file: r.sources.main_name.clone(),
                key,
                advice,
            }),
        };
        let init_limit = ticks(
            settings.init_limit,
            "initLimit",
            "set it to the ticks a follower may take to connect and catch up, such as 10",
        )?;
        let sync_limit = ticks(
            settings.sync_limit,
            "syncLimit",
            "set it to the heartbeat timeout in ticks, such as 5",
        )?;
        check_observer_port(
            r,
            membership.members.member(my_id),
            settings.rest.observer_master_port,
        )?;

        Ok(Some(EnsembleConfig {
            my_id,
            role: membership.role,
            members: membership.members,
            last_seen: membership.last_seen,
            dynamic_config_file: membership.dynamic_config_file,
            init_limit_ticks: init_limit,
            sync_limit_ticks: sync_limit,
            connect_to_learner_master_limit_ticks: settings
                .connect_limit
                .and_then(positive)
                .unwrap_or(init_limit),
            ..settings.rest
        }))
    }
}

/// The port is bound only once this server follows, which is too late to fail the start.
fn check_observer_port(r: &mut Reader, me: Option<&Member>, port: Option<u16>) -> Result<()> {
    let row = r.row("observerMasterPort");
    let (Some(me), Some(port), Some(found)) = (me, port, r.sources.find(row)) else {
        return Ok(());
    };

    let own = me
        .addresses
        .iter()
        .flat_map(|address| [address.quorum_port, address.election_port]);
    if own
        .chain(me.client.as_ref().map(HostPort::port))
        .any(|own| own == port)
    {
        let text = format!(
            "observerMasterPort={port} is already a port of server.{}; choose an unused one",
            me.id.0
        );
        return Err(ConfigError::Conflict { at: found.at, text });
    }

    Ok(())
}

pub(crate) fn oracle_path(
    r: &mut Reader,
    ensemble: Option<&EnsembleConfig>,
) -> Result<Option<PathBuf>> {
    let row = r.row("oraclePath");
    let (Some(path), Some(found), Some(ensemble)) =
        (r.path(row.name), r.sources.find(row), ensemble)
    else {
        return Ok(None);
    };

    if ensemble.members.hierarchy().is_some() {
        // Counting differently from ZooKeeper peers could form two quorums.
        let text = "oraclePath cannot be combined with groups and weights, which ZooKeeper then \
                    ignores; remove one of them";
        return Err(ConfigError::Conflict {
            at: found.at,
            text: text.into(),
        });
    }

    if ensemble.members.voters().count() != 2 {
        r.warn(
            &found,
            "oraclePath has no effect until the ensemble has exactly two voters".into(),
        );
    }
    super::storage::warn_if_relative(r, row.name, &path);

    Ok(Some(path))
}

/// What is read before it is known whether there is an ensemble.
struct PartialEnsemble {
    init_limit: Option<i64>,
    sync_limit: Option<i64>,
    connect_limit: Option<i64>,
    /// Has placeholders for the membership and the three limits above.
    rest: EnsembleConfig,
}

impl PartialEnsemble {
    fn read(r: &mut Reader) -> Result<PartialEnsemble> {
        // There is only one algorithm, so the value is just validated.
        r.int("electionAlg")?;

        Ok(PartialEnsemble {
            init_limit: r.int_opt("initLimit")?,
            sync_limit: r.int_opt("syncLimit")?,
            connect_limit: r.int_opt("connectToLearnerMasterLimit")?,
            rest: EnsembleConfig {
                my_id: ServerId(0),
                role: Role::Participant,
                members: Ensemble::default(),
                last_seen: None,
                dynamic_config_file: None,
                init_limit_ticks: 0,
                sync_limit_ticks: 0,
                connect_to_learner_master_limit_ticks: 0,
                listen_on_all_ips: r.flag("quorumListenOnAllIPs")?,
                observer_master_port: positive(r.int("observerMasterPort")?),
                observer_master_limit_bytes: checked(r.int("observerMaster.sizeLimit")?),
                sync_enabled: sync_enabled(r)?,
                leader_serves: r.flag("leaderServes")?,
                epoch_wait_ms_max: positive(r.int("leader.maxTimeToWaitForEpoch")?),
                snapshot_syncs_max: checked(r.int("leader.maxConcurrentSnapSyncs")?),
                diff_syncs_max: checked(r.int("leader.maxConcurrentDiffSyncs")?),
                leader_connect_retry_delay_ms: checked(r.int("leaderConnectDelayDuringRetryMs")?),
                observer_reconnect_delay_ms: checked(r.int("observer.reconnectDelayMs")?),
                counter_initial: counter_initial(r)?,
                observer_election_delay_ms: checked(r.int("observer.election.DelayMs")?),
                leader_tcp_no_delay: r.flag("leader.nodelay")?,
                follower_tcp_no_delay: r.flag("follower.nodelay")?,
                multi_address: r.flag("multiAddress.enabled")?,
                tls: r.flag("sslQuorum")?,
                port_unification: r.flag("portUnification")?,
                reload_certificates: r.flag("sslQuorumReloadCertFiles")?,
                election: ElectionSettings::read(r)?,
                sasl: QuorumSasl::read(r)?,
            },
        })
    }
}

/// ZooKeeper's test hook for zxid rollover (`Leader.lead`).
fn counter_initial(r: &mut Reader) -> Result<u32> {
    let row = r.row("testingonly.initialZxid");
    let value = r.int(row.name)?;
    if value != 0
        && let Some(found) = r.sources.find(row)
    {
        let text = format!(
            "{}={value} is for tests only: each epoch starts after that counter, and the \
             resulting gap prevents a restart without a later snapshot; remove the key",
            row.name
        );
        r.warn(&found, text);
    }

    Ok(checked(value))
}

/// Here the property takes precedence over the file (ZooKeeper's `QuorumPeer.getSyncEnabled`).
fn sync_enabled(r: &mut Reader) -> Result<bool> {
    let row = r.row("syncEnabled");
    let found = r
        .sources
        .property(row.also[0])
        .or_else(|| r.sources.find(row));
    r.flag_of(row, found)
}

impl ElectionSettings {
    fn read(r: &mut Reader) -> Result<ElectionSettings> {
        let notification_ms_min = checked(r.int("fastleader.minNotificationInterval")?);
        let notification_ms_max: u64 = checked(r.int("fastleader.maxNotificationInterval")?);

        Ok(ElectionSettings {
            connect_timeout_ms: checked(r.int("cnxTimeout")?),
            read_timeout_ms: positive(r.int("quorumCnxnTimeoutMs")?),
            bind_retries_max: positive(r.int("electionPortBindRetry")?),
            tcp_keep_alive: r.flag("tcpKeepAlive")?,
            notification_ms_min,
            notification_ms_max: notification_ms_max.max(notification_ms_min),
        })
    }
}

impl QuorumSasl {
    fn read(r: &mut Reader) -> Result<QuorumSasl> {
        let sasl = QuorumSasl {
            enabled: r.flag("quorum.auth.enableSasl")?,
            learner_requires: r.flag("quorum.auth.learnerRequireSasl")?,
            server_requires: r.flag("quorum.auth.serverRequireSasl")?,
            learner_section: r.text("quorum.auth.learner.saslLoginContext"),
            server_section: r.text("quorum.auth.server.saslLoginContext"),
            service_principal: r.text("quorum.auth.kerberos.servicePrincipal"),
        };

        let rules = [
            (
                sasl.server_requires && !sasl.enabled,
                "quorum.auth.serverRequireSasl",
                "quorum.auth.enableSasl",
            ),
            (
                sasl.learner_requires && !sasl.enabled,
                "quorum.auth.learnerRequireSasl",
                "quorum.auth.enableSasl",
            ),
            (
                sasl.server_requires && !sasl.learner_requires,
                "quorum.auth.serverRequireSasl",
                "quorum.auth.learnerRequireSasl",
            ),
        ];
        match rules.into_iter().find(|(broken, ..)| *broken) {
            None => Ok(sasl),
            Some((_, key, needs)) => Err(ConfigError::Conflict {
                at: location(r, &[key]),
                text: format!("{key}=true needs {needs}=true"),
            }),
        }
    }
}
