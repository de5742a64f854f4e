//! Finds a server's client port: in zoo.cfg, in its own `server.N` line there or in the dynamic
//! file, and last the TLS port. The order and the notes are those of ZooKeeper's
//! `zkServer.sh status`.

use crate::error::ZooCfgError;
use crate::zoo_cfg::ZooCfg;
use oxkeeper_config::read_text;
use std::io;
use std::path::{Path, PathBuf};

/// The client port cannot be determined.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PortError {
    #[error(transparent)]
    Config(#[from] ZooCfgError),

    #[error("{config}: there is no client port; {notes}")]
    NotConfigured { config: PathBuf, notes: String },

    #[error("{path}: cannot read the server's ID: {error}")]
    ReadMyId { path: PathBuf, error: io::Error },
}

/// A server's client address.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ClientPort {
    pub host: String,
    pub port: u16,
    /// The port expects TLS.
    pub is_secure: bool,
}

/// The result, and the lines that `status` prints during the search.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Search {
    pub notes: Vec<&'static str>,
    pub found: Option<ClientPort>,
}

const NO_MYID: &str =
    "myid could not be determined, will not able to locate clientPort in the server configs.";

const TO_DYNAMIC: &str =
    "Client port not found in static config file. Looking in dynamic config file.";

const NOT_IN_SERVERS: &str = "Client port not found in the server configs";
const TO_SECURE: &str = "Client port not found. Looking for secureClientPort in the static config.";

const NO_CLIENT_PORT: &str =
    "Unable to find either secure or unsecure client port in any configs. Terminating.";

/// Searches this configuration file. As in ZooKeeper, an unreadable one has no port.
pub fn find(config: &Path) -> Search {
    search(config, &mut None)
}

/// The port, or why there is none.
pub(crate) fn require(config: &Path) -> Result<ClientPort, PortError> {
    let mut unreadable = None;
    let Search { notes, found } = search(config, &mut unreadable);

    let not_configured = || PortError::NotConfigured {
        config: config.to_owned(),
        notes: notes.join(" "),
    };
    found.ok_or_else(|| unreadable.unwrap_or_else(not_configured))
}

/// Stores the error in `unreadable` if a file cannot be read.
pub(crate) fn search(config: &Path, unreadable: &mut Option<PortError>) -> Search {
    let file = read_or_empty(config, unreadable);
    let mut search = Search::default();

    let host = file.value("clientPortAddress").unwrap_or("localhost");
    if let Some(port) = file.value("clientPort").and_then(|port| port.parse().ok()) {
        search.found = Some(ClientPort {
            host: host.to_owned(),
            port,
            is_secure: false,
        });
        return search;
    }

    search.found = of_server_line(&file, host, &mut search.notes, unreadable);
    if search.found.is_none() {
        search.notes.push(TO_SECURE);
        let host = file
            .value("secureClientPortAddress")
            .unwrap_or("localhost")
            .to_owned();
        let port = file
            .value("secureClientPort")
            .and_then(|port| port.parse().ok());
        search.found = port.map(|port| ClientPort {
            host,
            port,
            is_secure: true,
        });
        if search.found.is_none() {
            search.notes.push(NO_CLIENT_PORT);
        }
    }

    search
}

fn read_or_empty(path: &Path, unreadable: &mut Option<PortError>) -> ZooCfg {
    ZooCfg::load(path).unwrap_or_else(|error| {
        *unreadable = Some(error.into());
        ZooCfg::default()
    })
}

/// The part after the semicolon of `server.N=host:port:port;[host:]port`, where N is the server's
/// own id.
fn of_server_line(
    file: &ZooCfg,
    host: &str,
    notes: &mut Vec<&'static str>,
    unreadable: &mut Option<PortError>,
) -> Option<ClientPort> {
    let data = file.value("dataDir").unwrap_or_default();
    let myid = Path::new(data).join("myid");
    let text = read_text(&myid)
        .map(Option::unwrap_or_default)
        .unwrap_or_else(|error| {
            *unreadable = Some(PortError::ReadMyId {
                path: myid.clone(),
                error,
            });
            String::new()
        });
    let Some(id) = text
        .lines()
        .next()
        .and_then(|line| line.trim().parse::<i64>().ok())
    else {
        notes.push(NO_MYID);
        return None;
    };

    let key = format!("server.{id}");
    let listen = |file: &ZooCfg| Some(file.value(&key)?.rsplit_once(';')?.1.trim().to_owned());
    let listen = listen(file).or_else(|| {
        notes.push(TO_DYNAMIC);
        listen(&read_or_empty(
            Path::new(file.value("dynamicConfigFile")?),
            unreadable,
        ))
    });

    let found = listen.and_then(|listen| {
        let (host, port) = listen.rsplit_once(':').unwrap_or((host, &listen));
        let host = host
            .trim_start_matches('[')
            .trim_end_matches(']')
            .to_owned();
        Some(ClientPort {
            host,
            port: port.parse().ok()?,
            is_secure: false,
        })
    });
    if found.is_none() {
        notes.push(NOT_IN_SERVERS);
    }

    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_port_as_zookeeper_does() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path();
        std::fs::create_dir_all(dir.join("data")).unwrap();
        let config = dir.join("zoo.cfg");
        let dynamic = dir.join("zoo.cfg.dynamic");
        let data = dir.join("data");
        let search = |text: &str| {
            std::fs::write(&config, format!("dataDir={}\n{text}", data.display())).unwrap();
            let Search { notes, found } = find(&config);
            (
                found.map(
                    |ClientPort {
                         host,
                         port,
                         is_secure,
                     }| (host, port, is_secure),
                ),
                notes,
            )
        };
        let at = |host: &str, port, is_secure| Some((host.to_owned(), port, is_secure));

        assert_eq!(
            search(" clientPort = 2181\n"),
            (at("localhost", 2181, false), vec![])
        );
        assert_eq!(
            search("clientPortAddress=::1\nclientPort=2182"),
            (at("::1", 2182, false), vec![])
        );
        assert_eq!(
            search("secureClientPort=2281"),
            (at("localhost", 2281, true), vec![NO_MYID, TO_SECURE])
        );
        assert_eq!(search(""), (None, vec![NO_MYID, TO_SECURE, NO_CLIENT_PORT]));

        std::fs::write(data.join("myid"), "2\n").unwrap();
        let server =
            |listen: &str| format!("server.1=a:1:2;9\nserver.2=b:2888:3888:participant;{listen}\n");
        assert_eq!(
            search(&server("2183")),
            (at("localhost", 2183, false), vec![])
        );
        assert_eq!(
            search(&server("10.0.0.1:2183")),
            (at("10.0.0.1", 2183, false), vec![])
        );
        assert_eq!(
            search(&server("[127::1]:2183")),
            (at("127::1", 2183, false), vec![])
        );
        std::fs::write(&dynamic, server("0.0.0.0:2184")).unwrap();
        let static_part = format!("dynamicConfigFile={}\n", dynamic.display());
        assert_eq!(
            search(&static_part),
            (at("0.0.0.0", 2184, false), vec![TO_DYNAMIC])
        );
        assert_eq!(
            search("secureClientPort=2281\nsecureClientPortAddress=h\nserver.2=b:1:2"),
            (
                at("h", 2281, true),
                vec![TO_DYNAMIC, NOT_IN_SERVERS, TO_SECURE]
            )
        );
    }
}
