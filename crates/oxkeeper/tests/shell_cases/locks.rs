//! The program of a `lock` does not outlive the shell that holds the lock.

use crate::processes::window::Window;
use crate::processes::{eventually, signal, wait};
use crate::shell_subtrees::Stage;
use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

/// Prints the pid of a grandchild that only SIGKILL stops.
const STUBBORN: &str = "trap '' TERM HUP; sleep 300 & echo $!";

fn has_exited(pid: &str) -> bool {
    !fs::read_to_string(format!("/proc/{}/stat", pid.trim()))
        .is_ok_and(|stat| !stat.contains(") Z "))
}

#[test]
fn the_program_stops_after_a_hangup_or_a_kill() {
    let stage = Stage::new("shell-lock-signals");
    for (number, code) in [(1, Some(129)), (9, None)] {
        let mut command = stage.command(&[
            "--quiet",
            "lock",
            "/lock",
            "sh",
            "-c",
            &format!("{STUBBORN}; wait"),
        ]);
        // SAFETY: one system call between fork and exec. It undoes a `nohup` around the tests.
        unsafe {
            std::os::unix::process::CommandExt::pre_exec(&mut command, || {
                libc::signal(libc::SIGHUP, libc::SIG_DFL);
                Ok(())
            })
        };

        let mut owner = command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let pid = BufReader::new(owner.stdout.take().unwrap())
            .lines()
            .next()
            .unwrap()
            .unwrap();
        assert!(!has_exited(&pid));

        signal(&owner, number);
        assert_eq!(wait(&mut owner).code(), code);
        eventually("the grandchild exits", || has_exited(&pid));
    }
}

#[test]
fn the_program_stops_after_a_kill_on_a_terminal() {
    let stage = Stage::new("shell-lock-terminal");
    let script = format!("{STUBBORN} >pid; echo started; read line; kill -9 $PPID; wait");
    let mut window = Window::open(
        stage.command(&["--quiet", "lock", "/lock", "sh", "-c", &script]),
        80,
        24,
    );
    window.shows("started");
    let pid = fs::read_to_string(stage.scratch.0.join("pid")).unwrap();
    assert!(!has_exited(&pid));
    window.types("\r");
    eventually("the grandchild exits", || has_exited(&pid));
}
