//! Samples the servers in the background, and writes the results of a run.

use super::plot::{self, Panel, Scale};
use super::usage::{RESOURCES, Usage};
use super::{Ensemble, Failure, SURVIVOR, io, write};
use crate::history::{Call, Operation};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};

/// The interval grows with the length of the run, so that a series has about this many samples.
const SAMPLES: u32 = 720;
const INTERVAL_MIN: Duration = Duration::from_secs(2);

const LOG_FILE: &str = "soak.log";

struct State {
    /// The ID, process ID and data directory of each server.
    servers: Vec<(u8, u32, PathBuf)>,
    resources: [Panel; 4],
    writes: Panel,
    reads: Panel,
}

impl State {
    fn sample(&mut self, at: Duration) {
        for (id, pid, data_dir) in &self.servers {
            let Some(usage) = Usage::measure(*pid, data_dir) else {
                continue;
            };

            let remark = if *id == SURVIVOR {
                " (never restarted)"
            } else {
                ""
            };
            for (panel, value) in self.resources.iter_mut().zip(usage.0) {
                panel.add(&format!("server {id}{remark}"), at, value);
            }
        }
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Dropping it ends the sampling.
pub(super) struct Recorder {
    dir: PathBuf,
    log: File,
    started: Instant,
    interval: Duration,
    state: Arc<Mutex<State>>,
}

impl Recorder {
    /// Replaces the results of an earlier run in `dir`.
    pub(super) fn start(dir: &Path, time: Duration) -> Result<Recorder, Failure> {
        fs::create_dir_all(dir).map_err(io("create", dir))?;
        let path = dir.join(LOG_FILE);
        let log = File::create(&path).map_err(io("create", &path))?;

        let started = Instant::now();
        let interval = (time / SAMPLES).max(INTERVAL_MIN);
        let state = Arc::new(Mutex::new(State {
            servers: Vec::new(),
            resources: RESOURCES.map(|resource| Panel::new(resource.name, Scale::Linear)),
            writes: Panel::new("write latency (ms)", Scale::Logarithmic),
            reads: Panel::new("read latency (ms)", Scale::Logarithmic),
        }));

        let weak = Arc::downgrade(&state);
        std::thread::spawn(move || {
            loop {
                std::thread::sleep(interval);
                let Some(state) = weak.upgrade() else { return };
                lock(&state).sample(started.elapsed());
            }
        });

        let recorder = Recorder {
            dir: dir.to_path_buf(),
            log,
            started,
            interval,
            state,
        };
        let now = SystemTime::UNIX_EPOCH.elapsed()?.as_secs_f64();
        recorder.log(&format!("started at Unix time {now:.3}"))?;
        recorder.save()?;
        Ok(recorder)
    }

    /// Samples the processes that run now. Call it after starting a server.
    pub(super) fn follow(&self, ensemble: &Ensemble) {
        lock(&self.state).servers = ensemble
            .members
            .iter()
            .filter_map(|member| Some((member.id, member.pid()?, member.data_dir())))
            .collect();
    }

    pub(super) fn log(&self, text: &str) -> Result<(), Failure> {
        let seconds = self.started.elapsed().as_secs_f64();
        writeln!(&self.log, "{seconds:9.3} {text}")
            .map_err(io("write", &self.dir.join(LOG_FILE)))?;
        Ok(())
    }

    /// Adds the latencies of a history that began at `began`.
    pub(super) fn add_latencies(&self, began: Instant, operations: &[Operation]) {
        let (reads, writes): (Vec<&Operation>, _) = operations
            .iter()
            .partition(|op| matches!(op.call, Call::Read { .. }));

        let mut state = lock(&self.state);
        self.add_percentiles(&mut state.reads, began, &reads);
        self.add_percentiles(&mut state.writes, began, &writes);
    }

    fn add_percentiles(&self, panel: &mut Panel, began: Instant, operations: &[&Operation]) {
        let interval_ns = self.interval.as_nanos() as u64;
        let mut intervals = BTreeMap::<u64, Vec<u64>>::new();
        for op in operations {
            let start = op.start - op.start % interval_ns;
            intervals.entry(start).or_default().push(op.end - op.start);
        }

        for (start, mut latencies) in intervals {
            latencies.sort_unstable();
            let at = began - self.started + Duration::from_nanos(start);
            for (series, percent) in [("p50", 50), ("p90", 90), ("max", 100)] {
                let rank = (latencies.len() * percent).div_ceil(100);
                panel.add(series, at, latencies[rank - 1] as f64 / 1e6);
            }
        }
    }

    /// Writes the plot and the samples so far.
    pub(super) fn save(&self) -> Result<(), Failure> {
        let state = lock(&self.state);
        let panels: Vec<&Panel> = state
            .resources
            .iter()
            .chain([&state.writes, &state.reads])
            .collect();

        write(&self.dir.join("samples.csv"), &plot::csv(&panels))?;
        write(
            &self.dir.join("soak.svg"),
            &plot::svg(&panels, self.started.elapsed()),
        )
    }
}
