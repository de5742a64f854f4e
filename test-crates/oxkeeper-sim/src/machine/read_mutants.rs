//! The built-in mutants of pipelined reads.

use crate::mutants::Mutant;
use oxkeeper_replica::internal::{PipelinedRead, Response};
use oxkeeper_replica::namespaces::Namespaces;
use oxkeeper_replica::{Effects, Options, State, WatchTable};
use oxkeeper_types::OpCode;
use std::cell::RefCell;

pub(super) fn alter_read(mutant: Mutant, read: &mut PipelinedRead) {
    match mutant {
        Mutant::PipelinedReadEarly => read.after -= 1,
        Mutant::PipelinedWatchLost if read.submitted.op == OpCode::Exists => {
            // The watch flag is the last byte.
            let body = &mut read.submitted.body;
            *body = [&body[..body.len() - 1], &[0]].concat().into();
        }
        _ => {}
    }
}

/// Runs after an apply.
pub(super) fn alter_responses(
    mutant: Mutant,
    state: &State,
    options: &Options,
    effects: &mut Effects,
) {
    let mut previous = 0;

    for (position, served) in &mut effects.signals.reads.served {
        match (mutant, &mut served.response) {
            (Mutant::PipelinedReadLate, Response::Complete { frame, .. })
                if served.read.submitted.op == OpCode::Exists =>
            {
                frame.clear();
                let watches = &RefCell::new(WatchTable::default());
                served
                    .read
                    .with_context(options, watches, &mut Namespaces::default(), |context| {
                        state.read_within(context, served.read.request(), frame)
                    });
            }
            (Mutant::PipelinedReadBeforeEvent, _) => {
                let earlier = effects.io.deliveries[previous..*position].iter().rev();
                let conn = served.read.submitted.conn;
                *position -= earlier
                    .take_while(|delivery| !delivery.is_reply || delivery.conn != conn)
                    .count();
            }
            _ => {}
        }
        previous = *position;
    }
}
