//! krb5.conf as Java reads it.

use super::*;
use crate::kerberos::Krb5Config;

/// Writes the files, where `DIR` stands for their directory, and passes on the path of the first.
fn with_files<T>(test: &str, files: &[(&str, &str)], work: impl FnOnce(&str) -> T) -> T {
    let scratch = tempfile::TempDir::with_prefix(test).unwrap();
    let dir = scratch.path().display().to_string();
    std::fs::create_dir_all(format!("{dir}/more")).unwrap();
    files.iter().for_each(|(name, text)| {
        std::fs::write(format!("{dir}/{name}"), text.replace("DIR", &dir)).unwrap()
    });
    work(&format!("{dir}/{}", files[0].0))
}

#[test]
fn identities_follow_the_default_realm_that_java_finds() {
    for text in [
        "[libdefaults]\ndefault_realm = A.COM",
        "  [libdefaults]\r\n    default_realm = A.COM\r\n  [realms]\r\n",
        "[libdefaults]\n\
         ticket_lifetime =\n\
         # default_realm = B\n\
         default_realm='A.COM'\n\
         default_realm = B",
        "[appdefaults]\n\
         default_realm = B\n\
         [LibDefaults]\n\
         app =\n\
         {\n\
         default_realm = B\n\
         }\n\
         default_realm = \"A.COM\"",
        "includedir DIR/more\n[libdefaults]\ndefault_realm = B",
        "include DIR/more/b.conf",
    ] {
        let more = ["A.COM", "B"].map(|realm| format!("[libdefaults]\ndefault_realm = {realm}"));
        let files = [
            ("krb5.conf", text),
            ("more/a.conf~", &more[1]),
            ("more/b.conf", &more[0]),
            ("more/c", &more[1]),
        ];

        let names = with_files("realm", &files, |path| {
            NameMapper::from_properties(&properties(&[
                ("java.security.krb5.conf", path),
                ("zookeeper.kerberos.removeHostFromPrincipal", "true"),
                ("zookeeper.kerberos.removeRealmFromPrincipal", "true"),
            ]))
        });
        assert_eq!(
            names.unwrap().map("hbase/host@A.COM").unwrap(),
            "hbase",
            "{text}"
        );
    }
}

#[test]
fn lines_that_the_library_would_misread_are_named() {
    let check = |text| {
        with_files("check", &[("krb5.conf", text)], |path| {
            Krb5Config::load(Some(path))?.check()
        })
    };

    for (text, expected) in [
        (
            "# A\n [libdefaults]\n",
            "krb5.conf line 2: MIT Kerberos skips this section",
        ),
        (
            "\u{feff}[libdefaults]\n",
            "krb5.conf line 1: MIT Kerberos skips this section",
        ),
        (
            "[realms]\nA = {\n  admin_server =\n}\n",
            "krb5.conf line 3: MIT Kerberos rejects a key without a value",
        ),
        (
            " includedir DIR/more\n",
            "krb5.conf line 1: MIT Kerberos cannot read an indented include",
        ),
        (
            "\ninclude DIR/gone\n",
            "krb5.conf line 2: cannot read the Kerberos configuration",
        ),
        (
            "[realms]\nA = { # main\n}\n",
            "krb5.conf line 2: MIT Kerberos rejects a comment",
        ),
        ("[\0l\0i\0b\0", "binary or UTF-16"),
        ("include DIR/krb5.conf\n", "circular include"),
    ] {
        assert_fails(check(text), expected);
    }

    check("text\n[libdefaults]\nkey = \"\"\n  [realms]\nA =\n{\n}\n").unwrap();
    assert_fails(
        Krb5Config::load(Some("/no/such/file")),
        "cannot read the Kerberos configuration /no/such/file",
    );
}

#[test]
fn several_kdcs_on_one_line_explain_a_failed_login() {
    let explain = |kdcs: &str| {
        let text = format!("[realms]\nA = {{\n  kdc = {kdcs}\n}}\n");
        let config = with_files("kdc", &[("krb5.conf", &text)], |path| {
            Krb5Config::load(Some(path)).unwrap()
        });
        config
            .check()
            .expect("a server that only accepts tickets is not affected");
        config.explain(Error::new("Invalid argument")).to_string()
    };
    for kdcs in ["a:88 b:88", "a,b", "a # main"] {
        assert!(
            explain(kdcs).contains("krb5.conf line 3: MIT Kerberos takes one address"),
            "{kdcs}"
        );
    }
    assert_eq!(explain("a:88"), "Invalid argument");
}
