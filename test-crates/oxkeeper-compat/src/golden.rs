//! Records ZooKeeper's bytes for tests that need no Java. ZooKeeper's client talks to its server
//! through a proxy that records every frame, and then the server's files are copied.

use crate::Failure;
use crate::normalise::hex;
use crate::servers::{Server, ServerConfig, ServerKind};
use oxkeeper_launcher::{Flow, Proxy, free_port, wire};
use oxkeeper_types::OpCode;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fs;
use std::io::Write;
use std::net::Shutdown;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{Sender, channel};

/// The proxy drops the connection on a request for this path, to record a reconnect.
const BREAK_CONNECTION: &[u8] = b"/break-connection";

/// A frame that passed through the proxy.
#[derive(Clone, Debug)]
pub struct Recorded {
    /// Counts connections from 0.
    pub connection: usize,
    pub from_client: bool,
    pub body: Vec<u8>,
}

/// Copies one direction, frame by frame, until it ends.
fn pass(mut flow: Flow, sink: &Sender<Recorded>) -> std::io::Result<()> {
    loop {
        let body = wire::read_frame(&mut flow.from)?;
        if flow.is_from_client && body.ends_with(BREAK_CONNECTION) {
            return flow.from.shutdown(Shutdown::Both);
        }

        let recorded = Recorded {
            connection: flow.connection,
            from_client: flow.is_from_client,
            body: body.clone(),
        };
        // Record before forwarding, so that a response never precedes its request.
        sink.send(recorded).map_err(std::io::Error::other)?;
        flow.to.write_all(&wire::frame(&body))?;
    }
}

/// The recorded exchanges by name: `create-1` holds a request and its response, each as a label
/// line and a hex line.
pub fn exchanges(frames: &[Recorded]) -> BTreeMap<String, String> {
    let mut files = BTreeMap::new();
    let mut counts: HashMap<&'static str, usize> = HashMap::new();
    let mut waiting: HashMap<(usize, i32), VecDeque<(String, &'static str)>> = HashMap::new();
    let mut greeted: HashMap<(usize, bool), String> = HashMap::new();
    let mut number = |name: &'static str| {
        let n = counts.entry(name).or_default();
        *n += 1;
        format!("{name}-{n}")
    };

    for frame in frames {
        let word = |at: usize| {
            frame.body[at..at + 4]
                .try_into()
                .map(i32::from_be_bytes)
                .expect("four bytes")
        };

        if !greeted.contains_key(&(frame.connection, frame.from_client)) {
            let file = match greeted.get(&(frame.connection, !frame.from_client)) {
                Some(file) => file.clone(),
                None => number("connect"),
            };
            add(
                &mut files,
                &file,
                if frame.from_client {
                    "connect request"
                } else {
                    "connect response"
                },
                &frame.body,
            );
            greeted.insert((frame.connection, frame.from_client), file);
            continue;
        }

        let xid = word(0);
        if frame.from_client {
            let name = OpCode::from_number(word(4)).map_or("unknown", OpCode::name);
            let file = number(name);
            add(&mut files, &file, &format!("{name} request"), &frame.body);
            waiting
                .entry((frame.connection, xid))
                .or_default()
                .push_back((file, name));
        } else if xid == -1 {
            let file = number("watchEvent");
            add(&mut files, &file, "watch event", &frame.body);
        } else if let Some((file, name)) = waiting
            .get_mut(&(frame.connection, xid))
            .and_then(VecDeque::pop_front)
        {
            add(&mut files, &file, &format!("{name} reply"), &frame.body);
        }
    }

    files
}

fn add(files: &mut BTreeMap<String, String>, file: &str, name: &str, body: &[u8]) {
    files
        .entry(file.to_string())
        .or_default()
        .push_str(&format!("{name}\n{}\n", hex(body)));
}

/// Where captured bytes go.
pub struct Target {
    pub records: PathBuf,
    pub storage: PathBuf,
}

type Outcome<T> = Result<T, Failure>;

