//! The JAAS grammar, as accepted by the JDK's `ConfigFile`, `StreamTokenizer` and
//! `PropertyExpander`.
//!
//! Syntax errors never quote the input: after a misplaced quote, any token can be part of a
//! password.

use crate::{Error, Properties, Secret};
use std::collections::BTreeMap;
use std::iter::Peekable;
use std::str::Chars;

/// One login module of a section.
#[derive(Clone, Debug)]
pub(crate) struct Module {
    pub line: usize,
    pub class: String,
    /// The flag is `required` or `requisite`.
    pub required: bool,
    pub options: BTreeMap<String, Secret<String>>,
    /// Why an option is left out.
    pub unexpanded: Option<Error>,
}

#[derive(PartialEq)]
enum Token {
    Text(String),
    Symbol(char),
    End,
}

struct Parser<'a> {
    source: &'a str,
    properties: &'a Properties,
    chars: Peekable<Chars<'a>>,
    line: usize,
    token: Token,
    /// The line of `token`, or at the end of the file that of the last token.
    token_line: usize,
    /// Java lets a line break end a string, so the error shows later. This line is its likely
    /// cause.
    unclosed_quote: Option<usize>,
}

/// Returns the modules of each section.
pub(crate) fn parse(
    source: &str,
    text: &str,
    properties: &Properties,
) -> Result<BTreeMap<String, Vec<Module>>, Error> {
    // Java would make a byte order mark part of the first section's name, and then run without
    // authentication.
    let text = text
        .trim_start_matches('\u{feff}')
        .replace("\r\n", "\n")
        .replace('\r', "\n");
    let chars = text.chars().peekable();
    let mut parser = Parser {
        source,
        properties,
        chars,
        line: 1,
        token: Token::End,
        token_line: 1,
        unclosed_quote: None,
    };
    parser.advance()?;

    let mut sections = BTreeMap::new();
    while parser.token != Token::End {
        let line = parser.token_line;
        let name = parser.text("a section name, such as Server")?;
        parser.symbol('{', "{ after the section name")?;

        let mut modules = Vec::new();
        while parser.token != Token::Symbol('}') {
            modules.push(parser.module()?);
        }
        parser.advance()?;
        parser.symbol(';', "; after the section's closing }")?;

        if sections.insert(name.clone(), modules).is_some() {
            return Err(parser.error(
                line,
                &format!("section {name} is defined twice; merge the two"),
            ));
        }
    }

    Ok(sections)
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum ExpandError {
    #[error("the system property in ${{{name}}} is not set; set it with -D{name}=VALUE")]
    NotSet { name: String },
    #[error("a system property expands to an empty value; give it one")]
    Empty,
}

/// Replaces each `${property}`. Unless `is_public`, an error does not quote the value, which may be
/// a password.
pub(crate) fn expand(
    value: &str,
    properties: &Properties,
    is_public: bool,
) -> Result<String, ExpandError> {
    let mut expanded = String::new();
    let mut rest = value;
    while let Some((before, after)) = rest.split_once("${") {
        let literal = after.starts_with('{');
        let Some((name, tail)) = after.split_once(if literal { "}}" } else { "}" }) else {
            break;
        };

        if literal {
            expanded.push_str(&rest[..rest.len() - tail.len()]);
        } else {
            let replacement = crate::jaas::property(properties, name).ok_or_else(|| {
                let name = if is_public { name } else { "NAME" };
                ExpandError::NotSet { name: name.into() }
            })?;
            expanded.extend([before, &replacement]);
        }
        rest = tail;
    }
    expanded.push_str(rest);

    if expanded.is_empty() && !value.is_empty() {
        return Err(ExpandError::Empty);
    }
    Ok(expanded)
}

fn starts_word(c: char) -> bool {
    c.is_ascii_alphabetic() || matches!(c, '$' | '_' | '*' | '\u{a0}'..)
}

impl Parser<'_> {
    fn module(&mut self) -> Result<Module, Error> {
        let line = self.token_line;
        let class = self.text("a login module class or }")?;

        let flag = if let Token::Text(flag) = &self.token {
            flag.to_ascii_lowercase()
        } else {
            String::new()
        };
        let required = match flag.as_str() {
            "required" | "requisite" => true,
            "sufficient" | "optional" => false,
            _ => {
                return Err(self.unexpected(
                    "a login module followed by required, requisite, sufficient or optional \
                     (only a module's last option ends with ;)",
                ));
            }
        };
        self.advance()?;

        let mut options = BTreeMap::new();
        let mut unexpanded = None;
        while self.token != Token::Symbol(';') {
            let key = self.text("an option, or ; after the last one")?;
            self.symbol(
                '=',
                "= after an option name (names and values with punctuation or spaces need double \
                 quotes)",
            )?;

            let line = self.token_line;
            let value = self.text("a value in double quotes")?;
            let is_public = matches!(&*key, "principal" | "keyTab" | "ticketCache" | "username");
            match expand(&value, self.properties, is_public) {
                Ok(value) => drop(options.insert(key, Secret(value))),
                Err(error) => {
                    unexpanded = unexpanded.or_else(|| Some(self.error(line, &error.to_string())))
                }
            }
        }
        self.advance()?;

        Ok(Module {
            line,
            class,
            required,
            options,
            unexpanded,
        })
    }

    fn text(&mut self, expected: &str) -> Result<String, Error> {
        let Token::Text(text) = &mut self.token else {
            return Err(self.unexpected(expected));
        };
        let text = std::mem::take(text);
        self.advance()?;
        Ok(text)
    }

    fn symbol(&mut self, symbol: char, expected: &str) -> Result<(), Error> {
        if self.token == Token::Symbol(symbol) {
            self.advance()
        } else {
            Err(self.unexpected(expected))
        }
    }

    fn unexpected(&self, expected: &str) -> Error {
        if let Some(line) = self.unclosed_quote {
            return self.error(line, "a double quote is not closed on this line");
        }

        let hint = match self.token {
            Token::End => " before the end of the file",
            Token::Symbol('#') => "; comments start with //",
            _ => "",
        };
        self.error(self.token_line, &format!("expected {expected}{hint}"))
    }

    fn error(&self, line: usize, text: &str) -> Error {
        Error::new(format!("{} line {line}: {text}", self.source))
    }

    fn next_char(&mut self) -> Option<char> {
        let c = self.chars.next()?;
        self.line += usize::from(c == '\n');
        Some(c)
    }

    fn advance(&mut self) -> Result<(), Error> {
        let first = loop {
            match self.next_char() {
                None => {
                    self.token = Token::End;
                    return Ok(());
                }
                Some(..=' ') => {}
                Some('/') if self.chars.next_if_eq(&'*').is_some() => self.skip_block_comment()?,
                // One slash also starts a comment, but after = it is an unquoted path.
                Some('/')
                    if self.token != Token::Symbol('=') || self.chars.peek() == Some(&'/') =>
                {
                    while self.chars.next_if(|c| *c != '\n').is_some() {}
                }
                Some(c) => break c,
            }
        };

        self.token_line = self.line;
        self.token = match first {
            '"' => Token::Text(self.quoted()),
            c if starts_word(c) => {
                let continues = |c: &char| starts_word(*c) || matches!(c, '0'..='9' | '.' | '-');
                Token::Text(
                    [c].into_iter()
                        .chain(std::iter::from_fn(|| self.chars.next_if(continues)))
                        .collect(),
                )
            }
            c => Token::Symbol(c),
        };
        Ok(())
    }

    /// Java accepts an unclosed comment, which silently drops every later section.
    fn skip_block_comment(&mut self) -> Result<(), Error> {
        let line = self.line;
        while let Some(c) = self.next_char() {
            if c == '*' && self.chars.next_if_eq(&'/').is_some() {
                return Ok(());
            }
        }
        Err(self.error(line, "a comment is not closed; end it with */"))
    }

    fn quoted(&mut self) -> String {
        let mut text = String::new();
        loop {
            match self.next_char() {
                Some('"') => return text,
                None | Some('\n') => {
                    self.unclosed_quote.get_or_insert(self.token_line);
                    return text;
                }
                Some('\\') => text.extend(self.escape()),
                Some(c) => text.push(c),
            }
        }
    }

    fn escape(&mut self) -> Option<char> {
        Some(match self.next_char()? {
            'a' => '\u{7}',
            'b' => '\u{8}',
            'f' => '\u{c}',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\u{b}',
            first @ '0'..='7' => {
                let more = std::iter::from_fn(|| self.chars.next_if(|c| c.is_digit(8)));
                let digits = more.take(if first <= '3' { 2 } else { 1 });
                char::from(digits.fold(first as u8 - b'0', |code, digit| {
                    code * 8 + (digit as u8 - b'0')
                }))
            }
            other => other,
        })
    }
}
