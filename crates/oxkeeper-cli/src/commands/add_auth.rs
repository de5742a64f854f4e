//! `addauth`: credentials for the session.

use crate::arguments::{Arguments, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::shell::Shell;
use oxkeeper_client::ClientError;

pub(crate) const COMMAND: Command = Command {
    usage: "scheme auth",
    takes: Takes::Options(&[]),
    words: (1, 2),
    about: "Add credentials to the session",
    examples: &[(
        "addauth digest ann:secret",
        "authenticate as the digest user ann",
    )],
    ..Command::zkcli("addauth", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let scheme = arguments.get(0).expect("it has a scheme");
    let data = arguments.get(1).unwrap_or_default();
    if scheme == "digest" && !data.contains(':') && !shell.options.is_zkcli {
        // The server would take the secret for the user name, and show it in ACLs.
        return Err(Failure::new(
            "addauth digest: expected user:password, such as ann:secret",
        ));
    }

    match shell.client().auth(scheme, data.as_bytes()).await {
        // They are kept, and sent on the next connection.
        Err(ClientError::Unreachable { .. } | ClientError::ConnectionLost { .. }) | Ok(()) => {
            shell
                .credentials
                .push((scheme.to_string(), data.as_bytes().to_vec()));
            Ok(())
        }
        // ZooKeeper's shell does not wait for the result. The next command reports it.
        Err(ClientError::AuthFailed { .. }) if shell.options.is_zkcli => Ok(()),
        Err(error) => Err(Failure::new(error.to_string())),
    }
}