fn failed_to(doing: &'static str, path: &Path) -> impl FnOnce(std::io::Error) -> Failure {
    let path = path.display().to_string();
    move |e| Failure(format!("cannot {doing} {path}: {e}"))
}

/// Captures everything of one version. What was there before in the target directories is replaced.
pub fn capture(version: &str, target: &Target) -> Outcome<()> {
    let kind = ServerKind::parse(&format!("java:{version}"));
    for dir in [&target.records, &target.storage] {
        if dir.exists() {
            fs::remove_dir_all(dir).map_err(failed_to("remove", dir))?;
        }
        fs::create_dir_all(dir).map_err(failed_to("create", dir))?;
    }

    let mut config = ServerConfig {
        reaper_interval_ms: Some(200),
        ..ServerConfig::default()
    };
    // Small files: they are to be committed.
    config.extra = vec![
        "preAllocSize=1".to_string(),
        "minSessionTimeout=4000".to_string(),
    ];

    let mut server = Server::start(&kind, &config)?;
    let (sink, recorded) = channel();
    let proxy = Proxy::with(server.address, move |flow| pass(flow, &sink));
    run_client(&kind, &proxy.address(), "all")?;
    for (name, content) in exchanges(&Vec::from_iter(recorded.try_iter())) {
        let path = target.records.join(format!("{name}.hex"));
        fs::write(&path, content).map_err(failed_to("write", &path))?;
    }

    // A snapshot is written at each start, in the way that is configured then.
    for method in ["", "gz", "snappy"] {
        config.extra = vec![
            "preAllocSize=1".to_string(),
            format!("snapshot.compression.method={method}"),
        ];
        server.restart(&kind, &config)?;
    }

    copy_files(&server, &target.storage)?;
    drop(server);
    capture_reconfig(&kind, &target.storage.join("reconfig"))
}

/// A log with a reconfig transaction needs a quorum; one server is one.
fn capture_reconfig(kind: &ServerKind, to: &Path) -> Outcome<()> {
    let quorum = free_port()?;
    let election = free_port()?;
    let config = ServerConfig {
        reconfig_enabled: true,
        extra: vec![
            "preAllocSize=1".into(),
            "standaloneEnabled=false".into(),
            "skipACL=yes".into(),
            "initLimit=10".into(),
            "syncLimit=5".into(),
            format!("server.1=127.0.0.1:{quorum}:{election}:participant"),
        ],
        ..ServerConfig::default()
    };

    let server = Server::start_as(kind, &config, Some(1))?;
    run_client(kind, &server.address.to_string(), "reconfig")?;
    fs::create_dir_all(to).map_err(failed_to("create", to))?;
    copy_files(&server, to)
}

fn copy_files(server: &Server, to: &Path) -> Outcome<()> {
    let from = server.data_dir().join("version-2");
    for entry in fs::read_dir(&from).map_err(failed_to("read", &from))? {
        let path = entry?.path();
        let name = path.file_name().expect("a directory entry has a name");
        fs::copy(&path, to.join(name)).map_err(failed_to("copy", &path))?;
    }
    Ok(())
}

/// Runs the Java client that sends one of each request.
fn run_client(kind: &ServerKind, address: &str, what: &str) -> Outcome<()> {
    let ServerKind::Java { version, script } = kind else {
        return Err(Failure("only ZooKeeper can be captured".into()));
    };

    let classpath = Command::new(script)
        .args([version, "--classpath"])
        .output()
        .map_err(failed_to("run", script))?;
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("golden/GoldenClient.java");
    let output = Command::new("java")
        .arg("-XX:-UsePerfData")
        .arg("-Dzookeeper.extendedTypesEnabled=true")
        .arg("-cp")
        .arg(String::from_utf8_lossy(&classpath.stdout).trim())
        .arg(&source)
        .args([address, what])
        .output()
        .map_err(|e| Failure(format!("cannot run java: {e}; a JDK is needed to capture")))?;

    if output.status.success() {
        return Ok(());
    }
    Err(Failure(format!(
        "the client ended with {}: {}",
        output.status,
        String::from_utf8_lossy(&output.stderr)
    )))
}
