//! A simulated server's settings: a real configuration file, plus overrides of internal constants.

use crate::fault::volumes::has_autopurge;
use crate::host::Host;
use crate::knobs::Knobs;
use crate::mutants::Mutant;
use crate::swarm::RunOptions;
use crate::variants::Members;
use oxkeeper_config::{Configuration, Inputs, MainSource};
use oxkeeper_server::peer::members_file::MembersFile;
use oxkeeper_server::settings::ServerSettings;
use oxkeeper_tree::TreeOptions;
use oxkeeper_types::ensemble::{Ensemble, Member, MemberRules};
use oxkeeper_types::internal::Rng;
use oxkeeper_types::node::OwnerRules;
use oxkeeper_types::{Millis, Zxid};
use std::fmt::Write;
use std::sync::Arc;

pub(crate) fn tree_options() -> TreeOptions {
    let owner_rules = OwnerRules {
        extended_types: true,
        emulate_353_ttl: false,
    };
    TreeOptions {
        digest_enabled: true,
        owner_rules,
        hash_seed: 0,
    }
}

/// `keepConnectionsOnLeaderLoss` of a machine: mostly on everywhere, sometimes off or mixed.
pub(crate) fn keeps_connections(options: &RunOptions, machine: usize) -> bool {
    let r = &mut Rng::named(options.seed, "keep connections");
    match r.below(100) {
        0..=7 => false,
        8..=19 => (r.draw() >> machine) & 3 != 0,
        _ => true,
    }
}

pub(crate) fn all_keep_connections(options: &RunOptions) -> bool {
    (0..options.machines()).all(|machine| keeps_connections(options, machine))
}

/// `zoo.cfg` of this machine.
fn text(options: &RunOptions, host: &Host) -> String {
    let tick = options.tick_ms;
    let mut text = format!(
        "tickTime={tick}\n\
         initLimit={}\n\
         syncLimit={}\n\
         dataDir=/data\n\
         clientPort=2181\n\
         snapCount={}\n\
         commitLogCount={}\n\
         minSessionTimeout={}\n\
         maxSessionTimeout={}\n\
         extendedTypesEnabled=true\n\
         maxClientCnxns=0\n\
         incidentCommands=false\n\
         memoryLimitInMb=0\n",
        options.init_limit,
        options.sync_limit,
        options.snap_count,
        options.commit_log_count,
        2 * tick,
        20_000.max(20 * tick),
    );

    if !keeps_connections(options, host.id.0 as usize - 1) {
        text.push_str("keepConnectionsOnLeaderLoss=false\n");
    }
    if crate::keeper::is_enabled(options, host.id.0 as usize - 1) {
        text.push_str("keeperExtensions=true\n");
    }
    if options.observer_masters {
        // Small, so that observers also synchronise from the log and from snapshots.
        text.push_str("observerMasterPort=2191\nobserverMaster.sizeLimit=2000\n");
    }
    if crate::oracle::is_enabled(options) {
        text.push_str("oraclePath=/oracle\n");
    }
    if options.knobs.own_log_disk {
        text.push_str("dataLogDir=/log\n");
    }
    if options.members == Members::Asked {
        text.push_str("reconfigEnabled=true\nskipACL=yes\n");
    }
    if options.servers() > 1 {
        write!(text, "{}", list_for(options, host)).expect("strings take everything");
    }

    text
}

/// A removed server cannot start with a membership that lacks it. It returns as an observer, with
/// an unversioned membership as an operator would write it.
fn list_for(options: &RunOptions, host: &Host) -> Ensemble {
    if options.members != Members::Asked || host.list.member(host.id).is_some() {
        return host.list.clone();
    }

    let (_, own) = RunOptions::line(host.id.0 as usize - 1, "observer");
    let own = Member::parse(host.id, &own, MemberRules::default()).expect("a line of ours");
    Ensemble::of_majority(
        host.list.members().values().cloned().chain([own]),
        Zxid::ZERO,
    )
}

