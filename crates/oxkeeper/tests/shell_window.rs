//! The shell in a terminal emulator: commands that run until a key press, a narrow window, and
//! resizing.

use crate::processes::shell::shell;
use crate::processes::window::Window;
use crate::processes::{Scratch, Single, create};

/// A server, and the shell in a window.
fn stage(name: &str, columns: u16) -> (Scratch, Single, Window) {
    let scratch = Scratch::new(name);
    let server = Single::start(&scratch.config("4lw.commands.whitelist=*"));
    let window = Window::open(shell(server.port, &scratch.0), columns, 30);
    window.shows("(CONNECTED) 0]");
    (scratch, server, window)
}

#[test]
fn watch_and_top_go_on_until_a_key_and_leave_the_terminal_as_it_was() {
    let (scratch, server, mut window) = stage("shell-top", 100);
    let client = server.client();
    window.types("watch -R /\r");
    window.shows("watching /");
    for path in ["/one", "/two", "/two/three"] {
        create(&client, path, "data");
        window.shows(&format!("NodeCreated {path}"));
    }
    window.types("\x03");
    window.shows("(CONNECTED) 1]");

    // Watch events that arrive meanwhile are printed afterwards.
    window.types("get -w /one\r");
    window.shows("(CONNECTED) 2]");
    for (key, prompt) in [("q", "(CONNECTED) 3]"), ("\x03", "(CONNECTED) 4]")] {
        window.types("top -s 0.1\r");
        window.becomes("a screen of its own", |screen| {
            screen.alternate_screen()
                && screen.hide_cursor()
                && screen.contents().contains("standalone")
        });
        assert!(!window.screen().contents().contains("watching /"));
        client.set("/one", "new", -1).unwrap();
        window.types(key);
        window.shows(prompt);
        let screen = window.screen();
        assert!(!screen.alternate_screen() && !screen.hide_cursor());
        // The earlier content is restored, with the last table below it.
        assert!(
            screen.contents().contains("watching /") && screen.contents().contains("standalone")
        );
        window.shows("NodeDataChanged /one");
    }
    window.types("get /one\r");
    window.shows("\nnew\n");
    window.shows("(CONNECTED) 5]");
    window.types("\x04");
    window.ends();

    // As a one-shot command, it must restore the terminal itself.
    for code in [0, 143] {
        let mut command = shell(server.port, &scratch.0);
        command.arg("top");
        let mut window = Window::open(command, 100, 30);
        window.becomes("a screen of its own", |screen| {
            screen.alternate_screen() && screen.contents().contains("q quits")
        });
        assert!(!window.is_plain());
        if code == 0 {
            window.types("\x03")
        } else {
            window.terminate()
        }
        window.ends_with(code);
        assert!(window.is_plain());
        window.becomes("the last table", |screen| {
            !screen.alternate_screen()
                && !screen.hide_cursor()
                && screen.contents().contains("standalone")
        });
    }
}

#[test]
fn a_narrow_window_tears_nothing_and_may_change_its_size() {
    let (_scratch, server, mut window) = stage("shell-narrow", 40);
    let client = server.client();
    let names = [
        "a-name-that-is-rather-long",
        "a-name-that-is-rather-short",
        "another-one",
    ];
    create(&client, "/app", "");
    for name in names {
        create(&client, &format!("/app/{name}"), "data");
    }

    // Edits the start of a line that wraps.
    let text = "0123456789 ".repeat(8);
    window.types(&format!("et /app \"{text}\"\x01s"));
    window.shows(&format!("set /app \"{text}\""));
    window.types("\r");
    window.shows("(CONNECTED) 1]");
    assert_eq!(
        client.get("/app", false).unwrap().0.unwrap(),
        text.as_bytes()
    );

    // No candidate name is split across rows.
    window.types("get /app/\t\t");
    for name in names {
        window.becomes(name, |screen| {
            screen.rows(0, 40).any(|row| row.trim_end() == name)
        });
    }
    window.shows("get /app/a");
    window.types("\x15status\r");
    window.shows("(CONNECTED) 2]");
    let server_name = format!("127.0.0.1:{}", server.port);
    let rows = window.rows();
    let heads: Vec<usize> = (0..rows.len())
        .filter(|at| rows[*at].starts_with("server  "))
        .collect();
    assert!(
        heads.len() > 1
            && heads
                .iter()
                .all(|at| rows[at + 1].starts_with(&server_name)),
        "{rows:#?}"
    );

    window.types("\x0cget -x /app/another-one\r");
    window.shows("(CONNECTED) 3]");
    assert!(
        window
            .rows()
            .contains(&"|00000000| 64 61 74 61 |data|".to_owned()),
        "{:#?}",
        window.rows()
    );

    window.types("output table\r");
    window.shows("(CONNECTED) 4]");
    for (command, prompt) in [
        ("status", "(CONNECTED) 5]"),
        ("du -d 1 /app", "(CONNECTED) 6]"),
    ] {
        window.types(&format!("\x0c{command}\r"));
        window.shows(prompt);
        let rows = window.rows();
        let table: Vec<&String> = rows
            .iter()
            .filter(|row| row.starts_with(['┌', '│', '╞', '├', '└']))
            .collect();
        assert!(
            table.len() > 3
                && table
                    .iter()
                    .all(|row| row.ends_with(['┐', '│', '╡', '┤', '┘'])),
            "{rows:#?}"
        );
    }

    // The window grows during typing, and shrinks while a table is shown.
    window.types("output simple\r");
    window.shows("(CONNECTED) 7]");
    window.types("get /app/another");
    window.shows("get /app/another");
    window.resize(120, 30);
    window.types("-one");
    window.becomes("all in one row", |screen| {
        screen
            .rows(0, 120)
            .any(|row| row.ends_with("7] get /app/another-one"))
    });
    window.types("\r");
    window.shows("\ndata\n");
    window.types("top -s 0.1\r");
    let heads = |screen: &vt100::Screen| {
        screen
            .rows(0, 120)
            .filter(|row| row.starts_with("server  "))
            .count()
    };
    window.becomes("one table", |screen| {
        screen.alternate_screen() && heads(screen) == 1
    });
    window.resize(50, 20);
    window.becomes("several tables", |screen| heads(screen) > 1);
    window.types("q");
    window.shows("(CONNECTED) 9]");
    window.types("\x04");
    window.ends();
}
