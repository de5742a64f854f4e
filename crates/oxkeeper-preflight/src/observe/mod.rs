//! Collects the facts. It decides only which source is worth querying.

mod admin;
mod data;
mod election;
mod host;
mod members;
pub(crate) mod next_start;
mod process;
mod rollback;
mod running;
mod setup;

use crate::Request;
use crate::facts::members::{ClientPort, Ports};
use crate::facts::running::Running;
use crate::facts::{Fact, Facts, Role, Step, Unloadable};
use members::Probes;
use next_start::Prepared;
use oxkeeper_config::Configuration;
use oxkeeper_server::shared::options::FileOptions;
use oxkeeper_server::util::random;
use process::Process;
use std::time::{Duration, Instant};

/// Loading the data may take minutes, after which the other members are queried again.
const ROLES_AGE_MAX: Duration = Duration::from_secs(10);

pub(crate) fn for_check(
    request: &Request,
    step: Step,
    prepared: Prepared,
) -> Result<Facts, Unloadable> {
    let Prepared {
        config,
        inputs,
        next_start,
    } = prepared;
    let config = config?;
    let files = FileOptions::from_configuration(&config, random::from_system());

    let (setup, settings) = setup::observe(&config, step);
    let probes = Probes::new(&config, settings.as_ref(), &request.certificate);
    let probes = probes.map_err(|error| Unloadable {
        error,
        server_uid: None,
    })?;
    let (mut members, own) = probes.survey(step);
    let surveyed = Instant::now();

    // Elsewhere, the process with the same client port is another server.
    let is_closed = |ports: &Ports| matches!(ports.client.known(), Some(ClientPort::Closed));
    let is_refused = members.own().is_some_and(is_closed);
    let process = Process::find(&config, members.is_on_host && !is_refused);

    // A server keeps the addresses with which it was started, so it need not be stopped.
    if members.role(members.me) == Role::Stopped
        && let Some(Process { pid, .. }) = process.as_ref().filter(|it| it.may_listen())
        && let Some(ports) = members.all.get_mut(&members.me)
    {
        let why = format!(
            "process {pid} runs with this configuration, and may be starting or listening on \
             other addresses"
        );
        ports.election = Fact::Unknown(why.clone());
        if is_refused {
            ports.client = Fact::Unknown(why);
        }
    }

    let mut facts = Facts {
        step,
        config: config.clone(),
        next_start,
        setup,
        members,
        running: Running::default(),
        data: None,
        host: Some(host::observe(&config, &files, settings.as_ref())),
        rollback: None,
    };

    running::observe_process(&mut facts, process.as_ref(), &files.dirs.logs);
    running::observe_settings(&mut facts, &probes, &own, &files.dirs.logs);
    facts.data = Some(data::observe(&facts, &files));
    running::observe_acl(&mut facts, &probes, &own);

    if step.is_rollback() {
        facts.rollback = Some(rollback::observe(&config, &inputs, settings.as_ref()));
    }

    if surveyed.elapsed() > ROLES_AGE_MAX {
        facts.members.all.extend(probes.survey_others(step));
    }
    Ok(facts)
}

pub(crate) fn for_trial(config: &Configuration, properties: &[(String, String)]) -> Facts {
    let step = Step::Trial;
    let (setup, settings) = setup::observe(config, step);
    let probes = Probes::with_own_certificate(config, settings.as_ref());
    let (members, _) = probes.survey(step);

    let mut facts = Facts {
        step,
        config: config.clone(),
        next_start: next_start::of_trial(config, properties),
        setup,
        members,
        running: Running::default(),
        data: None,
        host: None,
        rollback: None,
    };

    let logs = FileOptions::from_configuration(config, 0).dirs.logs;
    running::observe_process(&mut facts, Process::find(config, false).as_ref(), &logs);
    running::observe_words_of_any(&mut facts, &probes);
    facts
}

/// Runs a future on a runtime of its own.
fn block_on<T>(work: impl Future<Output = T>) -> std::io::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let result = runtime.block_on(work);

    // Dropping the runtime would wait for a stalled name lookup.
    runtime.shutdown_background();
    Ok(result)
}
