//! `oxkeeper-load`: runs one workload against servers and prints one line of `name=value`
//! measurements.

#![forbid(unsafe_code)]

use clap::Parser;
use hdrhistogram::Histogram;
use oxkeeper_bench::conn::Conn;
use oxkeeper_bench::process::Usage;
use oxkeeper_bench::swarm::Swarm;
use oxkeeper_bench::workload::{Kind, Workload};
use oxkeeper_types::ErrorCode;
use std::io;
use std::net::{SocketAddr, ToSocketAddrs};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::{Duration, Instant, UNIX_EPOCH};

/// Requests that the set-up sends before it waits for responses.
const SETUP_CHUNK: usize = 2000;

/// Concurrent handshakes in the connect workload.
const HANDSHAKES_MAX: usize = 200;

/// epoll sleeps for whole milliseconds, so a paced request may be sent this much after its time.
const TIMER_RESOLUTION: Duration = Duration::from_millis(1);

#[derive(Parser)]
#[command(about = "Generate load on servers that speak the ZooKeeper client protocol")]
struct Args {
    /// Comma-separated host:port
    #[arg(long, default_value = "127.0.0.1:2181")]
    hosts: String,
    /// get | set | mix:PERCENT_READS | create | eph | list | fill:COUNT | watch:WATCHERS |
    /// register:WATCHES | new-watch | fan-out | connect
    #[arg(long, default_value = "get")]
    op: String,
    #[arg(long, default_value_t = 50)]
    conns: usize,
    /// Requests in flight on each connection
    #[arg(long, default_value_t = 1)]
    pipeline: usize,
    #[arg(long, default_value_t = 1000)]
    keys: usize,
    /// Bytes of data in a node
    #[arg(long, default_value_t = 1024)]
    size: usize,
    /// Measured seconds
    #[arg(long, default_value_t = 5.0)]
    secs: f64,
    /// Warm-up seconds
    #[arg(long, default_value_t = 2.0)]
    warmup: f64,
    /// Requests per second over all connections, with latency counted from when each was due; 0 is
    /// unpaced
    #[arg(long, default_value_t = 0.0)]
    rate: f64,
    /// Comma-separated process ids of the servers, for CPU and memory
    #[arg(long, default_value = "")]
    pids: String,
    /// The parent of all nodes
    #[arg(long, default_value = "/oxkeeper-load")]
    root: String,
    /// Connect with TLS, trusting the CA in this PEM file
    #[arg(long)]
    tls: Option<PathBuf>,
    /// Send this many requests instead of running for a time
    #[arg(long)]
    requests: Option<usize>,
    /// Children per parent in the fill workload
    #[arg(long, default_value = "1000")]
    children: NonZeroUsize,
    /// Rounds of the watch workload; the median counts
    #[arg(long, default_value = "5")]
    rounds: NonZeroUsize,
}

fn main() -> io::Result<()> {
    let args = Args::parse();
    let mut hosts = Vec::new();
    for host in args.hosts.split(',') {
        let address = host.to_socket_addrs()?.next();
        hosts.push(address.ok_or_else(|| io::Error::other(format!("{host}: no address")))?);
    }
    let pids: Vec<u32> = args
        .pids
        .split(',')
        .filter_map(|p| p.trim().parse().ok())
        .collect();

    if args.op == "connect" {
        return connect(&args, &hosts, &pids);
    }

    let mut swarm = Swarm::trusting(args.tls.as_deref())?.with_sessions(&hosts, args.conns)?;
    swarm.conns[0].create(&args.root, b"", 0, Instant::now());
    swarm.drain()?;

    let (name, parameter) = args.op.split_once(':').unwrap_or((&args.op, ""));
    let number = || {
        parameter
            .parse::<usize>()
            .map_err(|_| io::Error::other(format!("{}: a number after ':'", args.op)))
    };
    let kind = match name {
        "get" => Kind::Mix { reads_percent: 100 },
        "set" | "fan-out" => Kind::Mix { reads_percent: 0 },
        "mix" => Kind::Mix {
            reads_percent: number()? as u64,
        },
        "create" => Kind::Create,
        "eph" => Kind::Ephemeral,
        "list" => Kind::List,
        "new-watch" => Kind::NewWatch,
        "fill" => return fill(&args, number()?, &mut swarm, &pids),
        "watch" => return watch(&args, number()?, &mut swarm),
        "register" => return register(&args, number()?, &mut swarm, &pids),
        other => return Err(io::Error::other(format!("--op {other}: see --help"))),
    };

    let mut workload = Workload::new(kind, &args.root, args.keys, args.size);
    set_up(&workload, &mut swarm)?;
    if name == "fan-out" {
        return fan_out(&args, &mut workload, &mut swarm);
    }
    if let Some(count) = args.requests {
        let expected = workload.expected_code();
        return counted(&args, count, &mut swarm, &pids, expected, |conn, n| {
            workload.issue(conn, n, Instant::now())
        });
    }
    steady(&args, &mut workload, &mut swarm, &pids)
}

