//! The released forms of functions in [`crate::admin`].

use crate::admin::report::Reporter;
use crate::admin::{ServerInfo, four_letter, incident};
use crate::client::port::Command;
use oxkeeper_incident::records::RecordFile;
use oxkeeper_incident::time::Since;
use oxkeeper_proto::frame::FourLetterWord;
use serde_json::Value;

#[doc(hidden)]
#[deprecated(note = "send the four-letter word to a Server")]
pub fn answer(
    reporter: &Reporter,
    info: &ServerInfo,
    word: FourLetterWord,
    mask: Option<i64>,
) -> String {
    four_letter::respond(reporter, info, word, mask)
}

impl Reporter {
    #[doc(hidden)]
    #[deprecated(note = "send the four-letter word to a Server")]
    pub fn answer(&self, command: Command, text: &str) {
        self.respond(command, text);
    }
}

#[doc(hidden)]
#[deprecated(note = "run `oxkeeper events`")]
pub fn stored_events(
    file: &RecordFile,
    server: i64,
    since: Option<Since>,
    limit: usize,
) -> Result<Value, String> {
    incident::stored_events(file, server, since, limit).map_err(|error| error.to_string())
}
