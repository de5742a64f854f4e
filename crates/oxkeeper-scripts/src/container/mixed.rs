//! Combines the variables of the three images, which published compose files mix freely.
//!
//! Each image ignores the variables of the others, so the variables do not tell which image a file
//! was written for. One rule therefore holds: every variable applies, a default yields to any
//! variable, and two variables that give one setting different values are refused. Only the
//! client port yields to a mounted volume, which does tell the image, because clients depend on it.

use super::error::{PlanError, conflict};
use super::plan::{Additions, Line, Plan};
use super::variables::Variables;
use super::{bitnami, confluent, official, volumes};
use std::collections::{BTreeMap, BTreeSet};

const CLIENT_PORT: &str = "clientPort";
const WHITELIST: &str = "4lw.commands.whitelist";

/// Setting a key with the first prefix also removes the defaults with the second, which would
/// defeat it: Bitnami's disable the AdminServer, and allow sessions of 20 default ticks.
const DEPENDENT_DEFAULTS: [(&str, &str); 2] =
    [("admin.", "admin."), ("tickTime", "maxSessionTimeout")];

/// `is_bitnami` selects Bitnami's defaults even without one of its variables.
pub(super) fn plan(variables: &Variables, is_bitnami: bool) -> Result<Plan, PlanError> {
    let is_bitnami = is_bitnami || bitnami::is_selected(variables);
    let is_confluent = confluent::is_selected(variables);
    if !is_bitnami && !is_confluent {
        return Ok(official::plan(variables));
    }

    let is_mixed = is_bitnami || official::is_selected(variables);
    let mut plan = if is_bitnami {
        bitnami::plan(for_bitnami(variables))?
    } else if is_mixed {
        official::plan(variables)
    } else {
        confluent::plan(variables)?
    };

    // An existing zoo.cfg overrides the variables, so their conflicts do not matter.
    let is_configured = is_mixed && plan.conf_dir.join("zoo.cfg").exists();
    if !is_configured || volumes::is_configured_elsewhere(&plan, variables) {
        volumes::place(&mut plan, variables, is_bitnami)?;
    }

    let is_for_other_image = is_mixed && volumes::is_on_own_volume(&plan, variables, is_bitnami)?;
    let own_port = variables.or("ZOO_PORT_NUMBER", "2181");
    let stray_port = confluent::client_port(variables).filter(|port| *port != own_port);
    if let Some(port) = stray_port.filter(|_| is_for_other_image && !plan.lists_servers()) {
        let mut corrected = variables.clone();
        corrected.set("ZOOKEEPER_CLIENT_PORT", own_port.to_owned());

        let mut plan = self::plan(&corrected, is_bitnami)?;
        plan.notes.push(format!(
            "ZOOKEEPER_CLIENT_PORT={port} is ignored, as in the image whose volume is mounted"
        ));
        return Ok(plan);
    }

    if is_bitnami {
        add(&mut plan, official::additions(variables), is_configured)?;
    }
    if is_confluent {
        confluent::export(&mut plan, variables)?;
        let additions = confluent::additions(&mut plan, variables, is_configured)?;
        add(&mut plan, additions, is_configured)?;
        confluent::check_member(&mut plan, variables, is_mixed)?;
        check_foreign_ensemble(&plan, variables)?;
    }

    Ok(plan)
}

/// What to add to the error of a failed start, if the plan combines the variables of several
/// images. The server itself sees only zoo.cfg, and cannot name them.
pub(super) fn failure_advice(
    plan: &Plan,
    variables: &Variables,
    is_bitnami: bool,
) -> Option<String> {
    let is_bitnami = is_bitnami || bitnami::is_selected(variables);
    let official = official::additions(variables);
    let image_of = |name: &str| {
        let is_official =
            name == "ZOO_MY_ID" || official.lines.iter().any(|line| line.origin() == name);
        if !name.starts_with("ZOO_") {
            "Confluent's image"
        } else if is_official || !is_bitnami {
            "the official image"
        } else {
            "Bitnami's image"
        }
    };

    let in_lines = plan
        .lines
        .iter()
        .filter_map(|line| line.variable.as_deref());
    let selecting_bitnami = bitnami::selected_by(variables).filter(|name| name.starts_with("ZOO_"));
    let confluent_port = confluent::client_port(variables).map(|_| "ZOOKEEPER_CLIENT_PORT");
    let names = in_lines
        .chain(plan.id_variable)
        .chain(selecting_bitnami.as_deref())
        .chain(confluent_port);

    let mut by_image: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for name in names.filter(|name| variables.value(name).is_some()) {
        by_image.entry(image_of(name)).or_default().insert(name);
    }
    if by_image.len() < 2 {
        return None;
    }

    let lists = by_image
        .into_iter()
        .map(|(image, names)| format!("{} of {image}", Vec::from_iter(names).join(", ")));
    Some(format!(
        "This configuration combines {}. Each of those images ignores the variables of the \
         others, but Oxkeeper applies them all. Remove the ones that your previous image ignored, \
         and recreate the container",
        Vec::from_iter(lists).join(", and ")
    ))
}

/// Confluent's image ignores `ZOO_SERVERS`, so each of its containers has served its own data.
fn check_foreign_ensemble(plan: &Plan, variables: &Variables) -> Result<(), PlanError> {
    let is_listed = |line: &&Line| line.is_server() && line.origin() == "ZOO_SERVERS";
    let is_ensemble = plan.lines.iter().filter(is_listed).count() > 1;

    if is_ensemble && volumes::is_confluents(plan, variables) && volumes::has_standalone_data(plan)
    {
        return Err(PlanError::StandaloneData {
            variable: "ZOO_SERVERS",
            path: plan.data_dir.clone(),
        });
    }
    Ok(())
}

