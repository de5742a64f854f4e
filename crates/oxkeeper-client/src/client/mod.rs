//! The tokio [`Client`]: a cloneable handle with requests as futures, and watches as futures and
//! streams.

mod builder;
mod connection;
mod due;
mod events;
mod keeper;
mod linearizable;
mod mailbox;
mod registry;
mod request;
mod rewatch;
mod shared;
mod source;
mod srv;
mod state;
mod transaction;
mod transport;
mod tree;
mod watch;

pub use builder::Builder;
pub use events::EventStream;
pub use registry::Watched;
pub use request::Request;
pub use srv::{Dns, LookingUp, SrvLookup, SrvRecord};
pub use state::StateStream;
pub use transaction::{Committing, MultiRead, ReadAnswer, Transaction};
pub use transport::{Connecting, Connection, Resolving, Tcp, Transport};
pub use tree::retry;
pub use watch::{OneShotWatch, Watch, WatchRequest, WatchStream};

use crate::ClientError;
use crate::core::call::{self, Call};
use crate::core::session::SessionState;
use crate::core::watches::WatchKind;
use oxkeeper_proto::client::Password;
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::{Acl, CreateMode, Id, SessionId, Stat, Zxid, path as paths};
use registry::{NewWatch, OneShotKind};
use shared::Shared;
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A session with a ZooKeeper ensemble.
///
/// Clones are cheap and share the session. The client reconnects and fails over automatically until
/// the session expires; after that, create a new client. Dropping the last clone and stream closes
/// the session in the background. Use [`Client::close`] to wait for it.
///
/// ```no_run
/// use oxkeeper_client::{Client, CreateMode};
///
/// # async fn example() -> Result<(), oxkeeper_client::ClientError> {
/// let client = Client::connect("127.0.0.1:2181,127.0.0.1:2182/app").await?;
/// client.create("/greeting", "hello", CreateMode::Persistent).await?;
/// let (data, stat) = client.get("/greeting").await?;
/// println!("{} in version {}", String::from_utf8_lossy(&data), stat.version);
/// client.close().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Client {
    handle: Arc<Handle>,
    /// The prefix of every path; may be empty.
    chroot: Arc<str>,
}

/// Dropped with the last clone.
struct Handle {
    shared: Arc<Shared>,
    runtime: tokio::runtime::Handle,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.submit_silently(call::close_session().request);
    }
}

/// The mode, ACL and TTL of a new node. The default ACL is `world:anyone` with all permissions.
///
/// ```
/// use oxkeeper_client::{CreateMode, NodeOptions};
/// use std::time::Duration;
/// let plain: NodeOptions = CreateMode::Ephemeral.into();
/// let short = NodeOptions::with_ttl(CreateMode::PersistentWithTtl, Duration::from_secs(60));
/// # drop((plain, short));
/// ```
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeOptions {
    /// The node type.
    pub mode: CreateMode,
    /// The node's ACL.
    pub acl: Vec<Acl>,
    /// For TTL modes: how long the node survives without children or modifications.
    pub ttl: Option<Duration>,
}

impl From<CreateMode> for NodeOptions {
    fn from(mode: CreateMode) -> NodeOptions {
        NodeOptions {
            mode,
            acl: open_acl(),
            ttl: None,
        }
    }
}

impl NodeOptions {
    /// Options for a TTL node. `mode` must be one of the two TTL modes.
    pub fn with_ttl(mode: CreateMode, ttl: Duration) -> NodeOptions {
        NodeOptions {
            ttl: Some(ttl),
            ..mode.into()
        }
    }

    /// Replaces the default open ACL.
    pub fn acl(mut self, acl: Vec<Acl>) -> NodeOptions {
        self.acl = acl;
        self
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "Client({}{})", self.shared().hosts, self.chroot)
    }
}

/// Connection and session.
impl Client {
    /// Connects to `host:port[,host:port...][/chroot]` with default settings. See
    /// [`Builder::connect`].
    pub async fn connect(servers: &str) -> Result<Client, ClientError> {
        Client::builder().connect(servers).await
    }

