//! Formats a transaction as ZooKeeper's `TxnLogToolkit` does.

use crate::java::dates::Dates;
use crate::java::records::{acl_list, acl_vector, string, vector};
use bytes::Bytes;
use oxkeeper_proto::jute::{DecodeError, Reader, text};
use oxkeeper_proto::txn::{Txn, TxnEntry};
use oxkeeper_types::OpCode;

/// The size of the header that precedes a transaction's record.
const HEADER_BYTES: usize = 32;

/// The line for a transaction, including its newline.
pub(crate) fn line(body: &Bytes, dates: &Dates) -> Result<String, DecodeError> {
    let mut r = Reader::unbounded(body);
    let session = r.long()?;
    let cxid = i64::from(r.int()?);
    let zxid = r.long()?;
    let time = r.long()?;
    let number = r.int()?;

    let fields = if number == OpCode::Multi.number() {
        multi(&body[HEADER_BYTES..])?
    } else {
        fields(body)?
    };

    let when = dates.short_with_zone(time);
    let name = op_name(number);
    let mut line =
        format!("{when} session 0x{session:x} cxid 0x{cxid:x} zxid 0x{zxid:x} {name} {fields}");
    if !line.ends_with('\n') {
        line.push('\n');
    }
    Ok(line)
}

/// Matches ZooKeeper's `Request.op2String`.
fn op_name(number: i32) -> String {
    OpCode::from_number(number)
        .map_or_else(|| format!("unknown {number}"), |op| op.name().to_owned())
}

fn data_text(bytes: &Option<Bytes>) -> String {
    text(bytes.as_deref().unwrap_or_default()).into_owned()
}

fn fields(body: &Bytes) -> Result<String, DecodeError> {
    Ok(match TxnEntry::read(body)?.txn {
        Txn::Create {
            path,
            data,
            acl,
            ephemeral,
            parent_cversion,
            ..
        } => {
            format!(
                "{path},{},{},{ephemeral},{parent_cversion}",
                data_text(&data),
                acl_list(&acl)
            )
        }
        Txn::CreateContainer {
            path,
            data,
            acl,
            parent_cversion,
        } => {
            format!(
                "{path},{},{},{parent_cversion}",
                data_text(&data),
                acl_list(&acl)
            )
        }
        Txn::CreateTtl {
            path,
            data,
            acl,
            parent_cversion,
            ttl_ms,
        } => {
            format!(
                "{path},{},{},{parent_cversion},{ttl_ms}",
                data_text(&data),
                acl_list(&acl)
            )
        }
        Txn::SetData {
            path,
            data,
            version,
            ..
        } => format!("{path},{},{version}", data_text(&data)),
        Txn::Delete { path, .. } => string(&path) + "\n",
        Txn::SetAcl { path, acl, version } => {
            format!("{},{},{version}\n", string(&path), acl_vector(&acl))
        }
        Txn::Check { path, version } => format!("{},{version}\n", string(&path)),
        Txn::CreateSession { timeout_ms } => format!("{timeout_ms}\n"),
        Txn::CloseSession { paths: Some(paths) } => {
            vector(paths.iter().map(|path| string(path))) + "\n"
        }
        Txn::CloseSession { paths: None } => String::new(),
        Txn::Error { code } => format!("{code}\n"),
        Txn::Multi(_) => unreachable!("a multi is formatted without decoding"),
    })
}

/// The records of a multi are shown as text without being decoded.
fn multi(record: &[u8]) -> Result<String, DecodeError> {
    let mut r = Reader::unbounded(record);
    let count = r.count()?.unwrap_or(0);
    let parts = r.items(count, |r| {
        let number = r.int()?;
        Ok(format!(
            "{}:{}",
            op_name(number),
            r.string()?.unwrap_or_default()
        ))
    })?;
    Ok(parts.join(";"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_proto::txn::{Txn, TxnEntry, TxnHeader};
    use oxkeeper_types::{SessionId, Zxid};

    #[test]
    fn negative_cxid_is_printed_as_a_long() {
        let header = TxnHeader {
            session: SessionId(7),
            cxid: -1,
            zxid: Zxid(9),
            time: 0,
        };
        let mut body = Vec::new();
        TxnEntry {
            header,
            txn: Txn::Error { code: -118 },
            digest: None,
        }
        .write(&mut body);

        let line = line(&body.into(), &Dates::utc()).unwrap();
        assert!(
            line.ends_with("session 0x7 cxid 0xffffffffffffffff zxid 0x9 error -118\n"),
            "{line}"
        );
    }
}
