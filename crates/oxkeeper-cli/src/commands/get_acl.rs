//! `getAcl`: prints a node's ACL.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::Outcome;
use crate::output::Fields;
use crate::print;
use crate::shell::Shell;
use crate::subtree::json::acl_text;
use oxkeeper_client::call;

pub(crate) const COMMAND: Command = Command {
    usage: "[-s] path",
    takes: Takes::Options(&[CommandOption::flag("s", "stats")]),
    words: (1, 1),
    about: "Print the ACL of a node",
    examples: &[(
        "getAcl /app",
        "permissions are c create, d delete, r read, w write, a admin",
    )],
    ..Command::zkcli("getAcl", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let path = shell.path(arguments.get(0).expect("it has a path"));
    let (acl, stat) = shell.request(&path, call::get_acl).await?;
    let entries: Vec<String> = acl.iter().map(acl_text).collect();
    shell.printer.fields(&print::acl(&acl), || {
        Fields::new().with("path", &*path).with("acl", entries)
    });
    if arguments.has("s") {
        shell.printer.stat(&stat);
    }
    Ok(())
}
