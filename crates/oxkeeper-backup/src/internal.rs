//! What the `oxkeeper` binary needs for `trial` and `check`. Not API.

pub use crate::backup::credentials::Credentials;
pub use crate::console::{note, printable};
pub use crate::trial::Trial;
pub use crate::trial::measurements::{Ending, Latencies, Measurements};
pub use crate::trial::store::StoreOptions;
pub use crate::usage::{PATHLESS_QUOTA, Usage};

use oxkeeper_config::Configuration;
use std::path::Path;

/// Loads a member's configuration on a host that may have no `myid`.
pub fn load_configuration(
    path: &Path,
    properties: &[(String, String)],
) -> Result<Configuration, String> {
    crate::config::load(path, properties).map_err(|error| error.to_string())
}