fn set_up(workload: &Workload, swarm: &mut Swarm) -> io::Result<()> {
    let conns = swarm.conns.len();
    for key in 0..workload.keys() {
        workload.prepare(key, &mut swarm.conns[key % conns], Instant::now());
        if key % SETUP_CHUNK == SETUP_CHUNK - 1 {
            swarm.drain()?;
        }
    }
    swarm.drain()?;

    // After one more write, every connection's server has applied all of those.
    if workload.keys() > 0 {
        for conn in &mut swarm.conns {
            workload.prepare(0, conn, Instant::now());
        }
    }
    swarm.drain()
}

/// Runs the workload, and measures after the warm-up.
fn steady(args: &Args, workload: &mut Workload, swarm: &mut Swarm, pids: &[u32]) -> io::Result<()> {
    let mut latency =
        Histogram::<u64>::new_with_bounds(1, 60_000_000, 3).expect("bounds of a histogram");
    let mut errors = 0u64;
    let mut measuring = false;

    let start = Instant::now();
    let warm = start + Duration::from_secs_f64(args.warmup);
    let end = warm + Duration::from_secs_f64(args.secs);
    let mut before = Usage::default();
    let mut from = start;
    let mut sent = 0u64;

    if args.rate == 0.0 {
        for i in 0..swarm.conns.len() {
            for _ in 0..args.pipeline {
                workload.issue(&mut swarm.conns[i], i, start);
            }
        }
        swarm.flush()?;
    }

    loop {
        let now = Instant::now();
        if now >= end {
            break;
        }

        if !measuring && now >= warm {
            measuring = true;
            errors = 0;
            before = Usage::of(pids);
            from = now;
            latency.reset();
        }

        let mut wait = Duration::from_millis(20);
        if args.rate > 0.0 {
            let due = |n: u64| start + Duration::from_secs_f64(n as f64 / args.rate);
            while due(sent) <= now {
                let i = sent as usize % swarm.conns.len();
                // The timer's delay is not the server's, but any further one counts.
                let since = now.min(due(sent) + TIMER_RESOLUTION);
                workload.issue(&mut swarm.conns[i], i, since);
                swarm.conns[i].flush()?;
                sent += 1;
            }
            wait = due(sent)
                .saturating_duration_since(Instant::now())
                .min(TIMER_RESOLUTION);
        }

        swarm.step(wait, |conn, i, error, due| {
            let now = Instant::now();
            errors += u64::from(error != workload.expected_code().number());
            latency.saturating_record(now.duration_since(due).as_micros() as u64);
            if args.rate == 0.0 {
                workload.issue(conn, i, now);
            }
        })?;
    }

    let seconds = from.elapsed().as_secs_f64();
    let after = Usage::of(pids);
    let ops = latency.len() as f64;
    println!(
        "op={} ops={:.0} errs={errors} p50_us={} p99_us={} p999_us={} max_us={} \
         server_cpu_us_per_op={:.2} rss_mb={:.1} {}",
        args.op,
        ops / seconds,
        latency.value_at_quantile(0.5),
        latency.value_at_quantile(0.99),
        latency.value_at_quantile(0.999),
        latency.max(),
        (after.cpu_seconds - before.cpu_seconds) * 1e6 / ops.max(1.0),
        after.rss_bytes / 1e6,
        measured_period(from, seconds),
    );
    Ok(())
}

