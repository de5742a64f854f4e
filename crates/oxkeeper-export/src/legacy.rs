//! Released functions that return their errors as strings.

use crate::json::Export;
use crate::time::Since;
use crate::timestamp::parse_timestamp;
use jiff::ZonedDateTime;

#[doc(hidden)]
#[deprecated(note = "internal to Oxkeeper, which now uses typed errors")]
pub fn read(input: &[u8]) -> Result<Export, String> {
    Export::decode(input).map_err(|error| error.to_string())
}

#[doc(hidden)]
#[deprecated(note = "internal to Oxkeeper, which now uses typed errors")]
pub fn parse(text: &str, now: &jiff02::Zoned) -> Result<jiff02::Timestamp, String> {
    let now = now
        .to_string()
        .parse::<ZonedDateTime>()
        .map_err(|error| error.to_string())?;
    let time = parse_timestamp(text, &now).map_err(|error| error.to_string())?;
    jiff02::Timestamp::from_nanosecond(time.as_nanosecond()).map_err(|error| error.to_string())
}

impl Since {
    #[doc(hidden)]
    #[deprecated(note = "internal to Oxkeeper, which now uses typed errors")]
    pub fn parse(text: &str) -> Result<Since, String> {
        Since::from_text(text).map_err(|error| error.to_string())
    }

    #[doc(hidden)]
    #[deprecated(note = "internal to Oxkeeper, which now uses typed errors")]
    pub fn parse_in(text: &str, zone: Option<&str>) -> Result<Since, String> {
        Since::from_text_in(text, zone).map_err(|error| error.to_string())
    }
}
