//! The files that a reconfiguration writes: the dynamic file, and the configuration file that
//! points to it.
//!
//! This module only produces the texts (ZooKeeper's `QuorumPeerConfig.writeDynamicConfig` and
//! `editStaticConfig`). The caller writes a new file, syncs it and renames it.

use std::collections::BTreeSet;
use std::io;

use oxkeeper_types::ensemble::Ensemble;

use crate::properties::{self, MalformedEscape};
use crate::text::{self, Encoding};

/// The dynamic file's text: lines sorted, no newline at the end. With the version for
/// `<zoo.cfg>.dynamic.next`, without it for the active file, which has it in its name.
pub fn dynamic_file(members: &Ensemble, with_version: bool) -> String {
    let text = members.to_string();
    let mut lines: Vec<&str> = text
        .lines()
        .filter(|line| with_version || !line.starts_with("version="))
        .collect();
    lines.sort_unstable();
    lines.join("\n")
}

/// The active dynamic file's name for a version: the name of the configuration file, `.dynamic.`,
/// the version in hexadecimal.
pub fn dynamic_file_name(config_file: &str, members: &Ensemble) -> String {
    format!("{config_file}.dynamic.{:x}", members.version().0)
}

/// The file name for a proposed membership that is not active yet.
pub fn proposed_file_name(config_file: &str) -> String {
    format!("{config_file}.dynamic.next")
}

/// The name of the backup of a configuration file that contained the membership.
pub fn backup_file_name(config_file: &str) -> String {
    format!("{config_file}.bak")
}

/// Whether a configuration file points to a dynamic file.
pub fn has_dynamic_file(text: &str) -> Result<bool, MalformedEscape> {
    Ok(properties::parse(text)?
        .iter()
        .any(|entry| entry.key == "dynamicConfigFile"))
}

/// The configuration file's text without the membership, and with the pointer to the dynamic file
/// at the end. `erase_client_port`: this server's line now has its client address. All other lines
/// are kept, whereas ZooKeeper reorders the keys and loses comments.
pub fn static_file(
    text: &str,
    dynamic_file: &str,
    erase_client_port: bool,
) -> Result<String, MalformedEscape> {
    // Both lines of a duplicate key must go, but `parse` returns only the later one.
    let mut dropped = BTreeSet::new();
    let mut rest = text.to_string();
    loop {
        let entries = properties::parse(&rest)?;
        let lines: Vec<usize> = entries
            .iter()
            .filter(|entry| is_replaced_by_dynamic_file(&entry.key, erase_client_port))
            .flat_map(|entry| entry.line..=entry.line_last)
            .collect();
        if lines.is_empty() {
            break;
        }
        rest = blank(&rest, &lines);
        dropped.extend(lines);
    }

    let kept = properties::natural_lines(text)
        .into_iter()
        .enumerate()
        .filter(|(at, _)| !dropped.contains(&(at + 1)));
    let mut result: String = kept.map(|(_, line)| format!("{line}\n")).collect();
    while result.ends_with("\n\n") || result == "\n" {
        result.pop();
    }
    if result.ends_with("\\\n") {
        // A trailing backslash would join the next line to this one.
        result.push('\n');
    }

    result.push_str("dynamicConfigFile=");
    result.push_str(&escaped(dynamic_file));
    result.push('\n');

    Ok(if text.contains("\r\n") {
        result.replace('\n', "\r\n")
    } else {
        result
    })
}

/// A configuration file held as one `char` per byte, so that a rewrite keeps the bytes of the other
/// lines in any encoding.
#[derive(Debug)]
pub struct StaticFile {
    bom: &'static [u8],
    text: String,
}

impl StaticFile {
    pub fn new(bytes: &[u8]) -> io::Result<StaticFile> {
        const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";
        let (text, encoding) = text::decode(bytes)?;
        // ZooKeeper cannot read UTF-16, so there is nothing to preserve: it becomes UTF-8.
        let bytes = if matches!(encoding, Encoding::Utf16Le | Encoding::Utf16Be) {
            text.as_bytes()
        } else {
            bytes
        };

        let bom = if bytes.starts_with(UTF8_BOM) {
            UTF8_BOM
        } else {
            &[]
        };
        Ok(StaticFile {
            bom,
            text: bytes[bom.len()..].iter().copied().map(char::from).collect(),
        })
    }

    /// See [`has_dynamic_file`].
    pub fn has_dynamic_file(&self) -> io::Result<bool> {
        has_dynamic_file(&self.text).map_err(malformed)
    }

    /// The new content, see [`static_file`].
    pub fn pointing_to(&self, dynamic_file: &str, erase_client_port: bool) -> io::Result<Vec<u8>> {
        let text = static_file(&self.text, dynamic_file, erase_client_port).map_err(malformed)?;
        let bytes = text
            .chars()
            .map(|c| u8::try_from(c).expect("only ASCII was added"));
        Ok(self.bom.iter().copied().chain(bytes).collect())
    }
}

fn malformed(error: MalformedEscape) -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        format!("line {}: \\u needs four hexadecimal digits", error.line),
    )
}

