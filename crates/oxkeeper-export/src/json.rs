//! The file of `export -R`: one JSON document with a line for each node, so that it can be read by
//! every program and compared by line.
//!
//! `{"format":"oxkeeper-subtree-1","path":"/app","nodes":[` and then, for each node, `path` (below
//! the first one), its data as `text` or `base64`, `acl`, and `container` or `ttl_ms` where it is
//! no plain node. A final `sequences` object maps paths to the sequence counters that the nodes do
//! not imply.

#[doc(hidden)]
#[allow(deprecated)]
pub use crate::legacy::read;

use crate::counters::{Counters, counter};
use crate::entry::{Entry, Kind};
use crate::error::{ExportError, NodeError};
use base64::{Engine, prelude::BASE64_STANDARD};
use oxkeeper_client::{Acl, Id, Perms, Stat};
use oxkeeper_config::text;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io::{self, Write};

pub(crate) const FORMAT: &str = "oxkeeper-subtree-1";

const PERMS: [(char, Perms); 5] = [
    ('c', Perms::CREATE),
    ('d', Perms::DELETE),
    ('r', Perms::READ),
    ('w', Perms::WRITE),
    ('a', Perms::ADMIN),
];

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Record {
    path: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
    acl: Vec<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    container: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<i64>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    format: String,
    /// Only for the reader of the file.
    #[serde(rename = "path")]
    _origin: String,
    nodes: Vec<Record>,
    #[serde(default)]
    sequences: BTreeMap<String, u32>,
}

/// The content of a file.
#[derive(Debug)]
pub struct Export {
    /// Parents first.
    pub entries: Vec<Entry>,
    pub sequences: BTreeMap<String, u32>,
}

/// Writes a document entry by entry.
pub struct Writer<W: Write> {
    out: W,
    is_first: bool,
    has_text: bool,
    counters: Counters,
}

impl<W: Write> Writer<W> {
    /// `path` is where the entries come from.
    pub fn begin(mut out: W, path: &str) -> io::Result<Writer<W>> {
        write!(
            out,
            r#"{{"format":"{FORMAT}","path":{},"nodes":["#,
            serde_json::to_string(path)?
        )?;
        Ok(Writer {
            out,
            is_first: true,
            has_text: true,
            counters: Counters::default(),
        })
    }

    /// Writes all data as base64, whose size is predictable. Escapes can make text six times as
    /// long.
    #[must_use]
    pub fn without_text(self) -> Writer<W> {
        Writer {
            has_text: false,
            ..self
        }
    }

    /// Like [`Writer::write`], and keeps the node's sequence counter.
    pub fn write_with_stat(&mut self, entry: &Entry, stat: &Stat) -> io::Result<()> {
        self.counters.add(&entry.path, Some(counter(stat)));
        self.write(entry)
    }

    pub fn write(&mut self, entry: &Entry) -> io::Result<()> {
        let text = std::str::from_utf8(&entry.data)
            .ok()
            .filter(|_| self.has_text)
            .map(str::to_owned);
        let record = Record {
            path: entry.path.clone(),
            base64: text.is_none().then(|| BASE64_STANDARD.encode(&entry.data)),
            text,
            acl: entry.acl.iter().map(acl_text).collect(),
            container: entry.kind == Kind::Container,
            ttl_ms: if let Kind::Ttl { ttl_ms } = entry.kind {
                Some(ttl_ms)
            } else {
                None
            },
        };

        self.out
            .write_all(if self.is_first { b"\n" } else { b",\n" })?;
        self.is_first = false;
        serde_json::to_writer(&mut self.out, &record)?;
        Ok(())
    }

