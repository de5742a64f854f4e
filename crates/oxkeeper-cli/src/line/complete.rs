//! Line editor callbacks: completions for the word at the cursor, hints and colours.

use super::names::Names;
use super::typed::{Typed, typed};
use crate::command::Command;
use crate::path::resolve;
use crate::table::COMMANDS;
use crate::terminal::{self, Colour, Colours, quoted};
use oxkeeper_client::Client;
use oxkeeper_types::path as paths;
use rustyline::completion::{Completer, Pair};
use rustyline::highlight::{CmdKind, Highlighter};
use rustyline::hint::{Hinter, HistoryHinter};
use rustyline::validate::Validator;
use rustyline::{CompletionType, Context, GraphemeClusterMode, Result};
use std::borrow::Cow;
use std::cell::{Cell, RefCell};

/// The limit on completions from one parent. One further entry counts the rest.
const OFFERED_MAX: usize = 500;

pub(crate) struct Helper {
    names: Names,
    directory: String,
    colours: Colours,
    history: HistoryHinter,
    /// The current line is not empty.
    has_text: Cell<bool>,
    /// Columns that the prompt takes.
    prompt_width: usize,
    /// The rows that the current line takes beyond its first.
    more_rows: Cell<usize>,
    /// The candidate that is written last when all are shown.
    last_shown: RefCell<String>,
}

/// Columns that a text takes, as the editor counts them.
fn width(text: &str) -> usize {
    GraphemeClusterMode::from_env().width(text).into()
}

/// The terminal's width, with the editor's default if it is unknown.
fn columns() -> usize {
    terminal::columns().unwrap_or(80)
}

impl Helper {
    pub(crate) fn new(names: Names, colours: Colours) -> Helper {
        Helper {
            names,
            directory: "/".into(),
            colours,
            history: HistoryHinter::new(),
            has_text: Cell::new(false),
            prompt_width: 0,
            more_rows: Cell::new(0),
            last_shown: RefCell::default(),
        }
    }

    /// Starts a new line, with the current session and directory.
    pub(crate) fn begin(&mut self, client: &Client, directory: &str, prompt: &str) {
        self.prompt_width = width(prompt);
        self.names.follow(client);
        self.directory = directory.to_owned();
        self.has_text.set(false);
    }

    pub(crate) fn has_text(&self) -> bool {
        self.has_text.get()
    }

    /// The completions of a partial path.
    fn paths(&self, typed: &Typed) -> Vec<Pair> {
        let (dir, prefix) = match typed.word.rfind('/') {
            Some(slash) => typed.word.split_at(slash + 1),
            None => ("", typed.word.as_str()),
        };
        let full = resolve(&self.directory, dir);
        let Some(names) = self.names.below(&full) else {
            return Vec::new();
        };

        let range = beginning_with(&names, prefix);
        if let [name] = range {
            // A node with children continues the path; any other ends the word.
            let word = format!("{dir}{name}");
            let replacement = if self.names.has_children(&paths::join(&full, name)) {
                open(&format!("{word}/"))
            } else {
                format!("{} ", quoted(&word))
            };
            return vec![Pair {
                display: name.clone(),
                replacement,
            }];
        }

        offered(dir, range)
    }
}

/// The names with this prefix, from a sorted list.
fn beginning_with<'a>(names: &'a [String], prefix: &str) -> &'a [String] {
    let from = names.partition_point(|name| name.as_str() < prefix);
    let count = names[from..].partition_point(|name| name.starts_with(prefix));
    &names[from..from + count]
}

/// An unfinished word. Its quote, if it needs one, stays open.
fn open(word: &str) -> String {
    let whole = quoted(word);
    if whole == word {
        whole
    } else {
        whole[..whole.len() - 1].to_owned()
    }
}

/// If any candidate needs a quote, all get the same one, because their common prefix is inserted
/// into the line.
fn offered(dir: &str, names: &[String]) -> Vec<Pair> {
    let words: Vec<String> = names
        .iter()
        .take(OFFERED_MAX)
        .chain(names.last())
        .map(|name| format!("{dir}{name}"))
        .collect();
    let needs_quote = words.iter().any(|word| quoted(word) != *word);
    let has_double_quote = words.iter().any(|word| word.contains('"'));
    let has_single_quote = words.iter().any(|word| word.contains('\''));
    let needs_escapes = words.iter().any(|word| quoted(word).starts_with("$'"))
        || (has_double_quote && has_single_quote);

    let opened = |word: &str| {
        if !needs_quote {
            word.to_owned()
        } else if needs_escapes {
            format!("$'{}", word.replace('\\', "\\\\").replace('\'', "\\'"))
        } else if has_double_quote {
            format!("'{word}")
        } else {
            format!("\"{word}")
        }
    };

    let mut pairs: Vec<Pair> = names
        .iter()
        .take(OFFERED_MAX)
        .map(|name| Pair {
            display: quoted(name),
            replacement: opened(&format!("{dir}{name}")),
        })
        .collect();
    if names.len() > OFFERED_MAX
        && let Some(last) = names.last()
    {
        let display = format!("... and {} more", names.len() - OFFERED_MAX);
        pairs.push(Pair {
            display,
            replacement: opened(&format!("{dir}{last}")),
        });
    }
    pairs
}

