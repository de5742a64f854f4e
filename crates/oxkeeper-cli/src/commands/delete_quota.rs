//! `delquota`: removes a subtree's limits.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::quota::{self, SetLimit};
use crate::shell::Shell;
use crate::shell::server_path;
use oxkeeper_client::{Client, ErrorCode};
use oxkeeper_tree::StatsTrack;
use oxkeeper_types::path::QUOTA;

pub(crate) const COMMAND: Command = Command {
    usage: "[-n|-b|-N|-B] path",
    takes: Takes::OneOf(&[
        CommandOption::flag("n", "num soft quota"),
        CommandOption::flag("b", "bytes soft quota"),
        CommandOption::flag("N", "num hard quota"),
        CommandOption::flag("B", "bytes hard quota"),
    ]),
    words: (1, 1),
    about: "Remove a quota or one of its limits",
    examples: &[
        ("delquota -n /app", "remove the soft node limit"),
        ("delquota /app", "remove all limits"),
    ],
    ..Command::zkcli("delquota", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let path = shell.path(arguments.get(0).expect("it has a path"));
    let full = server_path(shell.client(), &path)?;
    let root = shell.client().root();
    let limits = quota::limits(&full);
    let Some(mut track) = quota::read(&root, &limits).await? else {
        shell
            .printer
            .out(&format!("Quota does not exist for {path}"));
        return Ok(());
    };

    let lift = [
        ("n", StatsTrack::set_count as SetLimit),
        ("b", StatsTrack::set_bytes),
        ("N", StatsTrack::set_count_hard_limit),
        ("B", StatsTrack::set_bytes_hard_limit),
    ];
    let Some((_, set)) = lift.into_iter().find(|(option, _)| arguments.has(option)) else {
        return remove(&root, &full).await;
    };
    set(&mut track, -1);
    root.set(&limits, track.to_string(), -1)
        .await
        .map(drop)
        .map_err(|error| Failure::of(error, &path))
}

/// Removes the quota and its empty ancestors.
async fn remove(root: &Client, full: &str) -> Outcome {
    let failed = |error| Failure::of(error, full);
    for node in [quota::limits(full), quota::stats(full)] {
        match root.delete(&node, -1).await {
            Err(error) if !error.is(ErrorCode::NoNode) => return Err(failed(error)),
            _ => {}
        }
    }

    let mut node = quota::node(full);
    while node != QUOTA {
        match root.delete(&node, -1).await {
            // Another quota is below it.
            Err(error) if error.is(ErrorCode::NotEmpty) => break,
            Err(error) if !error.is(ErrorCode::NoNode) => return Err(failed(error)),
            _ => node.truncate(node.rfind('/').unwrap_or(0)),
        }
    }
    Ok(())
}
