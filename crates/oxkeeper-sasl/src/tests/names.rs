//! Mapping principals to ACL IDs.

use super::*;
use proptest::prelude::*;

fn mapper(rules: &str, remove_host: bool, remove_realm: bool) -> Result<NameMapper, Error> {
    NameMapper::from_properties(&properties(&[
        ("java.security.krb5.realm", "A.COM"),
        ("zookeeper.security.auth_to_local", rules),
        (
            "zookeeper.kerberos.removeHostFromPrincipal",
            &remove_host.to_string(),
        ),
        (
            "zookeeper.kerberos.removeRealmFromPrincipal",
            &remove_realm.to_string(),
        ),
    ]))
}

#[test]
fn host_and_realm_are_removed_only_in_the_default_realm() {
    let cases = [
        (false, false, "s/h@A.COM"),
        (true, false, "s@A.COM"),
        (false, true, "s/h"),
        (true, true, "s"),
    ];
    for (host, realm, expected) in cases {
        let names = mapper("DEFAULT", host, realm).unwrap();
        assert_eq!(names.map("s/h@A.COM").unwrap(), expected);
        assert_eq!(names.map("s/h@B.COM").unwrap(), "s/h@B.COM");
        assert_eq!(names.map("s/h").unwrap(), "s/h");
        for malformed in ["s/h/x@A.COM", "s@B@A.COM", "s\\/h@A.COM"] {
            assert_fails(names.map(malformed), "not of the form");
        }
    }
}

#[test]
fn the_first_matching_rule_applies() {
    let rules = r"RULE:[1:$1@$0](.*@\QB.COM\E)s/@.*// RULE:[2:$1;$2](nn;.*|dn;.*)s/(.)n;.*/$1_hdfs/
        RULE:[1:$1](o+)s/o/\$/gRULE:[2:$1@$0](web@.*) DEFAULT";
    let names = mapper(rules, true, true).unwrap();
    for (name, expected) in [
        ("bob@B.COM", "bob"),
        ("bob@BxCOM", "bob@BxCOM"),
        ("bob@B.COM.EVIL", "bob@B.COM.EVIL"),
        ("dn/h@C", "d_hdfs"),
        ("xdn/h@A.COM", "xdn"),
        ("oo@C", "$$"),
        ("web/h@A.COM", "web/h@A.COM"),
    ] {
        assert_eq!(names.map(name).unwrap(), expected);
    }
}

#[test]
fn posix_classes_work_inside_and_outside_brackets() {
    let names = mapper(
        r"RULE:[1:$1](\p{Alpha}+[\p{Digit}_]*)s/\P{Lower}//g RULE:[1:$1](\[\p{Upper})s/\[//",
        true,
        true,
    )
    .unwrap();

    for (name, expected) in [
        ("aBc_1@B", "ac"),
        ("1a@B", "1a@B"),
        ("é@B", "é@B"),
        ("[X@B", "X"),
    ] {
        assert_eq!(names.map(name).unwrap(), expected);
    }

    assert_fails(
        mapper(r"RULE:[1:$1](\p{L}+)", true, true),
        "classes other than POSIX",
    );
}

#[test]
fn a_missing_default_realm_is_reported_if_it_changes_identities() {
    let warning = |remove_realm| {
        let given = [
            ("java.security.krb5.conf", "/no/such"),
            ("zookeeper.kerberos.removeRealmFromPrincipal", remove_realm),
        ];
        NameMapper::from_properties(&properties(&given))
            .unwrap()
            .warning()
    };

    assert!(
        warning("true")
            .unwrap()
            .contains("cannot read the Kerberos configuration /no/such")
    );
    assert_eq!(
        [
            warning("false"),
            mapper("DEFAULT", true, true).unwrap().warning()
        ],
        [None, None]
    );
}

#[test]
fn invalid_rules_are_refused() {
    for rules in [
        "default",
        "RULE:[1:$2]",
        "RULE:[:$1]",
        "RULE:[1:$1]([)",
        "RULE:[1:$1]s/a/$1/",
        "RULE:[1:$1]/L",
    ] {
        assert_fails(mapper(rules, false, false), "invalid rule");
    }
}

proptest! {
    #[test]
    fn rules_never_change_the_realm(
        rules in r"RULE:\[[12]:(\$[012]|[a@]){0,3}\](\([a.*\\]{0,3}\))?(s/[a.*()]{0,4}/[b$01@]{0,2}/g?)?",
        name in "[aé]{0,2}(/a)?@R",
    ) {
        if let Ok(names) = mapper(&rules, true, false) {
            let mapped = names.map(&name).unwrap();
            prop_assert_eq!(Principal::parse(&mapped).unwrap().realm, Some("R"));
        }
    }
}
