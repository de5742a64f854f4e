//! Client settings: connect string, timeouts, credentials and transport.

use super::source::Source;
use super::srv::{Dns, SrvLookup};
use super::transport::{Tcp, Transport};
use super::{Client, Handle, connection, shared::Shared};
use crate::ClientError;
use crate::addresses::Addresses;
use crate::authenticator::Authenticator;
use crate::core::call;
use crate::core::hosts::ConnectString;
use crate::core::sasl::Sasl;
use crate::core::session::{REQUEST_BYTES_MAX, Session, SessionOptions};
use oxkeeper_proto::client::Password;
use oxkeeper_types::{Millis, SessionId};
use std::sync::Arc;
use std::time::Duration;

/// Configures and connects a [`Client`].
///
/// ```no_run
/// use oxkeeper_client::Client;
/// use std::time::Duration;
///
/// # async fn example() -> Result<(), oxkeeper_client::ClientError> {
/// let client = Client::builder()
///     .session_timeout(Duration::from_secs(10))
///     .auth("digest", b"user:secret")
///     .connect("zk1,zk2,zk3/app")
///     .await?;
/// # drop(client);
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is connected before `connect` or `start`"]
#[derive(Clone)]
pub struct Builder {
    session_timeout: Duration,
    connect_timeout: Duration,
    request_timeout: Duration,
    read_only: bool,
    impatient: bool,
    in_order: bool,
    shuffle_dns_response: bool,
    restore_watches: bool,
    srv_refresh: Duration,
    request_bytes_max: usize,
    auth: Vec<(String, Vec<u8>)>,
    resume: Option<(SessionId, Password)>,
    transport: Arc<dyn Transport>,
    srv_lookup: Arc<dyn SrvLookup>,
    sasl: Option<Arc<dyn Fn() -> Box<dyn Sasl> + Send + Sync>>,
    login: Option<Arc<dyn Authenticator>>,
}

impl Default for Builder {
    fn default() -> Builder {
        Builder {
            session_timeout: Duration::from_secs(30),
            connect_timeout: Duration::from_secs(15),
            request_timeout: Duration::from_secs(30),
            read_only: false,
            impatient: false,
            in_order: false,
            shuffle_dns_response: false,
            restore_watches: true,
            srv_refresh: Duration::from_secs(60),
            request_bytes_max: REQUEST_BYTES_MAX,
            auth: Vec::new(),
            resume: None,
            transport: Arc::new(Tcp),
            srv_lookup: Arc::new(Dns::default()),
            sasl: None,
            login: None,
        }
    }
}

impl Builder {
    /// Sets the requested session timeout (default: 30 s). The server may grant a different one.
    pub fn session_timeout(mut self, timeout: Duration) -> Builder {
        self.session_timeout = timeout;
        self
    }

    /// Sets how long [`Builder::connect`] waits for a session, across all servers (default: 15 s).
    pub fn connect_timeout(mut self, timeout: Duration) -> Builder {
        self.connect_timeout = timeout;
        self
    }

    /// Sets how long a request waits for its response, including time spent disconnected (default:
    /// 30 s, accurate to 100 ms). [`Request::timeout`](super::Request::timeout) shortens it for one
    /// request.
    pub fn request_timeout(mut self, timeout: Duration) -> Builder {
        self.request_timeout = timeout;
        self
    }

    /// Allows connecting to a read-only server, one without a quorum. The client moves to a
    /// writable server when it finds one.
    pub fn read_only(mut self) -> Builder {
        self.read_only = true;
        self
    }

    /// Fails pending requests with [`ClientError::Unreachable`] once every server has been tried,
    /// instead of waiting for a connection. Intended for interactive tools. Later requests wait for
    /// the next round of attempts.
    pub fn impatient(mut self) -> Builder {
        self.impatient = true;
        self
    }

    /// Tries the servers in connect string order instead of shuffling them.
    pub fn in_order(mut self) -> Builder {
        self.in_order = true;
        self
    }

    /// Shuffles a host name's IPv4 and IPv6 addresses together (default: the resolver's preferred
    /// family comes first).
    pub fn shuffle_dns_response(mut self, shuffle: bool) -> Builder {
        self.shuffle_dns_response = shuffle;
        self
    }

    /// Sets whether watches survive a reconnect (default: true). `false` is ZooKeeper's
    /// `disableAutoWatchReset`: when the connection is lost, one-shot watches fail with
    /// [`ClientError::WatchLost`] and watch streams end. Recipes need the default.
    pub fn restore_watches(mut self, restore: bool) -> Builder {
        self.restore_watches = restore;
        self
    }

    /// Sets how often `dns-srv://NAME` is resolved in the background (default: 60 s; zero: never).
    /// A new list applies from the next reconnect. The name is also resolved whenever all known
    /// servers have failed.
    pub fn srv_refresh(mut self, interval: Duration) -> Builder {
        self.srv_refresh = interval;
        self
    }

