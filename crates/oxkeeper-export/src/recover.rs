//! The shell's `recover` command, as `changes` suggests it.

use oxkeeper_types::Zxid;

/// The command that undoes a change. `option` is empty or ends with a space.
///
/// The Oxkeeper shell and bash read the path as one word. So do other POSIX shells, except for the
/// last form, in which they find no quote that could end the word early.
pub fn recover_command(option: &str, path: &str, before: Zxid) -> String {
    let word = if path
        .chars()
        .all(|c| c.is_alphanumeric() || "/-_.:@+=,".contains(c))
    {
        path.to_owned()
    } else if !path.contains('\'') {
        format!("'{path}'")
    } else if !path.contains(['"', '$', '`', '\\', '!']) {
        format!("\"{path}\"")
    } else {
        format!("$'{}'", path.replace('\\', r"\\").replace('\'', r"\x27"))
    };
    format!("recover {option}{word} {before}")
}
