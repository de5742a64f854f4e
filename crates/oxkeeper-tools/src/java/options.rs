//! The tools' command lines, in the syntax of [`commons_cli`].

use oxkeeper_config::commons_cli::{self, Spec};

#[allow(deprecated)]
pub use crate::legacy::parse;

/// An option that a tool knows.
pub struct Known {
    pub short: char,
    pub long: &'static str,
    pub takes_value: bool,
    pub required: bool,
}

impl Known {
    pub const fn flag(short: char, long: &'static str) -> Known {
        Known {
            short,
            long,
            takes_value: false,
            required: false,
        }
    }

    pub const fn value(short: char, long: &'static str, required: bool) -> Known {
        Known {
            short,
            long,
            takes_value: true,
            required,
        }
    }
}

/// A parsed command line.
#[derive(Debug, Default)]
pub struct Given {
    options: Vec<(char, Option<String>)>,
    /// The positional arguments.
    pub words: Vec<String>,
}

impl Given {
    pub fn has(&self, short: char) -> bool {
        self.options.iter().any(|(given, _)| *given == short)
    }

    /// The first value of an option.
    pub fn value(&self, short: char) -> Option<&str> {
        self.options
            .iter()
            .find(|(given, _)| *given == short)?
            .1
            .as_deref()
    }

    /// Parses a tool's arguments.
    pub(crate) fn parse(known: &[Known], words: &[String]) -> Result<Given, UsageError> {
        let names: Vec<String> = known
            .iter()
            .map(|option| option.short.to_string())
            .collect();
        let specs = known.iter().zip(&names);
        let specs = specs.map(|(option, name)| Spec {
            name,
            long: Some(option.long),
            has_value: option.takes_value,
        });
        let parsed = commons_cli::parse(&specs.collect::<Vec<_>>(), false, words)
            .map_err(UsageError::Syntax)?;

        let options = parsed
            .options
            .into_iter()
            .map(|(at, value)| (known[at].short, value))
            .collect();
        let given = Given {
            options,
            words: parsed.words,
        };

        let missing = known
            .iter()
            .filter(|option| option.required && !given.has(option.short));
        let missing: Vec<String> = missing.map(|option| option.short.to_string()).collect();
        if !missing.is_empty() {
            return Err(UsageError::Missing(missing));
        }
        Ok(given)
    }
}

/// An invalid command line. The messages match those of Commons CLI.
#[derive(Debug, thiserror::Error)]
pub(crate) enum UsageError {
    #[error("{}", .0.message)]
    Syntax(commons_cli::ParseError),
    /// The short names of the required options that were not given.
    #[error("Missing required option{}: {}", if .0.len() == 1 { "" } else { "s" }, .0.join(", "))]
    Missing(Vec<String>),
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: &[Known] = &[
        Known::flag('r', "recover"),
        Known::flag('v', "verbose"),
        Known::flag('y', "yes"),
        Known::value('z', "zxid", false),
    ];

    fn parsed(line: &str) -> String {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        match Given::parse(KNOWN, &words) {
            Ok(given) => format!("{:?} {:?}", given.options, given.words).replace("None", "-"),
            Err(error) => error.to_string(),
        }
    }

    #[test]
    fn options_are_parsed_as_in_zookeeper() {
        assert_eq!(parsed("-rv log.1"), r#"[('r', -), ('v', -)] ["log.1"]"#);
        assert_eq!(
            parsed("log.1 --re --verb"),
            r#"[('r', -), ('v', -)] ["log.1"]"#
        );
        for line in [
            "log.1 -z5",
            "-z 5 log.1",
            "--zxid=5 log.1",
            "-z=5 log.1",
            "-zxid 5 log.1",
        ] {
            assert_eq!(parsed(line), r#"[('z', Some("5"))] ["log.1"]"#, "{line}");
        }
        assert_eq!(parsed("-z -1"), r#"[('z', Some("-1"))] []"#);
        assert_eq!(parsed("-- -r"), r#"[] ["-r"]"#);
        assert_eq!(parsed("-q log.1"), "Unrecognized option: -q");
        assert_eq!(parsed("-ry5 log.1"), "Unrecognized option: -ry5");
        assert_eq!(parsed("--recover=3"), "Unrecognized option: --recover=3");
        assert_eq!(parsed("-z"), "Missing argument for option: z");
        assert_eq!(parsed("-z -r"), "Missing argument for option: z");
    }
}