fn config(options: &RunOptions, host: &Host) -> Configuration {
    let main = MainSource::File {
        path: "zoo.cfg".into(),
        text: text(options, host),
    };
    let config = Configuration::load(
        &Inputs {
            main,
            ..Inputs::default()
        },
        &|_| None,
        &mut |path| Ok(path.ends_with("myid").then(|| host.id.0.to_string())),
    );
    config.expect("the simulator's own configuration is sound")
}

/// It leaves about 3 MiB beyond what the program itself is allowed.
pub(crate) const MEMORY_LIMIT_BYTES: u64 = 15 << 20;

/// Under a memory limit, each use has room for a few requests of this size.
pub(crate) const LIMITED_FRAME_BYTES: usize = 128 << 10;

/// Such a request has room for this value.
pub(crate) const LIMITED_VALUE_BYTES_MAX: usize = 120 << 10;

pub(crate) fn of_host(options: &RunOptions, host: &Host) -> ServerSettings {
    let mut config = config(options, host);
    config.slow_request_threshold = std::time::Duration::ZERO;
    if host.memory_limit.is_some() {
        // `memoryLimitInMb` accepts no limit that is so small.
        config.budgets.memory_bytes = host.memory_limit;
    }
    let mut settings = ServerSettings::from_configuration(&config, options.seed ^ host.id.0 as u64)
        .expect("it names no files");

    settings.client.threads = 1;
    if host.memory_limit.is_some() {
        settings.client.frame_bytes_max = LIMITED_FRAME_BYTES;
    }
    if options.seed.is_multiple_of(3) && options.knobs != Knobs::default() {
        // Pipelines then compete for `globalOutstandingLimit`, and are deep enough to leave room.
        settings.client.outstanding_max = 20;
    }
    settings.replica.container_check_interval = Millis(5_000);
    if options.seed.is_multiple_of(4) {
        // The deletes of one scan then outlast the interval.
        settings.replica.containers_per_minute_max = 10;
    }
    settings.replica.snap_count = options.snap_count;
    settings.replica = options.knobs.replica(settings.replica);
    settings.files.log = options.knobs.log(settings.files.log);
    settings.files.image_piece_bytes = options.knobs.image_piece_bytes;

    if let Some(ensemble) = &mut settings.ensemble {
        ensemble.zab = options.knobs.zab(ensemble.zab.clone());
        ensemble.zab.commit_log_count = options.commit_log_count;
        ensemble.zab.last_seen.clone_from(&host.proposed);
        if let Some(file) = &mut ensemble.peers.members_file {
            *file = Arc::new(MembersFile::with_store(host.conf.clone()));
        }
        ensemble.zab.counter_max = options.counter_max().unwrap_or(ensemble.zab.counter_max);
        ensemble.zab.sync_from_disk &= !crate::fault::leaves_half(options);
    }

    settings.files.recover.recent_max = options.commit_log_count;
    settings.files.purge_interval =
        has_autopurge(options).then_some(std::time::Duration::from_secs(3600));
    crate::fault::memory::limit_spare(options, &mut settings);

    tamper(options, host, &mut settings);
    settings
}

/// Applies the mutants of the configuration.
fn tamper(options: &RunOptions, host: &Host, settings: &mut ServerSettings) {
    match (options.mutant, &mut settings.ensemble) {
        (Some(Mutant::ForceSyncOff), _) => settings.files.log.force_sync = false,
        (Some(Mutant::LongRecordRefused), _) => settings.files.recover.record_bytes_max = 200,
        (Some(Mutant::LimitNotPassedOn), Some(ensemble)) => ensemble.zab.sync_limit = 1_000_000,
        (Some(Mutant::QuorumMiscounted), Some(ensemble)) => {
            let index = host.id.0 as usize - 1;
            if index < options.voters {
                ensemble.zab.ensemble = options.ensemble_by(index);
            }
        }
        (Some(Mutant::OldListKept), Some(ensemble)) => {
            ensemble.zab.reconfig_enabled = true;
            ensemble.zab.last_seen = host.kept.clone();
        }
        _ => {}
    }
}