    pub fn finish(mut self) -> io::Result<()> {
        self.out.write_all(b"\n]")?;
        let sequences = self.counters.listed();
        if !sequences.is_empty() {
            self.out.write_all(br#","sequences":"#)?;
            serde_json::to_writer_pretty(&mut self.out, &sequences)?;
        }
        self.out.write_all(b"}\n")?;
        self.out.flush()
    }
}

/// Whether a file is an export, even a reformatted or truncated one.
pub fn is_export(input: &[u8]) -> bool {
    text::decode(input).is_ok_and(|(text, _)| {
        text.trim_start().starts_with('{') && text.contains(&format!("\"{FORMAT}\""))
    })
}

impl Export {
    /// Validates the whole document, so that a truncated file changes nothing. Not API.
    #[doc(hidden)]
    pub fn decode(input: &[u8]) -> Result<Export, ExportError> {
        let (input, _) = text::decode(input).map_err(ExportError::Encoding)?;
        let document: Document = serde_json::from_str(&input).map_err(ExportError::Json)?;
        if document.format != FORMAT {
            return Err(ExportError::UnsupportedFormat(document.format));
        }

        let mut entries = Vec::with_capacity(document.nodes.len());
        for (at, record) in document.nodes.into_iter().enumerate() {
            let path = record.path.clone();
            entries.push(entry(record).map_err(|error| ExportError::Node {
                number: at + 1,
                path,
                error,
            })?);
        }

        // An edited file may list its nodes in any order.
        entries.sort_by(|a, b| a.path.split('/').cmp(b.path.split('/')));
        for at in 1..entries.len() {
            let rest = entries[at].path.strip_prefix(entries[at - 1].path.as_str());
            if rest == Some("") {
                return Err(ExportError::DuplicateNode(entries[at].path.clone()));
            }
            entries[at - 1].has_children = rest.is_some_and(|rest| rest.starts_with('/'));
        }

        if let Some((path, counter)) = document
            .sequences
            .iter()
            .find(|(_, counter)| i32::try_from(**counter).is_err())
        {
            return Err(ExportError::CounterTooLarge {
                path: path.clone(),
                counter: *counter,
            });
        }

        Ok(Export {
            entries,
            sequences: document.sequences,
        })
    }
}

fn entry(record: Record) -> Result<Entry, NodeError> {
    if !record.path.is_empty() {
        oxkeeper_types::path::validate(&record.path, false).map_err(NodeError::Path)?;
    }

    let data = match (record.text, record.base64) {
        (Some(text), None) => text.into_bytes(),
        (None, Some(text)) => BASE64_STANDARD.decode(text).map_err(NodeError::Base64)?,
        _ => return Err(NodeError::Data),
    };
    let kind = match (record.container, record.ttl_ms) {
        (false, None) => Kind::Persistent,
        (true, None) => Kind::Container,
        (false, Some(ttl_ms)) if ttl_ms > 0 => Kind::Ttl { ttl_ms },
        _ => return Err(NodeError::Kind),
    };

    let acl = record
        .acl
        .iter()
        .map(|text| acl(text))
        .collect::<Result<Vec<Acl>, NodeError>>()?;
    if acl.is_empty() {
        return Err(NodeError::EmptyAcl);
    }

    Ok(Entry {
        path: record.path,
        data,
        acl,
        kind,
        has_children: false,
    })
}

/// `scheme:id:cdrwa`, as `setAcl` takes it.
pub fn acl_text(acl: &Acl) -> String {
    let perms: String = PERMS
        .iter()
        .filter(|(_, perm)| acl.perms.grants_any(*perm))
        .map(|(c, _)| *c)
        .collect();
    format!("{}:{}:{perms}", acl.id.scheme, acl.id.id)
}

fn acl(text: &str) -> Result<Acl, NodeError> {
    let invalid = || NodeError::AclEntry(text.to_owned());
    let (scheme, rest) = text.split_once(':').ok_or_else(invalid)?;
    let (id, letters) = rest.rsplit_once(':').ok_or_else(invalid)?;

    let mut perms = 0;
    for letter in letters.chars() {
        perms |= PERMS
            .iter()
            .find(|(c, _)| *c == letter)
            .ok_or_else(invalid)?
            .1
            .0;
    }
    Ok(Acl::new(Perms(perms), Id::new(scheme, id)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_types::acl::open_acl;

    fn written(entries: &[Entry]) -> String {
        let mut out = Vec::new();
        let mut writer = Writer::begin(&mut out, "/app \"1\"").unwrap();
        entries
            .iter()
            .for_each(|entry| writer.write(entry).unwrap());
        writer.finish().unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn what_is_written_is_read_again_byte_for_byte() {
        let digest = Acl::new(Perms(5), Id::new("digest", "joe:a+b/c="));
        let entry = |path: &str, data: &[u8], acl, kind, has_children| Entry {
            path: path.into(),
            data: data.to_vec(),
            acl,
            kind,
            has_children,
        };
        let entries = [
            entry("", b"", open_acl(), Kind::Persistent, true),
            entry(
                "/a b",
                b"line\n\"\0\x7f\xc3\xbc",
                vec![digest],
                Kind::Container,
                true,
            ),
            entry(
                "/a b/c",
                &(0..=255).collect::<Vec<u8>>(),
                open_acl(),
                Kind::Ttl { ttl_ms: 9 },
                false,
            ),
            entry("/a b-", b"x", open_acl(), Kind::Persistent, false),
        ];

        let text = written(&entries);
        assert_eq!(Export::decode(text.as_bytes()).unwrap().entries, entries);
        assert!(
            text.contains("{\"path\":\"/a b-\",\"text\":\"x\",\"acl\":[\"world:anyone:cdrwa\"]}\n"),
            "{text}"
        );
    }

    #[test]
    fn a_wrong_file_is_refused_with_the_place() {
        let good = written(&[]);
        for (text, expected) in [
            (&good[..good.len() - 3], "EOF"),
            (
                &good.replace("]}", r#"],"sequences":{"":2147483648}}"#),
                "must be at most",
            ),
            (
                &good.replace("tree-1", "tree-9"),
                "format 'oxkeeper-subtree-9'",
            ),
            (
                &good.replace("[\n", r#"[{"path":"a","text":"","acl":["world:anyone:r"]}"#),
                "node 1 ('a'): path does not",
            ),
            (
                &good.replace("[\n", r#"[{"path":"/a","acl":["world:anyone:r"]}"#),
                "either 'text' or 'base64'",
            ),
            (
                &good.replace("[\n", r#"[{"path":"/a","text":"","acl":["world:x"]}"#),
                "scheme:id:permissions",
            ),
            (
                &good.replace("[\n", r#"[{"path":"/a","text":"","acl":[]}"#),
                "no entry",
            ),
            (
                &good.replace("[\n", r#"[{"path":"/a","txt":""}"#),
                "unknown field `txt`",
            ),
        ] {
            let error = Export::decode(text.as_bytes()).unwrap_err().to_string();
            assert!(error.contains(expected), "{error}");
        }
    }
}