/// Whether the argument at this position is a path, according to the command's usage.
fn takes_path(command: &Command, typed: &Typed) -> bool {
    let at = typed
        .words
        .iter()
        .skip(1)
        .filter(|word| !word.starts_with('-'))
        .count();

    // Skips `-x`, and everything from `[-x` to its closing bracket.
    let mut in_brackets = false;
    let mut words = command.usage.split(' ').filter(|word| {
        let is_bracketed = in_brackets || word.starts_with("[-");
        in_brackets = is_bracketed && !word.ends_with(']');
        !is_bracketed && !word.starts_with('-')
    });

    let name = words.nth(at).unwrap_or("").trim_matches(['[', ']']);
    typed.word.starts_with('/') || ["path", "from", "to", "other", "prefix"].contains(&name)
}

fn words_beginning_with<'a>(
    typed: &Typed,
    words: impl Iterator<Item = (String, &'a str)>,
) -> Vec<Pair> {
    words
        .filter(|(word, _)| word.starts_with(&typed.word))
        .map(|(word, about)| {
            let display = if about.is_empty() {
                word.clone()
            } else {
                format!("{word}  {about}")
            };
            Pair {
                display,
                replacement: format!("{word} "),
            }
        })
        .collect()
}

/// The editor lists candidates in columns, from top to bottom, and writes row by row.
fn last_shown(candidates: &[Pair], columns: usize) -> &str {
    let Some(widest) = candidates.iter().map(|pair| width(&pair.display)).max() else {
        return "";
    };
    let per_row = columns / (widest + 2).min(columns);
    let rows = candidates.len().div_ceil(per_row);
    &candidates[candidates.len() / rows * rows - 1].display
}

impl Completer for Helper {
    type Candidate = Pair;

    fn complete(&self, line: &str, pos: usize, _: &Context<'_>) -> Result<(usize, Vec<Pair>)> {
        let typed = typed(&line[..pos]);
        let names = || COMMANDS.iter().map(|command| (command.name.to_owned(), ""));
        let candidates = match typed.words.first().map(|name| COMMANDS.find(name)) {
            None => words_beginning_with(&typed, names()),
            Some(Some(command)) if command.name == "help" => words_beginning_with(&typed, names()),
            Some(Some(command)) if typed.word.starts_with('-') => {
                let options = command.takes.options().iter();
                words_beginning_with(
                    &typed,
                    options.map(|option| (format!("-{}", option.name), option.about)),
                )
            }
            Some(Some(command)) if takes_path(command, &typed) => self.paths(&typed),
            _ => Vec::new(),
        };

        *self.last_shown.borrow_mut() = last_shown(&candidates, columns()).to_owned();
        Ok((typed.start, candidates))
    }
}

impl Hinter for Helper {
    type Hint = String;

    fn hint(&self, line: &str, pos: usize, ctx: &Context<'_>) -> Option<String> {
        self.has_text.set(!line.trim().is_empty());
        let hint = self.hint_at_end(line, pos, ctx);
        let shown = self.prompt_width + width(line) + hint.as_deref().map_or(0, width);
        self.more_rows.set(shown / columns());
        hint
    }
}

impl Helper {
    fn hint_at_end(&self, line: &str, pos: usize, ctx: &Context<'_>) -> Option<String> {
        if pos < line.len() || line.is_empty() {
            return None;
        }

        // After a command's name, hint at its usage; later, at the last history line with this
        // prefix.
        if let Some(command) = line.strip_suffix(' ').and_then(|name| COMMANDS.find(name)) {
            return Some(command.usage.to_owned()).filter(|usage| !usage.is_empty());
        }
        self.history.hint(line, pos, ctx)
    }
}

impl Highlighter for Helper {
    fn highlight<'l>(&self, line: &'l str, _: usize) -> Cow<'l, str> {
        let end = line.find(' ').unwrap_or(line.len());
        let (name, rest) = line.split_at(end);
        let colour = match COMMANDS.find(name) {
            Some(_) => Colour::Green,
            None if rest.is_empty() => return line.into(),
            None => Colour::Red,
        };
        format!("{}{rest}", self.colours.paint(colour, name)).into()
    }

    fn highlight_prompt<'b, 's: 'b, 'p: 'b>(&'s self, prompt: &'p str, _: bool) -> Cow<'b, str> {
        self.colours.paint(Colour::Blue, prompt).into()
    }

    fn highlight_hint<'h>(&self, hint: &'h str) -> Cow<'h, str> {
        self.colours.paint(Colour::Grey, hint).into()
    }

    /// rustyline 19.0.0 redraws the line over the end of the list, covering as many rows as the
    /// line takes beyond its first. Empty rows make room for that.
    fn highlight_candidate<'c>(&self, candidate: &'c str, _: CompletionType) -> Cow<'c, str> {
        match self.more_rows.get() {
            rows @ 1.. if *self.last_shown.borrow() == candidate => {
                format!("{candidate}{}", "\n".repeat(rows)).into()
            }
            _ => candidate.into(),
        }
    }

    fn highlight_char(&self, _: &str, _: usize, _: CmdKind) -> bool {
        true
    }
}

impl Validator for Helper {}

impl rustyline::Helper for Helper {}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_last_printed_candidate() {
        let pairs: Vec<Pair> = ["one1", "two2", "3333", "four", "five"]
            .map(|name| Pair {
                display: name.into(),
                replacement: name.into(),
            })
            .into();
        // In one row; in two columns, of which the first is longer; below each other.
        for (columns, last) in [(30, "five"), (14, "3333"), (3, "five")] {
            assert_eq!(last_shown(&pairs, columns), last, "{columns}");
        }
        assert_eq!(last_shown(&[], 80), "");
    }
}
