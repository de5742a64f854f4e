//! Detects pauses of the whole process by measuring how long a thread oversleeps
//! (`jvm.pause.monitor`, ZooKeeper's `JvmPauseMonitor`). There is no garbage collector, but
//! swapping, a hypervisor or CPU overload can still cause them.

use crate::observability::metrics::Metrics;
use crate::util::supervisor::Supervisor;
use oxkeeper_machine::sync::Weak;
use oxkeeper_machine::time::{Duration, Instant};

/// The monitor's interval and thresholds.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PauseMonitor {
    /// Time between checks.
    pub sleep: Duration,
    /// Pauses above `info` are logged at INFO, and those above `warn` at WARN.
    pub info: Duration,
    pub warn: Duration,
}

/// The log level of a pause.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Level {
    Nothing,
    Info,
    Warn,
}

impl PauseMonitor {
    fn level(&self, stall: Duration) -> Level {
        if stall > self.warn {
            Level::Warn
        } else if stall > self.info {
            Level::Info
        } else {
            Level::Nothing
        }
    }

    /// Runs until the metrics are dropped.
    pub(crate) fn monitor(&self, metrics: &Weak<Metrics>, supervisor: &Supervisor) {
        let mut infos = 0_u64;
        let mut warnings = 0_u64;
        loop {
            let before = Instant::now();
            if !supervisor.sleep(self.sleep) {
                return;
            }
            let Some(metrics) = metrics.upgrade() else {
                return;
            };

            let stall = before.elapsed().saturating_sub(self.sleep);
            metrics.stall_ms.add(stall.as_millis() as u64);
            let level = self.level(stall);
            match level {
                Level::Nothing => continue,
                Level::Info => infos += 1,
                Level::Warn => warnings += 1,
            }

            // ZooKeeper's message, which operators search for.
            let text = format!(
                "Detected pause in JVM or host machine (eg GC): pause of approximately {} ms, \
                 total pause: info level: {infos}, warn level: {warnings}",
                stall.as_millis()
            );
            if level == Level::Warn {
                tracing::warn!("{text}")
            } else {
                tracing::info!("{text}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_log_level_follows_thresholds() {
        let ms = Duration::from_millis;
        let watch = PauseMonitor {
            sleep: ms(500),
            info: ms(1000),
            warn: ms(10_000),
        };
        let levels = [0, 1000, 1001, 10_000, 10_001].map(|stall| watch.level(ms(stall)));
        assert_eq!(
            levels,
            [
                Level::Nothing,
                Level::Nothing,
                Level::Info,
                Level::Info,
                Level::Warn
            ]
        );
    }
}
