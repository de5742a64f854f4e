//! The workloads and their measurements.

use crate::subject::Subject;
use crate::writer::{DIR, NODES, Writer, node};
use rustix::time::{ClockId, clock_gettime};
use std::collections::VecDeque;
use std::fmt;
use std::future::Future;
use std::str::FromStr;
use std::time::{Duration, Instant};

/// A node's data.
const DATA: [u8; 100] = [b'x'; 100];

/// The warm-up lasts the turn's duration divided by this.
const WARM_UP: u32 = 5;

/// How often all nodes are watched and changed in one turn.
const ROUNDS_OF_ONCE: u32 = 5;

/// How often all nodes are changed under one watch that stays.
const ROUNDS_OF_STREAM: u32 = 30;

/// Rounds requested at a time. Their events fit in a stream's buffer if the reader stalls.
const ROUNDS_UNDER_WAY: u32 = 2;

/// Watching reads in flight.
const WATCHES_UNDER_WAY: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Workload {
    /// Reads of one node, with this many in flight.
    Get(usize),
    /// Writes of one node, with this many in flight.
    Set(usize),
    /// A one-time watch on each of many nodes.
    WatchOnce,
    /// One persistent recursive watch.
    WatchStream,
}

impl Workload {
    pub fn all() -> Vec<Workload> {
        use Workload::*;
        vec![
            Get(1),
            Get(16),
            Get(256),
            Set(1),
            Set(16),
            Set(256),
            WatchOnce,
            WatchStream,
        ]
    }

    pub async fn run<S: Subject>(self, servers: String, time: Duration) -> Figure {
        let client = S::connect(&servers).await;
        let path = node(0);
        match self {
            Workload::Get(depth) => under_way(depth, time, || client.get(&path)).await,
            Workload::Set(depth) => under_way(depth, time, || client.set(&path, &DATA)).await,
            Workload::WatchOnce => watch_once(&client, &servers).await,
            Workload::WatchStream => watch_stream(&client, &servers).await,
        }
    }
}

/// Keeps `depth` requests in flight, and sends the next when the oldest completes.
async fn under_way<F: Future<Output = ()>>(
    depth: usize,
    time: Duration,
    mut request: impl FnMut() -> F,
) -> Figure {
    let mut waiting: VecDeque<_> = (0..depth).map(|_| Box::pin(request())).collect();
    let mut clock = Clock::start();
    let mut done = 0;
    let mut is_warm = false;

    while clock.since.elapsed() < time {
        for _ in 0..depth {
            waiting
                .pop_front()
                .expect("as many as there were at first")
                .await;
            waiting.push_back(Box::pin(request()));
            done += 1;
        }

        if !is_warm && clock.since.elapsed() > time / WARM_UP {
            clock = Clock::start();
            done = 0;
            is_warm = true;
        }
    }

    let figure = clock.stop(done);
    for request in waiting {
        request.await;
    }
    figure
}

async fn watch_once<S: Subject>(client: &S, servers: &str) -> Figure {
    let mut writer = Writer::start(servers);
    let nodes: Vec<String> = (0..NODES).map(node).collect();

    let clock = Clock::start();
    for _ in 0..ROUNDS_OF_ONCE {
        let mut watches = Vec::with_capacity(NODES);
        let mut asked = VecDeque::new();
        for node in &nodes {
            asked.push_back(Box::pin(client.get_and_watch(node)));
            if asked.len() == WATCHES_UNDER_WAY {
                watches.push(asked.pop_front().expect("many").await);
            }
        }
        for request in asked {
            watches.push(request.await);
        }

        writer.change_all(1);
        for watch in watches {
            S::fired(watch).await;
        }
    }

    clock.stop(u64::from(ROUNDS_OF_ONCE) * NODES as u64)
}

async fn watch_stream<S: Subject>(client: &S, servers: &str) -> Figure {
    let mut writer = Writer::start(servers);
    let mut stream = client.stream(DIR).await;
    let clock = Clock::start();
    writer.change_all(ROUNDS_UNDER_WAY);
    for round in 0..ROUNDS_OF_STREAM {
        for _ in 0..NODES {
            S::next(&mut stream).await;
        }
        if round + ROUNDS_UNDER_WAY < ROUNDS_OF_STREAM {
            writer.change_all(1);
        }
    }
    clock.stop(u64::from(ROUNDS_OF_STREAM) * NODES as u64)
}

/// The result of one turn, or the median of several.
#[derive(Clone, Copy, Debug)]
pub struct Figure {
    /// Operations or events per second.
    pub rate: f64,
    /// This process's CPU time per operation, in microseconds.
    pub cpu_us: f64,
}

impl Figure {
    /// The median of each field separately.
    pub fn median(figures: Vec<Figure>) -> Figure {
        let middle = |of: fn(&Figure) -> f64| {
            let mut sorted: Vec<f64> = figures.iter().map(of).collect();
            sorted.sort_by(f64::total_cmp);
            sorted[sorted.len() / 2]
        };
        Figure {
            rate: middle(|f| f.rate),
            cpu_us: middle(|f| f.cpu_us),
        }
    }
}

struct Clock {
    since: Instant,
    cpu: Duration,
}

impl Clock {
    fn start() -> Clock {
        Clock {
            since: Instant::now(),
            cpu: cpu(),
        }
    }

    fn stop(self, done: u64) -> Figure {
        let time = self.since.elapsed();
        let cpu = cpu() - self.cpu;
        Figure {
            rate: done as f64 / time.as_secs_f64(),
            cpu_us: cpu.as_secs_f64() * 1e6 / done as f64,
        }
    }
}

/// The CPU time of all threads of this process.
fn cpu() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter) -> fmt::Result {
        match self {
            Workload::Get(depth) => write!(f, "get-{depth}"),
            Workload::Set(depth) => write!(f, "set-{depth}"),
            Workload::WatchOnce => write!(f, "watch-once"),
            Workload::WatchStream => write!(f, "watch-stream"),
        }
    }
}

impl FromStr for Workload {
    type Err = String;

    fn from_str(text: &str) -> Result<Workload, String> {
        let depth = |text: &str| text.parse().ok().filter(|depth| *depth > 0);
        let known = match text.split_once('-') {
            Some(("get", number)) => depth(number).map(Workload::Get),
            Some(("set", number)) => depth(number).map(Workload::Set),
            Some(("watch", "once")) => Some(Workload::WatchOnce),
            Some(("watch", "stream")) => Some(Workload::WatchStream),
            _ => None,
        };
        known.ok_or_else(|| format!("'{text}' is none of get-N, set-N, watch-once, watch-stream"))
    }
}
