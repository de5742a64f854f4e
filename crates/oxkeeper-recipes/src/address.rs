//! The default data of a recipe's node: this host's IP address, as in Curator
//! (`CuratorFrameworkFactory.defaultData`). Operators read it to find a lock's holder.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// Documentation addresses (RFC 5737, RFC 3849), which select the default route. Nothing is sent to
/// them.
const REMOTE_ADDRESSES: [SocketAddr; 2] = [
    SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 9),
    SocketAddr::new(
        std::net::IpAddr::V6(Ipv6Addr::new(0x2001, 0xdb8, 0, 0, 0, 0, 0, 1)),
        9,
    ),
];

/// The source address of the default route, or empty if the host has only loopback. It uses an
/// unused socket instead of a name lookup, which could be slow.
pub(crate) fn local() -> Vec<u8> {
    let source_for = |remote: &SocketAddr| {
        let any: SocketAddr = if remote.is_ipv4() {
            (Ipv4Addr::UNSPECIFIED, 0).into()
        } else {
            (Ipv6Addr::UNSPECIFIED, 0).into()
        };
        let socket = UdpSocket::bind(any).ok()?;
        socket.connect(remote).ok()?;
        socket.local_addr().ok()
    };

    REMOTE_ADDRESSES
        .iter()
        .find_map(source_for)
        .map_or(Vec::new(), |address| address.ip().to_string().into_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::IpAddr;

    #[test]
    fn default_data_is_an_address_or_empty() {
        let text = String::from_utf8(local()).unwrap();
        assert!(
            text.is_empty()
                || text
                    .parse::<IpAddr>()
                    .is_ok_and(|address| !address.is_unspecified()),
            "{text}"
        );
    }
}