    /// Returns a builder for timeouts, credentials and other settings.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Returns a view of the same session with `path` appended to the chroot.
    ///
    /// ```no_run
    /// # async fn example(client: oxkeeper_client::Client) -> Result<(), oxkeeper_client::ClientError> {
    /// let app = client.at("/app")?;
    /// app.set("/config", "x", -1).await?; // the server's /app/config
    /// # Ok(())
    /// # }
    /// ```
    pub fn at(&self, path: &str) -> Result<Client, ClientError> {
        let full = self.checked(path)?;
        let chroot = if full == "/" { "" } else { &full[..] };
        Ok(Client {
            handle: self.handle.clone(),
            chroot: chroot.into(),
        })
    }

    /// The same session without any chroot.
    pub fn root(&self) -> Client {
        Client {
            handle: self.handle.clone(),
            chroot: "".into(),
        }
    }

    /// The prefix added to every path, or an empty string.
    pub fn chroot(&self) -> &str {
        &self.chroot
    }

    /// Returns a stream of session states, starting with the current one.
    pub fn state(&self) -> StateStream {
        StateStream::new(self)
    }

    /// Returns a stream of all state changes and watch events of this session.
    pub fn events(&self) -> EventStream {
        EventStream::new(self)
    }

    /// The kinds of watch that this session has on `path`, including those set through
    /// [`Client::call`].
    pub fn watches_at(&self, path: &str) -> Result<Vec<WatchKind>, ClientError> {
        let full = self.checked(path)?;
        let inner = self.shared().lock();
        Ok(WatchKind::ALL
            .into_iter()
            .filter(|kind| inner.session.watches().has(*kind, &full))
            .collect())
    }

    /// Removes watches locally. The server may keep sending their events until the next reconnect.
    /// For `watcher_type`, see [`call::check_watches`].
    pub fn forget_watches(&self, path: &str, watcher_type: i32) -> Result<(), ClientError> {
        let full = self.checked(path)?;
        self.shared()
            .lock()
            .session
            .forget_watches(watcher_type, &full);
        Ok(())
    }

    /// The current session state.
    pub fn current_state(&self) -> SessionState {
        self.shared().lock().session.state()
    }

    /// Waits until the client is connected. Fails if the session has ended. Cancel safe.
    pub async fn connected(&self) -> Result<(), ClientError> {
        let mut states = self.state();
        while let Some(state) = states.next().await {
            if state.is_connected() {
                return Ok(());
            }
        }
        Err(self.end_reason())
    }

    /// Waits until the session ends and returns the error that all further requests fail with.
    /// Cancel safe.
    ///
    /// ```no_run
    /// # async fn example(client: oxkeeper_client::Client) {
    /// tokio::select! {
    ///     () = work() => {}
    ///     reason = client.ended() => eprintln!("the session has ended: {reason}"),
    /// }
    /// # }
    /// # async fn work() {}
    /// ```
    pub async fn ended(&self) -> ClientError {
        let mut states = self.state();
        while states.next().await.is_some() {}
        self.end_reason()
    }

    /// The time until which the session is known to be alive. Do not rely on an ephemeral node
    /// after it.
    ///
    /// Each response from a server with a quorum extends it; responses from a read-only server do
    /// not. `None` until such a server has confirmed the session, and after the session ends.
    pub fn lives_until(&self) -> Option<Instant> {
        let millis = self.shared().lock().session.lives_until();
        (millis.0 >= 0).then(|| self.shared().instant(millis))
    }

    /// The session id, or 0 before the first connection.
    pub fn session(&self) -> SessionId {
        self.shared().lock().session.id()
    }

    /// The session password, for [`Builder::resume`].
    pub fn password(&self) -> Password {
        self.shared().lock().session.password()
    }

    /// The negotiated session timeout.
    pub fn session_timeout(&self) -> Duration {
        Duration::from_millis(self.shared().lock().session.timeout_ms() as u64)
    }

    /// The last zxid that this client has seen.
    pub fn last_zxid(&self) -> Zxid {
        self.shared().lock().session.last_zxid()
    }

