//! A private network for an ensemble on one machine. Each member has a namespace with one link to
//! its peers and one to its clients, so that either can be cut. Needs root and `ip`.

use super::{EnsembleError, cleanup};
use std::net::Ipv4Addr;
use std::process::Command;

/// One bridge for peers, one for clients, and each member's two links. Dropping it removes them.
#[derive(Debug)]
pub struct Network {
    members: usize,
    /// Third byte of the peers' addresses; the clients' is one more.
    subnet: u8,
}

fn ip(words: &str) -> Result<(), EnsembleError> {
    run("ip", words)
}

fn run(program: &str, words: &str) -> Result<(), EnsembleError> {
    let output = Command::new(program)
        .args(words.split_whitespace())
        .output()
        .map_err(|e| EnsembleError::Wrong(format!("{program}: {e}")))?;
    if output.status.success() {
        return Ok(());
    }
    Err(EnsembleError::Wrong(format!(
        "{program} {words}: {}",
        String::from_utf8_lossy(&output.stderr).trim()
    )))
}

impl Network {
    /// Why network namespaces are unavailable here, if they are.
    pub fn missing() -> Option<EnsembleError> {
        Network::set_up(1).err()
    }

    pub fn set_up(members: usize) -> Result<Network, EnsembleError> {
        // Concurrent test processes should get different subnets.
        let subnet = (std::process::id() % 120) as u8 * 2;
        let network = Network { members, subnet };

        for (bridge, third) in [
            (network.bridge('p'), subnet),
            (network.bridge('c'), subnet + 1),
        ] {
            ip(&format!("link add {bridge} type bridge"))?;
            cleanup::add_command(&["ip", "link", "del", &bridge]);
            ip(&format!("link set {bridge} up"))?;
            ip(&format!("addr add 10.213.{third}.254/24 dev {bridge}"))?;
        }

        for n in 0..members {
            network.add_namespace(n)?;
        }
        Ok(network)
    }

    fn add_namespace(&self, n: usize) -> Result<(), EnsembleError> {
        let namespace = self.namespace(n);
        ip(&format!("netns add {namespace}"))?;
        cleanup::add_command(&["ip", "netns", "del", &namespace]);
        ip(&format!("-n {namespace} link set lo up"))?;

        for (side, address) in [('p', self.peer_ip(n)), ('c', self.client_ip(n))] {
            let outside = self.link(side, n);
            let inside = format!("oxk{side}");
            ip(&format!(
                "link add {outside} type veth peer name {inside} netns {namespace}"
            ))?;
            cleanup::add_command(&["ip", "link", "del", &outside]);
            ip(&format!("link set {outside} master {}", self.bridge(side)))?;
            ip(&format!("link set {outside} up"))?;
            ip(&format!(
                "-n {namespace} addr add {address}/24 dev {inside}"
            ))?;
            ip(&format!("-n {namespace} link set {inside} up"))?;
        }

        Ok(())
    }

    fn bridge(&self, side: char) -> String {
        format!("oxkb{side}{}", std::process::id())
    }

    fn link(&self, side: char, n: usize) -> String {
        format!("ox{side}{n}-{}", std::process::id())
    }

    pub fn namespace(&self, n: usize) -> String {
        format!("oxkeeper-{}-{n}", std::process::id())
    }

    pub fn peer_ip(&self, n: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 213, self.subnet, n as u8 + 1)
    }

    pub fn client_ip(&self, n: usize) -> Ipv4Addr {
        Ipv4Addr::new(10, 213, self.subnet + 1, n as u8 + 1)
    }

    /// Drops all packets between member `n` and its peers.
    pub fn cut_from_peers(&self, n: usize) -> Result<(), EnsembleError> {
        ip(&format!("link set {} down", self.link('p', n)))
    }

    pub fn cut_from_clients(&self, n: usize) -> Result<(), EnsembleError> {
        ip(&format!("link set {} down", self.link('c', n)))
    }

    /// Partitions two members from each other only.
    pub fn cut_pair(&self, a: usize, b: usize) -> Result<(), EnsembleError> {
        for n in [a, b] {
            run(
                "bridge",
                &format!("link set dev {} isolated on", self.link('p', n)),
            )?;
        }
        Ok(())
    }

    /// Limits what member `n` receives from its peers. `rate` is in the syntax of `tc`.
    pub(super) fn limit_from_peers(&self, n: usize, rate: &str) -> Result<(), EnsembleError> {
        let link = self.link('p', n);
        run(
            "tc",
            &format!("qdisc add dev {link} root tbf rate {rate} burst 16k latency 50ms"),
        )
    }

    pub(super) fn remove_limit(&self, n: usize) -> Result<(), EnsembleError> {
        run("tc", &format!("qdisc del dev {} root", self.link('p', n)))
    }

    /// Undoes every cut.
    pub fn restore(&self) -> Result<(), EnsembleError> {
        for n in 0..self.members {
            run(
                "bridge",
                &format!("link set dev {} isolated off", self.link('p', n)),
            )?;
            ip(&format!("link set {} up", self.link('p', n)))?;
            ip(&format!("link set {} up", self.link('c', n)))?;
        }
        Ok(())
    }
}

impl Drop for Network {
    fn drop(&mut self) {
        cleanup::undo_commands();
    }
}
