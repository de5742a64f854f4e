//! A short authenticated session with the local server.

use crate::environment::Environment;
use crate::error::{TlsSetupError, ZooCfgError};
use crate::zoo_cfg::ZooCfg;
use crate::{client_port, client_tls};
use oxkeeper_client::blocking::{Client, Options};
use oxkeeper_client::tls::Tls;
use oxkeeper_client::{ClientError, Login};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

/// The session could not be opened, or a request failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SessionError {
    #[error(transparent)]
    Port(#[from] client_port::PortError),

    #[error(transparent)]
    Config(#[from] ZooCfgError),

    #[error(transparent)]
    Tls(#[from] TlsSetupError),

    #[error(transparent)]
    Client(#[from] ClientError),
}

/// Logs in to the server that `config` describes, runs `work` and closes the session.
pub(crate) fn run(
    environment: &Environment,
    config: &Path,
    login: Login,
    timeout: Duration,
    work: impl FnOnce(&Client) -> Result<(), ClientError>,
) -> Result<(), SessionError> {
    let port = client_port::require(config)?;

    // The client adds the timeout to an `Instant`, which must not overflow.
    let timeout = timeout.min(Duration::from_secs(u32::MAX.into()));
    let mut options = Options {
        connect_timeout: timeout,
        call_timeout: timeout,
        ..Options::default()
    };
    if port.is_secure
        && let Some(context) = client_tls::of_script(environment, &ZooCfg::load(config)?)?
    {
        options.connector = Arc::new(Tls::with_config(context.client(None)));
    }

    let host = port.host.trim_matches(['[', ']']);
    let address = if host.contains(':') {
        format!("[{host}]:{}", port.port)
    } else {
        format!("{host}:{}", port.port)
    };

    Client::connect_with_login(&address, options, login)
        .and_then(|client| work(&client).and(client.close()))
        .map_err(SessionError::Client)
}