/// In Unix time, for a profiler to select its samples.
fn measured_period(from: Instant, seconds: f64) -> String {
    let now = UNIX_EPOCH.elapsed().unwrap_or_default();
    let began = now.saturating_sub(from.elapsed()).as_secs_f64();
    format!("began={began:.6} ended={:.6}", began + seconds)
}

/// The first connection writes, and all others watch every key. An operation is an event, and a
/// write counts as in flight until its events have arrived.
fn fan_out(args: &Args, workload: &mut Workload, swarm: &mut Swarm) -> io::Result<()> {
    let watchers = swarm.conns.len() as u64 - 1;
    if watchers == 0 {
        return Err(io::Error::other("--op fan-out needs --conns of at least 2"));
    }
    for conn in &mut swarm.conns[1..] {
        conn.watch_subtree(&args.root, Instant::now());
    }
    swarm.drain()?;

    let events = |swarm: &Swarm| swarm.conns.iter().map(|conn| conn.events).sum::<u64>();
    let mut writes = 0;
    let mut errors = 0;
    let mut run_for = |seconds: f64| -> io::Result<u64> {
        let start = Instant::now();
        let before = events(swarm);
        while start.elapsed().as_secs_f64() < seconds {
            let delivered = events(swarm) / watchers;
            while writes < delivered + args.pipeline as u64 {
                workload.issue(&mut swarm.conns[0], 0, start);
                writes += 1;
            }
            swarm.conns[0].flush()?;
            swarm.step(Duration::from_millis(20), |_, _, error, _| {
                errors += u64::from(error != 0)
            })?;
        }
        Ok(events(swarm) - before)
    };

    run_for(args.warmup)?;
    let from = Instant::now();
    let count = run_for(args.secs)?;
    let seconds = from.elapsed().as_secs_f64();
    swarm.until(
        |swarm| events(swarm) >= (writes - errors) * watchers,
        "not every event arrived",
    )?;

    println!(
        "op=fan-out ops={:.0} errs={errors} {}",
        count as f64 / seconds,
        measured_period(from, seconds)
    );
    Ok(())
}

/// Sessions opened per second, a bounded number of handshakes at a time.
fn connect(args: &Args, hosts: &[SocketAddr], pids: &[u32]) -> io::Result<()> {
    let before = Usage::of(pids);
    let start = Instant::now();
    let mut swarm = Swarm::trusting(args.tls.as_deref())?;
    let mut ready = 0;

    while ready < args.conns {
        while swarm.conns.len() < args.conns && swarm.conns.len() - ready < HANDSHAKES_MAX {
            swarm.add(hosts[swarm.conns.len() % hosts.len()])?;
        }
        swarm.step(Duration::from_millis(50), |_, _, _, _| {})?;
        while ready < swarm.conns.len() && swarm.conns[ready].ready {
            ready += 1;
        }

        if start.elapsed() > Duration::from_secs(120) {
            return Err(io::Error::other(format!(
                "{ready} of {} sessions after 120 s",
                args.conns
            )));
        }
    }

    let seconds = start.elapsed().as_secs_f64();
    let after = Usage::of(pids);
    println!(
        "op=connect sessions_per_s={:.0} server_cpu_us_per_session={:.1} rss_mb={:.1} \
         rss_before_mb={:.1}",
        args.conns as f64 / seconds,
        (after.cpu_seconds - before.cpu_seconds) * 1e6 / args.conns as f64,
        after.rss_bytes / 1e6,
        before.rss_bytes / 1e6,
    );
    Ok(())
}

