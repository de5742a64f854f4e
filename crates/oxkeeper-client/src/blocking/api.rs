//! The blocking [`Client`]: one method per operation. It applies the chroot and holds no protocol
//! state.

use crate::ClientError;
use crate::authenticator::Authenticator;
use crate::blocking::driver::{Driver, Options, Pending};
use crate::core::call::{self, Call};
use crate::core::hosts::ConnectString;
use crate::core::session::{Event, SessionState};
use oxkeeper_proto::client::{MultiOp, MultiResult, Password, SetWatches2Request};
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::{Acl, CreateMode, Id, SessionId, Stat, Zxid};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

/// A session with a ZooKeeper ensemble. It is thread-safe and reconnects automatically. Dropping it
/// disconnects but leaves the session open; use [`Client::close`] to close it.
pub struct Client {
    driver: Arc<Driver>,
    threads: Mutex<Vec<JoinHandle<()>>>,
    chroot: String,
}

impl Client {
    /// Connects to `host:port[,host:port...][/chroot]` and waits for the session.
    pub fn connect(servers: &str, options: Options) -> Result<Client, ClientError> {
        let client = Client::start(servers, options)?;
        client.driver.wait_connected()?;
        Ok(client)
    }

    /// Like [`Client::connect`], and logs in with SASL on every connection.
    #[cfg(feature = "sasl")]
    pub fn connect_with_login(
        servers: &str,
        options: Options,
        login: crate::Login,
    ) -> Result<Client, ClientError> {
        let client = Client::spawn(servers, options, Some(Box::new(login)))?;
        client.driver.wait_connected()?;
        Ok(client)
    }

    /// Like [`Client::connect`], without waiting: calls wait for the connection instead.
    pub fn start(servers: &str, options: Options) -> Result<Client, ClientError> {
        Client::spawn(servers, options, None)
    }

    fn spawn(
        servers: &str,
        options: Options,
        login: Option<Box<dyn Authenticator>>,
    ) -> Result<Client, ClientError> {
        let connect = ConnectString::parse(servers)?;
        let auth = options.auth.clone();
        let (driver, threads) = Driver::start(&connect, options, login)?;
        let client = Client {
            driver,
            threads: Mutex::new(threads),
            chroot: connect.chroot,
        };

        for (scheme, data) in auth {
            drop(client.driver.send(call::auth(&scheme, &data))?);
        }
        Ok(client)
    }

    /// Sends a low-level request from [`crate::call`] without waiting for the response. The chroot
    /// is not applied.
    pub fn send<T>(&self, call: Call<T>) -> Result<Pending<T>, ClientError> {
        self.driver.send(call)
    }

    /// Like [`Client::send`], and waits for the response.
    pub fn call<T>(&self, call: Call<T>) -> Result<T, ClientError> {
        self.send(call)?.wait()
    }

    /// Returns `path` with the chroot prepended.
    pub fn full(&self, path: &str) -> String {
        match path {
            "/" if !self.chroot.is_empty() => self.chroot.clone(),
            _ => format!("{}{path}", self.chroot),
        }
    }

    fn local(&self, path: String) -> String {
        match path.strip_prefix(&self.chroot) {
            Some("") => "/".to_string(),
            Some(rest) => rest.to_string(),
            None => path,
        }
    }

    /// Creates a node with an open ACL and returns its path, including any sequence number.
    pub fn create(
        &self,
        path: &str,
        data: impl AsRef<[u8]>,
        mode: CreateMode,
    ) -> Result<String, ClientError> {
        Ok(self
            .create_with(path, Some(data.as_ref()), &open_acl(), mode)?
            .0)
    }

    /// Like [`Client::create`], with nullable data and an ACL. Also returns the stat.
    pub fn create_with(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        mode: CreateMode,
    ) -> Result<(String, Stat), ClientError> {
        let (path, stat) = self.call(call::create2(&self.full(path), data, acl, mode))?;
        Ok((self.local(path), stat))
    }

