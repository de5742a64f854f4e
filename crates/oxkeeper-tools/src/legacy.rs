//! Released names, kept so that existing programs compile. Nothing in the workspace uses them.

use crate::java::options::{Given, Known};

#[doc(hidden)]
#[deprecated(note = "use `ServerFiles`")]
pub type Place = crate::place::ServerFiles;

#[doc(hidden)]
#[deprecated(note = "each tool's `run` parses its own arguments")]
pub fn parse(known: &[Known], words: &[String]) -> Result<Given, String> {
    Given::parse(known, words).map_err(|error| error.to_string())
}
