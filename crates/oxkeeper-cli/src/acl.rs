//! Parses ACLs: comma-separated `scheme:id:perms` entries (ZooKeeper's `AclParser`).

use crate::printer::Printer;
use oxkeeper_client::{Acl, Id, Perms};

/// Reports and skips invalid entries and unknown permission letters. The server may reject what
/// remains.
pub(crate) fn parse(text: &str, printer: &Printer) -> Vec<Acl> {
    let mut entries = Vec::new();
    for entry in text.trim_end_matches(',').split(',') {
        match entry
            .split_once(':')
            .and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once(':')?)))
        {
            Some((scheme, (id, perms))) => {
                entries.push(Acl::new(parse_perms(perms, printer), Id::new(scheme, id)))
            }
            None => printer.err(&format!("{entry} does not have the form scheme:id:perm")),
        }
    }
    entries
}

fn parse_perms(text: &str, printer: &Printer) -> Perms {
    let letter = |letter| match letter {
        'r' => Perms::READ.0,
        'w' => Perms::WRITE.0,
        'c' => Perms::CREATE.0,
        'd' => Perms::DELETE.0,
        'a' => Perms::ADMIN.0,
        unknown => {
            printer.err(&format!("Unknown perm type: {unknown}"));
            0
        }
    };
    Perms(text.chars().fold(0, |perms, c| perms | letter(c)))
}
