//! Random conversations on the quorum and election ports, with correct and faulty peers, must not
//! crash the server. `CONVERSATION_SEED` selects one, and `CONVERSATION_SEEDS` sets their number.
//! The fuzz target `conversations` runs the same code.

use crate::conversation;

fn script(seed: u64) -> Vec<u8> {
    let mut rng = oxkeeper_types::internal::Rng(seed);
    let length = 20 + rng.index(600);
    rng.bytes(length)
}

#[test]
fn no_conversation_crashes_the_server() {
    if let Ok(seed) = std::env::var("CONVERSATION_SEED") {
        return conversation::play(&script(seed.parse().expect("a number")));
    }
    let seeds: u64 =
        std::env::var("CONVERSATION_SEEDS").map_or(3000, |n| n.parse().expect("a number"));
    for seed in 0..seeds {
        let played = std::panic::catch_unwind(|| conversation::play(&script(seed)));
        assert!(
            played.is_ok(),
            "conversation {seed} ends the server; CONVERSATION_SEED={seed} plays it alone"
        );
    }
}
