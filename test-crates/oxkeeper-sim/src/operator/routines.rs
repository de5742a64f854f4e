//! What operators do on purpose. ZooKeeper survives each of these, so none may lose a write, and
//! only foreign files may need a manual step.

use super::SETTLE_US;
use super::mistakes::{foreign_tree, install, is_visible, mirror};
use crate::trace::Actor;
use crate::world::World;
use oxkeeper_storage::fault_disk::FaultDisk;
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{Epoch, Zxid};

#[derive(Clone, Copy, Debug)]
enum Routine {
    /// Down to one server, and up again with the old volumes.
    ScaleDownAndUp,
    /// All but one lose their volumes together.
    LoseVolumes,
    /// Any members are moved with `cp *`.
    MoveWithoutHiddenFiles,
    /// Any but one get their own earlier files back.
    RestoreOldFiles,
    /// One gets another ensemble's files, beneath its own hidden files.
    CopyWrongFiles,
    LoseLogVolume,
    /// One misses a change to a membership that is smaller by two.
    MissResize,
}

const ROUTINES: [Routine; 7] = [
    Routine::ScaleDownAndUp,
    Routine::LoseVolumes,
    Routine::MoveWithoutHiddenFiles,
    Routine::RestoreOldFiles,
    Routine::CopyWrongFiles,
    Routine::LoseLogVolume,
    Routine::MissResize,
];

impl World {
    /// Performs one routine on a healthy ensemble. Returns whether all rules hold.
    pub(super) fn perform_routine(&mut self, r: &mut Rng) -> bool {
        let routine = *r.pick(&ROUTINES);
        let voters = self.options.voters;
        let one = r.index(voters);
        let others: Vec<usize> = (0..voters).filter(|h| *h != one).collect();
        let earlier: Vec<FaultDisk> = self.hosts.iter().map(|host| host.disk.copy()).collect();

        self.write_everywhere(r);
        self.run_until(self.now + SETTLE_US / 2);
        self.trace.note(self.now, Actor::World, "routine", &[], || {
            format!("{routine:?} around host {one}")
        });

        let keeps_running =
            matches!(routine, Routine::LoseVolumes | Routine::RestoreOldFiles) && r.chance(50);
        (0..self.hosts.len())
            .filter(|h| *h != one || !keeps_running)
            .for_each(|h| self.shut_down(h, r));

        match routine {
            Routine::ScaleDownAndUp => self.run_standalone(one, false, r),
            Routine::LoseVolumes => others
                .iter()
                .for_each(|h| self.hosts[*h].replace_disk(FaultDisk::new())),
            Routine::MoveWithoutHiddenFiles => {
                for h in self.draw_voters(r) {
                    mirror(&FaultDisk::new(), &self.hosts[h].disk, |path| {
                        !is_visible(path)
                    });
                }
            }
            Routine::RestoreOldFiles => others
                .iter()
                .for_each(|h| mirror(&earlier[*h], &self.hosts[*h].disk, is_visible)),
            Routine::CopyWrongFiles => {
                let own = self.hosts[one].disk.copy();
                install(
                    &mut self.hosts[one],
                    &mut foreign_tree(Zxid::new(Epoch(r.between(1, 60) as i64), 900), 5),
                    None,
                );
                mirror(&own, &self.hosts[one].disk, |path| !is_visible(path));
            }
            Routine::LoseLogVolume => {
                let host = &self.hosts[one];
                mirror(&FaultDisk::new(), &host.disk, |path| {
                    !host.dirs.are_one() && path.starts_with(&host.dirs.logs)
                });
            }
            Routine::MissResize if voters >= 5 => {
                let remaining: Vec<usize> =
                    others[..voters - 3].iter().copied().chain([one]).collect();
                remaining
                    .iter()
                    .for_each(|h| self.configure(*h, self.options.ensemble_of(&remaining)));
                others[..voters - 3]
                    .iter()
                    .for_each(|h| self.run_for_a_while(*h));

                self.write_everywhere(r);
                self.shut_down(others[0], r);
                self.run_for_a_while(one);
                self.run_until(self.now + SETTLE_US);
                if !self.has_role(one) {
                    self.check.fail(
                        "Unattended",
                        format!("server {} has missed a resize and stays out", one + 1),
                    );
                }

                remaining.iter().for_each(|h| self.shut_down(*h, r));
                remaining
                    .iter()
                    .for_each(|h| self.configure(*h, self.options.ensemble()));
                remaining.iter().for_each(|h| self.run_for_a_while(*h));
            }
            Routine::MissResize => {}
        }

        for h in [one].into_iter().chain(0..self.hosts.len()) {
            if self.hosts[h].dead {
                self.run_for_a_while(h);
            }
        }

        // Foreign files stay out until the operator gives them up.
        if matches!(routine, Routine::CopyWrongFiles) && !self.has_role(one) {
            self.shut_down(one, r);
            self.hosts[one].replace_disk(FaultDisk::new());
            self.run_for_a_while(one);
        }

        if !self.all_serve_soon() {
            self.check.fail(
                "Unattended",
                format!("not all servers serve after {routine:?}"),
            );
        }
        self.check_operator_rules()
    }
}