    /// Closes the session for all clones, which deletes its ephemeral nodes. If no server is
    /// reachable, they remain until the session expires. Fails if the session has already expired
    /// or failed authentication.
    pub async fn close(&self) -> Result<(), ClientError> {
        match self.submit(call::close_session(), None, |_, ()| ()).await {
            Err(ClientError::Closed) => Ok(()),
            result => result,
        }
    }

    /// Stops all clones without closing the session. The session and its ephemeral nodes remain
    /// until it times out, and [`Builder::resume`] can resume it until then.
    pub fn abandon(&self) {
        self.shared().abandon();
    }

    /// The runtime that drives this session. Use it to spawn cleanup from a `Drop`, which may run
    /// on any thread.
    pub fn runtime(&self) -> &tokio::runtime::Handle {
        &self.handle.runtime
    }

    fn end_reason(&self) -> ClientError {
        self.shared().lock().session.end_reason()
    }

    fn shared(&self) -> &Arc<Shared> {
        &self.handle.shared
    }
}

/// Requests. Each is queued when the method is called. [`Request`] lists the common errors, and
/// each method names its specific [`ErrorCode`](crate::ErrorCode)s.
///
/// ```no_run
/// use oxkeeper_client::{Acl, Client, CreateMode, ErrorCode, Id, Perms};
///
/// # async fn example(client: Client) -> Result<(), oxkeeper_client::ClientError> {
/// let (path, _) = client
///     .create("/jobs/job-", "resize 17.png", CreateMode::EphemeralSequential)
///     .await?;
/// let (data, stat) = client.get(&path).await?;
/// match client.set(&path, [&data[..], b", twice"].concat(), stat.version).await {
///     Err(error) if error.is(ErrorCode::BadVersion) => println!("modified concurrently"),
///     result => println!("now in version {}", result?.version),
/// }
///
/// // A read that sets a one-shot watch.
/// let (names, changed) = client.children_and_watch("/jobs").await?;
/// println!("{} jobs, {} nodes below /jobs", names.0.len(), client.count_below("/jobs").await?);
/// println!("{:?}", changed.await?.kind); // NodeChildrenChanged, once a job comes or goes
///
/// // Authentication and ACLs.
/// client.auth("digest", b"ann:secret").await?;
/// for id in client.who_am_i().await? {
///     println!("{}:{}", id.scheme, id.id);
/// }
/// client.set_acl("/jobs", &[Acl::new(Perms::READ, Id::anyone())], -1).await?;
/// let (acl, _) = client.get_acl("/jobs").await?;
/// # drop(acl);
///
/// // Ephemeral nodes and ensemble membership.
/// for path in client.ephemerals("/").await? {
///     client.delete(&path, -1).await?;
/// }
/// let (members, _) = client.config().await?;
/// println!("{}", String::from_utf8_lossy(&members));
/// client.reconfig(Some("server.4=10.0.0.4:2888:3888;2181"), None, -1).await?;
/// # Ok(())
/// # }
/// ```
impl Client {
    /// Creates a node and returns its path, including any sequence number, and its stat. Fails with
    /// `NodeExists`, `NoNode` (missing parent), `NoChildrenForEphemerals` or `InvalidAcl`.
    pub fn create(
        &self,
        path: &str,
        data: impl AsRef<[u8]>,
        options: impl Into<NodeOptions>,
    ) -> Request<(String, Stat)> {
        let NodeOptions { mode, acl, ttl } = options.into();
        let full = match self.checked_for(path, mode.is_sequential()) {
            Ok(full) => full,
            Err(error) => return Request::refused(error),
        };

        let data = Some(data.as_ref());
        let call = match ttl {
            Some(ttl) => call::create_ttl(&full, data, &acl, mode, ttl.as_millis() as i64),
            None => call::create2(&full, data, &acl, mode),
        };
        self.submit(call, None, |chroot, (path, stat)| {
            (local(chroot, path), stat)
        })
    }

    /// Deletes a node. Version -1 matches any. Fails with `NoNode`, `BadVersion` or `NotEmpty`.
    pub fn delete(&self, path: &str, version: i32) -> Request<()> {
        self.on(path, |path| call::delete(path, version))
    }

