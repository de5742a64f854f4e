//! The rows of an incident query as aligned text.

use super::rows;
use crate::output::{Fields, Output};
use crate::printer::Printer;
use crate::terminal::{Colour, Colours};
use oxkeeper_export::time::time_text;
use serde_json::Value;

/// A heading, the field that it shows, and how.
pub(crate) type Column = (&'static str, &'static str, Format);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Format {
    Text,
    Time,
    Number,
    Millis,
    Bytes,
    Rate,
    ByteRate,
    Growth,
    ByteGrowth,
}

/// One line, with control characters escaped so that no name can drive the terminal or forge a row.
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::Null => "-".into(),
        Value::String(text) => text
            .chars()
            .map(|c| {
                if c.is_control() {
                    c.escape_default().to_string()
                } else {
                    c.into()
                }
            })
            .collect(),
        Value::Array(items) => items.iter().map(text).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

fn bytes(count: f64) -> String {
    let unit = (1..=4).rev().find(|unit| count >= 1024_f64.powi(*unit));
    unit.map_or_else(
        || format!("{count:.0} B"),
        |unit| {
            format!(
                "{:.1} {}iB",
                count / 1024_f64.powi(unit),
                ['K', 'M', 'G', 'T'][unit as usize - 1]
            )
        },
    )
}

pub(crate) fn cell(row: &Value, (_, field, format): Column) -> String {
    let Some(number) = row[field].as_f64() else {
        return text(&row[field]);
    };
    let estimate = if row["estimated"] == true && number != 0.0 {
        "~"
    } else {
        ""
    };
    let sign = if number > 0.0 {
        "+"
    } else if number < 0.0 {
        "-"
    } else {
        ""
    };
    match format {
        Format::Text | Format::Number => text(&row[field]),
        Format::Time => time_text(number as i64),
        Format::Millis if number < 1000.0 => format!("{number} ms"),
        Format::Millis => format!("{:.1} s", number / 1000.0),
        Format::Bytes => bytes(number),
        Format::Rate if number < 10.0 => format!("{estimate}{number:.1}"),
        Format::Rate => format!("{estimate}{number:.0}"),
        Format::ByteRate => format!("{estimate}{}", bytes(number)),
        Format::Growth => format!("{estimate}{sign}{}", number.abs()),
        Format::ByteGrowth => format!("{estimate}{sign}{}", bytes(number.abs())),
    }
}

pub(crate) fn table(colours: Colours, result: &Value, columns: &[Column]) -> String {
    let mut lines = vec![Vec::from_iter(
        columns.iter().map(|(heading, ..)| (*heading).to_owned()),
    )];
    lines.extend(
        rows(result)
            .iter()
            .map(|row| columns.iter().map(|column| cell(row, *column)).collect()),
    );
    // One very long name must not push every other row off the screen.
    let width = |at: usize| {
        lines
            .iter()
            .map(|line| line[at].chars().count())
            .filter(|width| *width <= 80)
            .max()
            .unwrap_or(0)
    };
    let widths = Vec::from_iter((0..columns.len()).map(width));
    let join = |(at, line): (usize, &Vec<String>)| {
        let cells =
            line.iter().zip(&widths).zip(columns).map(
                |((cell, width), (.., format))| match format {
                    Format::Text | Format::Time => format!("{cell:width$}"),
                    _ => format!("{cell:>width$}"),
                },
            );
        let line = cells.collect::<Vec<_>>().join("  ");
        if at == 0 {
            colours.paint(Colour::Cyan, line.trim_end())
        } else {
            line.trim_end().to_owned()
        }
    };
    lines
        .iter()
        .enumerate()
        .map(join)
        .collect::<Vec<_>>()
        .join("\n")
}

/// Drops the columns of the `optional` fields, in that order, until the rows fit in `width`.
pub(crate) fn fit(
    result: &Value,
    columns: &[Column],
    optional: &[&str],
    width: usize,
) -> Vec<Column> {
    let mut columns = columns.to_vec();
    for field in optional {
        if table(Colours::default(), result, &columns)
            .lines()
            .all(|line| line.chars().count() <= width)
        {
            break;
        }
        columns.retain(|(_, shown, _)| shown != field);
    }
    columns
}

/// JSON has all fields of a row, with their raw values.
pub(crate) fn print(printer: &Printer, result: &Value, columns: &[Column]) {
    let cells = |row| {
        columns.iter().fold(Fields::new(), |fields, column| {
            fields.with(column.0, cell(row, *column))
        })
    };
    match printer.output() {
        Output::Simple => printer.out(&table(printer.colours, result, columns)),
        Output::Json => rows(result)
            .iter()
            .for_each(|row| printer.row("", || Fields::of_object(row))),
        Output::Table => rows(result)
            .iter()
            .for_each(|row| printer.row("", || cells(row))),
    }
    printer.end_answer();
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn estimates_are_marked_and_names_stay_on_their_line() {
        let result = json!({ "rows": [
            { "name": "a\n\u{1b}[2J", "rate": 1234.5, "growth": -2048, "estimated": true },
            { "name": null, "rate": 0.5, "growth": 0 },
        ] });
        let columns = [
            ("name", "name", Format::Text),
            ("rate", "rate", Format::Rate),
            ("growth", "growth", Format::ByteGrowth),
        ];
        let expected = "name           rate     growth\n\
                        a\\n\\u{1b}[2J  ~1234  ~-2.0 KiB\n\
                        -               0.5        0 B";
        assert_eq!(table(Colours::default(), &result, &columns), expected);
    }
}
