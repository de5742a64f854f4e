//! A server process for one run.

use oxkeeper_launcher::{Process, free_port};
use std::path::{Path, PathBuf};
use std::process::Command;

pub struct Server {
    pub address: String,
    process: Process,
    dir: PathBuf,
}

impl Server {
    /// Starts target/release/oxkeeper on a free port.
    pub fn start() -> Server {
        let binary = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/release/oxkeeper");
        let dir = std::env::temp_dir().join(format!("client-bench-{}", std::process::id()));
        std::fs::create_dir(&dir).expect("a directory for the server");
        let port = free_port().expect("a free port");

        let mut command = Command::new(&binary);
        command
            .args(["server", "-Dzookeeper.admin.enableServer=false"])
            .arg(port.to_string())
            .arg(&dir);
        let process = Process::spawn(&mut command, &dir.join("output")).unwrap_or_else(|error| {
            panic!(
                "{}: {error}; `cargo build --release -p oxkeeper` makes it",
                binary.display()
            )
        });

        let mut server = Server {
            address: format!("127.0.0.1:{port}"),
            process,
            dir,
        };
        if let Err(error) = server
            .process
            .wait_until_serving(([127, 0, 0, 1], port).into())
        {
            panic!("{error}:\n{}", server.process.log());
        }

        server
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.process.crash();
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}
