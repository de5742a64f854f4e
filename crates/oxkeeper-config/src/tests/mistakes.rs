//! Common mistakes are reported, and never weaken security silently.

use super::*;

#[test]
fn suspicious_lines_keep_zookeepers_meaning_and_get_a_warning() {
    let check = |text: &str, expected: &str| {
        let config = load(text);
        let all = warnings(&config).join("\n");
        assert!(
            all.contains(expected) && !all.contains("hunter2"),
            "{text}: {all}"
        );
        config
    };

    let config = check(
        "dataDir=/x # note",
        "zoo.cfg:1: dataDir: a trailing comment",
    );
    assert_eq!(config.storage.data_dir, Path::new("/x # note"));

    let config = check(
        "tickTime=1\ntickTime=2",
        "zoo.cfg:2: tickTime: repeated key; this line overrides line 1",
    );
    assert_eq!(config.sessions.tick_time_ms, 2);

    let config = check(
        "4lw.commands.whitelist=srvr,conf # note",
        "a trailing comment",
    );
    assert!(!config.client.four_letter_words.allows("conf"));

    check(
        "4lw.commands.whitelist=ruok mntr",
        "\"ruok mntr\" is not a four-letter word",
    );
    check(
        "ssl.keyStore.password=\"hunter2\"",
        "quotes are part of the value",
    );
    check("dataDir=/${HOME}", "variables are not expanded");
    check("dataDir=/x\\\ntickTime=1", "trailing backslash");
    check("snapCount=0100", "is read as octal: 64");
    check("snapCount=100 # few", "a trailing comment");

    assert_eq!(
        warnings(&load("dataDir=/a#b c\nssl.keyStore.password=#x!")),
        [""; 0]
    );
}

#[test]
fn the_dynamic_file_and_myid_are_checked_too() {
    let files = [
        ("/data/myid", "1\n2\n"),
        ("/dyn", "server.1=a:1:2\nserver.2=b:1:2\nserver.2=c:1:2"),
    ];
    let config = load_with(
        &base("initLimit=1\nsyncLimit=1\ndynamicConfigFile=/dyn"),
        &files,
    )
    .unwrap();
    let all = warnings(&config).join("\n");
    assert!(
        all.contains("/dyn:3: server.2: repeated key")
            && all.contains("/data/myid: only the first line"),
        "{all}"
    );
}

#[test]
fn errors_name_the_likely_cause() {
    assert_eq!(
        load_with("clientPort=1\ndatadir=/x", &[])
            .unwrap_err()
            .to_string(),
        "zoo.cfg:2: dataDir is not set, and datadir is an unknown key; did you mean dataDir?"
    );
    assert!(refused("clientPort=2181 # clients").ends_with("put comments on their own line"));
}

#[test]
fn a_security_check_that_was_meant_to_be_on_is_never_read_as_off() {
    for key in [
        "enforce.auth.enabled",
        "sessionRequireClientSASLAuth",
        "ssl.quorum.hostnameVerification",
        "ssl.crl",
    ] {
        for value in ["true # on", "\"true\"", "yes", "1", "ture"] {
            assert!(
                refused(&format!("{key}={value}")).contains("expected true or false"),
                "{key}={value}"
            );
        }
        for value in ["no", "false # off", ""] {
            assert_eq!(
                load(&format!("{key}={value}")).warnings.len(),
                1,
                "{key}={value}"
            );
        }
    }
}

#[test]
fn an_unsupported_digest_algorithm_is_refused() {
    let line = |name: &str| format!("DigestAuthenticationProvider.digestAlg={name}");
    for name in ["SHA-384", "SHA-256 # strong", ""] {
        assert!(
            refused(&line(name)).contains("expected one of SHA1, SHA-256"),
            "{name}"
        );
    }
    for name in ["SHA", "sha-1", "SHA256", "SHA3-256"] {
        assert_eq!(load(&line(name)).security.digest_algorithm, name);
    }
    assert!(
        !load(&line("SHA-384\nDigestAuthenticationProvider.enabled=false"))
            .security
            .digest_enabled
    );
}

#[test]
fn properties_in_the_jvms_own_variables_are_applied_and_checked() {
    let flags = "-Dzookeeper.enforce.auth.enabled=true -Dzookeeper.enforce.auth.schemes=digest, \
                 ip -DsnapCount=5";
    for name in ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"] {
        let variable = |requested: &str| (requested == name).then(|| flags.to_owned());
        let config = Configuration::load(&inputs(&base("")), &variable, &mut reading(&[])).unwrap();

        assert_eq!(
            config.security.enforced_schemes,
            Some(vec!["digest".to_owned()])
        );
        let expected = [
            "-Dzookeeper.enforce.auth.schemes: the value ends at the first space, and the rest is \
             ignored",
            "-DsnapCount: has no effect; the property is named zookeeper.snapCount",
        ];
        assert_eq!(
            warnings(&config),
            expected.map(|text| format!("{name}: {text}"))
        );
    }
}

#[test]
fn a_byte_order_mark_does_not_hide_a_key() {
    let config = load("\u{feff}tickTime=7\n\u{feff}snapCount=8");
    assert_eq!(
        (config.sessions.tick_time_ms, config.storage.snap_count),
        (7, 8)
    );
}
