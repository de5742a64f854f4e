//! Authentication schemes: which are enabled, which IDs are valid, and which callers an ACL entry
//! matches.

use super::{SUPER, ip};
use crate::interface::options::AuthOptions;

/// A scheme that has a provider in ZooKeeper. `world` and `auth` occur only in ACLs, and `super`
/// only as an identity.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scheme {
    Digest,
    Ip,
    X509,
    Sasl,
    /// Grants no identity; lets a client check that it reached the right ensemble.
    Ensemble,
}

impl Scheme {
    /// The scheme with this name, if it is enabled.
    pub fn known(options: &AuthOptions, name: &str) -> Option<Scheme> {
        match name {
            "ip" => Some(Scheme::Ip),
            "digest" if options.digest_enabled => Some(Scheme::Digest),
            "x509" if options.x509_enabled => Some(Scheme::X509),
            "sasl" if options.sasl_enabled => Some(Scheme::Sasl),
            "ensemble" if options.ensemble_enabled => Some(Scheme::Ensemble),
            _ => None,
        }
    }

    /// Whether an identity in this scheme counts as authenticated. `auth` ACL entries expand to
    /// such identities.
    pub const fn is_authenticated(self) -> bool {
        matches!(self, Scheme::Digest | Scheme::X509 | Scheme::Sasl)
    }

    /// Whether an ACL may name this id.
    pub fn is_valid(self, id: &str) -> bool {
        match self {
            Scheme::Digest => is_valid_digest(id),
            Scheme::Ip => ip::is_valid(id),
            Scheme::X509 => is_valid_distinguished_name(id),
            Scheme::Sasl => is_valid_principal(id),
            Scheme::Ensemble => false,
        }
    }

    /// Whether the identity `caller` matches the ACL entry `wanted` in this scheme.
    pub fn matches(self, options: &AuthOptions, caller: &str, wanted: &str) -> bool {
        match self {
            Scheme::Digest => caller == wanted,
            Scheme::Ip => ip::matches(caller, wanted),
            Scheme::X509 => caller == wanted || options.x509_super_user.as_deref() == Some(caller),
            Scheme::Sasl => {
                caller == SUPER
                    || caller == wanted
                    || options.let_any_sasl_user_do_x.as_deref() == Some(wanted)
            }
            Scheme::Ensemble => false,
        }
    }

    /// The part of an id that names the user.
    pub fn user_name(self, id: &str) -> &str {
        match self {
            Scheme::Digest => id.split(':').next().unwrap_or(id),
            _ => id,
        }
    }
}

/// Requires exactly one colon. Trailing colons do not count, because Java's `split` drops trailing
/// empty parts.
fn is_valid_digest(id: &str) -> bool {
    id.trim_end_matches(':')
        .bytes()
        .filter(|b| *b == b':')
        .count()
        == 1
}

/// A Kerberos name: `user` or `user/host`, optionally with `@REALM` (ZooKeeper's `KerberosName`).
/// Any name without `@` is valid. Otherwise it needs exactly one `@`, with at most one slash before
/// it and none after it.
fn is_valid_principal(id: &str) -> bool {
    match id.split_once('@') {
        None => true,
        Some((user, realm)) => !realm.contains(['@', '/']) && user.matches('/').count() <= 1,
    }
}

/// Attribute names that Java's `X500Principal` knows; others are given as object identifiers.
const DN_KEYWORDS: &[&str] = &[
    "CN",
    "C",
    "L",
    "S",
    "ST",
    "O",
    "OU",
    "T",
    "IP",
    "STREET",
    "DC",
    "DNQUALIFIER",
    "DNQ",
    "SURNAME",
    "GIVENNAME",
    "INITIALS",
    "GENERATION",
    "EMAIL",
    "EMAILADDRESS",
    "UID",
    "SERIALNUMBER",
];

/// Follows `X500Principal`: `TYPE=value` parts separated by `,`, `;` or `+`. The empty name is
/// valid.
fn is_valid_distinguished_name(name: &str) -> bool {
    name.is_empty()
        || split_unquoted(name)
            .is_some_and(|parts| parts.iter().all(|part| is_valid_attribute(part)))
}

/// Splits at unquoted, unescaped separators. Returns `None` for an unterminated quote or escape.
fn split_unquoted(name: &str) -> Option<Vec<&str>> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut quoted = false;
    let mut escaped = false;

    for (at, c) in name.char_indices() {
        match c {
            _ if escaped => escaped = false,
            '\\' => escaped = true,
            '"' => quoted = !quoted,
            ',' | ';' | '+' if !quoted => {
                parts.push(&name[start..at]);
                start = at + 1;
            }
            _ => {}
        }
    }

    parts.push(&name[start..]);
    (!quoted && !escaped).then_some(parts)
}

fn is_valid_attribute(part: &str) -> bool {
    let Some((kind, value)) = part.split_once('=') else {
        return false;
    };
    is_valid_attribute_type(kind.trim()) && is_valid_attribute_value(value.trim())
}

fn is_valid_attribute_type(kind: &str) -> bool {
    if DN_KEYWORDS
        .iter()
        .any(|known| known.eq_ignore_ascii_case(kind))
    {
        return true;
    }

    let oid = match kind.get(..4) {
        Some(prefix) if prefix.eq_ignore_ascii_case("oid.") => &kind[4..],
        _ => kind,
    };
    oid.contains('.')
        && oid
            .split('.')
            .all(|arc| !arc.is_empty() && arc.bytes().all(|b| b.is_ascii_digit()))
}

/// A value is `#` with hex-encoded DER, a quoted string, or text whose special characters are
/// escaped.
fn is_valid_attribute_value(value: &str) -> bool {
    if let Some(hex) = value.strip_prefix('#') {
        return is_der_value(hex);
    }
    if let Some(rest) = value.strip_prefix('"') {
        // The closing quote must be the last character.
        return rest.len() == find_closing_quote(rest).map_or(usize::MAX, |at| at + 1);
    }

    let mut chars = value.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => match chars.next() {
                Some(c) if c.is_ascii_hexdigit() => {
                    if !chars.next().is_some_and(|c| c.is_ascii_hexdigit()) {
                        return false;
                    }
                }
                Some(c) if ",+<>;\"\\=# \n".contains(c) => {}
                _ => return false,
            },
            '<' | '>' | '"' | '\n' => return false,
            _ => {}
        }
    }

    true
}

/// Whether `hex` encodes exactly one DER value: tag, length and contents.
fn is_der_value(hex: &str) -> bool {
    if !hex.len().is_multiple_of(2) || !hex.bytes().all(|b| b.is_ascii_hexdigit()) {
        return false;
    }

    let byte = |at: usize| {
        hex.get(2 * at..2 * at + 2)
            .and_then(|b| usize::from_str_radix(b, 16).ok())
    };
    // The byte after the tag is the length itself or, with its top bit set, the number of length
    // bytes that follow.
    let Some(first) = byte(1) else { return false };
    let (head, length) = if first < 0x80 {
        (2, Some(first))
    } else {
        let digits = first & 0x7f;
        let length = (2..2 + digits.min(4)).try_fold(0, |sum, at| Some((sum << 8) | byte(at)?));
        (2 + digits, length.filter(|_| (1..=4).contains(&digits)))
    };

    length == (hex.len() / 2).checked_sub(head)
}

fn find_closing_quote(text: &str) -> Option<usize> {
    let mut escaped = false;
    text.char_indices().find_map(|(at, c)| match c {
        _ if escaped => {
            escaped = false;
            None
        }
        '\\' => {
            escaped = true;
            None
        }
        '"' => Some(at),
        _ => None,
    })
}
