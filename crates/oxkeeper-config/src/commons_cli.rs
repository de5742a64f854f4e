//! Parses a command line as Apache Commons CLI 1.5 does (`DefaultParser`), for the shell and the
//! file tools.
//!
//! Options and words may come in any order. Short options may be combined, long ones abbreviated, a
//! value may be attached to its option, and `--` ends the options. The error texts are part of
//! ZooKeeper's output.

#[derive(Clone, Copy, Debug)]
pub struct Spec<'a> {
    /// The text after the first hyphen.
    pub name: &'a str,
    pub long: Option<&'a str>,
    pub has_value: bool,
}

#[derive(Debug, Default)]
pub struct Parsed {
    /// Each option's index among the specs, and its value, in the order given.
    pub options: Vec<(usize, Option<String>)>,
    pub words: Vec<String>,
}

#[derive(Debug)]
pub struct ParseError {
    /// The Java class, without its package and the suffix `Exception`.
    pub exception: &'static str,
    pub message: String,
}

type Result<T = ()> = std::result::Result<T, ParseError>;

/// With `is_exclusive`, the options form one `OptionGroup`, of which only one may be given.
pub fn parse(specs: &[Spec], is_exclusive: bool, words: &[String]) -> Result<Parsed> {
    let mut parser = Parser {
        specs,
        is_exclusive,
        parsed: Parsed::default(),
        needs_value: false,
    };

    let mut words = words.iter();
    words
        .by_ref()
        .take_while(|word| *word != "--")
        .try_for_each(|word| parser.take(word))?;
    parser.parsed.words.extend(words.cloned());

    parser.check_value().map(|()| parser.parsed)
}

struct Parser<'a> {
    specs: &'a [Spec<'a>],
    is_exclusive: bool,
    parsed: Parsed,
    /// The last option has no value yet.
    needs_value: bool,
}

impl Parser<'_> {
    fn take(&mut self, word: &str) -> Result {
        if self.needs_value && (!self.is_option(word) || word.parse::<f64>().is_ok()) {
            let unquoted = word
                .strip_prefix('"')
                .and_then(|rest| rest.strip_suffix('"'));
            return self.set_value(
                unquoted
                    .filter(|inner| !inner.contains('"'))
                    .unwrap_or(word),
            );
        }

        let Some(rest) = word.strip_prefix('-').filter(|rest| !rest.is_empty()) else {
            self.parsed.words.push(word.to_owned());
            return Ok(());
        };
        let unknown = || error("UnrecognizedOption", format!("Unrecognized option: {word}"));

        if let Some((name, value)) = rest.split_once('=') {
            let found = match self.find(name) {
                // The shell's own long options are named with their second hyphen.
                Some(at) if name.starts_with('-') => Some(at),
                short if name.chars().count() == 1 => short,
                _ => self.find_long(word, name)?,
            };
            self.begin(
                found
                    .filter(|at| self.specs[*at].has_value)
                    .ok_or_else(unknown)?,
            )?;
            return self.set_value(value);
        }

        if let Some(at) = self.find(rest) {
            return self.begin(at);
        }
        if rest.chars().count() > 1
            && let Some(at) = self.find_long(word, rest)?
        {
            return self.begin(at);
        }

        // What remains is a run of short options, the last of which may have a value attached.
        for (start, letter) in rest.char_indices() {
            let (name, value) = rest[start..].split_at(letter.len_utf8());
            self.begin(self.find(name).ok_or_else(unknown)?)?;
            if self.needs_value && !value.is_empty() {
                return self.set_value(value);
            }
        }

        Ok(())
    }

    fn find(&self, name: &str) -> Option<usize> {
        self.specs.iter().position(|spec| spec.name == name)
    }

    /// The option with this long name, or else all whose long name starts with it.
    fn matching(&self, name: &str) -> Vec<usize> {
        let name = name.trim_start_matches('-');
        let is_match = |at: &usize| {
            self.specs[*at]
                .long
                .is_some_and(|long| long.starts_with(name))
        };
        let exact = self.specs.iter().position(|spec| spec.long == Some(name));
        exact.map_or_else(
            || (0..self.specs.len()).filter(is_match).collect(),
            |at| vec![at],
        )
    }

    fn find_long(&self, word: &str, name: &str) -> Result<Option<usize>> {
        let found = self.matching(name);
        if found.len() < 2 {
            return Ok(found.first().copied());
        }

        let names: Vec<_> = found.iter().filter_map(|at| self.specs[*at].long).collect();
        Err(error(
            "AmbiguousOption",
            format!(
                "Ambiguous option: '{word}'  (could be: '{}')",
                names.join("', '")
            ),
        ))
    }

    /// Whether `word` cannot be a value. `--s` counts as `-s` here, although it is rejected
    /// afterwards.
    fn is_option(&self, word: &str) -> bool {
        let Some(rest) = word.strip_prefix('-').filter(|rest| !rest.is_empty()) else {
            return false;
        };

        let name = rest.split_once('=').map_or(rest, |(name, _)| name);
        let first = &name[..name.chars().next().map_or(0, char::len_utf8)];
        let names = [name, name.trim_start_matches('-'), first];
        names.iter().any(|name| self.find(name).is_some()) || !self.matching(name).is_empty()
    }

    fn begin(&mut self, at: usize) -> Result {
        self.check_value()?;
        if let Some((first, _)) = self
            .parsed
            .options
            .first()
            .filter(|(first, _)| self.is_exclusive && *first != at)
        {
            let name = self.specs[at].name;
            let first = self.specs[*first].name;
            let message = format!(
                "The option '{name}' was specified but an option from this group has already been \
                 selected: '{first}'"
            );
            return Err(error("AlreadySelected", message));
        }

        self.parsed.options.push((at, None));
        self.needs_value = self.specs[at].has_value;
        Ok(())
    }

    fn set_value(&mut self, value: &str) -> Result {
        self.parsed
            .options
            .last_mut()
            .expect("a value follows its option")
            .1 = Some(value.to_owned());
        self.needs_value = false;
        Ok(())
    }

    fn check_value(&self) -> Result {
        let Some((at, _)) = self.parsed.options.last().filter(|_| self.needs_value) else {
            return Ok(());
        };
        Err(error(
            "MissingArgument",
            format!("Missing argument for option: {}", self.specs[*at].name),
        ))
    }
}

fn error(exception: &'static str, message: String) -> ParseError {
    ParseError { exception, message }
}
