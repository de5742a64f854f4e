//! Shared with the other Oxkeeper crates, which pin this one's version. Not API.

pub use crate::data_dir::{DataDirError, resolve_data_dir};
pub use crate::file::{AuthFileError, read_digest_credentials};
pub use crate::options::admin::{METRICS_DEFAULT, METRICS_NULL, METRICS_PROMETHEUS};
pub use crate::reader::{BUILT_IN_PROVIDERS, decode};
pub use crate::resolver::{
    address_preference, configure_resolver, configure_tool_resolver, look_up, reverse_name,
};
pub use crate::sources::{Found, Sources};

use crate::jvm::process_variable;
use crate::options::OptionDef;
use crate::properties::{self, Entry};
use crate::{Inputs, MainSource};

/// What a server loads: `main`, its command line's properties and this process's variables.
pub fn server_inputs(main: MainSource, mut properties: Vec<(String, String)>) -> Inputs {
    let variable = |name: &str| process_variable(name).unwrap_or_default();
    if !variable("ZOO_DATADIR_AUTOCREATE_DISABLE").is_empty() {
        properties.push(("zookeeper.datadir.autocreate".into(), "false".into()));
    }

    Inputs {
        main,
        properties,
        server_jvmflags: variable("SERVER_JVMFLAGS"),
        jvmflags: variable("JVMFLAGS"),
    }
}

/// The entries of a properties file with their spaces. `None` if it has a malformed escape.
pub fn untrimmed_entries(text: &str) -> Option<Vec<Entry>> {
    properties::parse_untrimmed(text).ok()
}

pub fn is_oxkeeper_only(row: &OptionDef) -> bool {
    row.is_oxkeeper_only()
}
