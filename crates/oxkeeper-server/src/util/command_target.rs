//! The configuration file to name in commands that messages advise.

use oxkeeper_storage::recovery::resolve::{ZOO_CFG, quoted_path};
use std::path::Path;
use std::sync::OnceLock;

static TARGET: OnceLock<String> = OnceLock::new();

/// For the binary, which runs one server per process.
#[doc(hidden)]
pub fn set(config: &Path) {
    TARGET.get_or_init(|| quoted_path(config));
}

/// The absolute path of this server's zoo.cfg, quoted for a shell. `ZOO_CFG` if it is embedded or
/// has no such file.
pub(crate) fn command_target() -> &'static str {
    TARGET.get().map_or(ZOO_CFG, String::as_str)
}
