//! Formats the fields of incident results.

use oxkeeper_export::internal::{RequestRates, encode};
use oxkeeper_export::time::time_text;
use serde::Serialize;
use serde_json::Value;

/// One line, with control characters escaped so that no name can drive the terminal or forge a row.
pub(crate) fn text(field: &impl Serialize) -> String {
    match encode(field) {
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

fn size(count: f64) -> String {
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

/// Applies `format` to a number. Null, or another release's value of another type, is shown as
/// text.
fn number(field: &impl Serialize, format: impl FnOnce(f64) -> String) -> String {
    encode(field).as_f64().map_or_else(|| text(field), format)
}

/// Like [`number`], with a `~` if the row's numbers are estimates.
fn estimate(field: &impl Serialize, rates: &RequestRates, format: fn(f64) -> String) -> String {
    number(field, |value| {
        let is_estimate = rates.estimated.is_true() && value != 0.0;
        let mark = if is_estimate { "~" } else { "" };
        format!("{mark}{}", format(value))
    })
}

fn sign(number: f64) -> &'static str {
    if number > 0.0 {
        "+"
    } else if number < 0.0 {
        "-"
    } else {
        ""
    }
}

pub(crate) fn time(field: &impl Serialize) -> String {
    number(field, |millis| time_text(millis as i64))
}

pub(crate) fn millis(field: &impl Serialize) -> String {
    number(field, |millis| {
        if millis < 1000.0 {
            format!("{millis} ms")
        } else {
            format!("{:.1} s", millis / 1000.0)
        }
    })
}

pub(crate) fn bytes(field: &impl Serialize) -> String {
    number(field, size)
}

pub(crate) fn rate(field: &impl Serialize, rates: &RequestRates) -> String {
    estimate(field, rates, |rate| {
        if rate < 10.0 {
            format!("{rate:.1}")
        } else {
            format!("{rate:.0}")
        }
    })
}

pub(crate) fn byte_rate(field: &impl Serialize, rates: &RequestRates) -> String {
    estimate(field, rates, size)
}

pub(crate) fn growth(field: &impl Serialize, rates: &RequestRates) -> String {
    estimate(field, rates, |nodes| {
        format!("{}{}", sign(nodes), nodes.abs())
    })
}

pub(crate) fn byte_growth(field: &impl Serialize, rates: &RequestRates) -> String {
    estimate(field, rates, |bytes| {
        format!("{}{}", sign(bytes), size(bytes.abs()))
    })
}
