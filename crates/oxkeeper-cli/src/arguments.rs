//! The options and other words of one command, read as the reference's parser reads them (Apache Commons CLI 1.5, `DefaultParser`):
//! options may stand behind paths, several letters share a hyphen, values may stick to their letter, `--` ends them.

use crate::failure::Failure;

/// An option of a command: the text after the first hyphen, so a long option's name starts with the second.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CommandOption {
    pub name: &'static str,
    /// It takes a value.
    pub has_value: bool,
    /// For usage and help.
    pub about: &'static str,
    /// The reference does not have it, and its usage does not name it.
    pub is_ours: bool,
}

impl CommandOption {
    pub const fn flag(name: &'static str, about: &'static str) -> CommandOption {
        CommandOption { name, has_value: false, about, is_ours: false }
    }
    pub const fn value(name: &'static str, about: &'static str) -> CommandOption {
        CommandOption { name, has_value: true, about, is_ours: false }
    }
    /// Of a command of the reference, which does not have it.
    pub const fn ours(self) -> CommandOption {
        CommandOption { is_ours: true, ..self }
    }
}

/// Which words a command takes for options.
#[derive(Clone, Copy, Debug)]
pub enum Takes {
    /// None: every word is one, whatever it begins with.
    Words,
    Options(&'static [CommandOption]),
    /// At most one of them.
    OneOf(&'static [CommandOption]),
    /// Exactly one of them.
    OneRequired(&'static [CommandOption]),
}

impl Takes {
    pub fn options(self) -> &'static [CommandOption] {
        match self {
            Takes::Words => &[],
            Takes::Options(options) | Takes::OneOf(options) | Takes::OneRequired(options) => options,
        }
    }
}

/// What stands behind the name of a command.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Arguments {
    /// The words that are no options.
    words: Vec<String>,
    /// In the order given.
    options: Vec<(&'static str, Option<String>)>,
}

impl Arguments {
    pub fn read(takes: Takes, given: &[String]) -> Result<Arguments, Failure> {
        if let Takes::Words = takes {
            return Ok(Arguments { words: given.to_vec(), options: Vec::new() });
        }
        let mut reader = Reader { takes, read: Arguments::default(), waits: false };
        let mut words = given.iter();
        for word in words.by_ref() {
            if word == "--" {
                break;
            }
            reader.take(word)?;
        }
        reader.read.words.extend(words.cloned());
        reader.finish()
    }

    /// How many words that are no options.
    pub fn len(&self) -> usize {
        self.words.len()
    }
    pub fn get(&self, at: usize) -> Option<&str> {
        self.words.get(at).map(String::as_str)
    }
    pub fn has(&self, option: &str) -> bool {
        self.options.iter().any(|(name, _)| *name == option)
    }
    /// Its first value, where it was given several times.
    pub fn value(&self, option: &str) -> Option<&str> {
        self.options.iter().find(|(name, _)| *name == option)?.1.as_deref()
    }
    /// Keeps `max` words; answers with the first of the others.
    pub fn leave_out(&mut self, max: usize) -> Option<String> {
        let first = self.words.get(max).cloned();
        self.words.truncate(max);
        first
    }
    /// The word at this place was a flag all along: old spellings.
    pub fn turn_into_flag(&mut self, at: usize, option: &'static str) {
        self.words.remove(at);
        self.options.push((option, None));
    }
}

struct Reader {
    takes: Takes,
    read: Arguments,
    /// The last option has no value yet.
    waits: bool,
}

impl Reader {
    fn take(&mut self, word: &str) -> Result<(), Failure> {
        if self.waits && (!self.is_option(word) || is_number(word)) {
            self.set_value(unquoted(word));
            return Ok(());
        }
        match word.strip_prefix('-') {
            None | Some("") => {
                self.read.words.push(word.to_string());
                Ok(())
            }
            Some(letters) if letters.starts_with('-') => self.begin(self.find(letters).ok_or_else(|| unknown(word))?),
            Some(letters) => self.take_letters(word, letters),
        }
    }

    fn take_letters(&mut self, word: &str, letters: &str) -> Result<(), Failure> {
        if let Some(option) = self.find(letters) {
            return self.begin(option);
        }
        if let Some((name, value)) = letters.split_once('=') {
            let option = self.find(name).filter(|option| option.has_value && name.chars().count() == 1);
            self.begin(option.ok_or_else(|| unknown(word))?)?;
            self.set_value(value);
            return Ok(());
        }
        for (at, letter) in letters.char_indices() {
            let option = self.find(&letters[at..at + letter.len_utf8()]).ok_or_else(|| unknown(word))?;
            self.begin(option)?;
            let value = &letters[at + letter.len_utf8()..];
            if option.has_value && !value.is_empty() {
                self.set_value(unquoted(value));
                break;
            }
        }
        Ok(())
    }

    fn find(&self, name: &str) -> Option<CommandOption> {
        self.takes.options().iter().find(|option| option.name == name).copied()
    }

    /// Whether an option that waits for its value must not take this word.
    fn is_option(&self, word: &str) -> bool {
        let Some(letters) = word.strip_prefix('-') else { return false };
        if self.find(letters).is_some() {
            return true;
        }
        // A second hyphen is no matter here: `--s` stands for `-s`, though nobody takes it as such afterwards.
        let letters = letters.strip_prefix('-').unwrap_or(letters);
        let name = letters.split_once('=').map_or(letters, |(name, _)| name);
        let first = name.chars().next().map_or(0, char::len_utf8);
        self.find(name).is_some() || self.find(&name[..first]).is_some()
    }

    fn begin(&mut self, option: CommandOption) -> Result<(), Failure> {
        self.check_value()?;
        if let (Takes::OneOf(_) | Takes::OneRequired(_), Some((before, _))) = (self.takes, self.read.options.first())
            && *before != option.name
        {
            return Err(refused(
                "AlreadySelected",
                format!(
                    "The option '{}' was specified but an option from this group has already been selected: '{before}'",
                    option.name
                ),
            ));
        }
        self.read.options.push((option.name, None));
        self.waits = option.has_value;
        Ok(())
    }

    fn set_value(&mut self, value: &str) {
        let (_, last) = self.read.options.last_mut().expect("a value follows its option");
        *last = Some(value.to_string());
        self.waits = false;
    }

    fn check_value(&self) -> Result<(), Failure> {
        match self.read.options.last() {
            Some((name, _)) if self.waits => {
                Err(refused("MissingArgument", format!("Missing argument for option: {name}")))
            }
            _ => Ok(()),
        }
    }

    fn finish(self) -> Result<Arguments, Failure> {
        self.check_value()?;
        if let Takes::OneRequired(options) = self.takes
            && self.read.options.is_empty()
        {
            let each: Vec<String> = options.iter().map(|option| format!("-{} {}", option.name, option.about)).collect();
            return Err(refused("MissingOption", format!("Missing required option: [{}]", each.join(", "))));
        }
        Ok(self.read)
    }
}

fn unknown(word: &str) -> Failure {
    refused("UnrecognizedOption", format!("Unrecognized option: {word}"))
}

/// The name of the exception stands in front, as scripts know it.
fn refused(exception: &str, text: String) -> Failure {
    Failure::new(format!("org.apache.commons.cli.{exception}Exception: {text}"))
}

fn is_number(word: &str) -> bool {
    word.parse::<f64>().is_ok()
}

/// Without the double quotes around it, if there are none within.
fn unquoted(value: &str) -> &str {
    let inner = value.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    inner.filter(|inner| !inner.contains('"')).unwrap_or(value)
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
    type Told = (Vec<String>, Vec<(&'static str, Option<String>)>);

    fn read(line: &str) -> Result<Told, String> {
        let words: Vec<String> = line.split(' ').map(str::to_string).collect();
        Arguments::read(Takes::Options(OPTIONS), &words).map(|read| (read.words, read.options)).map_err(|f| f.message)
    }

    #[test]
    fn options_stand_anywhere_share_a_hyphen_and_hold_their_values() {
        let s = || ("s", None);
        let v = |value: &str| ("v", Some(value.to_string()));
        for (line, words, options) in [
            ("/a -s x", vec!["/a", "x"], vec![s()]),
            ("-sv 3 /a", vec!["/a"], vec![s(), v("3")]),
            ("-v3 -v=4 -v -1", vec![], vec![v("3"), v("4"), v("-1")]),
            ("-v \"5\" -- -s /a", vec!["-s", "/a"], vec![v("5")]),
            ("-add 1=h:1 -", vec!["-"], vec![("add", Some("1=h:1".into()))]),
        ] {
            assert_eq!(read(line), Ok((words.into_iter().map(str::to_string).collect(), options)), "{line}");
        }
    }

    #[test]
    fn refusals_have_the_texts_of_the_reference() {
        for (line, text) in [
            ("-x", "UnrecognizedOptionException: Unrecognized option: -x"),
            ("-sx /a", "UnrecognizedOptionException: Unrecognized option: -sx"),
            ("--s", "UnrecognizedOptionException: Unrecognized option: --s"),
            ("-s=1", "UnrecognizedOptionException: Unrecognized option: -s=1"),
            ("/a -5", "UnrecognizedOptionException: Unrecognized option: -5"),
            ("-v -s", "MissingArgumentException: Missing argument for option: v"),
        ] {
            assert_eq!(read(line), Err(format!("org.apache.commons.cli.{text}")), "{line}");
        }
    }
}