    /// Like [`Client::create_with`], for the TTL modes.
    pub fn create_ttl(
        &self,
        path: &str,
        data: Option<&[u8]>,
        acl: &[Acl],
        mode: CreateMode,
        ttl_ms: i64,
    ) -> Result<(String, Stat), ClientError> {
        let (path, stat) =
            self.call(call::create_ttl(&self.full(path), data, acl, mode, ttl_ms))?;
        Ok((self.local(path), stat))
    }

    /// Deletes a node. Version -1 matches any.
    pub fn delete(&self, path: &str, version: i32) -> Result<(), ClientError> {
        self.call(call::delete(&self.full(path), version))
    }

    /// Returns the node's stat, or `None` if it does not exist. A watch is set in either case.
    pub fn exists(&self, path: &str, watch: bool) -> Result<Option<Stat>, ClientError> {
        self.call(call::exists(&self.full(path), watch))
    }

    /// Returns the node's data (`None` if null) and stat.
    pub fn get(&self, path: &str, watch: bool) -> Result<(Option<Vec<u8>>, Stat), ClientError> {
        self.call(call::get_data(&self.full(path), watch))
    }

    /// Sets the node's data. Version -1 matches any.
    pub fn set(
        &self,
        path: &str,
        data: impl AsRef<[u8]>,
        version: i32,
    ) -> Result<Stat, ClientError> {
        self.call(call::set_data(
            &self.full(path),
            Some(data.as_ref()),
            version,
        ))
    }

    /// Returns the node's ACL and stat.
    pub fn get_acl(&self, path: &str) -> Result<(Vec<Acl>, Stat), ClientError> {
        self.call(call::get_acl(&self.full(path)))
    }

    /// Sets the node's ACL. `version` is the ACL version (`aversion`); -1 matches any.
    pub fn set_acl(&self, path: &str, acl: &[Acl], version: i32) -> Result<Stat, ClientError> {
        self.call(call::set_acl(&self.full(path), acl, version))
    }

    /// Returns the child names, unsorted, and the node's stat.
    pub fn children(&self, path: &str, watch: bool) -> Result<(Vec<String>, Stat), ClientError> {
        self.call(call::get_children2(&self.full(path), watch))
    }

    /// Waits until the connected server has applied everything committed before this call.
    pub fn sync(&self, path: &str) -> Result<String, ClientError> {
        Ok(self.local(self.call(call::sync(&self.full(path)))?))
    }

    /// Runs `read` after a `sync`, with the guarantee of [`crate::Client::linearizable`].
    pub fn linearizable<T>(
        &self,
        read: impl FnOnce(&Client) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        self.sync("/")?;
        read(self)
    }

    /// Runs an atomic transaction. A rejected one also returns `Ok`, so check
    /// [`call::multi_failure`]. The chroot is not applied.
    pub fn multi(&self, ops: &[MultiOp]) -> Result<Vec<MultiResult>, ClientError> {
        self.call(call::multi(ops))
    }

    /// Runs a batch of reads. The chroot is not applied.
    pub fn multi_read(&self, ops: &[MultiOp]) -> Result<Vec<MultiResult>, ClientError> {
        self.call(call::multi_read(ops))
    }

    /// Sets a persistent watch on the node and its list of children or, if `recursive`, on the
    /// whole subtree.
    pub fn add_watch(&self, path: &str, recursive: bool) -> Result<(), ClientError> {
        self.call(call::add_watch(&self.full(path), recursive))
    }

    /// Checks that a watch exists. `watcher_type`: 1 children, 2 data, 3 any, 4 persistent, 5
    /// persistent recursive.
    pub fn check_watches(&self, path: &str, watcher_type: i32) -> Result<(), ClientError> {
        self.call(call::check_watches(&self.full(path), watcher_type))
    }

    /// Removes watches. For `watcher_type`, see [`Client::check_watches`].
    pub fn remove_watches(&self, path: &str, watcher_type: i32) -> Result<(), ClientError> {
        self.call(call::remove_watches(&self.full(path), watcher_type))
    }

