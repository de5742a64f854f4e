//! A run's trace: a hash of all events, which must be equal for equal seeds; counts for
//! [`crate::coverage`]; and optionally one printed line per event. Lines are printed at once,
//! because an assertion may abort the process.
//!
//! A printed trace starts with the seed's options. Each line then gives the time, the actor, the
//! kind of event and its details.
//!
//! | Kind | Meaning |
//! |---|---|
//! | `start`, `crash`, `exit`, `resume` | Process lifecycle; `start` shows the recovered zxid |
//! | `persist`, `control`, `peer`, `apply` | The replica's outputs, in order |
//! | `ask`, `answer`, `event`, `session`, `holds lock` | Client activity |
//! | `fault`, `undo`, `failpoint`, `heal` | Faults; the number is the argument for `--without` |
//! | `failover step` | A hazard that is attached to a loss of the leader |
//! | `drill` | The start of a drill |
//! | `list`, `gets list`, `new list` | Membership changes |

use std::collections::BTreeMap;
use std::io::{self, Write};

/// The columns are simulated time, actor, kind and detail.
pub struct Trace {
    hash: u64,
    events: u64,
    is_shown: bool,
    /// Counts by kind, compared by address because this runs for every event.
    kinds: Vec<(&'static str, u64)>,
    /// Counts of faults by variant and of crashes by point.
    fault_counts: BTreeMap<String, u64>,
}

impl Trace {
    pub fn new(is_shown: bool) -> Trace {
        Trace {
            hash: 0xcbf2_9ce4_8422_2325,
            events: 0,
            is_shown,
            kinds: Vec::new(),
            fault_counts: BTreeMap::new(),
        }
    }

    /// `what` and `numbers` go into the hash, so renaming a kind changes the seeds' hashes.
    /// `detail` is called only if it is printed or counted.
    pub fn note(
        &mut self,
        at: u64,
        actor: Actor,
        what: &'static str,
        numbers: &[i64],
        detail: impl FnOnce() -> String,
    ) {
        self.events += 1;
        self.mix(at);
        self.mix(match actor {
            Actor::World => 0,
            Actor::Server(n) => 1 + n as u64,
            Actor::Client(n) => 1000 + n as u64,
        });
        what.bytes().for_each(|b| self.mix(u64::from(b)));
        numbers.iter().for_each(|n| self.mix(*n as u64));

        match self
            .kinds
            .iter_mut()
            .find(|(kind, _)| std::ptr::eq(*kind, what))
        {
            Some((_, times)) => *times += 1,
            None => self.kinds.push((what, 1)),
        }

        let is_fault = what == "fault" || what == "failpoint";
        if !self.is_shown && !is_fault {
            return;
        }

        let detail = detail();
        if is_fault {
            *self
                .fault_counts
                .entry(fault_name(what, &detail))
                .or_default() += 1;
        }

        if self.is_shown {
            let actor = match actor {
                Actor::World => "world".to_string(),
                Actor::Server(n) => format!("server {}", n + 1),
                Actor::Client(n) => format!("client {}", n + 1),
            };
            let line = format!(
                "{:>4}.{:06} {actor:<9} {what:<14} {detail}",
                at / 1_000_000,
                at % 1_000_000
            );
            // Stop printing when the pipe is closed.
            self.is_shown = writeln!(io::stdout(), "{line}").is_ok();
        }
    }

    pub fn is_readable(&self) -> bool {
        self.is_shown
    }

    fn mix(&mut self, number: u64) {
        self.hash = (self.hash ^ number)
            .wrapping_mul(0x0000_0100_0000_01b3)
            .rotate_left(23);
    }

    pub fn hash(&self) -> u64 {
        self.hash
    }

    pub fn events(&self) -> u64 {
        self.events
    }

    /// The counts by name.
    pub fn seen(&self) -> impl Iterator<Item = (String, u64)> {
        let kinds = self
            .kinds
            .iter()
            .map(|(kind, times)| (kind.to_string(), *times));
        kinds.chain(
            self.fault_counts
                .iter()
                .map(|(name, times)| (name.clone(), *times)),
        )
    }
}

/// `fault` and the variant, which follows the fault's number; or `crash` and the point.
fn fault_name(what: &str, detail: &str) -> String {
    if what == "failpoint" {
        return format!("crash {detail}");
    }
    let kind = detail.split(' ').nth(1).unwrap_or_default();
    format!("fault {}", kind.split('(').next().unwrap_or_default())
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Actor {
    World,
    /// Index, from 0.
    Server(usize),
    Client(usize),
}