/// `count` nodes in directories of `--children`.
fn fill(args: &Args, count: usize, swarm: &mut Swarm, pids: &[u32]) -> io::Result<()> {
    let conns = swarm.conns.len();
    for dir in 0..count.div_ceil(args.children.get()) {
        swarm.conns[dir % conns].create(&format!("{}/d{dir}", args.root), b"", 0, Instant::now());
        if dir % 500 == 499 {
            swarm.drain()?;
        }
    }
    swarm.drain()?;

    let data = vec![b'v'; args.size];
    counted(args, count, swarm, pids, ErrorCode::Ok, |conn, n| {
        conn.create(
            &format!("{}/d{}/n{n}", args.root, n / args.children),
            &data,
            0,
            Instant::now(),
        );
    })
}

/// Sets `count` watches, each on its own missing node, so that only the watches take memory.
fn register(args: &Args, count: usize, swarm: &mut Swarm, pids: &[u32]) -> io::Result<()> {
    counted(args, count, swarm, pids, ErrorCode::NoNode, |conn, n| {
        conn.exists(
            &format!("{}/group-{:03}/node-{n:010}", args.root, n % 100),
            true,
            Instant::now(),
        );
    })
}

/// Sends `count` requests that `request` makes from their numbers.
fn counted(
    args: &Args,
    count: usize,
    swarm: &mut Swarm,
    pids: &[u32],
    expected: ErrorCode,
    mut request: impl FnMut(&mut Conn, usize),
) -> io::Result<()> {
    let before = Usage::of(pids);
    let start = Instant::now();
    let mut next = 0usize;
    let mut done = 0usize;
    let mut errors = 0u64;
    let mut send = |conn: &mut Conn| {
        if next < count {
            request(conn, next);
            next += 1;
        }
    };

    for conn in &mut swarm.conns {
        (0..args.pipeline).for_each(|_| send(conn));
    }
    swarm.flush()?;

    while done < count {
        swarm.step(Duration::from_millis(50), |conn, _, error, _| {
            done += 1;
            errors += u64::from(error != expected.number());
            send(conn);
        })?;
    }

    let seconds = start.elapsed().as_secs_f64();
    let after = Usage::of(pids);
    println!(
        "op={} nodes={count} ops={:.0} errs={errors} server_cpu_us_per_op={:.2} rss_mb={:.1} \
         rss_before_mb={:.1}",
        args.op.split(':').next().unwrap_or_default(),
        count as f64 / seconds,
        (after.cpu_seconds - before.cpu_seconds) * 1e6 / count as f64,
        after.rss_bytes / 1e6,
        before.rss_bytes / 1e6,
    );
    Ok(())
}

/// `watchers` one-shot watches on a set of nodes, each connection but the first on each node; then
/// every node changes.
fn watch(args: &Args, watchers: usize, swarm: &mut Swarm) -> io::Result<()> {
    let watching = swarm.conns.len() - 1;
    let nodes: Vec<String> = (0..watchers.div_ceil(watching))
        .map(|n| format!("{}/w{n}", args.root))
        .collect();
    for node in &nodes {
        swarm.conns[0].create(node, b"", 0, Instant::now());
    }
    swarm.drain()?;

    let mut rounds = Vec::new();
    for _ in 0..args.rounds.get() {
        for conn in &mut swarm.conns[1..] {
            nodes
                .iter()
                .for_each(|node| conn.exists(node, true, Instant::now()));
        }
        swarm.drain()?;

        let events = |s: &Swarm| s.conns.iter().map(|c| c.events).sum::<u64>();
        let wanted = events(swarm) + (watching * nodes.len()) as u64;
        let start = Instant::now();
        for node in &nodes {
            swarm.conns[0].set(node, b"new", start);
        }
        swarm.flush()?;
        swarm.until(|s| events(s) >= wanted, "not every event arrived")?;
        rounds.push(start.elapsed().as_secs_f64());
        swarm.drain()?;
    }

    rounds.sort_by(f64::total_cmp);
    let total = (watching * nodes.len()) as f64;
    println!(
        "op=watch watchers={total} notifications_per_s={:.0}",
        total / rounds[rounds.len() / 2]
    );
    Ok(())
}
