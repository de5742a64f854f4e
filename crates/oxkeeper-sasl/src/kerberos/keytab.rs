//! Finds a keytab and lists its principals. The keys are left to the library.

use super::config::Krb5Config;
use super::gss::c_string;
use crate::{Error, read_file};
use std::ffi::CString;
use std::path::{Path, PathBuf};

const SYSTEM_KEYTAB: &str = "/etc/krb5.keytab";

/// What MIT Kerberos, Heimdal, Java and Active Directory write.
const VERSION: [u8; 2] = [5, 2];

pub(super) struct Keytab {
    pub path: PathBuf,
    /// `None` for another format.
    principals: Option<Vec<String>>,
}

impl Keytab {
    /// The library reports an unreadable keytab as an empty one, so this reads it first.
    pub(crate) fn open(path: Option<&Path>, config: &Krb5Config) -> Result<Keytab, Error> {
        let path = path.map_or_else(|| default_path(config), Path::to_owned);
        let principals = principals(&read_file(&path, "keytab")?);
        Ok(Keytab {
            path: std::path::absolute(&path).unwrap_or(path),
            principals,
        })
    }

    /// Its name for the library.
    pub(crate) fn name(&self) -> Result<CString, Error> {
        c_string([b"FILE:", self.path.as_os_str().as_encoded_bytes()].concat())
    }

    /// The keytab's spelling of `principal`, with a realm only if that has one. Java ignores case
    /// here, and the library does not.
    pub(crate) fn spelling<'a>(&'a self, principal: &'a str) -> Option<&'a str> {
        // The library decides about escaped names.
        let Some(principals) = self
            .principals
            .as_ref()
            .filter(|_| !principal.contains('\\'))
        else {
            return Some(principal);
        };

        let mut names = principals.iter().map(|name| match name.rsplit_once('@') {
            Some((without_realm, _)) if !principal.contains('@') => without_realm,
            _ => name,
        });
        names
            .clone()
            .find(|name| *name == principal)
            .or_else(|| names.find(|name| name.eq_ignore_ascii_case(principal)))
    }
}

/// The first candidate that exists, or else the first.
fn default_path(config: &Krb5Config) -> PathBuf {
    let local = |name: &str| {
        PathBuf::from(
            name.trim_start_matches("ANY:")
                .trim_start_matches("WRFILE:")
                .trim_start_matches("FILE:"),
        )
    };
    let mut candidates: Vec<_> = match (
        std::env::var("KRB5_KTNAME"),
        config.get("default_keytab_name"),
    ) {
        (Ok(name), _) => vec![local(&name)],
        (_, Some(names)) => names
            .split_whitespace()
            .map(local)
            .chain([SYSTEM_KEYTAB.into()])
            .collect(),
        _ => std::env::home_dir()
            .map(|home| home.join("krb5.keytab"))
            .into_iter()
            .chain([SYSTEM_KEYTAB.into()])
            .collect(),
    };

    candidates.swap_remove(
        candidates
            .iter()
            .position(|path| path.exists())
            .unwrap_or(0),
    )
}

/// Each entry starts with its length, which is negative for a deleted one and 0 at the end.
fn principals(bytes: &[u8]) -> Option<Vec<String>> {
    let mut rest = bytes.strip_prefix(&VERSION)?;
    let mut principals = Vec::new();
    while let Some((length, tail)) = rest
        .split_first_chunk()
        .filter(|(length, _)| **length != [0; 4])
    {
        let length = i32::from_be_bytes(*length);
        let (entry, after) = tail.split_at_checked(length.unsigned_abs() as usize)?;
        rest = after;
        if length > 0 {
            principals.push(principal(entry)?);
        }
    }

    Some(principals)
}

/// An entry starts with the number of components, the realm and the components.
fn principal(entry: &[u8]) -> Option<String> {
    let (count, mut rest) = entry.split_first_chunk()?;
    let mut text = || {
        let (length, tail) = rest.split_first_chunk()?;
        let (text, after) = tail.split_at_checked(u16::from_be_bytes(*length).into())?;
        rest = after;
        Some(String::from_utf8_lossy(text))
    };

    let realm = text()?;
    let components: Option<Vec<_>> = (0..u16::from_be_bytes(*count)).map(|_| text()).collect();
    Some(format!("{}@{realm}", components?.join("/")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_entries_are_skipped_and_lengths_are_not_trusted() {
        let bytes = b"\x05\x02\xff\xff\xff\xfe..\0\0\0\x0c\0\x02\0\x01R\0\x01a\0\x01H.\0\0\0\0.";
        assert_eq!(principals(bytes).unwrap(), ["a/H@R"]);
        for corrupt in [
            &b"\x05\x02\x7f\xff\xff\xff"[..],
            b"\x05\x02\x80\0\0\0",
            b"\x05\x02\0\0\0\x04\xff\xff\0\0",
            b"",
        ] {
            assert_eq!(principals(corrupt), None, "{corrupt:?}");
        }
    }
}
