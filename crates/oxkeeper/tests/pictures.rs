//! Renders the guide's pictures from real shell sessions. `TEST_RECORD=1 cargo test -p
//! oxkeeper --test process pictures` writes them to `docs/pictures`; otherwise they are discarded.

use crate::processes::picture::svg;
use crate::processes::shell::shell;
use crate::processes::window::Window;
use crate::processes::{Scratch, Single, Trio};
use oxkeeper_client::CreateMode;
use oxkeeper_client::blocking::Client;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

const BYTES_MAX: usize = 40_000;

fn keep(name: &str, picture: &str) {
    assert!(picture.len() < BYTES_MAX, "{name}: {} bytes", picture.len());
    if std::env::var_os("TEST_RECORD").is_some() {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/pictures");
        std::fs::create_dir_all(&dir).unwrap();
        std::fs::write(dir.join(name), picture).unwrap();
    }
}

fn coloured(mut command: Command) -> Command {
    command.env_remove("NO_COLOR");
    command
}

fn create(client: &Client, nodes: &[(&str, &str)]) {
    for (path, data) in nodes {
        client.create(path, *data, CreateMode::Persistent).unwrap();
    }
}

#[test]
fn the_shell_in_action() {
    let scratch = Scratch::new("picture-shell");
    let server = Single::start(&scratch.config(""));
    create(
        &server.client(),
        &[
            ("/app", ""),
            ("/app/config", ""),
            ("/app/config/database", "db1:5432"),
            ("/app/config/timeout", "5 s"),
            ("/app/workers", ""),
            ("/app/workers/berlin", ""),
            ("/app/workers/lisbon", ""),
            ("/next", ""),
            ("/next/config", ""),
            ("/next/config/database", "db2:5432"),
            ("/next/config/timeout", "5 s"),
            ("/next/config/tracing", "on"),
            ("/next/workers", ""),
            ("/next/workers/berlin", ""),
        ],
    );

    let mut window = Window::open(coloured(shell(server.port, &scratch.0)), 90, 24);
    window.shows("(CONNECTED) 0]");
    window.types("\x0cls /app\r");
    window.shows("(CONNECTED) 1]");
    window.types("tree /app\r");
    window.shows("(CONNECTED) 2]");
    window.types("diff -u /app /next\r");
    window.shows("(CONNECTED) 3]");

    // The second Tab lists the candidates, and one more letter selects one.
    window.types("get /app/config/\t\t");
    window.shows("database  timeout");
    window.types("d\t");
    window.shows("get /app/config/database");
    window.types("\r");
    window.shows("\ndb1:5432\n");
    window.types("set ");
    window.shows("path data");

    keep(
        "shell.svg",
        &svg(
            &window.screen(),
            "The shell: ls, tree, diff, completion, and a usage hint",
        ),
    );

    window.types("\x15\x04");
    window.ends();
}

#[test]
fn three_servers_at_work() {
    let trio = Trio::start("picture-top");
    trio.wait_for_leader(3);
    create(&trio.client(1), &[("/app", ""), ("/app/config", "")]);

    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        for id in 1..=3 {
            let client = trio.client(id);
            let is_over = &is_over;
            scope.spawn(move || {
                while !is_over.load(Relaxed) {
                    client.set("/app/config", "new", -1).unwrap();
                    (0..20 * id).for_each(|_| drop(client.get("/app", true).unwrap()));
                    std::thread::sleep(Duration::from_millis(50));
                }
            });
        }

        // Stops the clients even if a check fails, because the scope waits for them.
        struct Over<'a>(&'a AtomicBool);
        impl Drop for Over<'_> {
            fn drop(&mut self) {
                self.0.store(true, Relaxed);
            }
        }
        let _over = Over(&is_over);

        let servers: Vec<String> = (1..=3)
            .map(|id| format!("127.0.0.1:{}", trio.port(id)))
            .collect();
        let mut command = coloured(shell(trio.port(1), trio.dir()));
        command.args(["-server", &servers.join(","), "--quiet", "top", "-s", "1"]);
        let mut window = Window::open(command, 80, 12);
        window.becomes("rates of three servers", |screen| {
            let rows: Vec<String> = screen
                .rows(0, 80)
                .filter(|row| row.starts_with("127.0.0.1:"))
                .collect();
            rows.len() == 3 && rows.iter().all(|row| !row.contains(" - "))
        });

        keep(
            "top.svg",
            &svg(
                &window.screen(),
                "top: three servers, one of them the leader",
            ),
        );

        window.types("q");
        window.ends();
    });
}
