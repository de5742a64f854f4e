//! What only a terminal gets: colours, names that can be pasted back, questions.

use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{IsTerminal, Write, stderr, stdin, stdout};

/// Whether input and output are a terminal. Otherwise the shell behaves as scripts expect from
/// ZooKeeper.
pub(crate) fn is_interactive() -> bool {
    stdin().is_terminal() && stdout().is_terminal()
}

/// Whether the user can reply to a prompt on standard error, even if the output goes elsewhere.
pub(crate) fn can_prompt() -> bool {
    stdin().is_terminal() && stderr().is_terminal()
}

/// Whether the user says yes. Ctrl-C and Ctrl-D are no.
pub(crate) fn confirm(question: &str) -> bool {
    let reply = rustyline::DefaultEditor::new().and_then(|mut editor| editor.readline(question));
    reply.is_ok_and(|reply| is_yes(&reply))
}

pub(crate) fn confirm_on_stderr(question: &str) -> bool {
    let reply = write!(stderr(), "{}", escaped(question))
        .ok()
        .and_then(|()| stdin().lines().next()?.ok());
    reply.is_some_and(|reply| is_yes(&reply))
}

fn is_yes(reply: &str) -> bool {
    ["y", "yes"].contains(&reply.trim().to_lowercase().as_str())
}

/// Prompts without echo. `None` if standard input is not a terminal.
pub(crate) fn read_password(user: &str) -> Option<String> {
    let original = tcgetattr(stdin()).ok()?;
    let mut silent = original.clone();
    silent.local_modes = (silent.local_modes - LocalModes::ECHO) | LocalModes::ECHONL;
    tcsetattr(stdin(), OptionalActions::Now, &silent).ok()?;

    let line = write!(stderr(), "Password for {}: ", escaped(user))
        .ok()
        .and_then(|()| stdin().lines().next());
    tcsetattr(stdin(), OptionalActions::Now, &original).ok()?;
    line?.ok()
}

/// The terminal's current width. `None` if the output is redirected, or the width is unknown.
pub(crate) fn columns() -> Option<usize> {
    let size = rustix::termios::tcgetwinsize(stdout()).ok()?;
    Some(usize::from(size.ws_col)).filter(|columns| *columns > 0)
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Colour {
    Red = 31,
    Green = 32,
    Yellow = 33,
    Blue = 34,
    Cyan = 36,
    Grey = 90,
}

/// Whether a stream shows colours: it is a terminal that knows them, and NO_COLOR is unset or
/// empty.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Colours(bool);

impl Colours {
    pub(crate) fn of_output() -> Colours {
        Colours(stdout().is_terminal() && are_wanted())
    }

    pub(crate) fn of_errors() -> Colours {
        Colours(stderr().is_terminal() && are_wanted())
    }

    pub(crate) fn paint(self, colour: Colour, text: &str) -> String {
        if self.0 && !text.is_empty() {
            format!("\x1b[{}m{text}\x1b[0m", colour as u8)
        } else {
            text.to_owned()
        }
    }
}

fn are_wanted() -> bool {
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    !is_set("NO_COLOR") && std::env::var_os("TERM").is_some_and(|term| term != "dumb")
}

/// Prints a line to standard error. Unlike `eprintln!`, it does not panic after a hangup.
pub(crate) fn report(text: &str) {
    // There is no other stream to report this error on.
    let _ = writeln!(stderr(), "{text}");
}

/// Shows control characters as `\xNN`, so that data cannot drive the terminal. Tabs and line
/// endings stay.
pub(crate) fn escaped(text: &str) -> String {
    let mut shown = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        if !c.is_control() || matches!(c, '\n' | '\t') || text[at..].starts_with("\r\n") {
            shown.push(c);
        } else {
            shown += &format!("\\x{:02x}", u32::from(c));
        }
    }
    shown
}

/// A word as it can be typed: in quotes where it would not be one word otherwise.
pub(crate) fn quoted(word: &str) -> String {
    let is_plain = !word.is_empty() && !word.starts_with(['"', '\'']) && !word.starts_with("$'");
    if is_plain && !word.contains(crate::words::is_blank) {
        return word.to_owned();
    }

    match (word.contains('"'), word.contains('\'')) {
        (false, _) => format!("\"{word}\""),
        (true, false) => format!("'{word}'"),
        (true, true) => format!("$'{}'", word.replace('\\', "\\\\").replace('\'', "\\'")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quoted_word_is_split_as_one() {
        for word in [
            "a",
            "/a/b",
            "two words",
            "",
            "\"",
            "it's so",
            "say \"hi\" now",
            "it's \"so\" \\ so",
            "a\"b",
            "'x",
        ] {
            assert_eq!(
                crate::words::split(&quoted(word)),
                [word],
                "{}",
                quoted(word)
            );
        }
        assert_eq!(quoted("/a/b'c"), "/a/b'c");
    }
}
