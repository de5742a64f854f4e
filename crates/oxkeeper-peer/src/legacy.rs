//! Adapters for released items.
#![allow(deprecated)]

use crate::auth::PeerAuth;
use crate::dial::QuorumDialer;
use crate::tls::PeerTls;
use oxkeeper_config::{Config, EnsembleConfig, ServerConfig, Tls};
use oxkeeper_tls::{Context, TlsError};
use std::io;

#[doc(hidden)]
#[deprecated(note = "use PeerAddress")]
pub type Place = crate::address::PeerAddress;

impl PeerAuth {
    #[doc(hidden)]
    #[deprecated(note = "use PeerAuth::from_configuration")]
    pub fn new(config: &ServerConfig) -> io::Result<PeerAuth> {
        PeerAuth::from_configuration(&config.into())
    }

    #[doc(hidden)]
    #[deprecated(note = "use PeerAuth::from_configuration")]
    pub fn from_config(config: &Config) -> io::Result<PeerAuth> {
        PeerAuth::new(&config.upgrade()?)
    }
}

impl QuorumDialer {
    #[doc(hidden)]
    #[deprecated(note = "use QuorumDialer::from_configuration")]
    pub fn new(config: &ServerConfig) -> io::Result<QuorumDialer> {
        QuorumDialer::from_configuration(&config.into())
    }

    #[doc(hidden)]
    #[deprecated(note = "use QuorumDialer::from_configuration")]
    pub fn from_config(config: &Config) -> io::Result<QuorumDialer> {
        QuorumDialer::new(&config.upgrade()?)
    }
}

#[doc(hidden)]
#[deprecated(note = "use PeerTls::from_configuration")]
pub fn of_peers(config: &ServerConfig, ensemble: &EnsembleConfig) -> io::Result<Option<PeerTls>> {
    PeerTls::from_configuration(&config.into(), ensemble)
}

#[doc(hidden)]
#[deprecated(note = "use Context::with_crls or with_ocsp")]
pub fn with_revocation(
    config: &ServerConfig,
    tls: &Tls,
    loaded: Result<Context, TlsError>,
) -> Result<Context, TlsError> {
    crate::revocation::with_revocation(&config.into(), tls, loaded)
}
