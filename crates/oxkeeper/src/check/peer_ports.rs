//! Checks the quorum and election ports of the `server.N` lines against the servers that are
//! running.

use crate::assessment::report::Section;
use crate::members::{ClientAddress, probe};
use oxkeeper_types::ensemble::{Ensemble, Member, MemberAddress, MemberRules};
use std::collections::BTreeSet;

pub(crate) fn check(
    configured: &Ensemble,
    serving: &[(&Member, ClientAddress)],
    out: &mut Section,
) {
    check_election_ports(serving, out);

    let running: Vec<_> = serving
        .iter()
        .filter_map(|(_, address)| membership(address))
        .collect();
    if running.is_empty() && !serving.is_empty() {
        out.not_examined(
            "the running servers' membership",
            "cannot read /zookeeper/config anonymously, so compare the server lines with the \
             other servers' yourself",
        );
    }

    check_ids(configured, &running, out);
    check_ports(configured, &running, out);
}

/// Quorum ports are not probed: only a ZooKeeper leader listens there, and it would log an error.
fn check_election_ports(serving: &[(&Member, ClientAddress)], out: &mut Section) {
    for (member, _) in serving {
        let errors: Option<Vec<_>> = member
            .addresses
            .iter()
            .map(|address| probe(address).err())
            .collect();
        if let Some([error, ..]) = errors.as_deref() {
            let MemberAddress {
                host,
                election_port,
                ..
            } = member.address();
            out.fail(format!(
                "server.{} is running, but not at the election address {host}:{election_port}: \
                 {error}; check its line and the firewall",
                member.id.0
            ));
        }
    }
}

fn check_ids(configured: &Ensemble, running: &[Ensemble], out: &mut Section) {
    let ids = |list: &Ensemble| Vec::from_iter(list.members().keys().map(|id| id.0));
    if let Some(theirs) = running
        .first()
        .filter(|_| running.iter().all(|theirs| ids(theirs) != ids(configured)))
    {
        let own = ids(configured);
        let theirs = ids(theirs);
        let text =
            format!("the server IDs are {own:?} here, but {theirs:?} on the running servers");
        // Adding or removing servers leaves one list a subset of the other.
        let is_subset =
            own.iter().all(|id| theirs.contains(id)) || theirs.iter().all(|id| own.contains(id));
        if is_subset {
            out.warn(format!(
                "{text}; correct the server lines unless you are changing the membership"
            ));
        } else {
            out.fail(format!("{text}; correct the server lines"));
        }
    }
}

fn check_ports(configured: &Ensemble, running: &[Ensemble], out: &mut Section) {
    for member in configured.members().values() {
        // Servers behind port mappings list different ports, so one that agrees is enough.
        let listed: Vec<_> = running
            .iter()
            .filter_map(|theirs| theirs.members().get(&member.id))
            .map(ports)
            .collect();
        if let Some(theirs) = listed.first().filter(|_| !listed.contains(&ports(member))) {
            out.fail(format!(
                "server.{} has the ports {} here, but {theirs} on the running servers; correct \
                 its line",
                member.id.0,
                ports(member)
            ));
        }
    }
}

/// `QUORUM:ELECTION` of each address.
fn ports(member: &Member) -> String {
    let pairs = member
        .addresses
        .iter()
        .map(|address| format!("{}:{}", address.quorum_port, address.election_port));
    Vec::from_iter(BTreeSet::from_iter(pairs)).join("|")
}

/// Reads a server's membership in a short session, because few servers allow the `conf` word.
pub(super) fn membership(address: &ClientAddress) -> Option<Ensemble> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .ok()?;
    let (text, _) = runtime.block_on(async {
        let client = address
            .builder()
            .connect(&address.connect_string())
            .await
            .ok()?;
        let response = client.config().await;
        // A session that cannot be closed expires.
        let _ = client.close().await;
        response.ok()
    })?;

    Ensemble::from_text(
        &String::from_utf8_lossy(&text),
        MemberRules {
            multi_address: true,
        },
    )
    .ok()
}
