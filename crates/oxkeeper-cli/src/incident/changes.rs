//! The output of `changes`: one paragraph for each change.

use super::cell::{self, text};
use super::columns::{self, Column};
use super::finish;
use crate::failure::Outcome;
use crate::output::Output;
use crate::printer::Printer;
use crate::terminal::Colour;
use oxkeeper_export::internal::{ChangeRow, ChangesSummary, Field, NodeValue, QueryResult, encode};

const COLUMNS: &[Column<ChangeRow>] = &[
    Column::left("time", |row| cell::time(&row.time_ms)),
    Column::left("zxid", |row| text(&row.zxid)),
    Column::left("operation", |row| text(&row.operation)),
    Column::left("path", |row| text(&row.path)),
    Column::left("session", |row| text(&row.session)),
    Column::left("address", |row| text(&row.address)),
    Column::left("identity", |row| text(&row.identity)),
    Column::left("old", |row| text(&value_text(&row.old))),
    Column::left("new", |row| text(&value_text(&row.new))),
    Column::left("undo", |row| text(&row.undo)),
];

pub(crate) fn print(printer: &Printer, result: &QueryResult<ChangeRow, ChangesSummary>) -> Outcome {
    if printer.output() == Output::Simple {
        for row in &result.rows {
            printer.out(&paragraph(printer, row));
        }
    } else {
        columns::print(printer, result, COLUMNS);
    }

    if !result.summary.undo_siblings.is_null() {
        let command = text(&result.summary.undo_siblings);
        printer.err(&format!(
            "note: to undo that session's whole series of deletes: {command}"
        ));
    }
    finish(printer, &result.remarks)
}

fn paragraph(printer: &Printer, row: &ChangeRow) -> String {
    let heading = Vec::from_iter(COLUMNS[..4].iter().map(|column| (column.cell)(row))).join("  ");
    let client = labelled("by:   session ", &row.session).map(|session| {
        let address =
            labelled(" from ", &row.address).unwrap_or_else(|| ", address unknown".into());
        session + &address + &labelled(" as ", &row.identity).unwrap_or_default()
    });
    let details = [
        client,
        labelled("old:  ", &value_text(&row.old).into()),
        labelled("new:  ", &value_text(&row.new).into()),
        labelled("undo: ", &row.undo),
    ];

    let mut lines = vec![printer.colours.paint(Colour::Cyan, &heading)];
    lines.extend(details.into_iter().flatten());
    lines.join("\n  ")
}

fn labelled(label: &str, field: &Field<String>) -> Option<String> {
    (!field.is_null()).then(|| format!("{label}{}", text(field)))
}

fn value_text(value: &Field<NodeValue>) -> Option<String> {
    let value = value.get()?;
    let rest = if value.truncated.is_true() {
        format!("... ({} bytes)", encode(&value.bytes))
    } else {
        String::new()
    };

    match (value.text.get(), value.base64.get()) {
        (Some(text), _) => Some(format!("\"{text}\"{rest}")),
        (_, Some(base64)) => Some(format!("base64:{base64}{rest}")),
        _ => (!value.acl.is_absent()).then(|| text(&value.acl)),
    }
}
