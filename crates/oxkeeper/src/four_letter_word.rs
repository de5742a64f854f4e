//! The arguments of `oxkeeper 4lw`.

use clap::Args;
use oxkeeper_scripts::four_letter;
use oxkeeper_scripts::internal::user_tls;
use oxkeeper_tls::client::PemFiles;
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

#[derive(Args)]
#[command(
    override_usage = "oxkeeper 4lw [OPTIONS] <HOST:PORT> <WORD> [SECURE]\n       \
                      oxkeeper 4lw [OPTIONS] <HOST> <PORT> <WORD> [SECURE]",
    after_help = "SECURE is true or false: use TLS with the stores set in CLIENT_JVMFLAGS.\n\n\
                  Example:\n  oxkeeper 4lw localhost:2181 srvr"
)]
pub(crate) struct FourLetterWord {
    /// The server's client port; write IPv6 as `[::1]:2181`
    #[arg(value_name = "HOST:PORT")]
    address: String,
    /// A word enabled in 4lw.commands.whitelist
    #[arg(value_name = "WORD", required = true)]
    words: Vec<String>,
    /// Use TLS and trust the CAs in this PEM file
    #[arg(long, value_name = "FILE")]
    tls_ca: Option<PathBuf>,
    /// Client certificate (PEM)
    #[arg(long, value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// Private key, if it is not in the certificate file
    #[arg(long, value_name = "FILE")]
    tls_key: Option<PathBuf>,
}

impl FourLetterWord {
    pub(crate) fn run(self) -> ExitCode {
        let Some((host, port, word, is_secure)) = parse(&self.address, &self.words) else {
            eprintln!(
                "expected HOST:PORT WORD [true|false], as in: oxkeeper 4lw localhost:2181 srvr"
            );
            return ExitCode::from(2);
        };

        let files = PemFiles {
            issuers: self.tls_ca,
            certificate: self.tls_cert,
            key: self.tls_key,
        };
        match user_tls(&files, is_secure) {
            Ok(tls) => four_letter::print(host, port, &tls, word),
            Err(error) => {
                eprintln!("{error}");
                ExitCode::FAILURE
            }
        }
    }
}

/// Host, port, word and SECURE. A separate port is the form of ZooKeeper's `FourLetterWordMain`.
fn parse<'a>(address: &'a str, words: &'a [String]) -> Option<(&'a str, u16, &'a str, bool)> {
    let (host, port, rest) = match words.first()?.parse() {
        Ok(port) => (address, port, &words[1..]),
        Err(_) => {
            let (host, port) = address.rsplit_once(':')?;
            (host, port.parse().ok()?, words)
        }
    };

    let host = host.trim_matches(['[', ']']);
    match rest {
        [word] => Some((host, port, word, false)),
        [word, secure] => Some((host, port, word, secure.parse().ok()?)),
        _ => None,
    }
}

/// Uses TLS if CLIENT_JVMFLAGS has `zookeeper.client.secure=true`.
pub(crate) fn query(host: &str, port: u16, word: &str) -> io::Result<String> {
    let tls = user_tls(&PemFiles::default(), false).map_err(io::Error::other)?;
    four_letter::ask(host, port, &tls, word, four_letter::DEFAULT_TIMEOUT)
}

#[cfg(test)]
mod tests {
    #[test]
    fn both_address_forms_are_accepted() {
        for (line, expected) in [
            ("zk:1 ruok", Some(("zk", 1, "ruok", false))),
            ("[::1]:2 srvr true", Some(("::1", 2, "srvr", true))),
            ("::1 3 mntr false", Some(("::1", 3, "mntr", false))),
            ("zk ruok", None),
            ("zk 1", None),
            ("zk:70000 ruok", None),
            ("zk:1 ruok yes", None),
        ] {
            let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
            assert_eq!(super::parse(&words[0], &words[1..]), expected, "{line}");
        }
    }
}
