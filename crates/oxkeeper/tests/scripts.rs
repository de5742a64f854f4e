//! `zkServer.sh`, `zkServer-initialize.sh` and their links. The expected texts and exit codes are
//! those of ZooKeeper 3.9's scripts.

use crate::processes::*;
use oxkeeper_launcher::base_config;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A release directory: `bin` with the links, `conf`, and a server's files. Dropping it stops the
/// server.
struct Home {
    scratch: Scratch,
    port: u16,
}

/// Exit code, standard output and standard error.
type Done = (i32, String, String);

impl Home {
    fn new(name: &str) -> Home {
        let home = Home {
            scratch: Scratch::new(name),
            port: free_ports(1)[0],
        };
        std::fs::create_dir(home.path("bin")).unwrap();
        std::fs::create_dir(home.path("conf")).unwrap();
        let links = run(Command::new(env!("CARGO_BIN_EXE_oxkeeper"))
            .arg("install-links")
            .arg(home.path("bin")));
        assert_eq!(links.0, 0, "{links:?}");
        home.configure("");
        home
    }

    fn path(&self, name: &str) -> PathBuf {
        self.scratch.0.join(name)
    }

    fn configure(&self, lines: &str) {
        let base = base_config(&self.path("data"), ([127, 0, 0, 1], self.port).into());
        let text = format!("{base}admin.enableServer=false\n{lines}\n");
        std::fs::write(self.path("conf/zoo.cfg"), text).unwrap();
    }

    /// A script of `bin`, called from the directory as `bin/NAME`.
    fn command(&self, name: &str, words: &[&str]) -> Command {
        let mut command = Command::new(format!("bin/{name}"));
        command.args(words).current_dir(&self.scratch.0).env_clear();
        command
            .env("USER", "zoo")
            .env("HOSTNAME", "here")
            .env("PATH", std::env::var_os("PATH").unwrap());
        command
    }

    fn server(&self, words: &[&str]) -> Done {
        run(&mut self.command("zkServer.sh", words))
    }

    /// The first lines of every call.
    fn greeting(&self) -> String {
        let config = self.path("bin/../conf/zoo.cfg");
        format!(
            "ZooKeeper JMX enabled by default\nUsing config: {}\n",
            config.display()
        )
    }

    /// Returns the file's complete lines once they contain `text`.
    fn wait_for_log(&self, name: &str, text: &str) -> String {
        let log = || oxkeeper_launcher::read_log(&self.path(name));
        eventually(&format!("{name} contains {text:?}"), || {
            log().contains(text)
        });
        log()
    }

    fn said(&self, text: &str) -> Done {
        (0, text.to_owned(), self.greeting())
    }

    fn wait_for_mode(&self) {
        eventually("it serves", || {
            ask(self.port, "srvr").contains("Mode: standalone")
        });
    }

    fn process(&self) -> String {
        std::fs::read_to_string(self.path("data/zookeeper_server.pid")).unwrap_or_default()
    }
}

impl Drop for Home {
    fn drop(&mut self) {
        // Only a failed test leaves a server running.
        let _ = self.command("zkServer.sh", &["stop"]).output();
    }
}

