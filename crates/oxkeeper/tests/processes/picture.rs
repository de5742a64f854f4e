//! Renders a terminal window as SVG, with its own background so that it is readable on light and
//! dark pages.

use std::fmt::Write;
use vt100::{Cell, Color, Screen};

/// The size of a character cell, in pixels.
const WIDTH: u16 = 8;
const HEIGHT: u16 = 18;
const MARGIN: u16 = 14;
const GROUND: &str = "#0d1117";
const TEXT: &str = "#e6edf3";

fn colour(cell: &Cell) -> &'static str {
    match cell.fgcolor() {
        Color::Idx(1) => "#ff7b72",
        Color::Idx(2) => "#7ee787",
        Color::Idx(3) => "#e3b341",
        Color::Idx(4) => "#79c0ff",
        Color::Idx(6) => "#56d4dd",
        Color::Idx(8) => "#8b949e",
        Color::Default => TEXT,
        other => panic!("{other:?} has no colour in pictures yet"),
    }
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

/// All rows down to the last one that has text.
pub(crate) fn svg(screen: &Screen, title: &str) -> String {
    let columns = screen.size().1.get();
    let text_rows = screen.rows(0, columns).collect::<Vec<_>>();
    let rows = text_rows
        .iter()
        .rposition(|row| !row.trim().is_empty())
        .map_or(0, |last| last as u16 + 1);
    let width = columns * WIDTH + 2 * MARGIN;
    let height = rows * HEIGHT + 2 * MARGIN;

    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" \
         width=\"{width}\" height=\"{height}\">\n\
         <title>{}</title>\n\
         <rect width=\"100%\" height=\"100%\" rx=\"8\" fill=\"{GROUND}\"/>\n\
         <g font-family=\"ui-monospace, SFMono-Regular, Menlo, Consolas, 'DejaVu Sans Mono', \
         monospace\" font-size=\"13.3\">\n",
        escaped(title)
    );

    if !screen.hide_cursor() {
        let (row, column) = screen.cursor_position();
        let x = MARGIN + column * WIDTH;
        let y = MARGIN + row * HEIGHT;
        writeln!(
            svg,
            "<rect x=\"{x}\" y=\"{y}\" width=\"2\" height=\"{HEIGHT}\" fill=\"{TEXT}\"/>"
        )
        .unwrap();
    }

    for row in 0..rows {
        let mut column = 0;
        while let Some(first) = screen.cell(row, column) {
            let text = piece(screen, row, column);
            let count = text.chars().count() as u16;
            if count > 0 {
                let x = MARGIN + column * WIDTH;
                let y = MARGIN + row * HEIGHT + 13;
                let length = count * WIDTH;
                let colour = colour(first);
                let text = escaped(&text);
                writeln!(
                    svg,
                    "<text x=\"{x}\" y=\"{y}\" textLength=\"{length}\" \
                     fill=\"{colour}\">{text}</text>"
                )
                .unwrap();
            }
            column += count.max(1);
        }
    }

    svg + "</g>\n</svg>\n"
}

/// The run of one colour that begins here; empty at a space. Two spaces end it, so that later text
/// keeps its column in any font.
fn piece(screen: &Screen, row: u16, from: u16) -> String {
    let mut text = String::new();
    let letter = |column: u16| {
        screen
            .cell(row, column)
            .filter(|cell| !cell.contents().trim().is_empty())
    };

    let first = letter(from).map(colour);
    let mut column = from;
    while first.is_some() {
        let here = letter(column);
        let next = letter(column + 1);
        match (here, next) {
            (Some(cell), _) if Some(colour(cell)) == first => text += cell.contents(),
            (None, Some(next)) if Some(colour(next)) == first => text.push(' '),
            _ => break,
        }
        column += 1;
    }

    text
}
