//! The SASL exchange between servers, over a blocking stream whose timeouts the caller sets.
//!
//! Each message is a `QuorumAuthPacket`: a magic number, a status and a token. Neither side reads
//! past its last packet.

use crate::{Acceptor, Initiator, ServerStep, TOKEN_BYTES_MAX};
use std::io::{self, ErrorKind, Read, Write};

/// Starts every packet. No other message that can take its place starts with the same byte.
pub const MAGIC: [u8; 8] = 0xa0db_cafe_cafe_1234_u64.wrapping_neg().to_be_bytes();

const IN_PROGRESS: i32 = 0;
const SUCCESS: i32 = 1;
const ERROR: i32 = -1;

/// ZooKeeper sends at most five challenges before its verdict.
const ROUNDS_MAX: usize = 6;

/// Replaces `_HOST` in the value of `quorum.auth.kerberos.servicePrincipal`.
pub fn service_principal(pattern: &str, host: &str) -> String {
    match pattern.split_once("/_HOST") {
        Some((service, realm)) if realm.is_empty() || realm.starts_with('@') => {
            format!("{service}/{}{realm}", host.to_lowercase())
        }
        _ => pattern.to_owned(),
    }
}

/// The connecting side. Succeeds only if the server has proved its identity too. May block on the
/// KDC.
pub fn initiate(
    stream: &mut (impl Read + Write),
    initiator: &Initiator,
    server_principal: &str,
) -> io::Result<()> {
    let mut exchange = initiator.start(server_principal);
    let mut response = Some(exchange.initial()?);

    for _ in 0..ROUNDS_MAX {
        send(stream, IN_PROGRESS, response.as_deref())?;
        match receive(stream)? {
            (IN_PROGRESS, challenge) if !exchange.is_complete() => {
                response = exchange.step(&challenge)?
            }
            (SUCCESS, proof) => {
                let is_proved = exchange.is_complete()
                    || (exchange.step(&proof)?.is_none() && exchange.is_complete());
                return if is_proved {
                    Ok(())
                } else {
                    Err(denied("the server did not prove its identity"))
                };
            }
            _ => {
                return Err(denied(
                    "the server rejected our credentials; its log has the reason",
                ));
            }
        }
    }

    Err(denied("too many rounds"))
}

/// The accepting side. Returns the peer's user name or principal, once `authorize` has approved it.
pub fn accept(
    stream: &mut (impl Read + Write),
    acceptor: &Acceptor,
    authorize: impl Fn(&str) -> io::Result<()>,
) -> io::Result<String> {
    let mut exchange = acceptor.start();
    let mut run = || {
        for _ in 0..ROUNDS_MAX {
            match exchange.step(&receive(stream)?.1)? {
                ServerStep::Challenge(token) => send(stream, IN_PROGRESS, Some(&token))?,
                ServerStep::Done { token, identity } => {
                    authorize(&identity)?;
                    return send(stream, SUCCESS, token.as_deref()).map(|()| identity);
                }
            }
        }
        Err(denied("too many rounds"))
    };

    // The peer may be gone, and the first error is the one to report.
    run().inspect_err(|_| drop(send(stream, ERROR, Some(&[]))))
}

fn send(stream: &mut impl Write, status: i32, token: Option<&[u8]>) -> io::Result<()> {
    let length = token.map_or(-1, |token| token.len() as i32);
    stream.write_all(
        &[
            &MAGIC[..],
            &status.to_be_bytes(),
            &length.to_be_bytes(),
            token.unwrap_or_default(),
        ]
        .concat(),
    )?;
    stream.flush()
}

/// A null token is returned as an empty one.
fn receive(stream: &mut impl Read) -> io::Result<(i32, Vec<u8>)> {
    let mut fill = |bytes: &mut [u8]| {
        stream
            .read_exact(bytes)
            .map_err(|error| match error.kind() {
                ErrorKind::UnexpectedEof => {
                    io::Error::new(error.kind(), "the peer closed the connection")
                }
                _ => error,
            })
    };

    let mut magic = [0; 8];
    let mut header = [[0; 4]; 2];
    fill(&mut magic)?;
    if magic != MAGIC {
        return Err(denied(
            "the peer sent no SASL packet; set quorum.auth.enableSasl=true on every server first",
        ));
    }

    fill(header.as_flattened_mut())?;
    let [status, length] = header.map(i32::from_be_bytes);
    if !(-1..=TOKEN_BYTES_MAX as i32).contains(&length) {
        return Err(denied(&format!(
            "invalid token length {length}; the limit is {TOKEN_BYTES_MAX} bytes"
        )));
    }

    let mut token = vec![0; length.max(0) as usize];
    fill(&mut token).map(|()| (status, token))
}

fn denied(reason: &str) -> io::Error {
    io::Error::new(ErrorKind::PermissionDenied, reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Jaas, Properties, Service};
    use proptest::prelude::*;

    /// Plays back its input and records the output.
    struct Script(io::Cursor<Vec<u8>>, Vec<u8>);

    impl Read for Script {
        fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
            self.0.read(into)
        }
    }

    impl Write for Script {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.1.write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    fn script(packets: &[(i32, Vec<u8>)]) -> Script {
        let mut input = Vec::new();
        packets
            .iter()
            .for_each(|(status, token)| send(&mut input, *status, Some(token)).unwrap());
        Script(io::Cursor::new(input), Vec::new())
    }

    fn acceptor() -> Acceptor {
        let text =
            "S { org.apache.zookeeper.server.auth.DigestLoginModule required user_a=\"b\"; };";
        let jaas = Jaas::parse("test", text, &Properties::new()).unwrap();
        Acceptor::from_section(jaas.require("S").unwrap(), Service::Quorum).unwrap()
    }

    fn log_in(packets: &[(i32, Vec<u8>)]) -> io::Result<()> {
        initiate(
            &mut script(packets),
            &Initiator::digest("a", "b", Service::Quorum),
            "",
        )
    }

    #[test]
    fn a_server_cannot_claim_success_without_the_password() {
        let Ok(ServerStep::Challenge(challenge)) = acceptor().start().step(b"") else {
            panic!("no challenge")
        };
        for proof in [
            Vec::new(),
            challenge.clone(),
            format!("rspauth={:032}", 0).into_bytes(),
        ] {
            assert!(log_in(&[(SUCCESS, proof.clone())]).is_err());
            assert!(log_in(&[(IN_PROGRESS, challenge.clone()), (SUCCESS, proof)]).is_err());
        }
    }

    #[test]
    fn only_a_whole_host_placeholder_is_replaced() {
        let principals = ["zk/_HOST", "zk/_HOST@R", "zk/_HOSTS", "zk/other"]
            .map(|text| service_principal(text, "Zk1"));
        assert_eq!(principals, ["zk/zk1", "zk/zk1@R", "zk/_HOSTS", "zk/other"]);
    }

    proptest! {
        #[test]
        fn arbitrary_packets_end_in_an_error(
            packets in prop::collection::vec(
                (-2..3, prop::collection::vec(any::<u8>(), 0..4)),
                0..9,
            ),
            cut in 0..200_usize,
        ) {
            prop_assert!(log_in(&packets).is_err());
            let mut stream = script(&packets);
            stream.0.get_mut().truncate(cut);
            prop_assert!(accept(&mut stream, &acceptor(), |_| Ok(())).is_err());
            let error_packet = b"\x5f\x24\x35\x01\x35\x01\xed\xcc\xff\xff\xff\xff\0\0\0\0";
            prop_assert!(stream.1.ends_with(error_packet));
        }
    }
}
