//! Service discovery: each instance is a node that holds its address, in Curator's layout.
//!
//! This file registers and queries instances. `instance` is the node format, and `provider` the
//! cached lookup.

mod instance;
mod provider;

pub use instance::{ServiceInstance, ServiceType, UriPart, UriSpec, UriSpecError};
pub use provider::{ServiceProvider, Strategy};

use crate::paths::child;
use crate::persistent::Maintainer;
use crate::{NodeState, NodeStates, PersistentNode};
use instance::Codec;
use oxkeeper_client::{Client, ClientError, CreateMode, ErrorCode, retry};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt;
use std::marker::PhantomData;

/// An error from service discovery.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DiscoveryError {
    /// A request failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The instance could not be serialized, so nothing was written.
    #[error(
        "cannot serialize the service instance: {reason}; its payload must be representable as JSON"
    )]
    Unwritable {
        /// The serializer's error message.
        reason: String,
    },
    /// The node does not hold a readable instance.
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// An update tried to change the name or id.
    #[error(
        "cannot update the registration of {expected} with {got}; register that instance separately"
    )]
    OtherInstance {
        /// The registered name and id.
        expected: String,
        /// The name and id in the update.
        got: String,
    },
}

/// A node whose data is not a service instance with the expected payload type.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{path} is not a readable service instance: {reason}")]
pub struct Unreadable {
    /// The node's path.
    pub path: String,
    /// The parser's error message.
    pub reason: String,
}

/// The result of [`ServiceDiscovery::instances`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Found<T> {
    /// The instances, unsorted.
    pub instances: Vec<ServiceInstance<T>>,
    /// The nodes that could not be parsed.
    pub unreadable: Vec<Unreadable>,
}

/// Registers and finds service instances, stored at `<base>/<service>/<id>` (Curator's
/// `ServiceDiscovery`).
///
/// `T` is the payload: any type that serializes to JSON, or `()` for none. To share payloads with
/// Java, see [`ServiceDiscovery::payload_class`].
///
/// ```no_run
/// use oxkeeper_client::Client;
/// use oxkeeper_recipes::{ServiceDiscovery, ServiceInstance};
/// use serde::{Deserialize, Serialize};
///
/// #[derive(Serialize, Deserialize)]
/// struct Load {
///     weight: u32,
/// }
///
/// # async fn example() -> Result<(), oxkeeper_recipes::DiscoveryError> {
/// let client = Client::connect("127.0.0.1:2181").await?;
/// let discovery = ServiceDiscovery::new(&client, "/services");
/// let web = ServiceInstance {
///     port: Some(8080),
///     payload: Some(Load { weight: 3 }),
///     ..ServiceInstance::new("web")
/// };
/// let registration = discovery.register(web).await?;
/// for web in discovery.instances("web").await?.instances {
///     println!("{:?}:{:?}", web.address, web.port);
/// }
/// registration.unregister().await?;
/// # Ok(())
/// # }
/// ```
pub struct ServiceDiscovery<T> {
    client: Client,
    base: String,
    codec: Codec,
    payload: PhantomData<fn() -> T>,
}

impl<T> Clone for ServiceDiscovery<T> {
    fn clone(&self) -> ServiceDiscovery<T> {
        let client = self.client.clone();
        let base = self.base.clone();
        let codec = self.codec.clone();
        ServiceDiscovery {
            client,
            base,
            codec,
            payload: PhantomData,
        }
    }
}

impl<T> fmt::Debug for ServiceDiscovery<T> {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        write!(f, "ServiceDiscovery({:?}{})", self.client, self.base)
    }
}

impl<T> ServiceDiscovery<T> {
    /// Uses the registry under `base`, which must be the same for all participants.
    pub fn new(client: &Client, base: &str) -> ServiceDiscovery<T> {
        let client = client.clone();
        let base = base.to_string();
        ServiceDiscovery {
            client,
            base,
            codec: Codec::default(),
            payload: PhantomData,
        }
    }

    /// Sets the payload's Java class name, which Curator writes and requires. Strings, booleans and
    /// numbers that fit an `int` or a `double` do not need one.
    pub fn payload_class(mut self, class: &str) -> ServiceDiscovery<T> {
        self.codec.payload_class = Some(class.to_string());
        self
    }

    /// Writes the `enabled` field, as Curator does with its compatibility mode off. Older Curator
    /// versions reject this field.
    pub fn writing_enabled(mut self) -> ServiceDiscovery<T> {
        self.codec.writes_enabled = true;
        self
    }

    /// Returns the names of all services. Fails if the session ends, the request times out or the
    /// server rejects it. Cancel safe.
    pub async fn names(&self) -> Result<Vec<String>, ClientError> {
        self.children(&self.base).await
    }

    async fn children(&self, path: &str) -> Result<Vec<String>, ClientError> {
        match retry(|| self.client.children(path)).await {
            Err(error) if error.is(ErrorCode::NoNode) => Ok(Vec::new()),
            result => result.map(|(names, _)| names),
        }
    }

    fn path(&self, name: &str, id: &str) -> String {
        child(&child(&self.base, name), id)
    }
}

impl<T: DeserializeOwned> ServiceDiscovery<T> {
    /// Reads all instances of a service from the server. For frequent lookups, use
    /// [`ServiceDiscovery::provider`]. Fails like [`ServiceDiscovery::names`]; unreadable nodes are
    /// listed in the result. Cancel safe.
    pub async fn instances(&self, name: &str) -> Result<Found<T>, ClientError> {
        let ids = self.children(&child(&self.base, name)).await?;
        let mut found = Found {
            instances: Vec::new(),
            unreadable: Vec::new(),
        };

        let requests: Vec<_> = ids
            .iter()
            .map(|id| self.client.get(&self.path(name, id)))
            .collect();
        for (id, request) in ids.iter().zip(requests) {
            let response = match request.await {
                Err(ClientError::ConnectionLost { .. }) => {
                    retry(|| self.client.get(&self.path(name, id))).await
                }
                response => response,
            };
            match response {
                Err(error) if error.is(ErrorCode::NoNode) => {}
                response => match self.read(self.path(name, id), &response?.0) {
                    Ok(instance) => found.instances.push(instance),
                    Err(unreadable) => found.unreadable.push(unreadable),
                },
            }
        }

        Ok(found)
    }

