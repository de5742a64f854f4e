//! The members of a test ensemble. The fuzz target `conversations` includes this file too.

use oxkeeper_types::ensemble::{Ensemble, Member, MemberRules};
use oxkeeper_types::{ServerId, Zxid};

pub(crate) fn ensemble(voters: i64, observers: i64) -> Ensemble {
    let members = (1..=voters + observers).map(|id| {
        let role = if id > voters { ":observer" } else { "" };
        let text = format!(
            "127.0.0.1:{}:{}{role};127.0.0.1:{}",
            2000 + id,
            3000 + id,
            4000 + id
        );
        Member::parse(ServerId(id), &text, MemberRules::default()).expect("a good line")
    });
    Ensemble::of_majority(members, Zxid::ZERO)
}
