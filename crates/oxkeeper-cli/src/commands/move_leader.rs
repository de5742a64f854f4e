//! `move-leader`: transfers leadership to another server.

use crate::arguments::{Arguments, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::shell::Shell;
use oxkeeper_client::{ClientError, call};
use oxkeeper_proto::extension::command::MoveLeader;
use oxkeeper_types::ServerId;

pub(crate) const COMMAND: Command = Command {
    usage: "id",
    takes: Takes::Options(&[]),
    words: (1, 1),
    about: "Transfer leadership without disconnecting clients",
    examples: &[(
        "move-leader 2",
        "make server 2 the leader; needs all permissions on /",
    )],
    ..Command::extension("move-leader", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let word = arguments.get(0).expect("it has an ID");
    let id: i64 = word.parse().map_err(|_| {
        Failure::new(format!(
            "The server ID must be a number, got {word:?}. The config command lists the servers."
        ))
    })?;

    // The server replaces the path of this sync with the result. One without the feature echoes it.
    let request = MoveLeader(ServerId(id)).path();
    let mut response = shell.client().call(call::sync(&request)).await;
    // A new leader with leaderServes=no disconnects its clients. The command is idempotent.
    if matches!(response, Err(ClientError::ConnectionLost { .. })) {
        response = shell.client().call(call::sync(&request)).await;
    }
    let response = response.map_err(|error| Failure::of(error, ""))?;

    let unsupported = "this server runs ZooKeeper or an older Oxkeeper; stopping the leader \
                       starts an ordinary election";
    let Err(reason) = MoveLeader::parse_result(&response).unwrap_or(Err(unsupported)) else {
        shell.printer.out(&format!("Server {id} is the leader"));
        return Ok(());
    };
    Err(Failure::new(format!(
        "Cannot move the leader to server {id}: {}",
        reason.escape_debug()
    )))
}
