//! ACLs during a copy: masked digests, and temporary access to protected parents.
//!
//! A parent whose ACL may forbid us to create its children gets extra entries until they exist.
//! They name the user's SASL or X.509 identity, or else a random one that dies with the process, so
//! even a killed copy opens the node to no one else. They never name a digest user: the password's
//! hash would stay in the transaction log, where the node's administrators can read it.

use super::entry::Entry;
use super::location::Location;
use crate::failure::{Failure, Outcome};
use base64::prelude::{BASE64_STANDARD, Engine};
use oxkeeper_client::{Acl, Client, Id, Perms};
use sha2::Digest;

const ONE_TIME_USER: &str = "oxkeeper-copy";
const GRANTED: Perms = Perms(Perms::CREATE.0 | Perms::DELETE.0 | Perms::READ.0 | Perms::ADMIN.0);

/// The server replaces password hashes with `x` for clients without ADMIN. Storing that would lock
/// the owner out.
pub(crate) fn check_unmasked(path: &str, entry: &Entry) -> Outcome {
    match entry.masked_id() {
        None => Ok(()),
        Some(id) => Err(Failure::new(format!(
            "{path}: the ACL entry digest:{id} is masked and would lock its user out; \
             read the source with ADMIN permission (see addauth)"
        ))),
    }
}

/// Advancing a sequence counter also reads the parent and deletes children.
pub(crate) fn needs_grant(entry: &Entry) -> bool {
    let is_open = |perm| {
        entry
            .acl
            .iter()
            .any(|acl| acl.id == Id::anyone() && acl.perms.grants_any(perm))
    };
    entry.has_children
        && ![Perms::CREATE, Perms::DELETE, Perms::READ]
            .into_iter()
            .all(is_open)
}

/// Whether the server will replace an entry with the identities of the session that sets the ACL.
pub(crate) fn names_session(acl: &[Acl]) -> bool {
    acl.iter().any(|entry| entry.id.scheme == "auth")
}

/// Temporary access for all identities of the session that sets it.
pub(crate) fn session_grant() -> Vec<Acl> {
    vec![Acl::new(GRANTED, Id::new("auth", ""))]
}

/// How the children of protected parents are written.
pub(crate) struct Access {
    /// A separate session with an extra identity, because an identity cannot be removed from the
    /// user's own session.
    pub one_time: Option<Client>,
    pub grant: Vec<Acl>,
    pub is_anonymous: bool,
}

impl Access {
    pub(crate) async fn open(target: &Location) -> Result<Access, Failure> {
        let ids = target
            .client
            .who_am_i()
            .await
            .map_err(|error| target.failed(error))?;
        let is_anonymous = ids.iter().all(|id| id.scheme == "ip");
        let has_digest = ids.iter().any(|id| id.scheme == "digest");
        if !is_anonymous && !has_digest {
            return Ok(Access {
                one_time: None,
                grant: session_grant(),
                is_anonymous,
            });
        }

        let secret = format!("{ONE_TIME_USER}:{}", uuid::Uuid::new_v4());
        let connect = async {
            let client = target
                .builder
                .clone()
                .auth("digest", secret.as_bytes())
                .connect(&target.servers)
                .await?;
            client.sync("/").await.map(|()| client)
        };
        let client = connect.await.map_err(|error| {
            Failure::new(format!(
                "cannot open the authenticated session that protected nodes need: {error}"
            ))
        })?;

        let grant = if is_anonymous {
            session_grant()
        } else {
            digest_grant(secret.as_bytes())
        };
        Ok(Access {
            one_time: Some(client),
            grant,
            is_anonymous,
        })
    }
}

/// One entry for each hash that the server may use, because no request reveals its `digestAlg`.
fn digest_grant(secret: &[u8]) -> Vec<Acl> {
    let hashes = [
        &sha1::Sha1::digest(secret)[..],
        &sha2::Sha224::digest(secret),
        &sha2::Sha256::digest(secret),
        &sha2::Sha384::digest(secret),
        &sha2::Sha512::digest(secret),
        &sha2::Sha512_224::digest(secret),
        &sha2::Sha512_256::digest(secret),
        &sha3::Sha3_224::digest(secret),
        &sha3::Sha3_256::digest(secret),
        &sha3::Sha3_384::digest(secret),
        &sha3::Sha3_512::digest(secret),
        &md5::Md5::digest(secret),
    ]
    .map(|hash| BASE64_STANDARD.encode(hash));
    hashes
        .iter()
        .map(|hash| {
            Acl::new(
                GRANTED,
                Id::new("digest", format!("{ONE_TIME_USER}:{hash}")),
            )
        })
        .collect()
}