    /// Sets the maximum request size (default: 1,048,575 bytes). It should match the servers'
    /// `jute.maxbuffer`.
    pub fn request_bytes_max(mut self, bytes: usize) -> Builder {
        self.request_bytes_max = bytes;
        self
    }

    /// Adds credentials to send at the start of every connection. May be called more than once.
    pub fn auth(mut self, scheme: &str, data: &[u8]) -> Builder {
        self.auth.push((scheme.to_string(), data.to_vec()));
        self
    }

    /// Resumes an existing session, identified by [`Client::session`] and [`Client::password`].
    ///
    /// ```no_run
    /// # async fn example(earlier: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
    /// let later = oxkeeper_client::Client::builder()
    ///     .resume(earlier.session(), earlier.password())
    ///     .connect("zk1,zk2,zk3")
    ///     .await?;
    /// # drop(later);
    /// # Ok(())
    /// # }
    /// ```
    pub fn resume(mut self, session: SessionId, password: Password) -> Builder {
        self.resume = Some((session, password));
        self
    }

    /// Sets the resolver for `dns-srv://NAME` (default: [`Dns`]).
    pub fn srv_lookup(mut self, lookup: impl SrvLookup) -> Builder {
        self.srv_lookup = Arc::new(lookup);
        self
    }

    /// Starts every connection with a SASL exchange. `mechanism` is called once per client. ACLs
    /// refer to the resulting identity with the `sasl` scheme.
    pub fn sasl(
        mut self,
        mechanism: impl Fn() -> Box<dyn Sasl> + Send + Sync + 'static,
    ) -> Builder {
        self.sasl = Some(Arc::new(mechanism));
        self
    }

    /// Logs in with DIGEST-MD5 or Kerberos on every connection. Takes precedence over
    /// [`Builder::sasl`].
    #[cfg(feature = "sasl")]
    pub fn login(mut self, login: crate::Login) -> Builder {
        self.login = Some(Arc::new(login));
        self
    }

    /// Sets the transport (default: TCP). For TLS, enable the `tls` feature and pass a `tls::Tls`.
    pub fn transport(mut self, transport: impl Transport) -> Builder {
        self.transport = Arc::new(transport);
        self
    }

    /// Connects to `host:port[,host:port...][/chroot]` or `dns-srv://NAME[/chroot]` and waits for a
    /// session.
    ///
    /// Must be called within a tokio runtime. Dropping the future closes the session.
    ///
    /// # Errors
    ///
    /// [`ClientError::ConnectString`], [`ClientError::AuthFailed`], [`ClientError::Unreachable`]
    /// after the connect timeout, or [`ClientError::SessionExpired`] if the session given to
    /// [`Builder::resume`] has expired.
    pub async fn connect(self, servers: &str) -> Result<Client, ClientError> {
        let timeout = self.connect_timeout;
        let client = self.start(&servers.parse()?)?;
        match connection::wait_connected(client.shared(), timeout).await {
            Ok(()) => Ok(client),
            Err(error) => {
                client.shared().abandon();
                Err(error)
            }
        }
    }

    /// Like [`Builder::connect`], but returns immediately; requests wait for the connection.
    /// [`Client::state`] reports failures that end the session.
    pub fn start(self, servers: &ConnectString) -> Result<Client, ClientError> {
        let session = Session::new(SessionOptions {
            timeout_ms: i32::try_from(self.session_timeout.as_millis()).unwrap_or(i32::MAX),
            read_only: self.read_only,
            resume: self.resume,
            request_bytes_max: self.request_bytes_max,
        });
        let mut session = match &self.sasl {
            Some(mechanism) => session.with_sasl(mechanism()),
            None => session,
        };
        session.restores_watches = self.restore_watches;
        session.connect_deadline = Millis(self.connect_timeout.as_millis() as i64);

        let source = Source::new(
            &servers.servers,
            self.in_order,
            self.srv_lookup,
            self.srv_refresh,
        );
        let shared = Arc::new(Shared::new(
            session,
            servers.servers.to_string(),
            self.request_timeout,
            self.impatient,
        ));
        for (scheme, data) in &self.auth {
            shared.submit_silently(call::auth(scheme, data).request);
        }

        let addresses = if self.shuffle_dns_response {
            Addresses::fully_shuffled()
        } else {
            Addresses::new(!self.in_order)
        };
        let runtime = tokio::runtime::Handle::current();
        runtime.spawn(connection::run(
            shared.clone(),
            source,
            addresses,
            self.transport,
            self.login,
        ));

        Ok(Client {
            handle: Arc::new(Handle { shared, runtime }),
            chroot: servers.chroot.as_str().into(),
        })
    }
}
