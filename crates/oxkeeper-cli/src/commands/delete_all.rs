//! `deleteall`: a node and everything below it.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome, failed};
use crate::shell::Shell;
use crate::subtree::delete::batches;
use crate::tree::visit;
use oxkeeper_client::Committing;
use std::collections::VecDeque;

pub(crate) const COMMAND: Command = Command {
    usage: "path [-b batch size]",
    takes: Takes::Options(&[CommandOption::value("b", "batch size")]),
    words: (1, 1),
    about: "Delete a node and all its descendants",
    examples: &[
        ("deleteall /app", "in transactions of up to 1000 nodes"),
        ("deleteall /app -b 0", "one node at a time"),
    ],
    ..Command::zkcli("deleteall", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

/// The default number of nodes per transaction.
const BATCH: usize = 1000;

/// The limit on transactions in flight.
const BATCHES_MAX: usize = 10;

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let batch = match arguments.value("b").map(str::parse::<i32>) {
        None => BATCH,
        // Without batches, ZooKeeper deletes one node at a time.
        Some(Ok(batch)) => usize::try_from(batch).unwrap_or(0).max(1),
        Some(Err(_)) => return Err(Failure::new("-b argument must be an int value")),
    };
    let path = shell.path(arguments.get(0).expect("it has a path"));

    let mut nodes = Vec::new();
    let listing = shell.printer.progress("Listing");
    visit(shell.client(), &path, false, async |node: &str| {
        nodes.push(node.to_string());
        listing.expect(1);
        Ok(())
    })
    .await?;
    drop(listing);

    if !shell.confirm(&format!(
        "This deletes {path} and {} descendant(s).",
        nodes.len() - 1
    )) {
        return Ok(());
    }

    // The deepest first.
    nodes.sort_by_cached_key(|node| {
        std::cmp::Reverse(node.bytes().filter(|byte| *byte == b'/').count())
    });
    let progress = shell.printer.progress("Deleting");
    progress.expect(nodes.len());
    let done = async |deleting: Committing| {
        deleting
            .await
            .map(|results| progress.advance(results.len()))
            .map_err(|error| {
                Failure::new(format!(
                    "Failed to delete some node(s) in the subtree! {}",
                    failed(shell.client(), error)
                ))
            })
    };

    let mut deleting = VecDeque::new();
    for batch in batches(shell.client(), &nodes, batch, String::as_str) {
        if deleting.len() == BATCHES_MAX {
            done(deleting.pop_front().expect("there are some")).await?;
        }
        let batch = batch
            .iter()
            .fold(shell.client().transaction(), |batch, node| {
                batch.delete(node, -1)
            });
        deleting.push_back(batch.commit());
    }
    for deleting in deleting {
        done(deleting).await?;
    }
    Ok(())
}
