//! `setAcl`: replaces a node's ACL.

use crate::acl;
use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::commands::common::version;
use crate::failure::{Failure, Outcome, check_path};
use crate::shell::Shell;
use crate::tree::visit;
use oxkeeper_client::{Acl, call};

pub(crate) const COMMAND: Command = Command {
    usage: "[-s] [-v version] [-R] path acl",
    takes: Takes::Options(&[
        CommandOption::flag("s", "stats"),
        CommandOption::value("v", "version"),
        CommandOption::flag("R", "recursive"),
    ]),
    words: (2, 2),
    about: "Set the ACL of a node",
    examples: &[
        (
            "setAcl /app world:anyone:r",
            "make the node read-only for everyone",
        ),
        (
            "setAcl -R /app auth::cdrwa",
            "restrict the subtree to this session's authenticated identities",
        ),
    ],
    ..Command::zkcli("setAcl", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let acl = acl::parse(arguments.get(1).expect("it has an ACL"), &shell.printer);
    let version = version(arguments.value("v"))?;
    let path = shell.path(arguments.get(0).expect("it has a path"));
    check_path(&path, false)?;
    if acl.is_empty() {
        return Err(Failure::new("Acl is not valid : null"));
    }

    if arguments.has("R") {
        return below(shell, &path, &acl, version).await;
    }
    let stat = shell
        .request(&path, |path| call::set_acl(path, &acl, version))
        .await?;
    if arguments.has("s") {
        shell.printer.stat(&stat);
    }
    Ok(())
}

/// Continues after a node that rejects the change, and fails at the end.
async fn below(shell: &Shell, path: &str, acl: &[Acl], version: i32) -> Outcome {
    let mut refused = 0;
    visit(shell.client(), path, false, async |node: &str| {
        if let Err(failure) = shell
            .request(node, |path| call::set_acl(path, acl, version))
            .await
        {
            shell.printer.err(&failure.message);
            refused += 1;
        }
        Ok(())
    })
    .await?;

    if refused > 0 {
        return Err(Failure::new(format!(
            "could not set the ACL of {refused} node(s) under {path}"
        )));
    }
    Ok(())
}
