//! What an image's variables ask for, whichever image they are of. Must not know the name of a variable.

use super::bitnami_auth::Auth;
use std::path::PathBuf;

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Plan {
    /// Directory of `zoo.cfg`.
    pub conf_dir: PathBuf,
    /// Directory of `myid`.
    pub data_dir: PathBuf,
    /// They are made if they are missing, and belong to the server's user: the data's, the log's, and that of logs for people.
    pub directories: Vec<PathBuf>,
    pub log_dir: PathBuf,
    /// The text of `zoo.cfg`, which is written only where there is none.
    pub zoo_cfg: String,
    /// Lines that `zoo.cfg` gets even if it was there before.
    pub always: Vec<(&'static str, String)>,
    pub auth: Auth,
    /// The text of `myid`, which is written only where there is none.
    pub my_id: String,
    /// An id is written only into a directory that is empty.
    pub only_into_empty: bool,
    /// Variables for the command that follows.
    pub exports: Vec<(&'static str, String)>,
    /// What whoever starts the container should know.
    pub notes: Vec<String>,
}