    /// Sends a raw `setWatches2`, as a client does after reconnecting. The chroot is not applied.
    pub fn set_watches(&self, request: &SetWatches2Request) -> Result<(), ClientError> {
        self.call(call::set_watches(request))
    }

    /// This session's ephemeral nodes whose path starts with `prefix`.
    pub fn ephemerals(&self, prefix: &str) -> Result<Vec<String>, ClientError> {
        let paths = self.call(call::get_ephemerals(&self.full(prefix)))?;
        Ok(crate::client::local_paths(&self.chroot, paths))
    }

    /// Returns the number of descendants of `path`.
    pub fn all_children_number(&self, path: &str) -> Result<i32, ClientError> {
        self.call(call::get_all_children_number(&self.full(path)))
    }

    /// Returns the identities that the server has authenticated on this connection.
    pub fn who_am_i(&self) -> Result<Vec<Id>, ClientError> {
        self.call(call::who_am_i())
    }

    /// Adds credentials, which are resent after each reconnect. If they are rejected, the client
    /// stops.
    pub fn auth(&self, scheme: &str, data: &[u8]) -> Result<(), ClientError> {
        self.call(call::auth(scheme, data))
    }

    /// Performs one step of a SASL exchange, for testing servers. Returns `None` if the server has
    /// no SASL support.
    pub fn sasl(&self, token: &[u8]) -> Result<Option<Vec<u8>>, ClientError> {
        self.call(call::sasl(token))
    }

    /// Changes the ensemble's membership. `config_version` -1 matches any.
    pub fn reconfig(
        &self,
        joining: Option<&str>,
        leaving: Option<&str>,
        new_members: Option<&str>,
        config_version: i64,
    ) -> Result<(Option<Vec<u8>>, Stat), ClientError> {
        self.call(call::reconfig(
            joining,
            leaving,
            new_members,
            config_version,
        ))
    }

    /// Sends a ping, for measuring latency. Keep-alive pings are automatic.
    pub fn ping(&self) -> Result<(), ClientError> {
        self.call(call::ping())
    }

    /// Returns the next watch event or state change, or `None` after `timeout` or the end of the
    /// session.
    pub fn next_event(&self, timeout: Duration) -> Option<Event> {
        let event = self.driver.next_event(timeout)?;
        Some(match event {
            Event::Watch(mut watch) => {
                watch.path = self.local(watch.path);
                Event::Watch(watch)
            }
            state => state,
        })
    }

    /// The current session state.
    pub fn state(&self) -> SessionState {
        self.driver.with_session(|session| session.state())
    }

    /// The session id, or 0 before the first connection.
    pub fn session(&self) -> SessionId {
        self.driver.with_session(|session| session.id())
    }

    /// The session password, for [`Options::resume`].
    pub fn password(&self) -> Password {
        self.driver.with_session(|session| session.password())
    }

    /// The negotiated session timeout.
    pub fn session_timeout(&self) -> Duration {
        Duration::from_millis(self.driver.with_session(|session| session.timeout_ms()) as u64)
    }

    /// The last zxid that this client has seen.
    pub fn last_zxid(&self) -> Zxid {
        self.driver.with_session(|session| session.last_zxid())
    }

    /// Drops the connection to simulate a network fault. The client reconnects automatically.
    pub fn drop_connection(&self) {
        self.driver.drop_connection();
    }

    /// Closes the session, which deletes its ephemeral nodes.
    pub fn close(&self) -> Result<(), ClientError> {
        let result = match self.driver.send(call::close_session()) {
            Ok(pending) => pending.wait(),
            Err(ClientError::Closed) => Ok(()),
            Err(e) => Err(e),
        };
        self.stop();
        result
    }

    fn stop(&self) {
        self.driver.abandon();
        let threads = std::mem::take(&mut *self.threads.lock().unwrap_or_else(|p| p.into_inner()));
        for thread in threads {
            // The thread has already printed its panic; closing must not raise another.
            let _ = thread.join();
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.stop();
    }
}
