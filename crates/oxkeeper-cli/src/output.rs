//! Output formats: ZooKeeper's text, one JSON object per result or row, or a table.
//!
//! Commands supply both a text and named [`Fields`]. Text without fields becomes the field `text`.

use crate::failure::Failure;
use crate::terminal;
use comfy_table::{ContentArrangement, Table, presets};
use oxkeeper_client::{Stat, WatchEvent};
use serde::ser::{Serialize, SerializeMap, Serializer};
use serde_json::Value;
use std::borrow::Cow;

/// Rows that a table collects before it is printed: a million of them take several tables.
const TABLE_ROWS_MAX: usize = 1000;

/// If a column would be narrower than this, each row is printed as a separate table.
const COLUMN_WIDTH_MIN: usize = 12;

/// `--output`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Output {
    #[default]
    Simple,
    Json,
    Table,
}

impl Output {
    pub(crate) fn read(text: &str) -> Result<Output, Failure> {
        match text {
            "simple" => Ok(Output::Simple),
            "json" => Ok(Output::Json),
            "table" => Ok(Output::Table),
            _ => Err(Failure::new(format!(
                "output '{text}' is unknown; expected simple, json or table"
            ))),
        }
    }
}

/// Names and values, in the order in which they are shown.
#[derive(Clone, PartialEq, Debug, Default)]
pub(crate) struct Fields(Vec<(Cow<'static, str>, Value)>);

impl Fields {
    pub(crate) fn new() -> Fields {
        Fields::default()
    }

    pub(crate) fn with(mut self, name: &'static str, value: impl Into<Value>) -> Fields {
        self.0.push((name.into(), value.into()));
        self
    }

    /// The members of a JSON object.
    pub(crate) fn of_object(object: &Value) -> Fields {
        let members = object.as_object().into_iter().flatten();
        Fields(
            members
                .map(|(name, value)| (name.clone().into(), value.clone()))
                .collect(),
        )
    }

    /// Bytes as `name` where they are text, otherwise as base64.
    pub(crate) fn bytes(self, data: &[u8]) -> Fields {
        use base64::{Engine, prelude::BASE64_STANDARD};
        match std::str::from_utf8(data) {
            Ok(text) => self.with("data", text),
            Err(_) => self.with("data_base64", BASE64_STANDARD.encode(data)),
        }
    }

    pub(crate) fn stat(stat: &Stat) -> Fields {
        Fields::new()
            .with("czxid", format!("0x{:x}", stat.czxid.0))
            .with("ctime_ms", stat.ctime)
            .with("mzxid", format!("0x{:x}", stat.mzxid.0))
            .with("mtime_ms", stat.mtime)
            .with("pzxid", format!("0x{:x}", stat.pzxid.0))
            .with("cversion", stat.cversion)
            .with("version", stat.version)
            .with("aversion", stat.aversion)
            .with("ephemeral_owner", format!("0x{:x}", stat.ephemeral_owner))
            .with("data_length", stat.data_length)
            .with("num_children", stat.num_children)
    }

    pub(crate) fn event(event: &WatchEvent) -> Fields {
        Fields::new()
            .with("event", format!("{:?}", event.kind))
            .with("path", event.path.as_str())
            .with("zxid", format!("0x{:x}", event.zxid.0))
    }

    pub(crate) fn json(&self) -> String {
        let json =
            serde_json::to_string(self).expect("texts, numbers and lists always have a form");
        if !json.contains(char::is_control) {
            return json;
        }

        // serde_json leaves DEL and the C1 controls, which terminals obey, unescaped.
        json.chars()
            .map(|c| {
                if c.is_control() {
                    format!("\\u{:04x}", u32::from(c))
                } else {
                    c.to_string()
                }
            })
            .collect()
    }
}

impl Serialize for Fields {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(Some(self.0.len()))?;
        for (name, value) in &self.0 {
            map.serialize_entry(name, value)?;
        }
        map.end()
    }
}

/// A command's buffered output.
#[derive(Default)]
pub(crate) struct OutputBuffer {
    pub output: Output,
    fields: Fields,
    lines: Vec<String>,
    rows: Vec<Fields>,
}

impl OutputBuffer {
    pub(crate) fn new(output: Output) -> OutputBuffer {
        OutputBuffer {
            output,
            ..OutputBuffer::default()
        }
    }

    /// Discards earlier output at the start of a command.
    pub(crate) fn begin(&mut self) {
        *self = OutputBuffer::new(self.output);
    }

    pub(crate) fn line(&mut self, text: &str) {
        self.lines.push(text.to_owned());
    }

    pub(crate) fn fields(&mut self, fields: Fields) {
        self.fields.0.extend(fields.0);
    }

    /// What is to be printed now.
    pub(crate) fn row(&mut self, fields: Fields) -> Option<String> {
        if self.output == Output::Json {
            return Some(fields.json());
        }
        self.rows.push(fields);
        (self.rows.len() == TABLE_ROWS_MAX).then(|| rows(&std::mem::take(&mut self.rows)))
    }

    /// The remaining output at the end of a command.
    pub(crate) fn end(&mut self) -> Option<String> {
        if !self.lines.is_empty() {
            let text = std::mem::take(&mut self.lines).join("\n");
            self.fields.0.push(("text".into(), text.into()));
        }

        let fields = std::mem::take(&mut self.fields);
        let mut parts = Vec::new();
        if !self.rows.is_empty() {
            parts.push(rows(&std::mem::take(&mut self.rows)));
        }
        match self.output {
            _ if fields.0.is_empty() => {}
            Output::Json => parts.push(fields.json()),
            _ => parts.push(pairs(&fields)),
        }
        (!parts.is_empty()).then(|| parts.join("\n"))
    }
}

fn plain(value: &Value) -> String {
    match value {
        Value::String(text) => terminal::escaped(text)
            .replace("\r\n", "\n")
            .replace('\t', "\\t"),
        Value::Null => String::new(),
        Value::Array(items) => items.iter().map(plain).collect::<Vec<_>>().join("\n"),
        other => other.to_string(),
    }
}

/// No wider than the terminal: longer cells are wrapped.
fn empty_table() -> Table {
    let mut table = Table::new();
    table.load_style(presets::UTF8_FULL_CONDENSED);
    if let Some(columns) = terminal::columns().and_then(|columns| u16::try_from(columns).ok()) {
        table
            .set_content_arrangement(ContentArrangement::Dynamic)
            .set_width(columns);
    }
    table
}

fn rows(rows: &[Fields]) -> String {
    let count = rows.first().map_or(0, |first| first.0.len());
    if terminal::columns().is_some_and(|columns| columns < count * COLUMN_WIDTH_MIN) {
        return rows.iter().map(pairs).collect::<Vec<_>>().join("\n");
    }

    let mut table = empty_table();
    if let Some(first) = rows.first() {
        table.set_header(first.0.iter().map(|(name, _)| name));
    }
    for row in rows {
        table.add_row(row.0.iter().map(|(_, value)| plain(value)));
    }
    table.to_string()
}

fn pairs(fields: &Fields) -> String {
    let mut table = empty_table();
    for (name, value) in &fields.0 {
        table.add_row([name.to_string(), plain(value)]);
    }
    table.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_keeps_the_order_and_every_byte() {
        let fields = Fields::new()
            .with("path", "/a \"b\"")
            .with("bytes", 3)
            .bytes(b"\xff\0a");
        assert_eq!(
            fields.json(),
            r#"{"path":"/a \"b\"","bytes":3,"data_base64":"/wBh"}"#
        );
    }

    #[test]
    fn json_has_one_object_per_result_or_row() {
        let mut buffer = OutputBuffer::new(Output::Json);
        buffer.line("Connecting");
        buffer.begin();
        assert_eq!(
            buffer.row(Fields::new().with("path", "/a")),
            Some(r#"{"path":"/a"}"#.into())
        );
        buffer.fields(Fields::new().with("version", 1));
        buffer.line("one");
        buffer.line("two");
        assert_eq!(
            buffer.end(),
            Some(r#"{"version":1,"text":"one\ntwo"}"#.into())
        );
        assert_eq!(buffer.end(), None);
    }

    #[test]
    fn rows_form_a_table_with_a_header() {
        let mut buffer = OutputBuffer::new(Output::Table);
        assert_eq!(
            buffer.row(Fields::new().with("path", "/a").with("bytes", 3)),
            None
        );
        let text = buffer.end().unwrap();
        assert!(
            text.contains("path") && text.contains("/a") && text.contains('3'),
            "{text}"
        );
    }
}
