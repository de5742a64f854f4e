//! Carries `umask`, `ulimit` and `cd` from a sourced shell file over to this process, and so to the
//! server it starts.

use rustix::fs::{Mode, RawMode};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit, umask};
use std::io;

/// The shell's state cannot be applied to this process.
#[derive(Debug, thiserror::Error)]
pub(crate) enum AdoptError {
    #[error("the shell did not report its umask")]
    MissingUmask,

    #[error("cannot apply ulimit -{letter}: {error}")]
    Limit {
        letter: char,
        error: rustix::io::Errno,
    },

    #[error("cannot change to directory {dir}: {error}")]
    Directory { dir: String, error: io::Error },
}

/// The option letters of `ulimit`.
const LIMITS: [(char, Resource); 9] = [
    ('n', Resource::Nofile),
    ('u', Resource::Nproc),
    ('t', Resource::Cpu),
    ('c', Resource::Core),
    ('f', Resource::Fsize),
    ('d', Resource::Data),
    ('l', Resource::Memlock),
    ('s', Resource::Stack),
    ('v', Resource::As),
];

/// Shell commands that print one line each: the umask, every soft and hard limit, and the working
/// directory.
pub(crate) fn report_script() -> String {
    let limits =
        LIMITS.map(|(letter, _)| format!("ulimit -S{letter} || echo; ulimit -H{letter} || echo; "));
    format!(
        "{{ umask; {}pwd -P || echo; }} 2>/dev/null",
        limits.concat()
    )
}

/// Applies what [`report_script`] printed.
pub(crate) fn adopt(report: &str, is_bash: bool) -> Result<(), AdoptError> {
    let mut lines = report.splitn(2 * LIMITS.len() + 2, '\n');
    let mut line = || lines.next().unwrap_or_default();

    let mask = RawMode::from_str_radix(line(), 8).map_err(|_| AdoptError::MissingUmask)?;
    umask(Mode::from_raw_mode(mask));

    for (letter, resource) in LIMITS {
        let unit = match letter {
            'n' | 'u' | 't' => 1,
            'c' | 'f' if !is_bash => 512,
            _ => 1024,
        };
        let old = getrlimit(resource);
        let new = Rlimit {
            current: limit(line(), unit, old.current),
            maximum: limit(line(), unit, old.maximum),
        };
        if new != old {
            setrlimit(resource, new).map_err(|error| AdoptError::Limit { letter, error })?;
        }
    }

    let dir = line().trim_end_matches('\n');
    // An inherited directory may be one that this user cannot enter again.
    if dir.is_empty() || std::env::current_dir().is_ok_and(|old| old.to_string_lossy() == dir) {
        return Ok(());
    }
    std::env::set_current_dir(dir).map_err(|error| AdoptError::Directory {
        dir: dir.to_owned(),
        error,
    })
}

/// `None` is unlimited. `old` is kept if the shell only rounded it, or does not know this limit.
fn limit(printed: &str, unit: u64, old: Option<u64>) -> Option<u64> {
    match printed.parse::<u64>() {
        Ok(count) if old.map(|old| old / unit) != Some(count) => Some(count.saturating_mul(unit)),
        Err(_) if printed == "unlimited" => None,
        _ => old,
    }
}
