//! The released events and settings convert without loss.
#![allow(deprecated)]

use oxkeeper_types::ensemble::{Ensemble, MemberRules};
use oxkeeper_types::{Epoch, Millis, ServerId, Zxid};
use oxkeeper_zab::election::Election;
use oxkeeper_zab::input::Input;
use oxkeeper_zab::options::{Features, ZabOptions};
use oxkeeper_zab::{Durable, Event, LinkId, Output, Outputs, Zab};

fn options() -> ZabOptions {
    let rules = MemberRules {
        multi_address: false,
    };
    let ensemble = Ensemble::from_text("server.1=a:1:2\nserver.2=b:1:2", rules).unwrap();
    ZabOptions {
        sync_limit: 7,
        ..ZabOptions::new(ServerId(1), ensemble)
    }
}

fn durable() -> Durable {
    Durable {
        accepted_epoch: Epoch(1),
        current_epoch: Epoch(1),
        last_logged: Zxid::ZERO,
        is_wounded: false,
        recent: Vec::new(),
        recent_after: Zxid::ZERO,
    }
}

#[test]
fn nested_input_is_handled() {
    let mut zab = Zab::new(options(), durable(), Millis(0));
    zab.handle(Millis(0), Event::Start, &mut Outputs::default());
    let event = Event::Input(Input::LeaderConnected { link: LinkId(4) });

    let mut out = Outputs::default();
    zab.handle(Millis(0), event, &mut out);

    assert!(matches!(
        out.ordered[..],
        [Output::CloseLink {
            link: LinkId(4),
            ..
        }]
    ));
}

#[test]
fn only_inputs_are_nested() {
    assert!(matches!(Input::Tick.into(), Event::Input(Input::Tick)));
    assert!(matches!(Event::Tick.nest(), Event::Input(Input::Tick)));
    assert!(matches!(Event::Retire.nest(), Event::Retire));
}

#[test]
fn options_and_features_become_settings() {
    let mut features = Features::default();
    features.oracle = true;
    features.observer_master_bytes = Some(1);
    features.history_bytes_max = Some(2);

    let settings = options().join(features);

    assert_eq!(settings.sync_limit, 7);
    assert_eq!(settings.history_bytes_max, Some(2));
    assert_eq!(
        format!("{:?}", Election::new(&options())),
        format!("{:?}", Election::with_settings(&settings))
    );
    assert_eq!(
        format!("{:?}", settings.split()),
        format!("{:?}", (options(), features))
    );

    let mut zab = Zab::with_features(options(), features, durable(), Millis(0));
    let mut out = Outputs::default();
    zab.handle(Millis(0), Event::Start, &mut out);
    assert!(out.query_oracle);
}
