//! `oxkeeper resolve`: an operator's decision about this server's history, and the files that carry
//! it to a running server.
//!
//! `.resolve` is written atomically, with one `key=value` per line: `keep` (a hexadecimal zxid) or
//! `discard=true`, `time` in milliseconds since 1970, and `awaited`. The server removes it before
//! it applies the decision, and the command removes it when it gives up, so only one of the two
//! succeeds. For an awaited request the server then writes `.resolved`, which the command removes:
//! the lines `time=` and `applied=true` or `false`, and a message.

pub(crate) mod report;

use crate::disk::{Disk, read_all};
use crate::epoch_file::replace_file;
use crate::error::{StorageError, StorageResult};
use crate::frozen_view::freeze;
use crate::log::truncate::remove_if_present;
use crate::names::Dirs;
use crate::recovery::accept_loss::{accept_loss_after, last_recoverable};
use crate::recovery::history_file::{read_text, value};
use crate::recovery::identity;
use crate::recovery::replaced::move_all;
use crate::recovery::startup::{RecoverOptions, prepare_dirs};
use oxkeeper_types::{Millis, Zxid};
use report::{InvalidRequest, ResolveError};
use std::path::Path;
use std::sync::Arc;
use std::{fmt, io};

/// Stands for the configuration file in the commands that errors advise.
pub const ZOO_CFG: &str = "ZOO_CFG";
const REQUEST_FILE: &str = ".resolve";
const OUTCOME_FILE: &str = ".resolved";

/// Long enough for a restart, and too short for a leftover request to surprise the operator.
const LIFETIME_MS: u64 = 60_000;

/// What was done, or why not, as the text that `.resolved` carries between the two processes.
pub type Outcome = Result<String, String>;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Decision {
    /// This history, which ends at the zxid, wins.
    Keep(Zxid),
    /// The leader's data replaces this history.
    Discard,
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Decision::Keep(last) => write!(f, "--keep {last}"),
            Decision::Discard => write!(f, "--discard"),
        }
    }
}

impl Decision {
    /// Whether the decision fits the files. Changes nothing, and is safe while the server runs. Not
    /// API.
    #[doc(hidden)]
    pub fn validate(
        self,
        disk: Arc<dyn Disk>,
        dirs: &Dirs,
        options: &RecoverOptions,
    ) -> Result<(), ResolveError> {
        let named = match self {
            Decision::Discard if options.epochs => return Ok(()),
            Decision::Discard => return Err(ResolveError::Standalone),
            Decision::Keep(named) => named,
        };

        let options = RecoverOptions {
            in_service: true,
            ..options.clone()
        };
        let view = freeze(disk, dirs)?;
        match last_recoverable(Arc::new(view), dirs, &options)? {
            last if last == named => Ok(()),
            Zxid::NONE => Err(ResolveError::NoData),
            last => Err(ResolveError::WrongZxid { last, named }),
        }
    }

    /// Applies the decision, and describes what was done.
    ///
    /// The caller holds the directory lock, and no server uses the files. [`Decision::Keep`] lapses
    /// if another member has a write from after the wall-clock `time`. Not API.
    #[doc(hidden)]
    pub fn apply_at(
        self,
        time: Option<Millis>,
        disk: Arc<dyn Disk>,
        dirs: &Dirs,
        options: &RecoverOptions,
    ) -> Result<String, ResolveError> {
        self.validate(disk.clone(), dirs, options)?;

        Ok(match self {
            Decision::Keep(last) => keep(disk, dirs, options, last, time)?,
            Decision::Discard => discard(&*disk, dirs)?,
        })
    }
}

fn discard(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<String> {
    Ok(match move_all(disk, dirs)? {
        Some(replaced) => {
            format!("moved this server's data to {replaced}; it will copy the leader's")
        }
        None => format!("{} holds no data to move", dirs.snapshots.display()),
    })
}

fn keep(
    disk: Arc<dyn Disk>,
    dirs: &Dirs,
    options: &RecoverOptions,
    last: Zxid,
    time: Option<Millis>,
) -> StorageResult<String> {
    let moved = accept_loss_after(disk.clone(), dirs, options, last)?;
    let mut text = format!("kept this server's history up to zxid {last}");
    if options.epochs {
        prepare_dirs(&*disk, dirs, options)?;
        identity::choose(&*disk, dirs, time)?;
        text += "; the other members adopt it once enough are running for a quorum, unless they \
                 are serving or commit a write before then";
    }
    text.extend(moved.iter().map(|moved| format!("; {moved}")));
    Ok(text)
}

/// The absolute path of a configuration file, quoted for a shell.
pub fn quoted_path(config: &Path) -> String {
    let path = std::path::absolute(config).unwrap_or_else(|_| config.to_path_buf());
    let path = path.to_string_lossy();

    let is_plain = path
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "/._-".contains(c));
    if is_plain {
        path.into()
    } else {
        format!("'{}'", path.replace('\'', r"'\''"))
    }
}

