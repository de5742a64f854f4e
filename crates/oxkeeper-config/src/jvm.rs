//! Collects the options that a JVM started by ZooKeeper's scripts would see, so that no `-D`
//! property is lost.
//!
//! From lowest to highest precedence: `JAVA_TOOL_OPTIONS`, `JDK_JAVA_OPTIONS`, the scripts'
//! variables, the command line, `_JAVA_OPTIONS`. `@argfile` and `-XX:VMOptionsFile=` are expanded
//! in place. A JAAS file that Java would find by other means is added as a last option.

use std::collections::BTreeMap;
use std::path::Path;

use crate::file::{ReadFile, read_text};
use crate::login_config;
use crate::report::{At, ConfigError};

pub use crate::jvm_option::{JvmOption, Variable};

/// The variables that `zkServer.sh` puts on a server's command line, in order.
pub const SERVER: [&str; 2] = ["SERVER_JVMFLAGS", "JVMFLAGS"];

/// The variables that `zkCli.sh` puts on a client's command line, in order.
pub const CLIENT: [&str; 2] = ["CLIENT_JVMFLAGS", "JVMFLAGS"];

/// A variable of this process. Unlike `std::env::var`, it does not lose a value that is not UTF-8.
pub fn process_variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| crate::text::utf8_or_latin1(value.as_encoded_bytes()).0)
}

/// The effective system properties. `script` is [`SERVER`] or [`CLIENT`]. Reads option files from
/// disk.
pub fn properties(
    script: [&str; 2],
    command_line: &[(String, String)],
    variable: &Variable,
) -> Result<BTreeMap<String, String>, ConfigError> {
    let options = options(script, command_line, variable, &mut read_text)?;
    Ok(options
        .iter()
        .filter_map(JvmOption::property)
        .map(|(key, value)| (key.into(), value.into()))
        .collect())
}

/// All options; a later one overrides an earlier one. Unmatched quotes and unreadable option files
/// are errors, as in Java.
pub fn options(
    script: [&str; 2],
    command_line: &[(String, String)],
    variable: &Variable,
    read_file: &mut ReadFile,
) -> Result<Vec<JvmOption>, ConfigError> {
    let value = |name| variable(name).unwrap_or_default();
    let mut all = Vec::new();
    for name in ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS"] {
        all.extend(split_quoted(name, &value(name))?);
    }
    for name in script {
        all.extend(split_unquoted(name, &value(name))?);
    }
    all.extend(options_from(
        "command line",
        command_line
            .iter()
            .map(|(key, value)| format!("-D{key}={value}")),
    ));
    all.extend(split_quoted("_JAVA_OPTIONS", &value("_JAVA_OPTIONS"))?);

    let all = expand(
        all,
        "@",
        |path, text| Ok(split_argfile(path, text)),
        read_file,
    )?;
    let mut all = expand(all, "-XX:VMOptionsFile=", split_quoted, read_file)?;

    match login_config::implied_option(&all, variable, read_file) {
        Ok(option) => all.extend(option),
        // A client that does not log in only has fewer rights.
        Err(_) if script == CLIENT => {}
        Err(error) => return Err(error),
    }

    Ok(all)
}

type Options = Result<Vec<JvmOption>, ConfigError>;

fn options_from(source: &str, words: impl IntoIterator<Item = String>) -> Vec<JvmOption> {
    words
        .into_iter()
        .filter(|text| !text.is_empty())
        .map(|text| JvmOption {
            source: source.into(),
            text,
        })
        .collect()
}

fn syntax_error(source: &str, text: &str) -> ConfigError {
    ConfigError::Conflict {
        at: At {
            source: source.into(),
            line: None,
        },
        text: text.into(),
    }
}

/// Replaces each option that is `prefix` and a path with the options in that file.
fn expand(
    all: Vec<JvmOption>,
    prefix: &str,
    split: fn(&str, &str) -> Options,
    read_file: &mut ReadFile,
) -> Options {
    let mut expanded = Vec::new();
    for option in all {
        let Some(path) = option.text.strip_prefix(prefix) else {
            expanded.push(option);
            continue;
        };

        let unreadable = |reason| ConfigError::File {
            path: path.into(),
            reason,
            advice: format!(
                "it may set properties, so provide it or remove {} from {}",
                option.text, option.source
            ),
        };
        let text = read_file(Path::new(path)).map_err(|error| unreadable(error.to_string()))?;
        expanded.extend(split(
            path,
            &text.ok_or_else(|| unreadable("there is no such file".into()))?,
        )?);
    }

    Ok(expanded)
}

/// A shell expands the scripts' variables without interpreting quotes. Java would fail on a word
/// that starts with one.
fn split_unquoted(source: &str, text: &str) -> Options {
    if text.contains("-D")
        && text
            .split_whitespace()
            .any(|word| word.starts_with(['"', '\'']))
    {
        return Err(syntax_error(
            source,
            "an option starts with a literal quote; remove the quotes from the value",
        ));
    }

    Ok(options_from(
        source,
        text.split_whitespace().map(str::to_owned),
    ))
}

