//! Model check of the state lock: every interleaving of the core and one reading connection.
//!
//! The production file is compiled again with loom's locks. The check must fail when the read omits
//! the drain.

#[allow(dead_code)]
mod primitives {
    pub(crate) use loom::sync::atomic::{AtomicBool, Ordering};
    pub(crate) use loom::sync::{Mutex, MutexGuard, RwLock, RwLockReadGuard, RwLockWriteGuard};
}

#[allow(dead_code)]
#[allow(unreachable_pub)]
#[path = "../src/shared/state.rs"]
mod state;

use loom::sync::Arc;
use state::{Lent, Outbox, SharedState};

/// What the client finds in its stream.
const EVENT: u8 = b'e';
const OLD_DATA: u8 = b'0';
const NEW_DATA: u8 = b'1';

fn check_stream(stream: &[u8]) {
    let events = stream.iter().filter(|b| **b == EVENT).count();
    assert_eq!(events, 1, "the event arrives once: {stream:?}");
    let event = stream.iter().position(|b| *b == EVENT).unwrap();
    if let Some(new) = stream.iter().position(|b| *b == NEW_DATA) {
        assert!(event < new, "new data before its event: {stream:?}");
    }
    if let Some(old) = stream.iter().rposition(|b| *b == OLD_DATA) {
        assert!(old < event, "old data after the event: {stream:?}");
    }
}

/// The core changes the data and announces it; the connection reads twice. `read` is one read of
/// the connection.
fn check(read: fn(&SharedState<u8>, &Outbox<()>, &mut Vec<u8>)) {
    loom::model(move || {
        let state = Arc::new(SharedState::new(OLD_DATA));
        let outbox = Arc::new(Outbox::<()>::default());
        let core = {
            let state = Arc::clone(&state);
            let outbox = Arc::clone(&outbox);
            loom::thread::spawn(move || {
                let mut exclusive = state.write();
                *exclusive = NEW_DATA;
                outbox.put(|waiting| waiting.bytes.push(EVENT));
                drop(exclusive);
            })
        };
        let mut stream = Vec::new();
        read(&state, &outbox, &mut stream);
        read(&state, &outbox, &mut stream);
        core.join().unwrap();
        outbox.drain(&mut stream);

        check_stream(&stream);
    });
}

#[test]
fn an_event_leaves_before_the_data_it_announces() {
    check(|state, outbox, out| {
        let (data, _) = state.read_after_drain(outbox, out);
        out.push(*data);
    });
}

#[test]
#[should_panic(expected = "new data before its event")]
fn without_the_drain_new_data_overtakes_its_event() {
    check(|state, _outbox, out| {
        let data = state.read();
        out.push(*data);
    });
}

/// Draining before locking leaves a gap in which the core can run.
#[test]
#[should_panic(expected = "new data before its event")]
fn draining_before_the_read_lock_is_not_enough() {
    check(|state, outbox, out| {
        outbox.drain(out);
        let data = state.read();
        out.push(*data);
    });
}

/// As above, but the connection lends out its stream before each read, and the core sends the event
/// itself where it finds the stream.
fn check_lending(send: fn(&Outbox<()>, &Lent<Vec<u8>>)) {
    loom::model(move || {
        let shared = Arc::new((
            SharedState::new(OLD_DATA),
            Outbox::<()>::default(),
            Lent::<Vec<u8>>::default(),
        ));

        let core = {
            let shared = Arc::clone(&shared);
            loom::thread::spawn(move || {
                let (state, outbox, lent) = &*shared;
                let mut exclusive = state.write();
                *exclusive = NEW_DATA;
                outbox.put(|waiting| waiting.bytes.push(EVENT));
                drop(exclusive);
                send(outbox, lent);
            })
        };

        let (state, outbox, lent) = &*shared;
        let mut stream = Vec::new();
        for _ in 0..2 {
            lent.lend(stream);
            stream = lent.take_back().unwrap();
            let (data, _) = state.read_after_drain(outbox, &mut stream);
            stream.push(*data);
        }

        core.join().unwrap();
        outbox.drain(&mut stream);
        check_stream(&stream);
    });
}

#[test]
fn an_event_that_the_core_sends_leaves_before_the_data() {
    check_lending(|outbox, lent| {
        lent.with(|stream| outbox.drain(stream));
    });
}

/// The connection can read between the two steps.
#[test]
#[should_panic(expected = "new data before its event")]
fn draining_before_taking_the_stream_is_not_enough() {
    check_lending(|outbox, lent| {
        let mut event = Vec::new();
        outbox.drain(&mut event);
        if lent.with(|stream| stream.append(&mut event)).is_none() {
            outbox.put(|waiting| waiting.bytes.append(&mut event));
        }
    });
}
