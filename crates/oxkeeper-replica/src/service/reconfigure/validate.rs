//! Checks that every server can store a proposed membership and restart with it.

use crate::interface::options::Options;
use oxkeeper_types::ServerId;
use oxkeeper_types::ensemble::{Ensemble, HostPort, Member, MemberRules};
use oxkeeper_types::limits::ELECTION_ADDRESS_BYTES_MAX;
use std::collections::{BTreeMap, BTreeSet};

/// With `extendedTypesEnabled`, a server with a higher id refuses to start.
const EXTENDED_SERVER_ID_MAX: i64 = 254;

/// Only new and changed members are checked, so that an existing oddity does not block unrelated
/// changes.
pub(super) fn can_start(proposed: &Ensemble, active: &Ensemble, options: &Options) -> bool {
    let id_max = if options.owner_rules.extended_types {
        EXTENDED_SERVER_ID_MAX
    } else {
        i64::MAX
    };
    let lists_tls_ports = active
        .members()
        .values()
        .any(|member| member.secure_client.is_some());

    let mut owners: BTreeMap<HostPort, BTreeSet<ServerId>> = BTreeMap::new();
    for member in proposed.members().values() {
        // Wildcard and loopback addresses mean a different machine on each server.
        for address in
            listeners(member).filter(|address| !address.is_any() && !address.is_loopback())
        {
            owners.entry(address).or_default().insert(member.id);
        }
    }

    proposed.members().values().all(|member| {
        let before = active.member(member.id);
        let line = member.to_string();
        if before.is_some_and(|before| before.to_string() == line) {
            return true;
        }

        // The leader cannot see other servers' key stores. A TLS port that is already listed shows
        // that they exist.
        let has_key_store = before.map_or(lists_tls_ports, |before| before.secure_client.is_some());
        let has_own_addresses =
            listeners(member).all(|address| owners.get(&address).is_none_or(|ids| ids.len() == 1));

        (0..=id_max).contains(&member.id.0)
            && is_storable(member.id, &line)
            && (member.secure_client.is_none() || has_key_store)
            && has_usable_ports(member)
            && has_own_addresses
    })
}

/// Whether the line reads back unchanged from a properties file, and its addresses fit an election
/// handshake.
fn is_storable(id: ServerId, line: &str) -> bool {
    line.len() <= ELECTION_ADDRESS_BYTES_MAX
        && line
            .bytes()
            .all(|byte| byte.is_ascii_graphic() && byte != b'\\')
        && Member::parse(
            id,
            line,
            MemberRules {
                multi_address: true,
            },
        )
        .is_ok_and(|read| read.to_string() == line)
}

/// Peer ports must be fixed, and a client port must not collide with another port of the same
/// server.
fn has_usable_ports(member: &Member) -> bool {
    let collide =
        |a: &HostPort, b: &HostPort| a.port() == b.port() && (a == b || a.is_any() || b.is_any());
    let mut clients = member
        .client
        .iter()
        .chain(&member.secure_client)
        .filter(|client| client.port() != 0);
    let has_fixed_peer_ports = member
        .addresses
        .iter()
        .all(|address| address.quorum_port != 0 && address.election_port != 0);
    // Each client address is among the listeners, so it collides with itself.
    let is_unique = |client| {
        listeners(member)
            .filter(|other| collide(client, other))
            .count()
            == 1
    };

    has_fixed_peer_ports && clients.all(is_unique)
}

fn listeners(member: &Member) -> impl Iterator<Item = HostPort> {
    let peer = member.addresses.iter().flat_map(|address| {
        [address.quorum_port, address.election_port]
            .map(|port| HostPort::new(&address.host, port).ok())
    });
    peer.flatten()
        .chain(member.client.clone())
        .chain(member.secure_client.clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn accepts(line: &str, options: &Options) -> bool {
        let active = "server.1=a:1:2;3;4\nserver.2=b:1:2;3";
        let parse = |text: &str| Ensemble::from_text(text, MemberRules::default()).unwrap();
        can_start(
            &parse(&format!("{active}\n{line}")),
            &parse(active),
            options,
        )
    }

    #[test]
    fn a_tls_port_needs_evidence_of_a_key_store() {
        assert!(accepts("server.1=a:1:2;3;5", &Options::default()));
        assert!(accepts("server.3=c:1:2;3;4", &Options::default()));
        assert!(!accepts("server.2=b:1:2;3;4", &Options::default()));
    }

    #[test]
    fn extended_types_limit_the_id() {
        let mut options = Options::default();
        assert!(accepts("server.255=c:1:2;3", &options));
        options.owner_rules.extended_types = true;
        assert!(accepts("server.254=c:1:2;3", &options));
        assert!(!accepts("server.255=c:1:2;3", &options));
    }
}