fn run(command: &mut Command) -> Done {
    let output = command.stdin(Stdio::null()).output().unwrap();
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (
        output.status.code().unwrap(),
        text(output.stdout),
        text(output.stderr),
    )
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

#[test]
fn start_status_restart_and_stop() {
    let home = Home::new("script-life");
    let found = format!(
        "Client port found: {}. Client address: 127.0.0.1. Client SSL: false.\n",
        home.port
    );
    let (code, out, err) = home.server(&["status"]);
    assert_eq!(
        (code, out),
        (
            1,
            format!("{found}Error contacting service. It is probably not running.\n")
        )
    );
    assert!(err.contains("Connection refused"), "{err}");

    assert_eq!(
        home.server(&["start"]),
        home.said("Starting zookeeper ... STARTED\n")
    );
    home.wait_for_mode();
    let first = home.process();
    assert!(first.parse::<u32>().is_ok(), "the number alone: {first:?}");
    // The server ignores it, so the steps below find it running.
    signal_descendant(&first, libc::SIGINT);
    let again = format!("Starting zookeeper ... already running as process {first}.\n");
    assert_eq!(home.server(&["start"]), (1, again, home.greeting()));
    assert_eq!(
        home.server(&["status"]),
        home.said(&format!("{found}Mode: standalone\n"))
    );
    let config = home.path("conf/zoo.cfg").display().to_string();
    assert_eq!(
        home.server(&["status", &config]).1,
        format!("{found}Mode: standalone\n"),
        "a path as second word"
    );
    let dir = home.path("conf").display().to_string();
    assert_eq!(
        home.server(&["--config", &dir, "status", "zoo.cfg"]).1,
        format!("{found}Mode: standalone\n")
    );

    let (code, out, _) = home.server(&["--config", &dir, "restart"]);
    assert_eq!(
        (code, out.as_str()),
        (
            0,
            "Stopping zookeeper ... STOPPED\nStarting zookeeper ... STARTED\n"
        )
    );
    home.wait_for_mode();
    assert_ne!(home.process(), first);
    // Both the console's file and the rolling file have the line.
    for name in [
        "logs/zookeeper-zoo-server-here.out",
        "logs/zookeeper-zoo-server-here.log",
    ] {
        let log = home.wait_for_log(name, "binding to port");
        let line = log
            .lines()
            .find(|line| line.contains("binding to port"))
            .unwrap();
        assert!(
            line.contains(" [myid:] - INFO  [main:ports@")
                && line.ends_with(&home.port.to_string()),
            "{line}"
        );
    }
    assert_eq!(
        home.server(&["stop"]),
        home.said("Stopping zookeeper ... STOPPED\n")
    );
    assert_eq!(
        ask(home.port, "ruok"),
        "",
        "it has ended before the script does"
    );
    let file = home.path("data/zookeeper_server.pid");
    let none = format!(
        "Stopping zookeeper ... no zookeeper to stop (could not find file {})\n",
        file.display()
    );
    assert_eq!(home.server(&["stop"]), home.said(&none));
}

#[test]
fn commands_that_need_no_server_work() {
    let home = Home::new("script-words");
    let version = format!(
        "Apache ZooKeeper, version 3.9.6 by oxkeeper {}\n",
        env!("CARGO_PKG_VERSION")
    );
    assert_eq!(home.server(&["version"]), home.said(&version));

    let (code, out, _) = home.server(&["print-cmd"]);
    let file = |name: &str| home.path(name).display().to_string();
    let logs = file("bin/../logs");
    let expected = format!(
        " server -Dzookeeper.log.dir=\"{logs}\" \
         -Dzookeeper.log.file=\"zookeeper-zoo-server-here.log\" \"{}\" > \
         \"{logs}/zookeeper-zoo-server-here.out\" 2>&1 < /dev/null\n",
        file("bin/../conf/zoo.cfg")
    );
    assert!(code == 0 && out.ends_with(&expected), "{out}");

    assert_eq!(
        home.server(&["print-classpath"]),
        home.said(&format!("CLASSPATH={}:\n", file("bin/../conf")))
    );
    assert!(
        home.server(&["upgrade"])
            .1
            .starts_with("There is nothing to upgrade")
    );

    let disabled = run(home
        .command("zkServer.sh", &["version"])
        .env("JMXDISABLE", "true"));
    assert!(
        disabled.2.starts_with("JMX disabled by user request\n"),
        "{disabled:?}"
    );

    let by_name = run(home
        .command("zkServer.sh", &["version"])
        .env("ZOOCFGDIR", "/etc/zk")
        .env("ZOOCFG", "a.cfg"));
    assert!(
        by_name.2.ends_with("Using config: /etc/zk/a.cfg\n"),
        "{by_name:?}"
    );

    std::fs::remove_dir_all(home.path("conf")).unwrap();
    let (_, _, err) = home.server(&["version"]);
    assert!(
        err.ends_with(&format!(
            "Using config: {}\n",
            file("bin/../etc/zookeeper/zoo.cfg")
        )),
        "{err}"
    );
}

#[test]
fn errors_name_the_fix_and_exit_with_status_1() {
    let home = Home::new("script-wrong");
    let refused = |done: Done, out: &str, expected: &str| {
        assert_eq!((done.0, done.1.as_str()), (1, out), "{done:?}");
        assert!(
            done.2.lines().any(|line| line.contains(expected)),
            "{expected}: {done:?}"
        );
    };

    refused(home.server(&[]), "", "bin/zkServer.sh: expected a command");
    refused(
        home.server(&["begin"]),
        "",
        "bin/zkServer.sh: unknown command 'begin'",
    );
    refused(
        home.server(&["begin"]),
        "",
        "Usage: bin/zkServer.sh [--config <conf-dir>] {start|start-foreground|stop|",
    );
    for action in ["start", "start-foreground", "status", "stop"] {
        refused(
            home.server(&[action, "none.cfg"]),
            "",
            "conf/none.cfg: configuration file not found; create it",
        );
    }

    std::fs::write(home.path("file"), "").unwrap();
    let with =
        |name: &str, value: &str| run(home.command("zkServer.sh", &["start"]).env(name, value));
    refused(
        with("ZOO_LOG_DIR", "file/logs"),
        "Starting zookeeper ... FAILED TO START\n",
        "set ZOO_LOG_DIR to a directory",
    );
    refused(
        with("ZOOPIDFILE", "file/pid"),
        "Starting zookeeper ... FAILED TO WRITE PID\n",
        "set ZOOPIDFILE to a file",
    );
    let missing = format!(
        "ZooKeeper data directory is missing at {} fix the path or run initialize\n",
        home.path("data").display()
    );
    refused(with("ZOO_DATADIR_AUTOCREATE_DISABLE", "1"), &missing, "");

    home.configure("tickTime=soon");
    refused(
        home.server(&["start"]),
        "Starting zookeeper ... FAILED TO START\n",
        "tickTime=soon: expected a whole number",
    );
    assert_eq!(home.process(), "", "no stale PID file is left");

    std::fs::write(home.path("conf/zoo.cfg"), "clientPort=1\n").unwrap();
    refused(
        home.server(&["start"]),
        "",
        "dataDir is missing; expected a line dataDir=DIRECTORY",
    );
}

#[test]
fn a_reused_pid_is_not_signalled() {
    let home = Home::new("script-stale");
    std::fs::create_dir(home.path("data")).unwrap();
    let mut other = Command::new("sleep").arg("600").spawn().unwrap();
    let file = home.path("data/zookeeper_server.pid");

    std::fs::write(&file, other.id().to_string()).unwrap();
    let (code, out, err) = home.server(&["stop"]);
    assert_eq!(
        (code, out.as_str()),
        (0, "Stopping zookeeper ... STOPPED\n")
    );
    assert!(
        err.contains("stale PID file, no server has that PID") && !file.exists(),
        "{err}"
    );

    std::fs::write(&file, other.id().to_string()).unwrap();
    assert_eq!(
        home.server(&["start"]).1,
        "Starting zookeeper ... STARTED\n"
    );
    assert!(other.try_wait().unwrap().is_none(), "it still runs");
    other.kill().unwrap();
    other.wait().unwrap();

    // The same after the server was killed.
    home.wait_for_mode();
    signal_descendant(&home.process(), 9);
    eventually("another takes its place", || {
        home.server(&["start"]).1 == "Starting zookeeper ... STARTED\n"
    });
}

#[test]
fn environment_files_are_sourced_by_a_shell() {
    let home = Home::new("script-environment");
    // The variable is not exported, as is common, and the script sees the call's arguments.
    let script = "echo reading $1\n\
                  ZOO_LOG_DIR=own-logs\n\
                  if [ \"$1\" = start ]; then ZOOPIDFILE=own/pid; fi\n";
    std::fs::write(home.path("conf/zookeeper-env.sh"), script).unwrap();
    std::fs::write(
        home.path("conf/java.env"),
        "SERVER_JVMFLAGS=\"-Xmx1g -Dzookeeper.log.format=json\"\n\
         ZOO_LOG4J_PROP=DEBUG,ROLLINGFILE\n",
    )
    .unwrap();

    assert_eq!(
        home.server(&["start"]).1,
        "reading start\nStarting zookeeper ... STARTED\n"
    );
    home.wait_for_mode();

    let log = home.wait_for_log(
        "own-logs/zookeeper-zoo-server-here.log",
        "\"message\":\"binding to port ",
    );
    assert!(
        log.lines()
            .all(|line| line.starts_with('{') && line.ends_with('}')),
        "{log}"
    );
    let out = read(&home.path("own-logs/zookeeper-zoo-server-here.out"));
    assert_eq!(
        out, "",
        "ROLLINGFILE without CONSOLE keeps the log out of the file that nothing rotates"
    );
    assert!(
        home.server(&["print-cmd"])
            .1
            .contains(" -Dzookeeper.root.logger=\"DEBUG,ROLLINGFILE\" ")
    );

    assert!(!home.path("data/zookeeper_server.pid").exists());
    let stopped = run(home
        .command("zkServer.sh", &["stop"])
        .env("ZOOPIDFILE", "own/pid"));
    assert_eq!(stopped.1, "reading stop\nStopping zookeeper ... STOPPED\n");

    std::fs::write(home.path("conf/java.env"), "exit 7\n").unwrap();
    let (code, _, err) = home.server(&["start"]);
    assert!(
        code == 7 && err.contains("java.env: exited while being sourced"),
        "{code} {err}"
    );
}

#[test]
fn in_the_foreground_the_server_takes_the_place_of_the_script() {
    let home = Home::new("script-foreground");
    for no_exec in ["", "1"] {
        let mut command = home.command("zkServer.sh", &["start-foreground"]);
        command
            .env("ZOO_NOEXEC", no_exec)
            .stdout(Stdio::piped())
            .stderr(Stdio::null());
        let mut script = command.spawn().unwrap();
        home.wait_for_mode();

        let children = read(Path::new(&format!(
            "/proc/{0}/task/{0}/children",
            script.id()
        )));
        let server = if no_exec.is_empty() {
            script.id().to_string()
        } else {
            children.trim().to_owned()
        };
        let name = read(Path::new(&format!("/proc/{server}/cmdline")));
        assert!(
            name.contains("oxkeeper\0server\0") && !name.contains("log.file"),
            "{name:?}"
        );

        signal_descendant(&server, 15);
        assert_eq!(wait(&mut script).code(), Some(0));
        let output = script.wait_with_output().unwrap();
        let said = String::from_utf8(output.stdout).unwrap();
        assert!(
            said.contains("binding to port") && said.trim_end().ends_with("stopped"),
            "{said}"
        );
        for line in [
            "PrepRequestProcessor (sid:0) started, reconfigEnabled=false\n",
            "ZooKeeper audit is disabled.\n",
        ] {
            assert!(said.contains(line), "{said}");
        }
    }

    assert!(
        !home.path("logs").exists(),
        "a foreground server logs to the console only"
    );
}

#[test]
fn status_finds_the_client_port_in_the_server_line() {
    let mut trio = Trio::start_edited("script-members", |id, text, trio| {
        let lines = text
            .lines()
            .filter(|line| !line.starts_with("clientPort"))
            .map(|line| match id {
                1 => format!(
                    "{line}{}",
                    if line.starts_with("server.1=") {
                        format!(";127.0.0.1:{}", trio.port(1))
                    } else {
                        String::new()
                    }
                ),
                _ => line.to_owned(),
            });
        let port = if id == 1 {
            String::new()
        } else {
            format!("clientPort={}\n", trio.port(id))
        };
        port + &lines.collect::<Vec<_>>().join("\n")
    });
    let (leader, _) = trio.wait_for_leader(3);

    let home = Home::new("script-status");
    for id in 1..=3 {
        let (code, out, _) = home.server(&["status", trio.config(id).to_str().unwrap()]);
        let mode = if id == leader { "leader" } else { "follower" };
        assert!(
            code == 0 && out.ends_with(&format!("Client SSL: false.\nMode: {mode}\n")),
            "{id}: {out}"
        );
    }
    trio.stop();
}

#[test]
fn initialize_creates_directories_and_spares_a_running_server() {
    let home = Home::new("script-initialize");
    let log_dir = home.path("txn");
    home.configure(&format!("dataLogDir={}", log_dir.display()));
    let initialize = |words: &[&str]| run(&mut home.command("zkServer-initialize.sh", words));
    let done = |code, text: String| (code, text, String::new());
    let data = home.path("data").display().to_string();
    let config = home.path("bin/../conf/zoo.cfg").display().to_string();
    let no_id =
        format!("No myid provided, be sure to specify it in {data}/myid if using non-standalone\n");
    assert_eq!(initialize(&[]), done(0, no_id));
    assert!(home.path("data/initialize").is_file() && home.path("data/version-2").is_dir());
    assert!(log_dir.join("version-2").is_dir() && !home.path("data/myid").exists());
    let there = |what: &str, dir: &str| {
        done(
            1,
            format!(
                "ZooKeeper {what} directory already exists at {dir} (or use --force to force \
                 re-initialization)\n"
            ),
        )
    };
    assert_eq!(initialize(&["--myid=3"]), there("data", &data));
    std::fs::remove_dir_all(home.path("data/version-2")).unwrap();
    assert_eq!(
        initialize(&["--myid=3"]),
        there("txnlog", log_dir.to_str().unwrap())
    );
    let forced = "Force enabled, data/txnlog directories will be re-initialized\n";
    for words in [
        &["--force", "--myid=3"][..],
        &["--myid", "3", "--force", "--configfile", &config],
    ] {
        std::fs::write(log_dir.join("version-2/log.1"), "").unwrap();
        assert_eq!(
            initialize(words),
            done(0, format!("{forced}Using myid of 3\n"))
        );
        assert_eq!(read(&home.path("data/myid")), "3\n");
        assert!(!log_dir.join("version-2/log.1").exists());
    }
    assert_eq!(
        initialize(&["--configfile=none"]),
        done(1, "Unable to find config file at none\n".into())
    );
    std::fs::write(home.path("empty.cfg"), "").unwrap();
    assert_eq!(
        initialize(&["--configfile=empty.cfg"]),
        done(1, "Unable to determine dataDir from empty.cfg\n".into())
    );
    let usage = initialize(&["--help"]);
    assert!(
        usage.0 == 1
            && usage
                .1
                .starts_with("usage: bin/zkServer-initialize.sh <parameters>\n"),
        "{usage:?}"
    );
    assert_eq!(
        initialize(&["--wrong"]),
        done(1, format!("Unknown option: --wrong\n{}", usage.1))
    );
    let (code, out, _) = initialize(&["--myid=three"]);
    assert!(
        code == 1 && out.contains("expected the number of this server's server.N line"),
        "{out}"
    );
    assert!(
        initialize(&["--myid"])
            .1
            .starts_with("--myid: expected a value\n")
    );

    assert_eq!(home.server(&["start"]).0, 0);
    home.wait_for_mode();
    let (code, out, _) = initialize(&["--force"]);
    assert!(
        code == 1 && out.contains("another server uses this data directory. Stop that server"),
        "{out}"
    );
    assert!(home.path("data/myid").exists());
}

#[test]
fn log_files_rotate_and_keep_the_configured_number() {
    let home = Home::new("script-rotation");
    let config = home.path("conf/zoo.cfg");
    let log = |name: &str| home.path("own").join(name);
    let dir = format!("-Dzookeeper.log.dir={}", home.path("own").display());

    let server = Single::of(server(&[
        &dir,
        "-Dzookeeper.log.file=x.log",
        "-Dzookeeper.log.maxfilesize=50",
        "-Dzookeeper.log.maxbackupindex=2",
        "-Dzookeeper.console.threshold=info",
        "-Dzookeeper.log.level=debug",
        config.to_str().unwrap(),
    ]));

    let said = server.stop();
    assert!(
        said.last().unwrap().ends_with("stopped")
            && !said.iter().any(|line| line.contains(" - DEBUG ")),
        "{said:?}"
    );
    let files = ["x.log.2", "x.log.1", "x.log"].map(|name| read(&log(name)));
    assert!(
        files
            .concat()
            .ends_with(&format!("{}\n", said.last().unwrap())),
        "{files:?}"
    );
    assert!(
        files.iter().all(|text| text.len() < 1000) && !log("x.log.3").exists(),
        "{files:?}"
    );
}

#[test]
fn a_log_file_that_cannot_be_written_does_not_stop_the_server() {
    let home = Home::new("script-no-log");
    std::fs::write(home.path("file"), "").unwrap();
    let name = format!("-Dzookeeper.log.file={}", home.path("file/x.log").display());
    let server = Single::of(server(&[
        &name,
        home.path("conf/zoo.cfg").to_str().unwrap(),
    ]));
    let said = server.stop();
    let told = said
        .iter()
        .filter(|line| line.contains("cannot be written") && line.contains("make room"));
    assert_eq!(told.count(), 1, "{said:?}");
}

#[test]
fn the_variable_sets_log_levels_per_module() {
    let home = Home::new("script-levels");
    let said = |filter: &str| {
        let mut command = server(&[home.path("conf/zoo.cfg").to_str().unwrap()]);
        command.env("OXKEEPER_LOG", filter);
        Single::of(command).stop().join("\n")
    };
    assert!(!said("off,oxkeeper_server::startup=info").contains("stopped"));
    assert!(!said("off,oxkeeper_server::run=info").contains("stopped"));
    assert!(said("warning").contains("unknown level warning"));
    assert!(said("nonsense=x=y").contains("OXKEEPER_LOG=nonsense=x=y: "));
}

#[test]
fn links_are_created_without_replacing_files() {
    let scratch = Scratch::new("script-links");
    let install = |words: &[&str]| {
        run(Command::new(env!("CARGO_BIN_EXE_oxkeeper"))
            .arg("install-links")
            .args(words))
    };
    let dir = scratch.0.to_str().unwrap();
    std::fs::write(scratch.0.join("zkServer.sh"), "mine").unwrap();
    let (code, _, err) = install(&[dir]);
    assert!(
        code == 1
            && err.contains("zkServer.sh: exists and is not a link; use --force to replace it"),
        "{err}"
    );
    assert_eq!(install(&[dir, "--force"]).0, 0);
    let target = || std::fs::read_link(scratch.0.join("zkServer.sh")).unwrap();
    assert_eq!(
        target(),
        std::fs::canonicalize(env!("CARGO_BIN_EXE_oxkeeper")).unwrap()
    );
    std::fs::write(scratch.0.join("oxkeeper"), "").unwrap();
    assert_eq!((install(&[dir]).0, target()), (0, "oxkeeper".into()));
    let (code, _, err) = install(&["/does/not/exist"]);
    assert!(code == 1 && err.contains("expected a directory"), "{err}");

    // The repository has exactly ZooKeeper's script names.
    let names = |dir: &Path| {
        let entries = std::fs::read_dir(dir)
            .unwrap()
            .map(|entry| entry.unwrap().file_name().into_string().unwrap());
        entries
            .filter(|name| name.starts_with("zk"))
            .collect::<std::collections::BTreeSet<_>>()
    };
    let repository = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../bin");
    assert_eq!(
        names(&repository),
        names(&scratch.0),
        "run `bin/oxkeeper install-links bin`"
    );
}

#[test]
fn four_letter_words_work_from_the_command_line() {
    let home = Home::new("script-word");
    let server = Single::start(&home.path("conf/zoo.cfg"));
    let word = |port: u16| {
        run(Command::new(env!("CARGO_BIN_EXE_oxkeeper")).args([
            "4lw",
            "localhost",
            &port.to_string(),
            "srvr",
        ]))
    };

    let (code, out, _) = word(server.port);
    assert!(code == 0 && out.ends_with("Node count: 5\n\n"), "{out}");

    server.stop();
    let (code, _, err) = word(home.port);
    assert!(
        code == 1
            && err.contains("Connection refused")
            && err.contains("check that the server is running"),
        "{err}"
    );
}

#[test]
fn the_server_inherits_limits_umask_directory_and_properties_from_the_environment_files() {
    use std::os::unix::fs::PermissionsExt;
    let home = Home::new("script-inherit");
    let script = "ulimit -n 777\n\
                  ulimit -Sf 4000000\n\
                  umask 027\n\
                  cd \"$ZOOCFGDIR\"\n\
                  JVMFLAGS=-Dzookeeper.log.dir=mine\n";
    std::fs::write(home.path("conf/zookeeper-env.sh"), script).unwrap();
    let from_windows =
        "\u{feff}export JAVA_TOOL_OPTIONS=-Dzookeeper.4lw.commands.whitelist=ruok\r\n";
    std::fs::write(home.path("conf/java.env"), from_windows).unwrap();

    assert_eq!(
        home.server(&["start"]),
        home.said("Starting zookeeper ... STARTED\n")
    );
    home.wait_for_mode();

    assert_eq!(ask(home.port, "ruok"), "imok");
    let limits = read(Path::new(&format!("/proc/{}/limits", home.process())));
    let limits = limits.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(
        limits.contains("open files 777 777") && limits.contains("Max file size 4096000000"),
        "{limits}"
    );
    assert_eq!(
        home.path("data/version-2")
            .metadata()
            .unwrap()
            .permissions()
            .mode()
            & 0o777,
        0o750
    );
    assert!(
        home.server(&["print-cmd"])
            .1
            .contains(" '-Dzookeeper.log.dir=mine' ")
    );

    assert_eq!(home.server(&["stop"]).0, 0);
    let log = read(&home.path("conf/mine/zookeeper-zoo-server-here.log"));
    assert!(
        log.contains(concat!("Starting oxkeeper ", env!("CARGO_PKG_VERSION"))),
        "{log}"
    );
}

#[test]
fn zkcli_takes_tls_settings_from_the_environment_files() {
    let home = Home::new("script-cli-env");
    let flags = "CLIENT_JVMFLAGS='-Dzookeeper.client.secure=true \
                 -Dzookeeper.ssl.trustStore.location=missing.pem'";
    std::fs::write(home.path("conf/java.env"), flags).unwrap();
    let address = format!("127.0.0.1:{}", home.port);
    let (code, _, err) = run(&mut home.command("zkCli.sh", &["-server", &address, "ls", "/"]));
    assert!(code != 0 && err.contains("missing.pem"), "{err}");
}

#[test]
fn an_unreadable_pid_file_and_a_misspelled_data_dir_are_reported() {
    let home = Home::new("script-causes");
    std::fs::create_dir_all(home.path("data/zookeeper_server.pid")).unwrap();
    let (code, _, err) = home.server(&["stop"]);
    assert!(
        code == 1 && err.contains("cannot read the PID file"),
        "{err}"
    );
    std::fs::write(home.path("conf/zoo.cfg"), "datadir=x\n").unwrap();
    for action in ["start", "start-foreground"] {
        let (code, out, err) = home.server(&[action]);
        assert!(
            code != 0 && format!("{out}{err}").contains("did you mean dataDir?"),
            "{out}{err}"
        );
    }
}

#[test]
fn an_argument_that_is_not_utf8_is_refused() {
    use std::os::unix::ffi::OsStrExt;
    let home = Home::new("script-bytes");
    let mut command = home.command(
        "zkCli.sh",
        &["-server", &format!("127.0.0.1:{}", home.port), "set", "/n"],
    );
    let (code, _, err) = run(command.arg(std::ffi::OsStr::from_bytes(b"caf\xe9")));
    assert!(code == 1 && err.contains("not valid UTF-8"), "{err}");
}
