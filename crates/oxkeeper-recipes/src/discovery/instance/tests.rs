//! Expected texts are what Curator 5.9.0's `JsonInstanceSerializer` writes for the same values.

use super::*;
use std::collections::BTreeMap;

#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
struct Payload {
    region: String,
    weight: i32,
    tags: Vec<String>,
}

fn payload() -> Payload {
    Payload {
        region: "eu".into(),
        weight: 3,
        tags: vec!["a".into()],
    }
}

fn instance<T>(payload: Option<T>) -> ServiceInstance<T> {
    ServiceInstance {
        id: "id-1".into(),
        address: Some("10.0.0.7".into()),
        port: Some(8080),
        payload,
        registration_time_utc: 1_700_000_000_123,
        service_type: ServiceType::DynamicSequential,
        ..ServiceInstance::new("web")
    }
}

const HEAD: &str =
    r#"{"name":"web","id":"id-1","address":"10.0.0.7","port":8080,"sslPort":null,"payload":"#;

const TAIL: &str =
    r#","registrationTimeUTC":1700000000123,"serviceType":"DYNAMIC_SEQUENTIAL","uriSpec":"#;

fn with_class(class: &str) -> Codec {
    Codec {
        payload_class: Some(class.into()),
        writes_enabled: false,
    }
}

/// Checks that it serializes to `due`, and deserializes back.
fn both<T: Serialize + DeserializeOwned + PartialEq + std::fmt::Debug>(
    codec: &Codec,
    instance: &ServiceInstance<T>,
    due: &str,
) {
    assert_eq!(
        String::from_utf8(codec.write(instance).unwrap()).unwrap(),
        due
    );
    assert_eq!(&codec.read::<T>(due.as_bytes()).unwrap(), instance);
}

#[test]
fn an_instance_is_written_as_curator_writes_it() {
    let class = with_class("com.example.Payload");
    let object = r#"{"@class":"com.example.Payload","region":"eu","weight":3,"tags":["a"]}"#;
    both(
        &class,
        &instance(Some(payload())),
        &format!("{HEAD}{object}{TAIL}null}}"),
    );
    let parts = r#"{"parts":[{"value":"scheme","variable":true},{"value":"://","variable":false},{"value":"address","variable":true},{"value":":","variable":false},{"value":"port","variable":true},{"value":"/","variable":false},{"value":"name","variable":true}]}"#;
    let spec = "{scheme}://{address}:{port}/{name}".parse().unwrap();
    let written = ServiceInstance {
        uri_spec: Some(spec),
        enabled: false,
        ..instance(Some(payload()))
    };
    let enabling = Codec {
        writes_enabled: true,
        ..class
    };
    both(
        &enabling,
        &written,
        &format!(r#"{HEAD}{object}{TAIL}{parts},"enabled":false}}"#),
    );

    let plain = Codec::default();
    both(
        &plain,
        &instance::<()>(None),
        &format!("{HEAD}null{TAIL}null}}"),
    );
    both(
        &plain,
        &instance(Some("hé\"/<>&'".to_string())),
        &format!(r#"{HEAD}"hé\"/<>&'"{TAIL}null}}"#),
    );
    both(&plain, &instance(Some(5)), &format!("{HEAD}5{TAIL}null}}"));
    both(
        &plain,
        &instance(Some(true)),
        &format!("{HEAD}true{TAIL}null}}"),
    );
    both(
        &with_class("java.lang.Long"),
        &instance(Some(5i64)),
        &format!(r#"{HEAD}["java.lang.Long",5]{TAIL}null}}"#),
    );
    let list = vec!["a".to_string(), "b".to_string()];
    let written = format!(r#"{HEAD}["java.util.ArrayList",["a","b"]]{TAIL}null}}"#);
    both(
        &with_class("java.util.ArrayList"),
        &instance(Some(list)),
        &written,
    );
    let empty = BTreeMap::<String, i32>::new();
    let written = format!(r#"{HEAD}{{"@class":"java.util.HashMap"}}{TAIL}null}}"#);
    both(
        &with_class("java.util.HashMap"),
        &instance(Some(empty)),
        &written,
    );
}

#[test]
fn reads_instances_of_other_clients() {
    let read = |text: &str| Codec::default().read::<Payload>(text.as_bytes());
    let more = r#"{"name":"n","id":"i","more":{"x":[1]},"payload":{"weight":3,"@class":"com.example.Payload","region":"eu","tags":["a"]}}"#;
    let found = read(more).unwrap();
    assert_eq!(
        (found.payload, found.enabled, found.service_type),
        (Some(payload()), true, ServiceType::Dynamic)
    );
    assert_eq!(
        (found.port, found.address, found.registration_time_utc),
        (None, None, 0)
    );
    assert_eq!(
        read(r#"{"name":"n","id":"i","port":-1,"serviceType":null}"#)
            .unwrap()
            .port,
        Some(-1)
    );

    for wrong in [
        "",
        "10.0.0.7",
        "[]",
        "{}",
        r#"{"name":7,"id":"i"}"#,
        r#"{"name":"n"}"#,
    ] {
        assert!(read(wrong).is_err(), "{wrong}");
    }
    for wrong in [
        r#""serviceType":"OTHER""#,
        r#""payload":{"region":1}"#,
        r#""port":"80""#,
    ] {
        assert!(
            read(&format!(r#"{{"name":"n","id":"i",{wrong}}}"#)).is_err(),
            "{wrong}"
        );
    }

    let anything = Codec::default()
        .read::<Value>(more.as_bytes())
        .unwrap()
        .payload
        .unwrap();
    assert_eq!(
        anything["@class"], "com.example.Payload",
        "without a payload class, the payload is unchanged"
    );
}

#[test]
fn builds_an_address_from_its_parts() {
    let text = "{scheme}://{address}:{port}:{ssl-port}/{ name \
                }/{id}/{registration-time-utc}/{service-type}/{[}x{]}{what}";
    let mut of = ServiceInstance {
        uri_spec: Some(text.parse().unwrap()),
        ..instance::<()>(None)
    };
    assert_eq!(
        of.uri(),
        "http://10.0.0.7:8080:/web/id-1/1700000000123/dynamic_sequential/{x}"
    );

    of.ssl_port = Some(6);
    assert_eq!(
        of.uri_with(&[("id", "mine"), ("what", "!")]),
        "https://10.0.0.7:8080:6/web/mine/1700000000123/dynamic_sequential/{x}!"
    );

    let part = |value: &str, variable| UriPart {
        value: value.into(),
        variable,
    };
    let spec: UriSpec = "{one}{two}three{}".parse().unwrap();
    assert_eq!(
        spec.parts,
        [part("one", true), part("two", true), part("three", false)]
    );

    for (wrong, at) in [("a{b", 1), ("a}", 1), ("{a{b}}", 2), ("é{", 2)] {
        assert_eq!(
            wrong.parse::<UriSpec>(),
            Err(UriSpecError {
                text: wrong.into(),
                at
            })
        );
    }
}
