//! One server of an ensemble of processes: its ports, its files and its process.

use crate::{Process, base_config, free_port, read_log};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{fs, io};

#[derive(Debug)]
pub struct Member {
    pub id: u8,
    pub observer: bool,
    pub address: SocketAddr,
    pub peer_ip: IpAddr,
    /// Quorum port and election port.
    pub peer_ports: (u16, u16),
    /// The file names contain the ID, so members may share a directory.
    pub dir: PathBuf,
    pub child: Option<Process>,
}

impl Member {
    /// A voter on free loopback ports. Creates its data directory and `myid`.
    pub fn new(id: u8, dir: &Path) -> io::Result<Member> {
        let member = Member {
            id,
            observer: false,
            address: (Ipv4Addr::LOCALHOST, free_port()?).into(),
            peer_ip: Ipv4Addr::LOCALHOST.into(),
            peer_ports: (free_port()?, free_port()?),
            dir: dir.to_owned(),
            child: None,
        };

        fs::create_dir_all(member.data_dir())?;
        fs::write(member.data_dir().join("myid"), format!("{id}\n"))?;
        Ok(member)
    }

    pub fn data_dir(&self) -> PathBuf {
        self.dir.join(format!("data{}", self.id))
    }

    pub fn config_file(&self) -> PathBuf {
        self.dir.join(format!("zoo{}.cfg", self.id))
    }

    pub fn log_file(&self) -> PathBuf {
        self.dir.join(format!("log{}", self.id))
    }

    /// `host:port:port`, as in [`Member::line`].
    pub fn peer_address(&self) -> String {
        let (quorum, election) = self.peer_ports;
        format!("{}:{quorum}:{election}", self.peer_ip)
    }

    /// The line of this member in every zoo.cfg.
    pub fn line(&self) -> String {
        let role = if self.observer { ":observer" } else { "" };
        format!("server.{}={}{role}", self.id, self.peer_address())
    }

    /// The text of its zoo.cfg. `settings` must end with a line break.
    pub fn config(&self, settings: &str, membership: &[String]) -> String {
        let mut text = base_config(&self.data_dir(), self.address) + "4lw.commands.whitelist=*\n";
        if self.observer {
            text += "peerType=observer\n";
        }
        text + settings + &membership.join("\n") + "\n"
    }

    /// Starts the process and returns its ID.
    pub fn spawn(&mut self, command: &mut Command) -> io::Result<u32> {
        let child = Process::spawn(command, &self.log_file())?;
        Ok(self.child.insert(child).id())
    }

    /// The complete lines of standard output and error, from all its runs.
    pub fn log(&self) -> String {
        read_log(&self.log_file())
    }
}
