//! `pathStats.*` and `messageTracker.*`. The keys are validated even if the feature is off.

use super::checked;
use crate::reader::Reader;
use crate::report::ConfigError;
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

impl PathStats {
    pub(crate) fn read(r: &mut Reader) -> Result<Option<PathStats>, ConfigError> {
        let minutes = |count| Duration::from_secs(checked::<u64>(count).saturating_mul(60));
        let enabled = r.flag("pathStats.enabled")?;
        let stats = PathStats {
            slots: checked(r.int("pathStats.slotCapacity")?),
            slot_duration: Duration::from_secs(checked(r.int("pathStats.slotDuration")?)),
            depth_max: checked(r.int("pathStats.maxDepth")?),
            paths_logged: checked(r.int("pathStats.topPathMax")?),
            initial_delay: minutes(r.int("pathStats.initialDelay")?),
            delay: minutes(r.int("pathStats.delay")?),
            sample_rate: r.float("pathStats.sampleRate")?,
        };

        Ok(enabled.then_some(stats))
    }
}

pub(crate) fn tracked_messages(r: &mut Reader) -> Result<Option<usize>, ConfigError> {
    Ok(r.flag("messageTracker.Enabled")?
        .then_some(checked(r.int("messageTracker.BufferSize")?)))
}