    /// Returns the node's stat, or `None` if it does not exist.
    pub fn exists(&self, path: &str) -> Request<Option<Stat>> {
        self.on(path, |path| call::exists(path, false))
    }

    /// Like [`Client::exists`], and watches for the node's creation, next data change or deletion.
    pub fn exists_and_watch(&self, path: &str) -> WatchRequest<Option<Stat>> {
        self.watching(path, OneShotKind::Node, |path| call::exists(path, true))
    }

    /// Returns the node's data and stat. Null data is returned as empty. Fails with `NoNode`.
    pub fn get(&self, path: &str) -> Request<(Vec<u8>, Stat)> {
        self.on(path, |path| call::get(path, false))
    }

    /// Like [`Client::get`], and watches for the node's next data change or deletion.
    pub fn get_and_watch(&self, path: &str) -> WatchRequest<(Vec<u8>, Stat)> {
        self.watching(path, OneShotKind::Node, |path| call::get(path, true))
    }

    /// Sets the node's data. Version -1 matches any. Fails with `NoNode` or `BadVersion`.
    pub fn set(&self, path: &str, data: impl AsRef<[u8]>, version: i32) -> Request<Stat> {
        self.on(path, |path| {
            call::set_data(path, Some(data.as_ref()), version)
        })
    }

    /// Returns the child names, unsorted, and the node's stat. Fails with `NoNode`.
    pub fn children(&self, path: &str) -> Request<(Vec<String>, Stat)> {
        self.on(path, |path| call::get_children2(path, false))
    }

    /// Like [`Client::children`], and watches for the next change to the list.
    pub fn children_and_watch(&self, path: &str) -> WatchRequest<(Vec<String>, Stat)> {
        self.watching(path, OneShotKind::Children, |path| {
            call::get_children2(path, true)
        })
    }

    /// Returns the node's ACL and stat. Fails with `NoNode`.
    pub fn get_acl(&self, path: &str) -> Request<(Vec<Acl>, Stat)> {
        self.on(path, call::get_acl)
    }

    /// Sets the node's ACL. `version` is the ACL version (`aversion`); -1 matches any. Fails with
    /// `NoNode`, `BadVersion` or `InvalidAcl`.
    pub fn set_acl(&self, path: &str, acl: &[Acl], version: i32) -> Request<Stat> {
        self.on(path, |path| call::set_acl(path, acl, version))
    }

    /// Waits until the connected server has applied everything committed before this call.
    pub fn sync(&self, path: &str) -> Request<()> {
        self.on(path, |path| call::sync(path).decoded(|_| Ok(())))
    }

    /// Starts building an atomic transaction (`multi`).
    pub fn transaction(&self) -> Transaction {
        Transaction::new(self)
    }

    /// Starts building a batch of reads (`multiRead`, ZooKeeper 3.6 and later).
    pub fn multi_read(&self) -> MultiRead {
        MultiRead::new(self)
    }

    /// Starts building a persistent watch. See [`WatchStream`].
    pub fn watch(&self, path: &str) -> Watch {
        Watch::new(self, path)
    }

    /// The ephemeral nodes of this session whose path starts with `prefix`.
    pub fn ephemerals(&self, prefix: &str) -> Request<Vec<String>> {
        self.localised(prefix, call::get_ephemerals, local_paths)
    }

    /// Returns the number of descendants of `path`.
    pub fn count_below(&self, path: &str) -> Request<i32> {
        self.on(path, call::get_all_children_number)
    }

    /// Returns the identities that the server has authenticated on this connection.
    pub fn who_am_i(&self) -> Request<Vec<Id>> {
        self.submit(call::who_am_i(), None, |_, ids| ids)
    }

    /// Adds credentials, which are resent after each reconnect. If they are rejected, the client
    /// stops with [`ClientError::AuthFailed`].
    pub fn auth(&self, scheme: &str, data: &[u8]) -> Request<()> {
        self.submit(call::auth(scheme, data), None, |_, ()| ())
    }

