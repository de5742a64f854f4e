//! Reads the variables that a shell file sets, with a shell if there is one, and otherwise line by
//! line.

use crate::environment::Environment;
use crate::{FAILED, fail, note, process_state};
use oxkeeper_config::text::{self, Encoding};
use std::collections::BTreeMap;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};

/// Variables that were set or unset (`None`).
pub(crate) type Changes = BTreeMap<String, Option<String>>;

/// ZooKeeper's scripts are bash's, so their files may be, too.
const SHELLS: &[&str] = &["/bin/bash", "/usr/bin/bash", "/bin/sh"];

/// Separates the file's own output, the process state and the variables.
const MARK: &str = "\0\0";

/// A shell sets them for itself.
const SHELL_VARIABLES: &[&str] = &[
    "_",
    "SHLVL",
    "PWD",
    "OLDPWD",
    "OXKEEPER_SHELL_FILE",
    "OXKEEPER_SHELL_TEXT",
];

/// Returns the variables that the file changes, and applies its `umask`, `ulimit` and `cd` to this
/// process. An error, or an `exit` in the file, has already been reported.
pub(crate) fn read(path: &Path, environment: &Environment) -> Result<Changes, ExitCode> {
    let unreadable = |error| {
        fail(&format!(
            "{}: cannot read its settings: {error}",
            path.display()
        ))
    };
    let bytes = std::fs::read(path).map_err(unreadable)?;
    let (source, encoding) = text::decode(&bytes).map_err(unreadable)?;
    let Some(shell) = SHELLS.iter().find(|shell| Path::new(shell).exists()) else {
        return read_without_shell(path, &source, environment);
    };

    let mut command = Command::new(shell);
    // A shell would misread CRLF, a byte order mark or UTF-16, so such a file is passed as decoded
    // text.
    let needs_decoding =
        source.contains("\r\n") || (encoding != Encoding::Latin1 && source.as_bytes() != bytes);
    let load = if needs_decoding {
        command.env("OXKEEPER_SHELL_TEXT", source.replace("\r\n", "\n"));
        "eval \"$OXKEEPER_SHELL_TEXT\""
    } else {
        ". \"$OXKEEPER_SHELL_FILE\""
    };
    let report = process_state::report_script();
    let script = format!("set -a; {load}; printf '\\0\\0'; {report}; printf '\\0\\0'; exec env -0");

    // Pass the arguments as ZooKeeper does, because some files set other variables for `start`.
    command
        .args(["-c", &script, &environment.called])
        .args(&environment.words);
    environment.apply(&mut command);
    command
        .env("OXKEEPER_SHELL_FILE", path)
        .stderr(Stdio::inherit());
    let output = command.output().map_err(|error| {
        fail(&format!(
            "{}: {shell} cannot read it: {error}",
            path.display()
        ))
    })?;

    let text = String::from_utf8_lossy(&output.stdout);
    let [printed, state, variables] = text.splitn(3, MARK).collect::<Vec<_>>()[..] else {
        environment.print(&text);
        let code = output
            .status
            .code()
            .and_then(|code| u8::try_from(code).ok())
            .unwrap_or(FAILED);
        note(&format!(
            "{}: exited while being sourced ({})",
            path.display(),
            output.status
        ));
        return Err(ExitCode::from(code));
    };

    environment.print(printed);
    process_state::adopt(state, shell.ends_with("bash"))
        .map_err(|error| fail(&format!("{}: {error}", path.display())))?;

    if variables.is_empty() {
        return read_without_shell(path, &source, environment);
    }
    Ok(changes(variables, environment))
}

fn changes(variables: &str, environment: &Environment) -> Changes {
    let now: BTreeMap<&str, &str> = variables
        .split('\0')
        .filter_map(|variable| variable.split_once('='))
        .collect();

    let set = now
        .iter()
        .filter(|(name, value)| environment.text(name) != **value);
    let set = set.map(|(name, value)| ((*name).to_owned(), Some((*value).to_owned())));

    let before = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let gone = before
        .filter(|name| !now.contains_key(name.as_str()))
        .map(|name| (name, None));

    set.chain(gone)
        .filter(|(name, _)| !SHELL_VARIABLES.contains(&name.as_str()))
        .collect()
}

