//! The released functions keep their paths and signatures.

#![allow(deprecated)]

use oxkeeper_export::json;
use oxkeeper_export::time::{self, Since};

#[test]
fn a_time_has_the_types_of_jiff_0_2() {
    let now: jiff02::Zoned = "2026-03-01T12:00+01:00[+01:00]".parse().unwrap();
    let parse = |text| time::parse(text, &now).unwrap().to_string();

    assert_eq!(parse("5m ago"), "2026-03-01T10:55:00Z");
    assert_eq!(
        parse("Sun Mar 01 10:30:00 CET 2026"),
        "2026-03-01T09:30:00Z"
    );
}

#[test]
fn errors_are_strings() {
    for (error, part) in [
        (json::read(b"{}").err(), "not a valid subtree export"),
        (
            time::parse("soon", &jiff02::Zoned::now()).err(),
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
