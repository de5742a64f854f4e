//! The released functions keep their paths and signatures.

#![allow(deprecated)]

use oxkeeper_export::json;
use oxkeeper_export::time::{self, Since};

#[test]
fn errors_are_strings() {
    for (error, part) in [
        (json::read(b"{}").err(), "not a valid subtree export"),
        (
            time::parse("soon", &jiff::Zoned::now()).err(),
            "date work too",
        ),
        (Since::parse("soon").err(), "date work too, and so do 2h"),
        (
            Since::parse_in("2h", Some("x")).err(),
            "expected a UTC offset",
        ),
    ] {
        let error: String = error.unwrap();
        assert!(error.contains(part), "{error}");
    }
}
