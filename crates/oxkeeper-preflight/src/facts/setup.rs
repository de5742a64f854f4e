//! What the next start would be given, and what the server's own code makes of it.

use super::{Fact, Properties};
use oxkeeper_config::jvm::JvmOption;
use oxkeeper_sasl::Mechanism;
use oxkeeper_tls::context::OwnCertificate;
use std::path::PathBuf;

#[derive(Default)]
pub(crate) struct NextStart {
    /// The files that set its variables.
    pub files: Fact<Vec<PathBuf>>,
    /// From all sources. A later option overrides an earlier one.
    pub options: Vec<JvmOption>,
    /// The same without the check's command line.
    pub stored: Properties,
    /// What the scripts' variables held before the files were read.
    pub inherited: Properties,
    /// Variables that other scripts pass to Java, with their properties.
    pub foreign: Vec<(&'static str, Properties)>,
}

/// A later option overrides an earlier one.
pub(crate) fn properties_of(options: &[JvmOption]) -> Properties {
    let pairs = options.iter().filter_map(JvmOption::property);
    pairs
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect()
}

#[derive(Default)]
pub(crate) struct Setup {
    /// What the server would log.
    pub warnings: Vec<String>,
    /// Why it would refuse to start.
    pub error: Option<String>,
    /// A store or JAAS file that this user may not read.
    pub forbidden_file: Option<PathBuf>,
    pub client_tls: Option<Stores>,
    pub peer_tls: Option<Stores>,
    /// For each of this server's addresses: why a peer that dials it would reject its certificate.
    pub name_errors: Vec<Fact<Option<String>>>,
    /// If a JAAS file is set.
    pub sasl: Option<Result<Sasl, String>>,
}

pub(crate) struct Stores {
    /// Of their keys, such as `ssl.quorum.`.
    pub prefix: String,
    pub crl_problems: Vec<String>,
    pub certificate: Option<OwnCertificate>,
    pub has_trust_store: bool,
}

/// The principal that has received a Kerberos ticket, or the error.
pub(crate) type Ticket = Result<String, String>;

pub(crate) struct Sasl {
    pub file: String,
    pub has_byte_order_mark: bool,
    /// The error names the missing section.
    pub clients: Result<ClientLogin, String>,
    pub peers: Option<PeerLogin>,
    pub has_shell_section: bool,
    /// The login modules of the sections in use.
    pub classes: Vec<String>,
    /// The files with secrets that everyone can read.
    pub exposed: Vec<PathBuf>,
}

pub(crate) struct ClientLogin {
    pub mechanism: Mechanism,
    pub ticket: Option<Ticket>,
}

pub(crate) struct PeerLogin {
    pub mechanism: Mechanism,
    /// `None` for DIGEST-MD5.
    pub ticket: Option<Ticket>,
    /// A peer with the same JAAS file would accept this server's password.
    pub knows_own_password: bool,
}