/// The JVM's own syntax: quotes group, and there are no escapes.
fn split_quoted(source: &str, text: &str) -> Options {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quote = None;
    for c in text.chars() {
        match (quote, c) {
            (None, '"' | '\'') => quote = Some(c),
            (None, _) if c.is_ascii_whitespace() => words.push(std::mem::take(&mut word)),
            (Some(open), _) if open == c => quote = None,
            _ => word.push(c),
        }
    }

    if quote.is_some() {
        return Err(syntax_error(source, "unmatched quote; close or remove it"));
    }

    words.push(word);
    Ok(options_from(source, words))
}

/// The launcher's syntax adds comments and, inside quotes, escapes. A line end closes an open
/// quote.
fn split_argfile(source: &str, text: &str) -> Vec<JvmOption> {
    let mut words = Vec::new();
    let mut word = String::new();
    let mut quote = None;
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        match (quote, c) {
            (_, '\n' | '\r') | (None, ' ' | '\t' | '\u{c}') => {
                quote = None;
                words.push(std::mem::take(&mut word));
            }
            (None, '#') => {
                // Java also drops a word that runs into the comment.
                word.clear();
                while chars.next_if(|c| !matches!(c, '\n' | '\r')).is_some() {}
            }
            (None, '"' | '\'') => quote = Some(c),
            (Some(open), _) if open == c => quote = None,
            (Some(_), '\\') => match chars.next() {
                Some('\n' | '\r') => while chars.next_if(char::is_ascii_whitespace).is_some() {},
                Some('n') => word.push('\n'),
                Some('r') => word.push('\r'),
                Some('t') => word.push('\t'),
                Some('f') => word.push('\u{c}'),
                other => word.extend(other),
            },
            _ => word.push(c),
        }
    }

    words.push(word);
    options_from(source, words)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `given` holds both variables and files.
    fn effective(given: &[(&str, &str)]) -> Result<String, String> {
        let find = |name: &str| {
            given
                .iter()
                .find(|(key, _)| *key == name)
                .map(|(_, text)| text.to_string())
        };
        let command_line = [("y".into(), "cmd".into()), ("z".into(), "cmd".into())];
        let all = options(SERVER, &command_line, &find, &mut |path| {
            Ok(find(path.to_str().unwrap()))
        })
        .map_err(|error| error.to_string())?;
        let map: BTreeMap<_, _> = all.iter().filter_map(JvmOption::property).collect();
        Ok(map
            .iter()
            .map(|(key, value)| format!("{key}={value}"))
            .collect::<Vec<_>>()
            .join("|"))
    }

    // The rules below were checked with `java -XshowSettings:properties` of OpenJDK 17.

    #[test]
    fn precedence_matches_java() {
        let got = effective(&[
            ("JAVA_TOOL_OPTIONS", "-Da=tool -Db=tool"),
            ("JDK_JAVA_OPTIONS", "-Db=jdk -Dc=jdk"),
            ("JVMFLAGS", "-Dc=flags -Dy=flags"),
            ("_JAVA_OPTIONS", "-Dz=last"),
        ]);
        assert_eq!(got.unwrap(), "a=tool|b=jdk|c=flags|y=cmd|z=last");
    }

    #[test]
    fn quotes_and_option_files_match_java() {
        let got = effective(&[
            (
                "JAVA_TOOL_OPTIONS",
                r#"-Ds='a b'"c\" -XX:VMOptionsFile=vm -Dw=after"#,
            ),
            ("JDK_JAVA_OPTIONS", "'-Dt=x y' @args"),
            ("vm", "-Dv='v w' -Dw=vm\n"),
            (
                "args",
                "# c\n\
                 -Df=\"a b\\\\c\\t\" -Dg=x#y z\n\
                 -Dh=\"one\\\n   two\" #-Di=1\n\
                 -Dj=\"open\n\
                 -Dk=a\\b\n",
            ),
        ]);
        assert_eq!(
            got.unwrap(),
            "f=a b\\c\t|h=onetwo|j=open|k=a\\b|s=a bc\\|t=x y|v=v w|w=after|y=cmd|z=cmd"
        );
    }

    #[test]
    fn input_that_could_hide_a_property_is_an_error() {
        for (name, value, expected) in [
            ("_JAVA_OPTIONS", "-Da='x", "_JAVA_OPTIONS: unmatched quote"),
            (
                "JVMFLAGS",
                "\"-Da=b\"",
                "JVMFLAGS: an option starts with a literal quote",
            ),
            ("JVMFLAGS", "@gone", "gone: cannot be read"),
        ] {
            assert!(
                effective(&[(name, value)])
                    .unwrap_err()
                    .starts_with(expected),
                "{value}"
            );
        }
    }
}
