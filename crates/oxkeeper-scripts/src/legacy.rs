//! Adapters for released items that have been replaced.

use crate::four_letter::DEFAULT_TIMEOUT;
use crate::zoo_cfg::ZooCfg;
use std::path::Path;
use std::time::Duration;

#[doc(hidden)]
#[deprecated(note = "use `DEFAULT_TIMEOUT`")]
pub const PATIENCE: Duration = DEFAULT_TIMEOUT;

impl ZooCfg {
    #[doc(hidden)]
    #[deprecated(note = "internal to the scripts; use `oxkeeper_config`")]
    pub fn read(path: &Path) -> Result<ZooCfg, String> {
        ZooCfg::load(path).map_err(|error| error.to_string())
    }
}

pub mod tls {
    use crate::client_tls;
    use crate::environment::Environment;
    use crate::four_letter::Tls;
    use crate::zoo_cfg::ZooCfg;
    use oxkeeper_tls::client::PemFiles;

    #[doc(hidden)]
    #[deprecated(note = "internal to the scripts; use `oxkeeper_tls::client`")]
    pub fn of_user(files: &PemFiles, is_secure: bool) -> Result<Tls, String> {
        client_tls::of_user(files, is_secure).map_err(|error| error.to_string())
    }

    #[doc(hidden)]
    #[deprecated(note = "internal to the scripts; use `oxkeeper_tls::client`")]
    pub fn of_script(environment: &Environment, config: &ZooCfg) -> Result<Tls, String> {
        client_tls::of_script(environment, config).map_err(|error| error.to_string())
    }

    #[doc(hidden)]
    #[deprecated(note = "internal to the scripts; use `oxkeeper_tls::client`")]
    pub fn of_server(environment: &Environment, config: &ZooCfg) -> Result<Tls, String> {
        client_tls::of_server(environment, config).map_err(|error| error.to_string())
    }
}
