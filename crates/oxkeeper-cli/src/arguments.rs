//! The options and other words of one command. The syntax is that of [`commons_cli`].

use crate::failure::Failure;
use oxkeeper_config::commons_cli::{self, Spec};

/// An option of a command: the text after the first hyphen, so a long option's name starts with the
/// second.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct CommandOption {
    pub name: &'static str,
    /// It takes a value.
    pub has_value: bool,
    /// For usage and help.
    pub about: &'static str,
    /// ZooKeeper lacks this option, so the compatible usage omits it.
    pub is_extension: bool,
}

impl CommandOption {
    pub(crate) const fn flag(name: &'static str, about: &'static str) -> CommandOption {
        CommandOption {
            name,
            has_value: false,
            about,
            is_extension: false,
        }
    }

    pub(crate) const fn value(name: &'static str, about: &'static str) -> CommandOption {
        CommandOption {
            name,
            has_value: true,
            about,
            is_extension: false,
        }
    }

    /// Marks an option that Oxkeeper adds to a ZooKeeper command.
    pub(crate) const fn extension(self) -> CommandOption {
        CommandOption {
            is_extension: true,
            ..self
        }
    }
}

/// The options that a command accepts.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Takes {
    /// None: every word is an argument, even with a leading hyphen.
    Words,
    Options(&'static [CommandOption]),
    /// At most one of them.
    OneOf(&'static [CommandOption]),
    /// Exactly one of them.
    OneRequired(&'static [CommandOption]),
}

impl Takes {
    pub(crate) fn options(self) -> &'static [CommandOption] {
        match self {
            Takes::Words => &[],
            Takes::Options(options) | Takes::OneOf(options) | Takes::OneRequired(options) => {
                options
            }
        }
    }
}

/// A command's parsed arguments.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Arguments {
    /// The positional arguments.
    words: Vec<String>,
    /// In the order given.
    options: Vec<(&'static str, Option<String>)>,
}

impl Arguments {
    pub(crate) fn read(takes: Takes, given: &[String]) -> Result<Arguments, SyntaxError> {
        if let Takes::Words = takes {
            return Ok(Arguments {
                words: given.to_vec(),
                options: Vec::new(),
            });
        }

        let known = takes.options();
        let specs = known.iter().map(|option| Spec {
            name: option.name,
            long: None,
            has_value: option.has_value,
        });
        let parsed = commons_cli::parse(
            &specs.collect::<Vec<_>>(),
            !matches!(takes, Takes::Options(_)),
            given,
        );
        let parsed = parsed.map_err(|error| SyntaxError {
            exception: error.exception,
            reason: error.message,
        })?;
        if matches!(takes, Takes::OneRequired(_)) && parsed.options.is_empty() {
            let each: Vec<String> = known
                .iter()
                .map(|option| format!("-{} {}", option.name, option.about))
                .collect();
            return Err(SyntaxError {
                exception: "MissingOption",
                reason: format!("Missing required option: [{}]", each.join(", ")),
            });
        }

        let options = parsed
            .options
            .into_iter()
            .map(|(at, value)| (known[at].name, value))
            .collect();
        Ok(Arguments {
            words: parsed.words,
            options,
        })
    }

    /// The number of positional arguments.
    pub(crate) fn len(&self) -> usize {
        self.words.len()
    }

    pub(crate) fn get(&self, at: usize) -> Option<&str> {
        self.words.get(at).map(String::as_str)
    }

    pub(crate) fn has(&self, option: &str) -> bool {
        self.options.iter().any(|(name, _)| *name == option)
    }

    /// Its first value, where it was given several times.
    pub(crate) fn value(&self, option: &str) -> Option<&str> {
        self.options
            .iter()
            .find(|(name, _)| *name == option)?
            .1
            .as_deref()
    }

    /// Keeps `max` arguments, and returns the first of the others.
    pub(crate) fn leave_out(&mut self, max: usize) -> Option<String> {
        let first = self.words.get(max).cloned();
        self.words.truncate(max);
        first
    }

    /// Treats the argument at this position as a flag, for deprecated syntax.
    pub(crate) fn turn_into_flag(&mut self, at: usize, option: &'static str) {
        self.words.remove(at);
        self.options.push((option, None));
    }
}

/// Invalid options. The message starts with the name of ZooKeeper's exception, which scripts look
/// for.
#[derive(Debug, thiserror::Error)]
#[error("org.apache.commons.cli.{exception}Exception: {reason}")]
pub(crate) struct SyntaxError {
    exception: &'static str,
    pub reason: String,
}

impl From<SyntaxError> for Failure {
    fn from(error: SyntaxError) -> Failure {
        Failure::new(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const OPTIONS: &[CommandOption] = &[
        CommandOption::flag("s", "stats"),
        CommandOption::value("v", "version"),
        CommandOption::value("add", "members"),
    ];

    /// Words, and options with their values.
    type Parsed = (Vec<String>, Vec<(&'static str, Option<String>)>);

    fn read(line: &str) -> Result<Parsed, String> {
        let words: Vec<String> = line.split(' ').map(str::to_string).collect();
        Arguments::read(Takes::Options(OPTIONS), &words)
            .map(|read| (read.words, read.options))
            .map_err(|error| error.to_string())
    }

    #[test]
    fn parses_interleaved_combined_and_attached_options() {
        let s = || ("s", None);
        let v = |value: &str| ("v", Some(value.to_string()));
        for (line, words, options) in [
            ("/a -s x", vec!["/a", "x"], vec![s()]),
            ("-sv 3 /a", vec!["/a"], vec![s(), v("3")]),
            ("-v3 -v=4 -v -1", vec![], vec![v("3"), v("4"), v("-1")]),
            ("-v \"5\" -- -s /a", vec!["-s", "/a"], vec![v("5")]),
            (
                "-add 1=h:1 -",
                vec!["-"],
                vec![("add", Some("1=h:1".into()))],
            ),
        ] {
            assert_eq!(
                read(line),
                Ok((words.into_iter().map(str::to_string).collect(), options)),
                "{line}"
            );
        }
    }

    #[test]
    fn parse_errors_match_zookeepers_texts() {
        for (line, text) in [
            ("-x", "UnrecognizedOptionException: Unrecognized option: -x"),
            (
                "-sx /a",
                "UnrecognizedOptionException: Unrecognized option: -sx",
            ),
            (
                "--s",
                "UnrecognizedOptionException: Unrecognized option: --s",
            ),
            (
                "-s=1",
                "UnrecognizedOptionException: Unrecognized option: -s=1",
            ),
            (
                "/a -5",
                "UnrecognizedOptionException: Unrecognized option: -5",
            ),
            (
                "-v -s",
                "MissingArgumentException: Missing argument for option: v",
            ),
        ] {
            assert_eq!(
                read(line),
                Err(format!("org.apache.commons.cli.{text}")),
                "{line}"
            );
        }
    }
}
