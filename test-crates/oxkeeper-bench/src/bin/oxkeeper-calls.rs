//! `oxkeeper-calls`: workloads that need a client library: Curator-style locks, and etcd's puts and
//! gets over gRPC.

#![forbid(unsafe_code)]

use bytes::Bytes;
use clap::{Parser, ValueEnum};
use h2::client::SendRequest;
use hdrhistogram::Histogram;
use oxkeeper_bench::process::Usage;
use oxkeeper_client::Client;
use oxkeeper_recipes::Lock;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

const KEYS: usize = 1000;
const VALUE: [u8; 1024] = [b'v'; 1024];

/// The encoded field `serializable = true` of a Range request.
const SERIALIZABLE: [u8; 2] = [7 << 3, 1];

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Op {
    /// Acquire and release one shared lock
    Lock,
    /// etcd: a serializable Range, which is served locally like ZooKeeper's reads
    Get,
    /// etcd: Put
    Set,
}

#[derive(Parser)]
#[command(
    about = "Lock load on ZooKeeper, or key-value load on etcd; the options are those of \
             oxkeeper-load"
)]
struct Args {
    #[arg(long, required = true, value_delimiter = ',')]
    hosts: Vec<String>,
    #[arg(long)]
    op: Op,
    #[arg(long, default_value_t = 50)]
    conns: usize,
    #[arg(long, default_value_t = 1)]
    pipeline: usize,
    #[arg(long, default_value_t = 5.0)]
    secs: f64,
    #[arg(long, default_value_t = 2.0)]
    warmup: f64,
    #[arg(long, value_delimiter = ',')]
    pids: Vec<u32>,
    #[arg(long, default_value = "/oxkeeper-load")]
    root: String,
}

#[derive(Clone)]
enum Caller {
    ZooKeeper(Client),
    Etcd(SendRequest<Bytes>),
}

impl Caller {
    async fn connect(op: Op, host: &str) -> Result<Caller> {
        if op == Op::Lock {
            return Ok(Caller::ZooKeeper(Client::connect(host).await?));
        }

        let socket = tokio::net::TcpStream::connect(host).await?;
        socket.set_nodelay(true)?;
        let (sender, connection) = h2::client::Builder::new()
            .initial_connection_window_size(4 << 20)
            .handshake(socket)
            .await?;
        tokio::spawn(connection);
        Ok(Caller::Etcd(sender))
    }

    async fn call(&self, op: Op, root: &str, key: usize) -> Result<()> {
        let sender = match self {
            Caller::ZooKeeper(client) => {
                return Ok(Lock::new(client, root).acquire().await?.release().await?);
            }
            Caller::Etcd(sender) => sender,
        };

        let key = field(1, format!("{root}/key{}", key % KEYS).as_bytes());

        if op == Op::Set {
            let request = [key, field(2, &VALUE)].concat();
            grpc(sender, "http://etcd/etcdserverpb.KV/Put", &request).await?;
            return Ok(());
        }

        let request = [&key[..], &SERIALIZABLE].concat();
        let response_bytes = grpc(sender, "http://etcd/etcdserverpb.KV/Range", &request).await?;
        if response_bytes < VALUE.len() {
            return Err("etcd returned no value".into());
        }

        Ok(())
    }
}

/// A protobuf field of fewer than 16,384 bytes.
fn field(number: u8, bytes: &[u8]) -> Vec<u8> {
    [
        &[
            number << 3 | 2,
            bytes.len() as u8 | 0x80,
            (bytes.len() >> 7) as u8,
        ],
        bytes,
    ]
    .concat()
}

/// Returns the size of the response.
async fn grpc(sender: &SendRequest<Bytes>, method: &str, message: &[u8]) -> Result<usize> {
    let request = http::Request::post(method)
        .header("content-type", "application/grpc")
        .body(())?;
    let (response, mut stream) = sender.clone().ready().await?.send_request(request, false)?;
    stream.send_data(
        [&[0][..], &(message.len() as u32).to_be_bytes(), message]
            .concat()
            .into(),
        true,
    )?;

    let (head, mut body) = response.await?.into_parts();
    let mut size = 0;
    while let Some(data) = body.data().await.transpose()? {
        size += data.len();
        body.flow_control().release_capacity(data.len())?;
    }

    let status = body.trailers().await?.unwrap_or(head.headers);
    if status.get("grpc-status").is_some_and(|code| code == "0") {
        Ok(size)
    } else {
        Err(format!("{method}: {status:?}").into())
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let Args {
        hosts,
        op,
        conns,
        pipeline,
        secs,
        warmup,
        pids,
        root,
    } = Args::parse();

    let mut callers = Vec::new();
    for host in hosts.iter().cycle().take(conns) {
        callers.extend(vec![Caller::connect(op, host).await?; pipeline]);
    }

    if op == Op::Get {
        // A write through each connection also brings its server up to date.
        for (key, caller) in callers
            .iter()
            .step_by(pipeline.max(1))
            .cycle()
            .take(KEYS + conns)
            .enumerate()
        {
            caller.call(Op::Set, &root, key).await?;
        }
    }

    let start = Instant::now() + Duration::from_secs_f64(warmup);
    let end = start + Duration::from_secs_f64(secs);
    let mut tasks = JoinSet::<Result<Vec<Duration>>>::new();
    for (mut key, caller) in callers.into_iter().enumerate() {
        let root = root.clone();
        tasks.spawn(async move {
            let mut latencies = Vec::new();
            while Instant::now() < end {
                let sent = Instant::now();
                key += 37;
                caller.call(op, &root, key).await?;
                latencies.extend(
                    (start..end)
                        .contains(&Instant::now())
                        .then(|| sent.elapsed()),
                );
            }
            Ok(latencies)
        });
    }

    tokio::time::sleep_until(start.into()).await;
    let before = Usage::of(&pids);
    tokio::time::sleep_until(end.into()).await;
    let after = Usage::of(&pids);

    let mut latency = Histogram::<u64>::new(3)?;
    for latencies in tasks.join_all().await {
        latencies?
            .iter()
            .try_for_each(|took| latency.record(took.as_micros() as u64))?;
    }

    println!(
        "ops={:.0} p99_us={} server_cpu_us_per_op={:.2} rss_mb={:.1}",
        latency.len() as f64 / secs,
        latency.value_at_quantile(0.99),
        (after.cpu_seconds - before.cpu_seconds) * 1e6 / latency.len().max(1) as f64,
        after.rss_bytes / 1e6,
    );
    Ok(())
}