/// Without a shell, only `NAME=value` and `export NAME=value` are understood, with `$NAME` in the
/// value. Other lines are reported.
fn read_without_shell(
    path: &Path,
    text: &str,
    environment: &Environment,
) -> Result<Changes, ExitCode> {
    let mut changes = Changes::new();
    let mut known = environment.clone();
    for (at, line) in text.lines().enumerate() {
        let line = line.trim();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }

        match assignment(line, &known) {
            Some((name, value)) => {
                changes.insert(name.to_owned(), Some(value));
                known.change(&changes);
            }
            None => {
                let problem = format!(
                    "{}:{}: only NAME=value lines work without a shell",
                    path.display(),
                    at + 1
                );
                // The property may be a security setting.
                if line.contains("-Dzookeeper.") || line.contains("-Djava.security.") {
                    return Err(fail(&format!(
                        "{problem}; simplify this line, or move its properties to zoo.cfg"
                    )));
                }
                note(&format!("{problem}; skipping this line"));
            }
        }
    }

    Ok(changes)
}

fn assignment<'a>(line: &'a str, known: &Environment) -> Option<(&'a str, String)> {
    let line = line.strip_prefix("export ").unwrap_or(line).trim_start();
    let (name, value) = line.split_once('=')?;
    let is_name = !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    if !is_name || name.starts_with(|c: char| c.is_ascii_digit()) {
        return None;
    }

    let inside = |quote: char| {
        value
            .strip_prefix(quote)?
            .strip_suffix(quote)
            .filter(|inside| !inside.contains(quote))
    };
    let value = match (inside('\''), inside('"')) {
        (Some(literal), _) => literal.to_owned(),
        (None, Some(quoted)) => expand(quoted, known)?,
        // Characters that would end the value or have a special meaning in a shell.
        (None, None)
            if value.contains([
                ' ', '\t', ';', '&', '|', '<', '>', '(', '\'', '"', '#', '*', '~',
            ]) =>
        {
            return None;
        }
        (None, None) => expand(value, known)?,
    };

    Some((name, value))
}

/// Expands `$NAME` and `${NAME}`. `None` for any other expansion.
fn expand(text: &str, known: &Environment) -> Option<String> {
    if text.contains(['`', '\\']) {
        return None;
    }

    let mut parts = text.split('$');
    let mut out = parts.next()?.to_owned();
    for part in parts {
        let (name, rest) = match part.strip_prefix('{') {
            Some(braced) => braced.split_once('}')?,
            None => part.split_at(
                part.find(|c: char| !c.is_ascii_alphanumeric() && c != '_')
                    .unwrap_or(part.len()),
            ),
        };
        if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
            return None;
        }
        out.push_str(&known.text(name));
        out.push_str(rest);
    }

    Some(out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_shell_a_line_with_properties_is_never_skipped() {
        let read = |text| {
            read_without_shell(
                Path::new("java.env"),
                text,
                &Environment::empty("zkServer.sh"),
            )
        };
        assert!(read("JVMFLAGS=\"$(true) -Dzookeeper.enforce.auth.enabled=true\"").is_err());
        assert_eq!(read("HEAP=$(true)\nA=b").unwrap().len(), 1);
    }

    #[test]
    fn without_a_shell_plain_lines_are_understood_and_others_are_not() {
        let mut known = Environment::empty("zkServer.sh");
        known.change(&Changes::from([("FLAGS".into(), Some("-Da=b".into()))]));
        let value =
            |line: &str| assignment(line, &known).map(|(name, value)| format!("{name}={value}"));

        for (line, expected) in [
            ("ZOO_LOG_DIR=/var/log/zk", Some("ZOO_LOG_DIR=/var/log/zk")),
            ("export  A=", Some("A=")),
            ("export A='x $FLAGS'", Some("A=x $FLAGS")),
            ("A=\"-Dc=d $FLAGS\"", Some("A=-Dc=d -Da=b")),
            ("A=${FLAGS}x$", None),
            ("A=${FLAGS}x", Some("A=-Da=bx")),
            ("A=${FLAGS:-x}", None),
            ("A=$(date)", None),
            ("A=`date`", None),
            ("A=b c", None),
            ("A=b; B=c", None),
            ("A='b' 'c'", None),
            ("1A=b", None),
            ("if [ \"$1\" = start ]", None),
            ("fi", None),
        ] {
            assert_eq!(value(line).as_deref(), expected, "{line}");
        }
    }
}
