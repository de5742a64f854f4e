//! Edge cases of the shell, compiled into the `shell_subtrees` test.

mod locks;
mod sequences;
mod text;
mod transfers;
mod usability;

use crate::processes::shell::{Ran, run, shell};
use crate::shell_subtrees::Stage;
use std::process::Command;

impl Stage {
    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.server.port)
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = shell(self.server.port, &self.scratch.0);
        command.args(words);
        command
    }

    fn script(&self, words: &[&str], input: &[u8]) -> Ran {
        run(self.server.port, &self.scratch.0, words, input)
    }

    fn data(&self, path: &str) -> String {
        String::from_utf8(self.client().get(path, false).unwrap().0.unwrap()).unwrap()
    }

    fn has(&self, path: &str) -> bool {
        self.client().exists(path, false).unwrap().is_some()
    }

    fn save(&self, name: &str, content: impl AsRef<[u8]>) {
        std::fs::write(self.scratch.0.join(name), content).unwrap();
    }
}
