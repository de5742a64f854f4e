//! The hook through which an application supplies a SASL mechanism.

use std::fmt;

/// A SASL mechanism, which turns challenges into tokens. Its methods must not block.
///
/// The exchange runs on every new connection, directly after the handshake. Requests wait until
/// [`Sasl::answer`] returns `None`.
///
/// ```
/// use oxkeeper_client::Sasl;
///
/// /// Sends one token and accepts any response.
/// struct Plain(Vec<u8>);
/// impl Sasl for Plain {
///     fn start(&mut self) -> Result<Vec<u8>, String> {
///         Ok(self.0.clone())
///     }
///     fn answer(&mut self, _challenge: &[u8]) -> Result<Option<Vec<u8>>, String> {
///         Ok(None)
///     }
/// }
/// let builder = oxkeeper_client::Client::builder()
///     .sasl(|| Box::new(Plain(b"\0user\0secret".to_vec())));
/// # drop(builder);
/// ```
pub trait Sasl: Send {
    /// Returns the initial token, which is empty for server-first mechanisms. An error ends the
    /// session with [`AuthFailed`](crate::ClientError::AuthFailed).
    fn start(&mut self) -> Result<Vec<u8>, String>;

    /// Returns the next token, or `None` when the exchange is complete. A server without SASL sends
    /// an empty challenge. An error ends the session with
    /// [`AuthFailed`](crate::ClientError::AuthFailed).
    fn answer(&mut self, challenge: &[u8]) -> Result<Option<Vec<u8>>, String>;
}

/// Wraps the mechanism so that `Debug` shows none of its secrets.
pub(super) struct Mechanism(pub Box<dyn Sasl>);

impl fmt::Debug for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        f.write_str("Mechanism")
    }
}
