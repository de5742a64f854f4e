//! The crate's error type.

use std::{fmt, io};

/// Messages can quote names that the other side chose.
const CHARS_MAX: usize = 800;

/// A configuration or authentication failure. Its text is one line without secrets, and is safe to
/// log.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Error {
    text: String,
    transient: bool,
}

impl Error {
    pub(crate) fn new(message: impl AsRef<str>) -> Error {
        let mut text = String::new();
        for c in message.as_ref().chars().take(CHARS_MAX) {
            if c.is_control() {
                text.extend(c.escape_default())
            } else {
                text.push(c)
            }
        }

        Error {
            text,
            transient: false,
        }
    }

    pub(crate) fn transient_if(self, transient: bool) -> Error {
        Error { transient, ..self }
    }

    pub(crate) fn context(self, context: impl fmt::Display) -> Error {
        Error::new(format!("{context}: {self}")).transient_if(self.transient)
    }

    /// Whether a retry may succeed, because the KDC was unreachable or a ticket is due for renewal.
    pub fn is_transient(&self) -> bool {
        self.transient
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl std::error::Error for Error {}

impl From<Error> for io::Error {
    fn from(error: Error) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidInput, error)
    }
}
