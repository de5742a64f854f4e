//! What the variables request, independent of the image.

use super::bitnami_auth::Auth;
use std::path::PathBuf;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Plan {
    /// Directory of `zoo.cfg`.
    pub conf_dir: PathBuf,
    /// Directory of `myid`.
    pub data_dir: PathBuf,
    /// The data, transaction log and server log directories. They are created if missing, and given
    /// to the server's user.
    pub directories: Vec<PathBuf>,
    pub log_dir: PathBuf,
    /// The text of `zoo.cfg`, written only if the file is missing.
    pub zoo_cfg: String,
    /// Lines that `zoo.cfg` gets even if it was there before.
    pub always: Vec<(&'static str, String)>,
    pub auth: Auth,
    /// The text of `myid`, written only if the file is missing.
    pub my_id: String,
    /// An id is written only into a directory that is empty.
    pub only_into_empty: bool,
    /// Variables for the command that follows.
    pub exports: Vec<(&'static str, String)>,
    /// Notes for the operator.
    pub notes: Vec<String>,
}
