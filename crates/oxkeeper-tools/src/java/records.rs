//! Records in the format of Jute's `toString`: `'/a,v{s{31,s{'world,'anyone}}},1`. A top-level
//! record ends with a newline.

use oxkeeper_types::Acl;

/// A string: a leading quote, with delimiters percent-encoded.
pub fn string(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 1);
    out.push('\'');
    for c in text.chars() {
        match c {
            '\0' | '\n' | '\r' | ',' | '}' | '%' => out.push_str(&format!("%{:02X}", u32::from(c))),
            _ => out.push(c),
        }
    }
    out
}

/// The fields of an ACL entry, without delimiters.
fn acl(acl: &Acl) -> String {
    format!(
        "{},s{{{},{}}}",
        acl.perms.0,
        string(&acl.id.scheme),
        string(&acl.id.id)
    )
}

/// A vector within a record.
pub fn vector(items: impl IntoIterator<Item = String>) -> String {
    format!("v{{{}}}", items.into_iter().collect::<Vec<_>>().join(","))
}

pub fn acl_vector(list: &[Acl]) -> String {
    vector(list.iter().map(|one| format!("s{{{}}}", acl(one))))
}

/// A Java `List` of records, each of which is formatted as a top-level record.
pub fn acl_list(list: &[Acl]) -> String {
    format!(
        "[{}]",
        list.iter()
            .map(|one| acl(one) + "\n")
            .collect::<Vec<_>>()
            .join(", ")
    )
}
