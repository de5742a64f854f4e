//! Whole conversations with an ensemble member, as its leader, as its followers and on the election
//! port. Neither correct nor misbehaving peers may crash it.
#![no_main]

#[path = "../../crates/oxkeeper-replica/tests/cluster/membership.rs"]
mod cluster;
#[path = "../../crates/oxkeeper-replica/tests/conversation/mod.rs"]
mod conversation;

use libfuzzer_sys::fuzz_target;

fuzz_target!(|script: &[u8]| conversation::play(script));
