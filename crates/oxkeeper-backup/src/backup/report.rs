//! Reports what an archive can restore: during a backup, and for `--status` and `--verify`.

use crate::archive::manifest::Segment;
use crate::archive::{Archive, checksum, replay};
use crate::console::{note, print};
use crate::error::{Result, fatal};
use crate::time::Time;
use indicatif::HumanBytes;
use serde_json::{Value, json};
use std::path::Path;
use std::time::{Duration, Instant};

const TEXT_INTERVAL: Duration = Duration::from_secs(10);

pub struct Reporter {
    json: bool,
    last: Option<Instant>,
}

impl Reporter {
    pub fn new(json: bool) -> Reporter {
        Reporter { json, last: None }
    }

    pub fn has_reported(&self) -> bool {
        self.last.is_some()
    }

    pub fn report(&mut self, published: &Segment, is_final: bool) {
        if self.json || is_final || self.last.is_none_or(|last| last.elapsed() >= TEXT_INTERVAL) {
            let lag = Time::now().since(published.until);
            print(if self.json { safe_json(published, lag).to_string() } else { safe_text(published, lag) });
            self.last = Some(Instant::now());
        }
    }
}

fn safe_text(newest: &Segment, lag: Duration) -> String {
    format!("safe through {} at {}, lag {:.1} s", newest.last_zxid, newest.until, lag.as_secs_f64())
}

fn safe_json(newest: &Segment, lag: Duration) -> Value {
    let (zxid, time) = (newest.last_zxid.to_string(), newest.until.to_string());
    json!({ "safe_zxid": zxid, "safe_time": time, "lag_ms": lag.as_millis() as u64 })
}

pub fn inspect(dir: &Path, verify: bool, max_lag: Option<Duration>, json: bool) -> Result {
    let archive = Archive::open(dir)?;
    let newest = archive.newest().expect("an open archive has a segment");
    let lag = Time::now().since(newest.until);
    let (mut rows, mut damaged, mut previous) = (Vec::new(), 0, None);
    for segment in &archive.manifest.segments {
        let &Segment { first_zxid, last_zxid, from, until, .. } = segment;
        let error = if verify {
            replay::load(dir, segment).err()
        } else {
            segment.files().find_map(|file| checksum::verify_length(dir, file).err())
        };
        if let Some(error) = &error {
            // A running backup may have expired it meanwhile.
            if Archive::open(dir)?.manifest.segments.iter().all(|listed| listed.first_zxid != first_zxid) {
                continue;
            }
            note(error);
            damaged += 1;
        }
        let bytes = segment.files().map(|file| file.bytes).fold(0, u64::saturating_add);
        let after_gap = previous.replace(last_zxid).is_some_and(|previous| previous != first_zxid);
        let intact = (verify || error.is_some()).then_some(error.is_none());
        if json {
            rows.push(json!({
                "from": from.to_string(), "until": until.to_string(),
                "first_zxid": first_zxid.to_string(), "last_zxid": last_zxid.to_string(),
                "bytes": bytes, "after_gap": after_gap, "intact": intact,
            }));
        } else {
            let gap = if after_gap { "(gap)\n" } else { "" };
            let verdict = intact.map_or("", |intact| if intact { "  intact" } else { "  DAMAGED" });
            print(format!("{gap}{from} to {until}  {first_zxid} to {last_zxid}  {}{verdict}", HumanBytes(bytes)));
        }
    }
    if json {
        let mut report = if damaged == 0 { safe_json(newest, lag) } else { json!({}) };
        report["segments"] = rows.into();
        print(report);
    } else if damaged == 0 {
        print(safe_text(newest, lag));
    }
    match max_lag {
        _ if damaged > 0 => Err(fatal(format!("{} has {damaged} damaged segment(s)", dir.display()))),
        Some(max) if lag > max => Err(fatal(format!("the lag exceeds {max:?}; check that the backup is running"))),
        _ => Ok(()),
    }
}
