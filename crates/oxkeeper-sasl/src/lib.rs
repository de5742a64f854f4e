//! SASL as ZooKeeper uses it: JAAS files, DIGEST-MD5 and GSSAPI (Kerberos).
//!
//! An exchange turns tokens into tokens; the caller transports them. As in ZooKeeper, the
//! configuration fixes the mechanism, and no security layer is negotiated: SASL authenticates, and
//! TLS protects the traffic.
//!
//! Kerberos uses the system's MIT GSSAPI library, loaded on first use. It reads files and contacts
//! the KDC, so keep those exchanges off event loops ([`Mechanism::may_block`]).
//!
//! ```
//! use oxkeeper_sasl::{Acceptor, Initiator, Jaas, Properties, ServerStep, Service};
//!
//! let text = r#"Server {
//!     org.apache.zookeeper.server.auth.DigestLoginModule required user_bob="secret";
//! };"#;
//! let jaas = Jaas::parse("jaas.conf", text, &Properties::new())?;
//! let mut server = Acceptor::from_section(jaas.require("Server")?, Service::Client)?.start();
//! let bob = Initiator::digest("bob", "secret", Service::Client);
//! let mut client = bob.start("zookeeper/localhost");
//!
//! let ServerStep::Challenge(challenge) = server.step(&client.initial()?)? else { panic!() };
//! let response = client.step(&challenge)?.unwrap();
//! let ServerStep::Done { token, identity } = server.step(&response)? else { panic!() };
//! assert_eq!(client.step(&token.unwrap())?, None);
//! assert_eq!(identity, "bob");
//! # Ok::<(), oxkeeper_sasl::Error>(())
//! ```

mod acceptor;
mod digest;
mod error;
mod initiator;
mod jaas;
mod jaas_syntax;
mod kerberos;
mod names;
pub mod quorum;
#[cfg(test)]
mod tests;

pub use acceptor::{Acceptor, ServerExchange, ServerStep};
pub use error::Error;
pub use initiator::{ClientExchange, Initiator};
pub use jaas::{Jaas, Section};
pub use kerberos::{export_krb5_config, kerberos_available};
pub use names::{NameMapper, Principal};

use std::fmt;
use std::io::Read;
use std::path::Path;

/// Java system properties by their full names, such as `zookeeper.security.auth_to_local`.
pub type Properties = std::collections::BTreeMap<String, String>;

/// The longest accepted token. Active Directory tickets, the largest in use, stay below 64 KiB.
pub const TOKEN_BYTES_MAX: usize = 128 << 10;

const FILE_BYTES_MAX: u64 = 4 << 20;

/// A SASL mechanism.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Mechanism {
    DigestMd5,
    Gssapi,
}

impl Mechanism {
    /// Whether an exchange may wait for a file or the network.
    pub fn may_block(self) -> bool {
        self == Mechanism::Gssapi
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str(match self {
            Mechanism::DigestMd5 => "DIGEST-MD5",
            Mechanism::Gssapi => "GSSAPI",
        })
    }
}

/// The kind of port that an exchange runs on. A DIGEST-MD5 response for one is invalid on the
/// other.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Service {
    Client,
    Quorum,
}

/// Hides a value from `Debug`.
#[derive(Clone)]
struct Secret<T>(T);

impl<T> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("***")
    }
}

/// What a client has proved, and the identity that it asked to act as.
struct Proof {
    identity: String,
    authorization_id: Option<Vec<u8>>,
}

fn check_length(token: &[u8], max: usize) -> Result<(), Error> {
    if token.len() > max {
        return Err(Error::new(format!(
            "a SASL token of {} bytes exceeds the limit of {max}",
            token.len()
        )));
    }
    Ok(())
}

/// `kind` names the file in errors.
fn read_file(path: &Path, kind: &str) -> Result<Vec<u8>, Error> {
    let name = path.display();
    let mut bytes = Vec::new();
    std::fs::File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| {
            Error::new(format!(
                "cannot read the {kind} {name}: {error}; check its path and permissions"
            ))
        })?;

    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(Error::new(format!(
            "{name}: a {kind} is limited to {} MiB",
            FILE_BYTES_MAX >> 20
        )));
    }
    Ok(bytes)
}