/// Tells the operator how to continue from the files as they are. `config` is quoted for a shell.
pub fn keep_advice(last: Zxid, config: &str, options: &RecoverOptions) -> String {
    let (condition, scope) = if options.epochs {
        ("no other member and no backup has more", " on all members")
    } else {
        ("no backup has more", "")
    };

    format!(
        "Only if {condition}, run `oxkeeper resolve --keep {last} {config}`, which discards \
         everything after zxid {last}{scope}. The affected files are moved aside, not deleted"
    )
}

/// A decision on its way to a running server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Request {
    pub decision: Decision,
    /// The wall clock at submission, which also identifies the request.
    pub time: Millis,
    /// A command waits for the outcome. Otherwise the server has submitted the request itself, and
    /// is about to restart.
    pub is_awaited: bool,
}

impl Request {
    pub fn new(decision: Decision, time: Millis, is_awaited: bool) -> Request {
        Request {
            decision,
            time,
            is_awaited,
        }
    }

    /// Fails if another request is pending. Not API.
    #[doc(hidden)]
    pub fn store(&self, disk: &dyn Disk, dirs: &Dirs) -> Result<(), ResolveError> {
        if let Some(Ok(other)) = Request::load(disk, dirs, self.time) {
            return Err(ResolveError::Pending(other.decision));
        }

        let decision = match self.decision {
            Decision::Keep(last) => format!("keep={:x}", last.0),
            Decision::Discard => "discard=true".into(),
        };
        let text = format!(
            "{decision}\ntime={}\nawaited={}\n",
            self.time.0, self.is_awaited
        );
        replace_file(disk, &dirs.snapshots, REQUEST_FILE, text.as_bytes())?;
        Ok(())
    }

    /// The pending request, or why it must be removed and ignored. Not API.
    #[doc(hidden)]
    pub fn load(
        disk: &dyn Disk,
        dirs: &Dirs,
        now: Millis,
    ) -> Option<Result<Request, InvalidRequest>> {
        let path = dirs.snapshots.join(REQUEST_FILE);
        let bytes = match read_all(disk, &path) {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
            Err(source) => return Some(Err(InvalidRequest::Unreadable { path, source })),
        };

        Some(match Request::parse(&String::from_utf8_lossy(&bytes)) {
            Some(request) if request.time.0.abs_diff(now.0) <= LIFETIME_MS => Ok(request),
            Some(Request { decision, .. }) => Err(InvalidRequest::Expired { path, decision }),
            None => Err(InvalidRequest::Malformed { path }),
        })
    }

    fn parse(text: &str) -> Option<Request> {
        let decision = match (value(text, "keep"), value(text, "discard")) {
            (Some(hex), None) => Decision::Keep(Zxid(i64::from_str_radix(hex, 16).ok()?)),
            (None, Some("true")) => Decision::Discard,
            _ => return None,
        };
        Some(Request::new(
            decision,
            Millis(value(text, "time")?.parse().ok()?),
            value(text, "awaited")?.parse().ok()?,
        ))
    }

    /// Removes the file, and returns false if it was gone. So a request is either applied or
    /// withdrawn, never both.
    pub fn take(disk: &dyn Disk, dirs: &Dirs) -> StorageResult<bool> {
        let path = dirs.snapshots.join(REQUEST_FILE);
        match disk
            .remove(&path)
            .and_then(|()| disk.sync_dir(&dirs.snapshots))
        {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            Err(error) => Err(StorageError::io("remove", &path, error)),
        }
    }

    /// Leaves the outcome for the command, if one is waiting.
    pub fn report(&self, disk: &dyn Disk, dirs: &Dirs, outcome: &Outcome) -> StorageResult<()> {
        let (Ok(message) | Err(message)) = outcome;
        let text = format!(
            "time={}\napplied={}\n{message}",
            self.time.0,
            outcome.is_ok()
        );
        if self.is_awaited {
            replace_file(disk, &dirs.snapshots, OUTCOME_FILE, text.as_bytes())
        } else {
            Ok(())
        }
    }

    /// Returns and removes the outcome of this request, once there is one.
    pub fn take_outcome(&self, disk: &dyn Disk, dirs: &Dirs) -> StorageResult<Option<Outcome>> {
        let text = read_text(disk, &dirs.snapshots.join(OUTCOME_FILE))?.unwrap_or_default();
        let own = text
            .strip_prefix(&format!("time={}\napplied=", self.time.0))
            .and_then(|rest| rest.split_once('\n'));
        let Some((applied, message)) = own else {
            return Ok(None);
        };

        remove_if_present(disk, &dirs.snapshots, OUTCOME_FILE)?;
        Ok(Some(if applied == "true" {
            Ok(message.into())
        } else {
            Err(message.into())
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_requests_of_release_0_1_2_are_read() {
        let keep = Decision::Keep(Zxid(0x2_0000_000a));
        for (text, decision, is_awaited) in [
            (
                "keep=20000000a\ntime=1798000000000\nawaited=true\n",
                keep,
                true,
            ),
            (
                "discard=true\ntime=1798000000000\nawaited=false\n",
                Decision::Discard,
                false,
            ),
        ] {
            let expected = Request::new(decision, Millis(1_798_000_000_000), is_awaited);
            assert_eq!(Request::parse(text), Some(expected));
        }
    }
}
