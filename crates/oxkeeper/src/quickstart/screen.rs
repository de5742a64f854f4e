//! The output of `oxkeeper quickstart`: next steps, then one line per server. A terminal is updated
//! in place; any other output gets one line per change.

use super::files::{Layout, Member};
use super::health::Health;
use std::io::{IsTerminal, Write};

/// A line on stdout. A reader that has gone away does not stop the servers.
macro_rules! print_line {
    ($($words:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!(std::io::stdout(), $($words)*);
    }};
}

pub(super) use print_line;

/// Used if the terminal does not report its width.
const COLUMNS: usize = 80;

/// The displayed state of a server.
pub(crate) struct State {
    pub member: Member,
    pub process: u32,
    pub health: Health,
}

/// The escape sequences that move the cursor up and clear a line.
fn up(lines: usize) -> String {
    format!("\x1b[{lines}A")
}

const CLEAR_LINE: &str = "\x1b[2K";

pub(crate) struct Screen {
    live: bool,
    /// The number of lines that the next update overwrites.
    shown: usize,
    printed: Vec<String>,
}

/// Printed once all servers are serving.
pub(crate) fn print_welcome(layout: &Layout, states: &[State]) {
    // The name as invoked, because the binary may not be on the PATH.
    let program = std::env::args().next().unwrap_or_else(|| "oxkeeper".into());
    let leader = states.iter().find(|state| state.health.is_leading());

    print_line!("");
    print_line!("  connect to   {}", layout.connect_string());
    // A follower's, because the text below suggests killing the leader.
    if let Some(url) = states
        .iter()
        .min_by_key(|state| state.health.is_leading())
        .and_then(|state| state.member.console_url())
    {
        print_line!("  web console  {url}");
    }
    match leader {
        Some(State {
            member, process, ..
        }) => {
            print_line!(
                "  leader       server {} (port {}, process {process})",
                member.id,
                member.client_port
            );
        }
        None => print_line!("  mode         standalone"),
    }

    for member in &layout.members {
        if let Some((commands, metrics)) = member.urls() {
            print_line!("  server {}     {commands}  {metrics}", member.id);
        }
    }
    print_line!(
        "  files        {}/server*/ (zoo.cfg, data, server.log)",
        layout.dir.display()
    );

    print_line!("");
    print_line!("  try next");
    print_line!("    {program} cli --server {}", layout.connect_string());
    print_line!("        open a shell; any ZooKeeper client works too");
    print_line!(
        "    {program} 4lw 127.0.0.1:{} mntr",
        layout.members[0].client_port
    );
    print_line!("        show a server's metrics");
    if let Some(State { process, .. }) = leader.filter(|_| layout.members.len() > 2) {
        print_line!("    kill -9 {process}");
        print_line!("        kill the leader and watch the others elect a new one");
    }

    print_line!("");
    print_line!(
        "  Ctrl-C stops {}; the data is kept for the next run",
        if states.len() > 1 {
            "all servers"
        } else {
            "the server"
        }
    );
    print_line!("");
}

/// How wide the terminal is now.
fn columns() -> usize {
    let size = rustix::termios::tcgetwinsize(std::io::stdout());
    size.map(|size| usize::from(size.ws_col))
        .ok()
        .filter(|columns| *columns > 0)
        .unwrap_or(COLUMNS)
}

impl Screen {
    pub(crate) fn new() -> Screen {
        Screen {
            live: std::io::stdout().is_terminal(),
            shown: 0,
            printed: Vec::new(),
        }
    }

    pub(crate) fn show(&mut self, states: &[State]) {
        if self.live {
            self.write_over(states)
        } else {
            self.print_changes(states)
        }
    }

    fn write_over(&mut self, states: &[State]) {
        let mut text = if self.shown > 0 {
            up(self.shown)
        } else {
            String::new()
        };
        let columns = columns();
        for State { member, health, .. } in states {
            // A wrapped line would make the next update overwrite the wrong lines.
            let line = format!(
                "  server {} :{}  {}",
                member.id,
                member.client_port,
                health.line()
            );
            let line: String = line.chars().take(columns.saturating_sub(1)).collect();
            text.push_str(&format!("{CLEAR_LINE}{line}\n"));
        }

        self.shown = states.len();
        // As in `print_line`.
        let _ = std::io::stdout().write_all(text.as_bytes());
        self.flush();
    }

    fn print_changes(&mut self, states: &[State]) {
        self.printed.resize(states.len(), String::new());
        for (State { member, health, .. }, printed) in states.iter().zip(&mut self.printed) {
            let now = health.summary();
            if *printed != now {
                print_line!("server {} :{}  {now}", member.id, member.client_port);
                *printed = now;
            }
        }
        self.flush();
    }

    fn flush(&self) {
        // A reader that has gone away does not stop the servers.
        let _ = std::io::stdout().flush();
    }

    pub(crate) fn leave(&mut self) {
        if self.live {
            print_line!("");
        }
    }
}
