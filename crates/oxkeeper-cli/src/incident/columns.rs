//! The rows of an incident query as aligned text.

use crate::output::{Fields, Output};
use crate::printer::Printer;
use crate::terminal::{Colour, Colours};
use oxkeeper_export::internal::QueryResult;

/// One very long name must not push every other row off the screen, so a cell that is wider than
/// this does not widen its column.
const WIDTH_MAX: usize = 80;

/// A column of a table with rows of type `R`.
pub(crate) struct Column<R> {
    pub heading: &'static str,
    pub cell: fn(&R) -> String,
    is_right_aligned: bool,
}

impl<R> Column<R> {
    pub(crate) const fn left(heading: &'static str, cell: fn(&R) -> String) -> Column<R> {
        Column {
            heading,
            cell,
            is_right_aligned: false,
        }
    }

    pub(crate) const fn right(heading: &'static str, cell: fn(&R) -> String) -> Column<R> {
        Column {
            heading,
            cell,
            is_right_aligned: true,
        }
    }

    /// The heading and then each row's cell, padded to one width.
    fn aligned(&self, rows: &[R]) -> Vec<String> {
        let mut cells = vec![self.heading.to_owned()];
        cells.extend(rows.iter().map(self.cell));

        let widths = cells.iter().map(|cell| cell.chars().count());
        let width = widths
            .filter(|width| *width <= WIDTH_MAX)
            .max()
            .unwrap_or(0);

        let pad = |cell| {
            if self.is_right_aligned {
                format!("{cell:>width$}")
            } else {
                format!("{cell:width$}")
            }
        };
        cells.iter().map(pad).collect()
    }
}

// Deriving it would require `R: Clone`.
impl<R> Clone for Column<R> {
    fn clone(&self) -> Column<R> {
        Column { ..*self }
    }
}

pub(crate) fn table<R>(colours: Colours, rows: &[R], columns: &[Column<R>]) -> String {
    let columns = Vec::from_iter(columns.iter().map(|column| column.aligned(rows)));
    let line = |at: usize| {
        let cells = Vec::from_iter(columns.iter().map(|cells| cells[at].as_str()));
        cells.join("  ").trim_end().to_owned()
    };

    let mut lines = vec![colours.paint(Colour::Cyan, &line(0))];
    lines.extend((1..=rows.len()).map(line));
    lines.join("\n")
}

/// Drops the columns with the `optional` headings, in that order, until the rows fit in `width`.
pub(crate) fn fit<R>(
    rows: &[R],
    columns: &[Column<R>],
    optional: &[&str],
    width: usize,
) -> Vec<Column<R>> {
    let mut columns = columns.to_vec();
    for heading in optional {
        let table = table(Colours::default(), rows, &columns);
        if table.lines().all(|line| line.chars().count() <= width) {
            break;
        }
        columns.retain(|column| column.heading != *heading);
    }

    columns
}

/// JSON has all fields of a row, with their raw values.
pub(crate) fn print<R, S>(printer: &Printer, result: &QueryResult<R, S>, columns: &[Column<R>]) {
    let cells = |row| {
        columns.iter().fold(Fields::new(), |fields, column| {
            fields.with(column.heading, (column.cell)(row))
        })
    };

    match printer.output() {
        Output::Simple => printer.out(&table(printer.colours, &result.rows, columns)),
        Output::Json => {
            for row in &result.raw_rows {
                printer.row("", || Fields::of_object(row));
            }
        }
        Output::Table => {
            for row in &result.rows {
                printer.row("", || cells(row));
            }
        }
    }
    printer.end_result();
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::incident::cell;
    use oxkeeper_export::internal::{PathRow, decode};
    use serde_json::json;

    #[test]
    fn estimates_are_marked_and_names_stay_on_their_line() {
        let rows = [
            json!({
                "path": "a\n\u{1b}[2J",
                "reads_per_second": 1234.5,
                "bytes_growth": -2048,
                "estimated": true,
            }),
            json!({ "path": null, "reads_per_second": 0.5, "bytes_growth": 0 }),
        ]
        .map(|row| decode(&row));
        let columns: [Column<PathRow>; 3] = [
            Column::left("name", |row| cell::text(&row.path)),
            Column::right("rate", |row| {
                cell::rate(&row.rates.reads_per_second, &row.rates)
            }),
            Column::right("growth", |row| {
                cell::byte_growth(&row.bytes_growth, &row.rates)
            }),
        ];

        let expected = "name           rate     growth\n\
                        a\\n\\u{1b}[2J  ~1234  ~-2.0 KiB\n\
                        -               0.5        0 B";
        assert_eq!(table(Colours::default(), &rows, &columns), expected);
    }
}
