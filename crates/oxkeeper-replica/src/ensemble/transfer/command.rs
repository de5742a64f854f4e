//! The [`MoveLeader`] command, with which a client requests a transfer.

use super::{FinishedCommand, TransferError, TransferResult};
use crate::auth;
use crate::clients::Clients;
use crate::interface::input::Submitted;
use crate::interface::options::Options;
use crate::interface::output::Signals;
use oxkeeper_proto::extension::command::MoveLeader;
use oxkeeper_proto::jute::Writer;
use oxkeeper_tree::Tree;
use oxkeeper_types::{Perms, ServerId};

/// Checks that the client is still connected, and has every permission on the root node.
pub(crate) fn authorise(
    tree: &Tree,
    options: &Options,
    clients: &Clients,
    command: &Submitted,
) -> Result<(), TransferError> {
    clients
        .sessions()
        .session_of(command.conn)
        .ok_or(TransferError::Interrupted)?;

    let grants = |permission| {
        tree.node("/")
            .is_some_and(|root| auth::allowed(options, Some(root.acl()), permission, &command.auth))
    };
    let is_authorised = [
        Perms::READ,
        Perms::WRITE,
        Perms::CREATE,
        Perms::DELETE,
        Perms::ADMIN,
    ]
    .into_iter()
    .all(grants);
    if is_authorised {
        Ok(())
    } else {
        Err(TransferError::NotAuthorised)
    }
}

/// Turns the command into an ordinary `sync`, whose response echoes the result in request order.
pub(crate) fn set_result(
    command: &mut Submitted,
    target: ServerId,
    result: TransferResult,
    signals: &mut Signals,
) {
    let mut body = Vec::new();
    let result = result.map(drop);
    Writer::new(&mut body).string(&MoveLeader::result_text(result));
    command.body = body.into();

    let session = command.session;
    let auth = command.auth.clone();
    signals.finished_commands.push(FinishedCommand {
        session,
        auth,
        target,
        result,
    });
}
