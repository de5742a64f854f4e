//! The results of the incident commands, as the server encodes them and the shell decodes them.
//!
//! A result is one JSON object with `rows`, the command's summary fields, and [`Remarks`]. It is
//! encoded through [`Value`], which sorts the keys.
//!
//! The two sides may run different releases, so decoding never fails: any [`Field`] may be missing
//! or have another type, and unknown fields are ignored.

pub(crate) mod rows;
pub(crate) mod summaries;
#[cfg(test)]
mod tests;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use summaries::Remarks;

/// A value that this release encodes as a `T` or as null.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Field<T> {
    Known(T),
    /// Null, or a value of another type, which the shell can still print.
    Other(Value),
    /// The key is missing. It is encoded as null, unless the struct skips it.
    #[default]
    Absent,
}

impl<T> Field<T> {
    pub fn get(&self) -> Option<&T> {
        match self {
            Field::Known(value) => Some(value),
            Field::Other(_) | Field::Absent => None,
        }
    }

    /// Whether the value is null or missing.
    pub fn is_null(&self) -> bool {
        matches!(self, Field::Other(Value::Null) | Field::Absent)
    }

    pub fn is_absent(&self) -> bool {
        matches!(self, Field::Absent)
    }
}

impl Field<bool> {
    pub fn is_true(&self) -> bool {
        matches!(self, Field::Known(true))
    }
}

impl<T> From<T> for Field<T> {
    fn from(value: T) -> Field<T> {
        Field::Known(value)
    }
}

impl<T> From<Option<T>> for Field<T> {
    fn from(value: Option<T>) -> Field<T> {
        value.map_or(Field::Other(Value::Null), Field::Known)
    }
}

impl From<&str> for Field<String> {
    fn from(text: &str) -> Field<String> {
        Field::Known(text.to_owned())
    }
}

impl From<Option<&str>> for Field<String> {
    fn from(text: Option<&str>) -> Field<String> {
        text.map(str::to_owned).into()
    }
}

/// A decoded result with rows of type `R` and the summary `S`.
#[derive(Debug, Default)]
pub struct QueryResult<R, S = ()> {
    pub rows: Vec<R>,
    /// The same rows as the server sent them, including fields that this release does not know.
    pub raw_rows: Vec<Value>,
    pub summary: S,
    pub remarks: Remarks,
}

impl<R: DeserializeOwned + Default, S: DeserializeOwned + Default> From<Value>
    for QueryResult<R, S>
{
    fn from(mut result: Value) -> QueryResult<R, S> {
        let raw_rows = match result.get_mut("rows").map(Value::take) {
            Some(Value::Array(rows)) => rows,
            _ => Vec::new(),
        };

        QueryResult {
            rows: raw_rows.iter().map(decode).collect(),
            raw_rows,
            summary: decode(&result),
            remarks: decode(&result),
        }
    }
}

/// Reads a row or a summary. All its fields are absent unless `json` is an object.
pub fn decode<T: DeserializeOwned + Default>(json: &Value) -> T {
    match json {
        Value::Object(_) => T::deserialize(json).unwrap_or_default(),
        _ => T::default(),
    }
}

/// Encodes a row, a summary or a field.
pub fn encode(part: impl Serialize) -> Value {
    serde_json::to_value(part).expect("all keys of a result are strings")
}

/// Encodes a result, except for its [`Remarks`]. A command without a summary passes `()`.
pub fn encode_result(rows: impl IntoIterator<Item: Serialize>, summary: impl Serialize) -> Value {
    let mut result = encode(summary);
    result["rows"] = rows.into_iter().map(encode).collect();
    result
}

/// Like [`encode_result`], without rows.
pub fn encode_empty(summary: impl Serialize) -> Value {
    encode_result(Vec::<Value>::new(), summary)
}