    /// The configuration of the ensemble: a `server.N=` line for each member, and a version.
    pub fn config(&self) -> Request<(Vec<u8>, Stat)> {
        self.submit(call::get(paths::CONFIG, false), None, |_, value| value)
    }

    /// Changes the membership incrementally and returns the new configuration. `joining` holds
    /// `server.N=` lines and `leaving` server ids, both comma-separated. Version -1 matches any.
    /// Fails with `ReconfigDisabled`, `NoAuth`, `BadVersion`, `NewConfigNoQuorum` or
    /// `ReconfigInProgress`.
    pub fn reconfig(
        &self,
        joining: Option<&str>,
        leaving: Option<&str>,
        version: i64,
    ) -> Request<(Vec<u8>, Stat)> {
        self.submit(
            call::reconfig(joining, leaving, None, version).decoded(call::data),
            None,
            |_, value| value,
        )
    }

    /// Like [`Client::reconfig`], but replaces the whole membership.
    pub fn reconfig_to(&self, members: &str, version: i64) -> Request<(Vec<u8>, Stat)> {
        self.submit(
            call::reconfig(None, None, Some(members), version).decoded(call::data),
            None,
            |_, value| value,
        )
    }

    /// Sends a low-level request from [`crate::call`]. The chroot is not applied.
    pub fn call<T>(&self, call: Call<T>) -> Request<T> {
        self.submit(call, None, |_, value| value)
    }

    fn on<T>(&self, path: &str, call: impl FnOnce(&str) -> Call<T>) -> Request<T> {
        self.localised(path, call, |_, value| value)
    }

    fn localised<T>(
        &self,
        path: &str,
        call: impl FnOnce(&str) -> Call<T>,
        localise: fn(&str, T) -> T,
    ) -> Request<T> {
        match self.checked(path) {
            Ok(full) => self.submit(call(&full), None, localise),
            Err(error) => Request::refused(error),
        }
    }

    fn watching<T>(
        &self,
        path: &str,
        kind: OneShotKind,
        call: impl FnOnce(&str) -> Call<T>,
    ) -> WatchRequest<T> {
        match self.checked(path) {
            Ok(full) => WatchRequest::new(self, call(&full), kind),
            Err(error) => WatchRequest::refused(error),
        }
    }

    fn submit<T>(
        &self,
        call: Call<T>,
        watch: Option<NewWatch>,
        localise: fn(&str, T) -> T,
    ) -> Request<T> {
        let reader = call.reader();
        match self.shared().submit(call.request, watch) {
            Ok(sent) => Request::sent(self.shared(), sent, reader, &self.chroot, localise),
            Err(error) => Request::refused(error),
        }
    }

    /// Validates `path` and prepends the chroot.
    fn checked<'a>(&self, path: &'a str) -> Result<Cow<'a, str>, ClientError> {
        self.checked_for(path, false)
    }

    fn checked_for<'a>(
        &self,
        path: &'a str,
        sequential: bool,
    ) -> Result<Cow<'a, str>, ClientError> {
        paths::validate(path, sequential).map_err(|error| ClientError::Path {
            path: path.to_string(),
            error,
        })?;

        Ok(match path {
            _ if self.chroot.is_empty() => path.into(),
            "/" if !sequential => self.chroot.to_string().into(),
            _ => format!("{}{path}", self.chroot).into(),
        })
    }
}

/// Strips the chroot from a server path.
fn local(chroot: &str, mut path: String) -> String {
    match path.strip_prefix(chroot) {
        _ if chroot.is_empty() => path,
        Some("") => "/".to_string(),
        Some(rest) if rest.starts_with('/') => {
            path.drain(..chroot.len());
            path
        }
        _ => path,
    }
}

/// The paths within the chroot, relative to it. The server matches a prefix as text, so for `/app`
/// it also returns `/apple`.
pub(crate) fn local_paths(chroot: &str, paths: Vec<String>) -> Vec<String> {
    let is_within = |path: &String| {
        path.strip_prefix(chroot)
            .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };

    paths
        .into_iter()
        .filter(is_within)
        .map(|path| local(chroot, path))
        .collect()
}
