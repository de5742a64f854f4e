//! Writes a tree in `ncdu`'s JSON format. A node with children is an array whose first element is
//! the node itself.

use super::walk::{Step, walk};
use oxkeeper_tree::Tree;
use std::io::{self, Write};

/// The first inode number. Each node needs its own, or `ncdu` counts them as one file.
const INODE_FIRST: u64 = 1001;

pub(crate) fn write(tree: &Tree, now_ms: u128, out: &mut dyn Write) -> io::Result<()> {
    write!(
        out,
        "[1,0,{{\"progname\":\"SnapshotFormatter.java\",\"progver\":\"0.01\",\
         \"timestamp\":{now_ms}}}"
    )?;

    let mut inode = INODE_FIRST;
    for step in walk(tree.node("/").expect("every tree has a root")) {
        match step {
            Step::Enter(node, depth) => {
                let open = if node.num_children() > 0 { "[" } else { "" };
                let name = node.name();
                let name = escaped(if depth == 0 { "/" } else { name });
                let size = node.data().map_or(0, <[u8]>::len);
                write!(
                    out,
                    ",{open}{{\"name\":\"{name}\",\"asize\":{size},\"dsize\":{size},\
                     \"dev\":0,\"ino\":{inode}}}"
                )?;
                inode += 1;
            }
            Step::Leave(node, _) if node.num_children() > 0 => write!(out, "]")?,
            Step::Leave(..) => {}
        }
    }

    write!(out, "]")
}

/// Escapes a string as Jackson does.
fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '"' | '\\' => out.extend(['\\', c]),
            '\u{8}' => out.push_str("\\b"),
            '\t' => out.push_str("\\t"),
            '\n' => out.push_str("\\n"),
            '\u{c}' => out.push_str("\\f"),
            '\r' => out.push_str("\\r"),
            c if c < ' ' => out.push_str(&format!("\\u{:04X}", u32::from(c))),
            c => out.push(c),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_escaped_for_json() {
        assert_eq!(
            escaped("a\"b\\c\n\u{1f}\u{7f}ü/"),
            "a\\\"b\\\\c\\n\\u001F\u{7f}ü/"
        );
    }
}
