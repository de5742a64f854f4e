//! `pathStats.*` and `messageTracker.*`. They travel as properties, because a new field would break programs that
//! construct a [`Config`].

use crate::reader::Reader;
use crate::{Config, ConfigError};
use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

/// Settings for logging the most requested paths.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PathStats {
    pub slots: usize,
    pub slot_duration: Duration,
    pub depth_max: usize,
    pub paths_logged: usize,
    pub sample_rate: f64,
    pub initial_delay: Duration,
    pub delay: Duration,
}

/// Validates the keys, and stores those of enabled features.
pub(crate) fn read(r: &mut Reader, properties: &mut BTreeMap<String, String>) -> Result<(), ConfigError> {
    let mut store = |enabled: bool, key: &str, value: String| {
        properties.extend(enabled.then(|| (format!("zookeeper.{key}"), value)));
    };
    let enabled = r.flag("pathStats.enabled")?;
    for name in ["slotCapacity", "slotDuration", "maxDepth", "topPathMax", "initialDelay", "delay"] {
        let key = format!("pathStats.{name}");
        store(enabled, &key, r.int(&key)?.to_string());
    }
    store(enabled, "pathStats.sampleRate", r.float("pathStats.sampleRate")?.to_string());
    let key = "messageTracker.BufferSize";
    store(r.flag("messageTracker.Enabled")?, key, r.int(key)?.to_string());
    Ok(())
}

impl Config {
    /// `None` unless `pathStats.enabled` is true.
    pub fn path_stats(&self) -> Option<PathStats> {
        let minutes = |key| self.stored(key).map(|minutes: u64| Duration::from_secs(minutes.saturating_mul(60)));
        Some(PathStats {
            slots: self.stored("pathStats.slotCapacity")?,
            slot_duration: Duration::from_secs(self.stored("pathStats.slotDuration")?),
            depth_max: self.stored("pathStats.maxDepth")?,
            paths_logged: self.stored("pathStats.topPathMax")?,
            sample_rate: self.stored("pathStats.sampleRate")?,
            initial_delay: minutes("pathStats.initialDelay")?,
            delay: minutes("pathStats.delay")?,
        })
    }

    /// Packets to remember per quorum connection and direction; `None` unless `messageTracker.Enabled` is true.
    pub fn tracked_messages(&self) -> Option<usize> {
        self.stored("messageTracker.BufferSize")
    }

    fn stored<T: FromStr>(&self, key: &str) -> Option<T> {
        self.properties.get(&format!("zookeeper.{key}"))?.parse().ok()
    }
}
