//! Properties of the JVM itself that decide which addresses and times ZooKeeper uses.

use crate::reader::Reader;
use crate::report::ConfigError;
use std::path::PathBuf;

/// They apply to a whole process, so an embedded server ignores them.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Platform {
    /// `java.net.preferIPv4Stack` and `java.net.preferIPv6Addresses`
    pub addresses: AddressPreference,
    /// `jdk.net.hosts.file`
    pub hosts_file: Option<PathBuf>,
    /// `user.timezone`
    pub time_zone: Option<String>,
}

/// Which addresses of a host name are used, and in which order.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub enum AddressPreference {
    #[default]
    Ipv4First,
    Ipv6First,
    /// The resolver's order.
    System,
    Ipv4Only,
}

impl Platform {
    pub(crate) fn read(r: &mut Reader) -> Result<Platform, ConfigError> {
        let is_ipv4_only = r.flag("java.net.preferIPv4Stack")?;
        let addresses = match r.choice("java.net.preferIPv6Addresses")? {
            _ if is_ipv4_only => AddressPreference::Ipv4Only,
            "true" => AddressPreference::Ipv6First,
            "system" => AddressPreference::System,
            _ => AddressPreference::Ipv4First,
        };

        Ok(Platform {
            addresses,
            hosts_file: r.path("jdk.net.hosts.file"),
            time_zone: r.text_opt("user.timezone").filter(|id| !id.is_empty()),
        })
    }
}