fn is_replaced_by_dynamic_file(key: &str, erase_client_port: bool) -> bool {
    key.starts_with("server.")
        || key.starts_with("group")
        || key.starts_with("weight")
        || key == "version"
        || key.starts_with("dynamicConfigFile")
        || key.starts_with("peerType")
        || (erase_client_port && matches!(key, "clientPort" | "clientPortAddress"))
}

/// Empties lines, so that the others keep their numbers.
fn blank(text: &str, lines: &[usize]) -> String {
    let kept = properties::natural_lines(text)
        .into_iter()
        .enumerate()
        .map(|(at, line)| if lines.contains(&(at + 1)) { "" } else { line });
    kept.collect::<Vec<_>>().join("\n")
}

/// A path as a properties value. It is pure ASCII, so it means the same in every encoding.
fn escaped(path: &str) -> String {
    let escape = |unit: u16| match u8::try_from(unit) {
        Ok(b'\\') => "\\\\".to_owned(),
        Ok(byte @ b' '..=b'~') => char::from(byte).to_string(),
        _ => format!("\\u{unit:04x}"),
    };
    path.encode_utf16().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_types::ensemble::MemberRules;

    #[test]
    fn the_dynamic_file_is_sorted_and_has_its_version_in_its_name() {
        let text =
            "server.2=b:1:2\nserver.10=c:1:2:observer;2181\nserver.1=a:1:2\nversion=100000004";
        let members = Ensemble::from_text(text, MemberRules::default()).unwrap();
        let lines = "server.10=c:1:2:observer;0.0.0.0:2181\n\
                     server.1=a:1:2:participant\n\
                     server.2=b:1:2:participant";
        assert_eq!(dynamic_file(&members, false), lines);
        assert_eq!(
            dynamic_file(&members, true),
            format!("{lines}\nversion=100000004")
        );
        assert_eq!(
            dynamic_file_name("conf/zoo.cfg", &members),
            "conf/zoo.cfg.dynamic.100000004"
        );
    }

    /// Kubernetes operators compare these lines byte for byte, and would otherwise reconfigure for
    /// ever.
    #[test]
    fn a_complete_member_line_keeps_its_text() {
        let lines = "server.1=zk-0.zk-nodes.default.svc:2888:3888:participant;127.0.0.1:12181\n\
                     server.2=0.0.0.0:2888:3888:participant;127.0.0.1:12181\n\
                     server.3=ZK-2.example.:2888:3888:observer;0.0.0.0:2181";
        let members = Ensemble::from_text(lines, MemberRules::default()).unwrap();
        assert_eq!(dynamic_file(&members, false), lines);
    }

    #[test]
    fn the_static_file_keeps_everything_but_the_members() {
        let text = "# ours\n\
                    tickTime=2000\n\
                    server.1=a:1:2\n\
                    server.1=\\\n  a:1:3\n\n\
                    clientPort=2181\n\
                    clientPortListenBacklog=9\n\
                    weight.1=2\n\
                    group.1=1\n\
                    peerType=observer\n\
                    dynamicConfigFile=/old\n\n";
        assert_eq!(
            static_file(text, "/c/zoo.cfg.dynamic.1", true).unwrap(),
            "# ours\n\
             tickTime=2000\n\n\
             clientPortListenBacklog=9\n\
             dynamicConfigFile=/c/zoo.cfg.dynamic.1\n"
        );
        assert_eq!(
            static_file("clientPort=1", "C:\\x", false).unwrap(),
            "clientPort=1\ndynamicConfigFile=C:\\\\x\n"
        );
        assert_eq!(
            static_file("", "/x", false).unwrap(),
            "dynamicConfigFile=/x\n"
        );
        // Kubernetes operators copy the last line into a new file, so the pointer must be last.
        let again = static_file("dynamicConfigFile=/old\ntickTime=1", "/new", false).unwrap();
        assert_eq!(again, "tickTime=1\ndynamicConfigFile=/new\n");
    }

    #[test]
    fn a_rewrite_keeps_the_bytes_of_other_lines() {
        let cases: [(&[u8], &[u8]); 6] = [
            (
                b"# J\xfcrgen\nserver.1=a:1:2\n",
                b"# J\xfcrgen\ndynamicConfigFile=/\\u00e9\n",
            ),
            (
                b"dataDir=/\xc3\xa0\n",
                b"dataDir=/\xc3\xa0\ndynamicConfigFile=/\\u00e9\n",
            ),
            (
                b"\xef\xbb\xbfserver.1=a:1:2\na=1",
                b"\xef\xbb\xbfa=1\ndynamicConfigFile=/\\u00e9\n",
            ),
            (
                b"\xff\xfea\0=\0\xe9\0",
                b"a=\xc3\xa9\ndynamicConfigFile=/\\u00e9\n",
            ),
            (b"a=1\r\n", b"a=1\r\ndynamicConfigFile=/\\u00e9\r\n"),
            (b"a=1\\\n", b"a=1\\\n\ndynamicConfigFile=/\\u00e9\n"),
        ];
        for (before, after) in cases {
            assert_eq!(
                StaticFile::new(before)
                    .unwrap()
                    .pointing_to("/\u{e9}", false)
                    .unwrap(),
                after
            );
            assert!(StaticFile::new(after).unwrap().has_dynamic_file().unwrap());
        }
    }
}
