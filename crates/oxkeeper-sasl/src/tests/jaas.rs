//! JAAS syntax and sections.

use super::*;
use proptest::prelude::*;

fn parse(text: &str) -> Result<Jaas, Error> {
    Jaas::parse("f", text, &properties(&[("dir", "/etc"), ("empty", "")]))
}

#[test]
fn reads_a_file_shared_with_kafka() {
    let text = "\u{feff}/** licence\n * text **/ Server{ // users\n\
                org.apache.kafka.common.security.plain.PlainLoginModule REQUIRED\n\
                username=\"admin\" user_kafka-1.a = hunter2 / one slash\n\
                \"user_a@B\"=\"x//y\"\n\
                ;\n\
                org.apache.kafka.common.security.scram.ScramLoginModule optional user_c=\"\"; x.Y \
                optional;}\n\
                ;\n\
                KafkaServer { com.example.Custom required; }; Empty {};";

    for line_end in ["\n", "\r\n", "\r"] {
        let jaas = parse(&text.replace('\n', line_end)).unwrap();
        let server =
            Acceptor::from_section(jaas.require("Server").unwrap(), Service::Client).unwrap();
        for (user, password) in [("kafka-1.a", "hunter2"), ("a@B", "x//y"), ("c", "")] {
            assert!(server.verify_password(user, password), "{user}");
        }

        assert_fails(
            jaas.require("Empty"),
            "no section Empty (it has: KafkaServer, Server)",
        );
        let custom = Acceptor::from_section(jaas.require("KafkaServer").unwrap(), Service::Client);
        assert_fails(
            custom,
            "f line 9, section KafkaServer: the login module com.example.Custom",
        );
        assert_fails(
            Initiator::from_section(jaas.require("Server").unwrap(), Service::Client),
            "option password",
        );
    }
}

#[test]
fn values_are_unescaped_and_expanded() {
    for (written, value) in [
        (r#"a\"\\\t\q\101\477\u0041"#, "a\"\\\tqA'7u0041"),
        ("${dir}${/}k${empty}", "/etc/k"),
        ("$a${{dir}}${dir}${open", "$a${{dir}}/etc${open"),
    ] {
        let jaas = parse(&format!("S {{ M required k=old k=\"{written}\"; }};")).unwrap();
        assert_eq!(jaas.require("S").unwrap().option("k"), Some(value));
    }
}

#[test]
fn errors_name_the_line_and_no_password() {
    for (rest, expected) in [
        ("a=\"hunter2\"\n};", "line 4: expected an option, or ;"),
        (
            "a=\"hunter2\";\n}\n\n",
            "line 4: expected ; after the section's closing } before the end",
        ),
        ("a=\"hunter2;\n};", "line 3: a double quote is not closed"),
        ("a=my hunter2;};", "line 3: expected = after"),
        (
            "a=my;hunter hunter2;};",
            "line 3: expected a login module followed by",
        ),
        (
            "a='hunter2';};",
            "line 3: expected a value in double quotes",
        ),
        ("a=2hunter;};", "line 3: expected a value in double quotes"),
        (
            "keyTab=/etc/k\nb=c;};",
            "line 3: expected a value in double quotes",
        ),
        ("# a=hunter2\n;};", "comments start with //"),
        (";};\nS {};", "line 4: section S is defined twice"),
        (";};\n/* T {\n};", "line 4: a comment is not closed"),
    ] {
        assert_fails(parse(&format!("S {{\nM required\n{rest}")), expected);
    }
}

#[test]
fn a_property_that_is_not_set_fails_only_its_own_section() {
    for (option, expected) in [
        (
            "user_a=\"${hunter2}\"",
            "line 2: the system property in ${NAME}",
        ),
        ("keyTab=\"${home}\"", "-Dhome=VALUE"),
        (
            "user_a=\"${empty}\"",
            "line 2: a system property expands to an empty value",
        ),
    ] {
        let text = format!(
            "S {{ {DIGEST}\n\
             {option}; }}; T {{ {DIGEST}; }}; U {{ M required k=\"${{java.home}}\"; }};"
        );
        let acceptor = |name| {
            Acceptor::from_section(
                parse(&text).unwrap().require(name).unwrap(),
                Service::Client,
            )
        };

        assert_fails(acceptor("S"), expected);
        acceptor("T").unwrap();
    }
}

#[test]
fn properties_name_the_file_and_override_the_principal() {
    let given = properties(&[("dir", "/no/such"), ("sun.security.krb5.principal", "b@R")]);
    assert_fails(
        Jaas::load("${dir}${/}jaas.conf".as_ref(), &given),
        "file /no/such/jaas.conf:",
    );
    assert_fails(
        Jaas::load("${other}/jaas.conf".as_ref(), &given),
        "-Dother=VALUE",
    );

    for option in ["", "principal=a"] {
        let text =
            format!("S {{ com.sun.security.auth.module.Krb5LoginModule required {option}; }};");
        assert_eq!(
            Jaas::parse("f", &text, &given)
                .unwrap()
                .require("S")
                .unwrap()
                .option("principal"),
            Some("b@R")
        );
    }
}

#[test]
fn unreadable_and_endless_files_are_refused() {
    assert_fails(
        Jaas::load("=file:///no/such%20file".as_ref(), &Properties::new()),
        "file /no/such file:",
    );
    assert_fails(
        Jaas::load("/dev/zero".as_ref(), &Properties::new()),
        "limited to 4 MiB",
    );
}

#[test]
fn a_file_in_utf_16_is_refused_with_advice() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, b"\xff\xfeS\0{\0}\0;\0").unwrap();
    assert_fails(Jaas::load(file.path(), &Properties::new()), "as UTF-8");
}

#[test]
fn a_kerberos_login_needs_a_keytab_or_a_cache() {
    let login = section("com.sun.security.auth.module.Krb5LoginModule required principal=a");
    let initiator = Initiator::from_section(&login, Service::Client);
    assert_fails(initiator, "useKeyTab=true or useTicketCache=true");
}

proptest! {
    #[test]
    fn quoted_values_round_trip(
        value in "[^$]{0,30}",
        gap in r"( |\t|\r\n|/\* ; \*/|// x\n){1,3}"
    ) {
        let quoted = value
            .replace('\\', "\\\\")
            .replace('"', "\\\"")
            .replace('\n', "\\n")
            .replace('\r', "\\r");
        let text = ["S", "{", "M", "required", "k", "=", &format!("\"{quoted}\""), ";", "}", ";"]
            .join(&gap);
        let jaas = parse(&text).unwrap();
        prop_assert_eq!(jaas.require("S").unwrap().option("k"), Some(&*value));
    }

    #[test]
    fn any_error_has_a_line_and_no_password(value in r#"(hunter|\$\{|[{};="'/*\\\n 7é]){0,12}"#) {
        if let Err(error) = parse(&format!("S {{ M required user_a=\"{value}\"; }};")) {
            prop_assert!(error.to_string().starts_with("f line "));
            prop_assert!(!error.to_string().contains("hunter"));
        }
    }
}
