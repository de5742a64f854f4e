//! The rules that hold whatever the operator does.

use crate::world::World;
use oxkeeper_replica::output::Mode;
use oxkeeper_server::shared::server_state::ServerState;
use oxkeeper_storage::names::is_tmp_name;
use oxkeeper_types::Zxid;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

const PREFIX: &[u8] = b"/operator-";

impl World {
    pub(super) fn has_role(&self, h: usize) -> bool {
        self.hosts[h]
            .running
            .as_ref()
            .is_some_and(|running| !matches!(running.mode, Mode::Looking | Mode::ReadOnly))
    }

    /// The server, if it admits clients that write.
    pub(super) fn serving(&self, h: usize) -> Option<Arc<ServerState>> {
        let server = self.hosts[h].running.as_ref()?.server.as_ref()?.state();
        (self.has_role(h) && server.is_serving()).then(|| server.clone())
    }

    /// The operator's paths in any file of any server. Temporary files do not count, because every
    /// start removes them.
    fn paths_on_disk(&self) -> BTreeSet<String> {
        let mut paths = BTreeSet::new();
        let is_temporary = |path: &Path| {
            path.file_name()
                .is_some_and(|name| is_tmp_name(&name.to_string_lossy()))
        };

        for (_, bytes) in self
            .hosts
            .iter()
            .flat_map(|host| host.disk.files())
            .filter(|(path, _)| !is_temporary(path))
        {
            for start in memchr::memmem::find_iter(&bytes, PREFIX) {
                let digits = bytes[start + PREFIX.len()..]
                    .iter()
                    .take_while(|byte| byte.is_ascii_digit())
                    .count();
                paths.extend(
                    bytes
                        .get(start..=start + PREFIX.len() + digits)
                        .map(|path| String::from_utf8_lossy(path).into_owned()),
                );
            }
        }

        paths
    }

    pub(super) fn check_writes_on_disk(&mut self) {
        let on_disk = self.paths_on_disk();
        if let Some(lost) = self
            .operator()
            .writes
            .keys()
            .find(|path| !on_disk.contains(*path))
            .cloned()
        {
            self.check.fail(
                "WriteOnDisk",
                format!("{lost} was acknowledged, and no disk holds it"),
            );
        }
    }

    pub(super) fn forget_removed_writes(&mut self) {
        let on_disk = self.paths_on_disk();
        self.operator()
            .writes
            .retain(|path, _| on_disk.contains(path));
    }

    /// Returns whether all rules hold.
    pub(super) fn check_operator_rules(&mut self) -> bool {
        self.check_writes_on_disk();

        let positions: Vec<Option<(Zxid, u64)>> = (0..self.hosts.len())
            .map(|h| {
                self.serving(h)?
                    .handover
                    .try_read()
                    .map(|state| (state.tree.last_processed(), state.tree.digest()))
            })
            .collect();
        let mode = |h: usize| self.hosts[h].running.as_ref().map(|running| running.mode);
        let operator = self.operator.as_ref().expect("the phase has begun");

        for (h, position) in positions.iter().enumerate() {
            let Some((zxid, digest)) = *position else {
                continue;
            };

            let leader = operator
                .leaders
                .get(&h)
                .copied()
                .filter(|leader| mode(*leader) == Some(Mode::Leader));
            let theirs = leader
                .filter(|_| mode(h) != Some(Mode::Standalone))
                .and_then(|leader| positions[leader]);
            if theirs.is_some_and(|theirs| theirs.0 == zxid && theirs.1 != digest) {
                self.check.fail(
                    "ServingAgree",
                    format!(
                        "server {} and its leader serve different trees at {zxid}",
                        h + 1
                    ),
                );
            }

            let Some(server) = self
                .serving(h)
                .filter(|_| !operator.is_ambiguous && !operator.touched.contains(&h))
            else {
                continue;
            };
            let Some(state) = server.handover.try_read() else {
                continue;
            };
            if let Some((path, _)) = operator
                .writes
                .iter()
                .find(|(path, counts)| **counts && !state.tree.contains(path))
            {
                self.check.fail(
                    "MinorityHarmless",
                    format!("server {} serves a tree without {path}", h + 1),
                );
            }
        }

        self.check.violation.is_none()
    }
}
