//! Shared with the other Oxkeeper crates, which pin this one's version. Not API.

pub use crate::client_tls::{of_user as user_tls, probe_contexts};
pub use crate::container::cub::run as run_cub;
pub use crate::container::health::run_with_certificate as run_healthcheck;
pub use crate::error::{TlsSetupError, ZooCfgError};
pub use crate::server_script::next_start::{StartEnvironment, script_files};
