//! Server discovery through SRV records (RFC 2782). The resolver is pluggable, and queries DNS by
//! default.

use std::future::Future;
use std::io;
use std::pin::Pin;

/// A DNS SRV record.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SrvRecord {
    /// A host name or IP address.
    pub host: String,
    /// The client port. Records with port 0 are ignored.
    pub port: u16,
    /// Servers with lower numbers are tried first.
    pub priority: u16,
}

/// The future returned by [`SrvLookup::lookup`].
pub type LookingUp<'a> = Pin<Box<dyn Future<Output = io::Result<Vec<SrvRecord>>> + Send + 'a>>;

/// Resolves `dns-srv://NAME`. Called at startup and whenever no known server is reachable. The
/// client enforces a timeout by dropping the future.
///
/// ```
/// use oxkeeper_client::{LookingUp, SrvLookup, SrvRecord};
///
/// /// A custom service registry.
/// struct Registry;
/// impl SrvLookup for Registry {
///     fn lookup<'a>(&'a self, name: &'a str) -> LookingUp<'a> {
///         let record = SrvRecord { host: format!("zk1.{name}"), port: 2181, priority: 0 };
///         Box::pin(async move { Ok(vec![record]) })
///     }
/// }
/// let builder = oxkeeper_client::Client::builder().srv_lookup(Registry);
/// # drop(builder);
/// ```
pub trait SrvLookup: Send + Sync + 'static {
    /// Returns the SRV records of `name`. The client treats an empty list as a failed lookup.
    fn lookup<'a>(&'a self, name: &'a str) -> LookingUp<'a>;
}

/// Looks up SRV records in DNS, by default through the system's name servers. Requires the default
/// feature `dns-srv`.
///
/// ```
/// use oxkeeper_client::{Client, Dns};
/// let builder = Client::builder().srv_lookup(Dns::at("10.0.0.2:53".parse().unwrap()));
/// # drop(builder);
/// ```
#[derive(Clone, Copy, Debug, Default)]
pub struct Dns {
    /// `None` uses the system's name servers.
    #[cfg_attr(
        not(feature = "dns-srv"),
        expect(dead_code, reason = "only the DNS resolver reads it")
    )]
    server: Option<std::net::SocketAddr>,
}

impl Dns {
    /// Uses the given name server.
    pub fn at(server: std::net::SocketAddr) -> Dns {
        Dns {
            server: Some(server),
        }
    }
}

#[cfg(not(feature = "dns-srv"))]
impl SrvLookup for Dns {
    fn lookup<'a>(&'a self, name: &'a str) -> LookingUp<'a> {
        let message = format!(
            "cannot look up {name}: enable the dns-srv feature of oxkeeper-client, or supply a \
             SrvLookup"
        );
        Box::pin(async { Err(io::Error::new(io::ErrorKind::Unsupported, message)) })
    }
}

#[cfg(feature = "dns-srv")]
impl SrvLookup for Dns {
    fn lookup<'a>(&'a self, name: &'a str) -> LookingUp<'a> {
        use hickory_resolver::TokioResolver;
        use hickory_resolver::config::{ConnectionConfig, NameServerConfig, ResolverConfig};
        use hickory_resolver::net::runtime::TokioRuntimeProvider;
        use hickory_resolver::proto::rr::RData;

        Box::pin(async move {
            let builder = match self.server {
                None => TokioResolver::builder_tokio().map_err(io::Error::other)?,
                Some(server) => {
                    let mut connections = [ConnectionConfig::udp(), ConnectionConfig::tcp()];
                    connections
                        .iter_mut()
                        .for_each(|connection| connection.port = server.port());
                    let server = NameServerConfig::new(server.ip(), true, connections.into());
                    let config = ResolverConfig::from_parts(None, Vec::new(), vec![server]);
                    TokioResolver::builder_with_config(config, TokioRuntimeProvider::default())
                }
            };

            let found = builder
                .build()
                .map_err(io::Error::other)?
                .srv_lookup(name)
                .await
                .map_err(io::Error::other)?;

            let to_srv = |data: &RData| match data {
                RData::SRV(srv) => Some(SrvRecord {
                    // Some resolvers reject the trailing dot of a fully qualified name.
                    host: srv.target.to_utf8().trim_end_matches('.').to_string(),
                    port: srv.port,
                    priority: srv.priority,
                }),
                _ => None,
            };
            Ok(found
                .answers()
                .iter()
                .filter_map(|record| to_srv(&record.data))
                .collect())
        })
    }
}
