//! Finds the ID of the ensemble member at a client address.
//!
//! `srvr`, the only four-letter word that servers allow by default, omits the ID, and the
//! membership often lacks client addresses. But every server puts the low byte of its ID into the
//! top byte of the session IDs that it issues.

use crate::shell::Shell;
use oxkeeper_client::SessionId;
use std::time::Duration;
use tokio::time::timeout;

const TIMEOUT: Duration = Duration::from_secs(3);

/// Opens a short session on `server`, and returns its ID and those of all members. `None` if that
/// fails, or if the client may not read the membership.
pub(crate) async fn query(shell: &Shell, server: &str) -> Option<(Option<i64>, Vec<i64>)> {
    let client = shell.connect_additional(server, false).await.ok()?;
    let membership = client.config().timeout(TIMEOUT).await;
    let session = client.session();
    // A session that cannot be closed expires.
    let _ = timeout(TIMEOUT, client.close()).await;
    let membership = String::from_utf8_lossy(&membership.ok()?.0).into_owned();
    Some((issuer(session, &membership), members(&membership).collect()))
}

fn members(membership: &str) -> impl Iterator<Item = i64> {
    membership.lines().filter_map(|line| {
        line.strip_prefix("server.")?
            .split_once('=')?
            .0
            .parse()
            .ok()
    })
}

/// The only member that can have issued `session`.
fn issuer(session: SessionId, membership: &str) -> Option<i64> {
    let mut candidates = members(membership).filter(|id| *id as u8 == session.0.to_be_bytes()[0]);
    candidates.next().filter(|_| candidates.next().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_above_255_are_found_unless_they_are_ambiguous() {
        let membership =
            "server.1=a:1:2\nserver.257=b:1:2\nserver.200=c:1:2\nserver.1001=d:1:2\nversion=0";
        for (id, expected) in [(200, Some(200)), (1001, Some(1001)), (257, None), (7, None)] {
            assert_eq!(issuer(SessionId(id << 56 | 5), membership), expected);
        }
    }
}
