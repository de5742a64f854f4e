//! [`Entry`]: a znode that is being copied, without the metadata of its source.

use oxkeeper_client::{Acl, CreateMode, NodeOptions, Stat};
use oxkeeper_types::Owner;
use oxkeeper_types::node::OwnerRules;
use std::time::Duration;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// Below the root of what is copied: empty for the root itself, otherwise it begins with a
    /// slash.
    pub path: String,
    pub data: Vec<u8>,
    pub acl: Vec<Acl>,
    pub kind: Kind,
    /// Entries for its descendants may follow.
    pub has_children: bool,
}

/// The type of a node that is not ephemeral.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Persistent,
    Container,
    Ttl { ttl_ms: i64 },
}

impl Entry {
    /// The first digest id whose password hash the server has hidden.
    pub fn masked_id(&self) -> Option<&str> {
        let mut ids = self.acl.iter().map(|acl| &acl.id);
        ids.find(|id| id.scheme == "digest" && id.id.ends_with(":x"))
            .map(|id| id.id.as_str())
    }

    pub fn options(&self) -> NodeOptions {
        let options: NodeOptions = match self.kind {
            Kind::Persistent => CreateMode::Persistent.into(),
            Kind::Container => CreateMode::Container.into(),
            Kind::Ttl { ttl_ms } => NodeOptions::with_ttl(
                CreateMode::PersistentWithTtl,
                Duration::from_millis(ttl_ms as u64),
            ),
        };
        options.acl(self.acl.clone())
    }
}

/// `None` for an ephemeral node.
pub fn kind(stat: &Stat) -> Option<Kind> {
    let rules = OwnerRules {
        extended_types: true,
        emulate_353_ttl: false,
    };
    match Owner::from_raw(stat.ephemeral_owner, rules) {
        Ok(Owner::None) => Some(Kind::Persistent),
        Ok(Owner::Container) => Some(Kind::Container),
        Ok(Owner::Ttl { ttl_ms }) => Some(Kind::Ttl { ttl_ms }),
        Ok(Owner::Session(_)) | Err(_) => None,
    }
}

/// The part of `path` after its ancestor `root`.
pub fn below<'a>(root: &str, path: &'a str) -> &'a str {
    match root {
        "/" if path == "/" => "",
        "/" => path,
        _ => path.strip_prefix(root).unwrap_or(path),
    }
}

/// The inverse of [`below`]: the full path of an entry under `root`.
pub fn place(root: &str, below: &str) -> String {
    match (root, below) {
        (_, "") => root.to_owned(),
        ("/", _) => below.to_owned(),
        _ => format!("{root}{below}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_found_again() {
        for (root, path, rest) in [
            ("/", "/", ""),
            ("/", "/a", "/a"),
            ("/a", "/a", ""),
            ("/a", "/a/b", "/b"),
            ("/a/b", "/a/b/c d", "/c d"),
        ] {
            assert_eq!(below(root, path), rest);
            assert_eq!(place(root, rest), path);
        }
    }

    #[test]
    fn the_owner_tells_the_kind() {
        let of = |owner: Owner| {
            kind(&Stat {
                ephemeral_owner: owner.raw(),
                ..Stat::default()
            })
        };
        assert_eq!(of(Owner::None), Some(Kind::Persistent));
        assert_eq!(of(Owner::Container), Some(Kind::Container));
        assert_eq!(of(Owner::Ttl { ttl_ms: 7 }), Some(Kind::Ttl { ttl_ms: 7 }));
        assert_eq!(
            of(Owner::Session(oxkeeper_client::SessionId(1 << 56))),
            None
        );
    }
}