    /// Reads the instance whose node is named `id`, or returns `None`. Fails like
    /// [`ServiceDiscovery::names`], or with [`DiscoveryError::Unreadable`]. Cancel safe.
    pub async fn instance(
        &self,
        name: &str,
        id: &str,
    ) -> Result<Option<ServiceInstance<T>>, DiscoveryError> {
        let path = self.path(name, id);
        match retry(|| self.client.get(&path)).await {
            Err(error) if error.is(ErrorCode::NoNode) => Ok(None),
            response => Ok(Some(self.read(path, &response?.0)?)),
        }
    }

    /// Starts a cached provider for a service. Must be called within a tokio runtime.
    pub fn provider(&self, name: &str, strategy: Strategy) -> ServiceProvider<T> {
        ServiceProvider::start(
            &self.client,
            child(&self.base, name),
            self.codec.clone(),
            strategy,
        )
    }

    fn read(&self, path: String, bytes: &[u8]) -> Result<ServiceInstance<T>, Unreadable> {
        self.codec.read(bytes).map_err(|error| Unreadable {
            path,
            reason: error.to_string(),
        })
    }
}

impl<T: Serialize> ServiceDiscovery<T> {
    /// Registers an instance and waits until its node exists. An existing node with the same id is
    /// deleted first, so that watchers are notified. Fails like [`PersistentNode::created`], or if
    /// the payload cannot be serialized. If cancelled, a dynamic instance is unregistered.
    pub async fn register(
        &self,
        instance: ServiceInstance<T>,
    ) -> Result<Registration<T>, DiscoveryError> {
        let data = self.write(&instance)?;
        let path = self.path(&instance.name, &instance.id);
        let mode = match instance.service_type {
            ServiceType::Dynamic => CreateMode::Ephemeral,
            ServiceType::DynamicSequential => CreateMode::EphemeralSequential,
            ServiceType::Static | ServiceType::Permanent => CreateMode::Persistent,
        };

        if !mode.is_sequential() {
            self.delete(&path).await?;
        }

        let mut maintainer = Maintainer::new(&self.client, &path, mode.into()).with_unique_name();
        if !mode.is_ephemeral() {
            maintainer = maintainer.without_deletion();
        }
        let node = PersistentNode::begin(maintainer, &data);

        let registration = Registration {
            discovery: self.clone(),
            instance,
            node,
        };
        registration.node.created().await?;
        Ok(registration)
    }

    async fn delete(&self, path: &str) -> Result<(), ClientError> {
        match retry(|| self.client.delete(path, -1)).await {
            Err(error) if error.is(ErrorCode::NoNode) => Ok(()),
            result => result,
        }
    }

    fn write(&self, instance: &ServiceInstance<T>) -> Result<Vec<u8>, DiscoveryError> {
        self.codec
            .write(instance)
            .map_err(|error| DiscoveryError::Unwritable {
                reason: error.to_string(),
            })
    }
}

/// A registered instance. Like a [`PersistentNode`], its node is recreated if it is deleted.
///
/// Dropping it unregisters a dynamic instance in the background. Static and permanent instances
/// stay registered.
///
/// ```no_run
/// # use oxkeeper_recipes::{DiscoveryError, Registration};
/// # async fn example(mut registration: Registration<String>) -> Result<(), DiscoveryError> {
/// let busy = oxkeeper_recipes::ServiceInstance {
///     payload: Some("busy".to_string()),
///     ..registration.instance().clone()
/// };
/// registration.update(busy).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
pub struct Registration<T> {
    discovery: ServiceDiscovery<T>,
    instance: ServiceInstance<T>,
    node: PersistentNode,
}

impl<T: Serialize> Registration<T> {
    /// The registered instance.
    pub fn instance(&self) -> &ServiceInstance<T> {
        &self.instance
    }

    /// The node's path, including any sequence number.
    pub fn path(&self) -> Option<String> {
        self.node.path()
    }

    /// The node's current state.
    pub fn state(&self) -> NodeState {
        self.node.state()
    }

    /// Returns the node's state changes, starting with the current state.
    pub fn states(&self) -> NodeStates {
        self.node.states()
    }

    /// Updates the instance; its name and id must not change. If cancelled, the update is still
    /// written, but [`Registration::instance`] keeps the old value.
    pub async fn update(&mut self, instance: ServiceInstance<T>) -> Result<(), DiscoveryError> {
        let expected = format!("{}/{}", self.instance.name, self.instance.id);
        let got = format!("{}/{}", instance.name, instance.id);
        if expected != got {
            return Err(DiscoveryError::OtherInstance { expected, got });
        }

        self.node.set_data(self.discovery.write(&instance)?).await?;
        self.instance = instance;
        Ok(())
    }

    /// Unregisters the instance. If the session has ended, this succeeds only for a dynamic
    /// instance. If cancelled, a dynamic instance is still removed.
    pub async fn unregister(self) -> Result<(), ClientError> {
        let path = self.node.path();
        self.node.close().await?;
        match path {
            Some(path) if !self.instance.service_type.is_dynamic() => {
                self.discovery.delete(&path).await
            }
            _ => Ok(()),
        }
    }
}
