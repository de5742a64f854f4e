//! The adapters for released items.
#![allow(deprecated)]

use oxkeeper_config::{Config, Inputs, MainSource, ServerConfig};
use oxkeeper_replica::report::{Report, WriteStats};
use oxkeeper_replica::session::ExpiryBuckets;
use oxkeeper_replica::{Effects, Event, Input, Now, Replica, Setup, State, WatchTable};
use oxkeeper_server::core::replica::CoreReplica;
use oxkeeper_server::http::HttpOptions;
use oxkeeper_server::peer::address::{self, Place};
use oxkeeper_server::peer::auth::PeerAuth;
use oxkeeper_server::peer::options::{PeerOptions, PeerTls};
use oxkeeper_server::settings;
use oxkeeper_server::settings::{Extensions, MemoryLimit, QuorumDialer, ServerSettings, Settings};
use oxkeeper_server::shared::core_queue::{Core, CoreEvent, CoreQueue, QueuedEvent};
use oxkeeper_server::{ClientSasl, Server};
use oxkeeper_types::Millis;
use std::sync::mpsc::{Sender, channel};

fn inputs(lines: &str) -> Inputs {
    let main = MainSource::File {
        path: "zoo.cfg".into(),
        text: format!("dataDir=/d\nclientPort=0\n{lines}"),
    };
    Inputs {
        main,
        ..Inputs::default()
    }
}

fn config(lines: &str) -> Config {
    Config::load(&inputs(lines), &mut |_| Ok(None)).unwrap()
}

#[test]
fn settings_do_not_drop_a_session_secret() {
    let config = config("sessionSecretFile=/no/such/secret");
    assert!(
        Settings::from_config(&config, 0)
            .unwrap_err()
            .to_string()
            .contains("with_extensions")
    );
    assert!(
        Settings::with_extensions(&config, 0)
            .unwrap_err()
            .to_string()
            .contains("/no/such/secret")
    );
}

#[test]
fn constructors_see_changes_to_a_server_config() {
    let mut config = config("").upgrade().unwrap();
    config.base.stall_detector.enabled = true;
    config.budgets.memory_bytes = Some(1 << 30);

    let settings = ServerSettings::new(&config, 0).unwrap();
    assert!(settings.pause_monitor.is_some());
    assert_eq!(MemoryLimit::of(&config).unwrap().bytes, 1 << 30);
    assert!(HttpOptions::new(&config, &config.properties).is_ok());
}

#[test]
fn constructors_ignore_invalid_properties_that_they_do_not_need() {
    let mut config = config("");
    let dirs = settings::files(&config, 0).dirs;
    config
        .properties
        .insert("zookeeper.admin.console.enabled".into(), "maybe".into());

    assert!(config.upgrade().is_err());
    assert_eq!(settings::files(&config, 0).dirs, dirs);
    assert!(PeerOptions::from_config(&config).is_none());
    assert!(ClientSasl::from_config(&config).unwrap().is_none());
}

#[test]
fn start_watched_serves_until_stopped() {
    let settings = Settings::from_config(&config("clientPortAddress=127.0.0.1"), 0).unwrap();
    let disk = std::sync::Arc::new(oxkeeper_storage::fault_disk::FaultDisk::new());
    let running =
        oxkeeper_server::run::start_watched(settings, disk, |replica, _| replica).unwrap();
    let address = running.client_address.unwrap().to_string();
    oxkeeper_client::blocking::Client::connect(&address, Default::default())
        .unwrap()
        .close()
        .unwrap();
    let state = std::sync::Arc::downgrade(running.serving());
    running.stop();
    assert_eq!(state.strong_count(), 0);
}

struct ConnectWatcher(Replica, Sender<()>);

impl CoreReplica for ConnectWatcher {
    fn handle(&mut self, state: &State, now: Now, event: Event, effects: &mut Effects) {
        if let Event::Input(Input::Connect { .. }) = event {
            self.1.send(()).unwrap();
        }
        self.0.handle(state, now, event, effects);
    }

    fn apply(
        &mut self,
        state: &mut State,
        watches: &mut WatchTable,
        now: Now,
        effects: &mut Effects,
    ) {
        self.0.apply(state, watches, now, effects);
    }

    fn has_committed(&self) -> bool {
        self.0.has_committed()
    }

    fn next_deadline(&self) -> Millis {
        self.0.next_deadline()
    }

    fn refuses_growth(&self) -> bool {
        self.0.refuses_growth()
    }

    fn report(&self) -> Report {
        self.0.report()
    }

    fn write_stats(&self) -> WriteStats {
        self.0.write_stats().clone()
    }

    fn local_sessions(&self) -> Option<ExpiryBuckets> {
        self.0.local_sessions()
    }
}

#[test]
fn wrapped_replica_receives_nested_events() {
    let inputs = inputs("clientPortAddress=127.0.0.1");
    let config = ServerConfig::load(&inputs, &|_| None, &mut |_| Ok(None)).unwrap();
    let settings = ServerSettings::new(&config, 0).unwrap();
    let disk = std::sync::Arc::new(oxkeeper_storage::fault_disk::FaultDisk::new());
    let (sender, connects) = channel();
    let build = |setup: Setup, state: &State, now| {
        ConnectWatcher(Replica::with_setup(setup, state, now), sender)
    };
    let server = Server::builder()
        .disk(disk)
        .start_with(settings, None, &|| false, build)
        .unwrap();

    server.connect().unwrap().close().unwrap();

    assert!(connects.try_recv().is_ok());
}

struct OneRound(Sender<Vec<CoreEvent>>);

impl Core for OneRound {
    fn round(&mut self, events: &mut Vec<CoreEvent>) -> bool {
        self.0.send(std::mem::take(events)).unwrap();
        true
    }

    fn next_deadline(&self) -> Millis {
        Millis(0)
    }
}

#[test]
fn released_core_receives_nested_events() {
    let queue = CoreQueue::default();
    let (sender, rounds) = channel();
    queue.put(&mut vec![CoreEvent::Input(Input::SnapshotWanted)]);
    queue.enqueue(Event::SnapshotDone { zxid: None });
    queue.enqueue(QueuedEvent::from(Event::DiskRoom(None)));
    queue.put_one(CoreEvent::Stop);

    queue.run(Box::new(OneRound(sender)), Default::default());

    assert!(matches!(
        rounds.recv().unwrap()[..],
        [
            CoreEvent::Input(Input::SnapshotWanted),
            CoreEvent::Input(Input::SnapshotDone { zxid: None }),
            CoreEvent::Input(Input::Tick),
            CoreEvent::Stop
        ]
    ));
}

#[test]
fn peer_items_keep_their_paths() {
    let config = config("");
    assert!(PeerAuth::from_config(&config).is_ok() && QuorumDialer::from_config(&config).is_err());
    assert_eq!(
        Place::parse("a:1"),
        Some(Place {
            host: "a".into(),
            port: 1
        })
    );
    assert_eq!(address::list(&[Place::parse("a:1").unwrap()]), "a:1");
}

// cargo-semver-checks cannot verify these; see tests/semver-exceptions.
const _: fn() = || {
    fn is_shareable<T: Send + Sync + Unpin>() {}
    is_shareable::<(Settings, Extensions, PeerTls, address::Resolved)>();
    let _ = (address::is_loop, address::listen_address);
};