/// The variables with the other images' statements in the form that Bitnami's scripts read, where
/// those derive further settings from them.
fn for_bitnami(variables: &Variables) -> Variables {
    let mut translated = variables.clone();
    let unset = |name: &str| variables.value(name).is_none();

    let official = official::additions(variables);
    for name in official.lines.iter().flat_map(|line| &line.variable) {
        translated.remove(name);
    }

    let is_confluent = confluent::is_selected(variables);
    if is_confluent {
        translated.set("SERVER_JVMFLAGS", confluent::jvm_options(variables));
    }
    if let Some(port) = confluent::client_port(variables).filter(|_| unset("ZOO_PORT_NUMBER")) {
        translated.set("ZOO_PORT_NUMBER", port.to_owned());
    }

    // The other images admit anonymous clients without being told to.
    let has_other_image = is_confluent || official.my_id.is_some() || !official.lines.is_empty();
    if has_other_image && unset("ALLOW_ANONYMOUS_LOGIN") && unset("ALLOW_EMPTY_PASSWORD") {
        translated.set("ALLOW_EMPTY_PASSWORD", "yes".into());
    }

    translated
}

fn add(plan: &mut Plan, additions: Additions, is_configured: bool) -> Result<(), PlanError> {
    let Additions { lines, my_id } = additions;
    let lines = if is_configured { Vec::new() } else { lines };
    let (servers, settings): (Vec<Line>, Vec<Line>) = lines.into_iter().partition(Line::is_server);
    let has_lines = !servers.is_empty() || !settings.is_empty();

    // An ID belongs to the list of servers of its own image.
    if let Some((variable, id)) = my_id {
        match plan.id_variable {
            Some(_) if servers.is_empty() => {}
            Some(other) if plan.lists_servers() && plan.my_id.trim() != id.trim() => {
                return Err(conflict("myid", other, variable));
            }
            _ => (plan.id_variable, plan.my_id) = (Some(variable), id),
        }
    }

    add_servers(plan, servers)?;
    for line in settings {
        set(plan, line)?;
    }

    if has_lines {
        settle_client_port(plan)?;
    }
    Ok(())
}

fn add_servers(plan: &mut Plan, servers: Vec<Line>) -> Result<(), PlanError> {
    let Some(added) = servers.first() else {
        return Ok(());
    };
    if !plan.lists_servers() {
        plan.lines.retain(|line| !line.is_server());
        plan.lines.extend(servers);
        return Ok(());
    }

    let listed = Vec::from_iter(plan.lines.iter().filter(|line| line.is_server()));
    let is_listed = |line: &Line| listed.iter().any(|other| is_same_server(line, other));
    if listed.len() == servers.len() && servers.iter().all(is_listed) {
        Ok(())
    } else {
        Err(conflict("the servers", listed[0].origin(), added.origin()))
    }
}

/// Compares the IDs and the peer addresses. A server may list itself as 0.0.0.0.
fn is_same_server(one: &Line, other: &Line) -> bool {
    let peer_address = |line: &Line| {
        let address = line.value().split(';').next().unwrap_or_default();
        address.trim_end_matches(":participant").to_lowercase()
    };
    let covers = |wildcard: &str, named: &str| {
        let ports = wildcard.strip_prefix("0.0.0.0");
        ports.is_some_and(|ports| named.ends_with(ports))
    };

    let (first, second) = (peer_address(one), peer_address(other));
    one.key() == other.key()
        && (first == second || covers(&first, &second) || covers(&second, &first))
}

fn set(plan: &mut Plan, line: Line) -> Result<(), PlanError> {
    let key = line.key();
    if key == "standaloneEnabled" && !plan.lines.iter().any(Line::is_server) {
        return Ok(());
    }

    for (prefix, dependent) in DEPENDENT_DEFAULTS {
        if key.starts_with(prefix) {
            plan.lines
                .retain(|old| !old.is_default() || !old.key().starts_with(dependent));
        }
    }

    match plan.lines.iter_mut().rfind(|old| old.key() == key) {
        None => plan.lines.push(line),
        Some(old) if old.value().eq_ignore_ascii_case(line.value()) && !old.is_default() => {}
        // Both lists can be honoured.
        Some(old) if key == WHITELIST => old.text = format!("{}, {}", old.text, line.value()),
        Some(old) if old.is_default() => *old = line,
        Some(_) if line.is_default() => {}
        Some(old) => return Err(conflict(key, old.origin(), line.origin())),
    }
    Ok(())
}

/// The client port can be in `clientPort`, and at the end of this server's `server.N` line.
fn settle_client_port(plan: &mut Plan) -> Result<(), PlanError> {
    let stated = plan.stated(CLIENT_PORT).cloned();
    let is_tls_only = stated.is_none()
        && plan
            .stated("secureClientPort")
            .is_some_and(|line| line.origin() == confluent::SECURE_PORT);

    if stated.is_some() || is_tls_only {
        for line in &mut plan.lines {
            if line.is_server() && line.is_default() {
                line.text
                    .truncate(line.text.find(';').unwrap_or(usize::MAX));
            }
        }
    }

    let own = plan.stated(&format!("server.{}", plan.my_id.trim()));
    let listed = own.and_then(|line| {
        let address = line.value().split(';').nth(1)?;
        let port = address.rsplit(':').next()?;
        (!port.is_empty()).then_some((line, port))
    });
    if let (Some(stated), Some((own, port))) = (&stated, listed)
        && stated.value() != port
    {
        return Err(conflict(CLIENT_PORT, own.origin(), stated.origin()));
    }

    if is_tls_only || listed.is_some() {
        plan.lines
            .retain(|line| line.key() != CLIENT_PORT || !line.is_default());
    }
    Ok(())
}
