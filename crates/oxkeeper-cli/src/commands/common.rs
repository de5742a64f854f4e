//! Argument parsing and reporting that several commands share.

use crate::failure::{Failure, Outcome};
use crate::output::Fields;
use crate::printer::Printer;
use crate::shell::Shell;
use crate::subtree::change::Change;
use crate::subtree::walk::{Node, Walk};
use crate::terminal::escaped;
use std::str::FromStr;

/// A stat shows TTL and container nodes as persistent ones, so a client can neither preserve nor
/// detect them.
pub(crate) const NODE_TYPES_NOTE: &str =
    "note: any TTL or container nodes were copied as persistent nodes";

/// The version after `-v`, or -1, which matches any.
pub(crate) fn version(text: Option<&str>) -> Result<i32, Failure> {
    let Some(text) = text else { return Ok(-1) };
    text.parse().map_err(|_| {
        Failure::new(format!(
            "'{text}' is not a version: expected a number as `stat` shows it, or -1 for any"
        ))
    })
}

/// Parses the number in an option or argument.
pub(crate) fn number<T: FromStr>(what: &str, text: &str) -> Result<T, Failure> {
    text.parse()
        .map_err(|_| Failure::new(format!("{what} {text}: expected a number, such as 10")))
}

/// A node's path and sizes. The sizes of an unreadable node are null.
pub(crate) fn node_fields(node: &Node) -> Fields {
    let stat = (!node.is_denied).then_some(&node.stat);
    Fields::new()
        .with("path", node.path.as_str())
        .with("bytes", stat.map(|stat| stat.data_length))
        .with("children", stat.map(|stat| stat.num_children))
}

/// Names the nodes that a walk had to skip, and fails if there are any: the command's output is
/// then incomplete.
pub(crate) fn report_denied(shell: &Shell, walk: &Walk) -> Outcome {
    for path in &walk.denied {
        shell
            .printer
            .err(&format!("Insufficient permission : {}", escaped(path)));
    }
    match walk.denied.len() {
        0 => Ok(()),
        count => Err(Failure::new(format!(
            "skipped {count} subtree(s) without READ permission; see 'help addauth'"
        ))),
    }
}

/// A change that a dry run would make.
pub(crate) fn print_change(printer: &Printer, path: &str, change: &Change) {
    let name = printer.name(path);
    let (text, what) = match change {
        Change::Create { bytes } => (format!("create {name}  ({bytes} bytes)"), "create"),
        Change::Data { before, after } => {
            (format!("set {name}  ({before} -> {after} bytes)"), "set")
        }
        Change::Acl => (format!("setAcl {name}"), "setAcl"),
        Change::Sequence { before, after } => (
            format!("sequence {name}  ({before} -> {after})"),
            "sequence",
        ),
    };
    printer.row(&text, || {
        Fields::new().with("change", what).with("path", path)
    });
}
