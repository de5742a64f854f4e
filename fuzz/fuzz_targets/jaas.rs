//! Any text as a JAAS file or as `auth_to_local` rules: no panic, and a syntax error is one line
//! that names its place.
#![no_main]

use libfuzzer_sys::fuzz_target;
use oxkeeper_sasl::{Jaas, NameMapper, Properties};

fuzz_target!(|data: &[u8]| {
    let text = String::from_utf8_lossy(data);
    let mut properties = Properties::from([
        ("p".into(), "v".into()),
        ("java.security.krb5.realm".into(), "R".into()),
    ]);
    for file in [
        text.to_string(),
        format!("S {{ M required k=\"{text}\"; }};"),
    ] {
        if let Err(error) = Jaas::parse("f", &file, &properties) {
            let message = error.to_string();
            assert!(
                message.starts_with("f line ") && !message.contains(char::is_control),
                "{message}"
            );
        }
    }
    // Compiling large repetitions is slow, and tests only the regex library.
    if text.matches('{').count() <= 1 {
        properties.insert(
            "zookeeper.security.auth_to_local".into(),
            format!("RULE:[2:{text}"),
        );
        if let Ok(names) = NameMapper::from_properties(&properties) {
            assert!(
                names
                    .map("é/h@R")
                    .expect("a valid principal")
                    .ends_with("/h@R")
            );
        }
    }
});
