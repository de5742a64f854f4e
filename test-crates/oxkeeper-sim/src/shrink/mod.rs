//! The shrinker: shortens a failing run and removes faults, unusual settings and clients while the
//! same rule still fails. The caller runs each candidate, as that may need a child process.

pub mod simplify;

use self::simplify::{SETTINGS, simplify};
use crate::fault;
use crate::swarm::RunOptions;

/// What is removed from a run, in command-line form.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Reduction {
    /// Numbers of faults, for `--without`.
    pub without: Vec<usize>,
    /// For `--simplify`.
    pub words: Vec<String>,
}

impl Reduction {
    /// Sets `name=number`, replacing any earlier value.
    fn with(&self, name: &str, number: u64) -> Reduction {
        let mut reduction = self.clone();
        reduction
            .words
            .retain(|word| word.split('=').next() != Some(name));
        reduction.words.push(format!("{name}={number}"));
        reduction
    }

    /// The arguments that reproduce the reduced run.
    pub fn arguments(&self) -> Vec<String> {
        let numbers: Vec<String> = self.without.iter().map(usize::to_string).collect();
        let pairs = [
            ("--without", numbers.join(",")),
            ("--simplify", self.words.join(",")),
        ];
        let pairs = pairs.into_iter().filter(|(_, list)| !list.is_empty());
        pairs
            .flat_map(|(name, list)| [name.to_string(), list])
            .collect()
    }
}

struct Search<'a> {
    options: &'a RunOptions,
    best: Reduction,
    tries: usize,
    breaks: &'a mut dyn FnMut(&Reduction) -> bool,
}

/// Returns the smallest reduction that still `breaks`, found within `tries` runs. `first` must
/// break, and `options` are the seed's own.
pub fn shrink(
    options: &RunOptions,
    first: Reduction,
    tries: usize,
    breaks: &mut dyn FnMut(&Reduction) -> bool,
) -> Reduction {
    let mut search = Search {
        options,
        best: first,
        tries,
        breaks,
    };

    loop {
        let before = search.best.clone();
        search.shorter();
        search.fewer_faults();
        search.simplify();
        search.fewer_clients();
        if search.best == before || search.tries == 0 {
            return search.best;
        }
    }
}

impl Search<'_> {
    fn attempt(&mut self, reduction: Reduction) -> bool {
        if self.tries == 0 || reduction == self.best {
            return false;
        }

        self.tries -= 1;
        let is_same = (self.breaks)(&reduction);
        if is_same {
            self.best = reduction;
        }
        is_same
    }

    fn present(&self) -> RunOptions {
        simplify(self.options.clone(), &self.best.words)
            .expect("only words that are known are tried")
    }

    /// Shortens the fault phase.
    fn shorter(&mut self) {
        let ms = self.present().duration_ms;
        let shorter = [ms / 16, ms / 8, ms / 4, ms / 2, ms * 3 / 4]
            .into_iter()
            .filter(|ms| *ms >= 500);
        for ms in shorter {
            if self.attempt(self.best.with("until", ms)) {
                break;
            }
        }
    }

    /// Halves first, then one by one.
    fn fewer_faults(&mut self) {
        let faults = fault::plan(self.options).len();
        let mut chunk = faults;
        while chunk > 0 {
            for start in (0..faults).step_by(chunk) {
                let mut reduction = self.best.clone();
                reduction.without.extend(
                    (start..(start + chunk).min(faults)).filter(|n| !self.best.without.contains(n)),
                );
                reduction.without.sort_unstable();
                self.attempt(reduction);
            }
            chunk /= 2;
        }
    }

    fn simplify(&mut self) {
        for setting in SETTINGS {
            let present = self.present();
            let mut simplified = present.clone();
            (setting.reset)(&mut simplified);
            if simplified != present {
                let mut reduction = self.best.clone();
                reduction.words.push(setting.name.to_string());
                self.attempt(reduction);
            }
        }
    }

    fn fewer_clients(&mut self) {
        for clients in 1..self.present().clients {
            if self.attempt(self.best.with("clients", clients as u64)) {
                break;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The failure needs one fault, at least two clients and an observer.
    #[test]
    fn shrinking_removes_irrelevant_faults_and_settings() {
        let options = RunOptions {
            voters: 5,
            observers: 2,
            clients: 5,
            ..RunOptions::of_seed(1)
        };
        let faults = fault::plan(&options).len();
        assert!(
            faults > 3,
            "a seed with faults is wanted, this one has {faults}"
        );
        let mut breaks = |reduction: &Reduction| {
            let run = simplify(options.clone(), &reduction.words).expect("known words");
            !reduction.without.contains(&2) && run.clients >= 2 && run.observers > 0
        };

        let smallest = shrink(&options, Reduction::default(), 500, &mut breaks);

        assert!(breaks(&smallest), "{smallest:?}");
        assert_eq!(smallest.without.len(), faults - 1, "{smallest:?}");
        let run = simplify(options.clone(), &smallest.words).expect("known words");
        assert_eq!(
            (run.clients, run.voters, run.pipeline),
            (2, 3, 1),
            "{smallest:?}"
        );
    }
}
