//! The output of `changes`: one paragraph for each change.

use super::columns::{self, Column, Format, cell, text};
use super::{finish, rows};
use crate::failure::Outcome;
use crate::output::Output;
use crate::printer::Printer;
use crate::terminal::Colour;
use serde_json::{Value, json};

const COLUMNS: &[Column] = &[
    ("time", "time_ms", Format::Time),
    ("zxid", "zxid", Format::Text),
    ("operation", "operation", Format::Text),
    ("path", "path", Format::Text),
    ("session", "session", Format::Text),
    ("address", "address", Format::Text),
    ("identity", "identity", Format::Text),
    ("old", "old", Format::Text),
    ("new", "new", Format::Text),
    ("undo", "undo", Format::Text),
];

pub(crate) fn print(printer: &Printer, result: &Value) -> Outcome {
    let with_text_values = |row: &Value| {
        let mut row = row.clone();
        (row["old"], row["new"]) = (
            value_text(&row["old"]).into(),
            value_text(&row["new"]).into(),
        );
        row
    };
    let readable = rows(result)
        .iter()
        .filter(|row| row.is_object())
        .map(with_text_values);
    match printer.output() {
        Output::Simple => readable.for_each(|row| printer.out(&paragraph(printer, &row))),
        Output::Table => columns::print(
            printer,
            &json!({ "rows": readable.collect::<Value>() }),
            COLUMNS,
        ),
        Output::Json => columns::print(printer, result, COLUMNS),
    }
    if !result["undo_siblings"].is_null() {
        let command = text(&result["undo_siblings"]);
        printer.err(&format!(
            "note: to undo that session's whole series of deletes: {command}"
        ));
    }
    finish(printer, result)
}

fn paragraph(printer: &Printer, row: &Value) -> String {
    let heading = COLUMNS[..4]
        .iter()
        .map(|column| cell(row, *column))
        .collect::<Vec<_>>()
        .join("  ");
    let known = |label: &str, field: &str| {
        (!row[field].is_null()).then(|| format!("{label}{}", text(&row[field])))
    };
    let client = known("by:   session ", "session").map(|session| {
        let address = known(" from ", "address").unwrap_or_else(|| ", address unknown".into());
        session + &address + &known(" as ", "identity").unwrap_or_default()
    });
    let details = [
        client,
        known("old:  ", "old"),
        known("new:  ", "new"),
        known("undo: ", "undo"),
    ];
    details.into_iter().flatten().fold(
        printer.colours.paint(Colour::Cyan, &heading),
        |text, line| text + "\n  " + &line,
    )
}

fn value_text(value: &Value) -> Option<String> {
    let cut = if value["truncated"] == true {
        format!("... ({} bytes)", value["bytes"])
    } else {
        String::new()
    };
    match (value["text"].as_str(), value["base64"].as_str()) {
        (Some(text), _) => Some(format!("\"{text}\"{cut}")),
        (_, Some(base64)) => Some(format!("base64:{base64}{cut}")),
        _ => value.get("acl").map(text),
    }
}
