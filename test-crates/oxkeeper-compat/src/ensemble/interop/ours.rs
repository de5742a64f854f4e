//! Oxkeeper's client as a contender in its own process, so that it can be paused. It implements the
//! commands of the programs in `tests/clients` that [`super::contention`] uses.

use super::TIMEOUT;
use oxkeeper_client::{Client, ClientError, CreateMode};
use oxkeeper_recipes::{
    AtomicLong, LeaderElection, Lock, ReadWriteLock, Seat, Semaphore, SharedCount,
};
use std::io::BufRead;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};

/// The subcommand that runs this.
pub const COMMAND: &str = "contend";

/// The same as in the other clients' programs.
pub(super) const SESSION: Duration = Duration::from_secs(4);
pub(super) const LEASES: usize = 2;

/// The pause between two increments, so that other contenders make progress.
const ADDITION_PAUSE: Duration = Duration::from_millis(5);

/// Acquires a lock, lease or leadership of this kind.
pub(super) async fn acquire(client: &Client, kind: &str, path: &str) -> Result<Seat, ClientError> {
    match kind {
        "lock" => Lock::new(client, path).acquire().await,
        "read" => ReadWriteLock::new(client, path).read().await,
        "write" => ReadWriteLock::new(client, path).write().await,
        "semaphore" => Semaphore::new(client, path, LEASES).acquire().await,
        "latch" => LeaderElection::latch(client, path, "ours").lead().await,
        "selector" => LeaderElection::selector(client, path, "ours").lead().await,
        other => panic!("unknown recipe {other}"),
    }
}

/// Writes two log entries, each conditional on still being the owner. The reader checks their
/// fences.
async fn turn(client: &Client, kind: &str, path: &str, name: &str) -> Result<(), ClientError> {
    let seat = acquire(client, kind, path).await?;
    for step in ["in", "out"] {
        let entry = format!("{path}-log/w-");
        let text = format!("{} {name} {step}", seat.fence());
        seat.transaction()
            .create(&entry, text, CreateMode::PersistentSequential)
            .commit()
            .await?;
        sleep(Duration::from_millis(1)).await;
    }

    seat.release().await
}

/// Increments the counter shared with the other client. kazoo's has four bytes.
pub(super) async fn add(client: &Client, path: &str) -> Result<(), ClientError> {
    if !path.ends_with("count") {
        return AtomicLong::new(client, path).add(1).await.map(drop);
    }

    let count = SharedCount::new(client, path, 0);
    loop {
        let (number, version) = count.get().await?;
        if count.set_if(number + 1, version).await?.is_some() {
            return Ok(());
        }
    }
}

/// Repeats `work`, replacing a session that has ended. Returns the number of successes.
async fn repeat(
    hosts: String,
    over: Arc<AtomicBool>,
    work: impl AsyncFn(&Client) -> Result<(), ClientError>,
) -> usize {
    let mut client = None::<Client>;
    let mut done = 0;
    while !over.load(Ordering::SeqCst) {
        let usable = client
            .take()
            .filter(|client| !client.current_state().is_final());
        let now = match usable {
            Some(client) => client,
            None => match Client::builder()
                .session_timeout(SESSION)
                .request_timeout(TIMEOUT)
                .connect(&hosts)
                .await
            {
                Ok(client) => client,
                Err(_) => continue,
            },
        };

        // A lost connection, session or lock, or a timeout, only costs this turn.
        if let Ok(Ok(())) = timeout(TIMEOUT, work(&now)).await {
            done += 1;
        }
        client = Some(now);
    }

    done
}

/// Runs `work` on a new thread.
fn start(
    runtime: &Runtime,
    work: impl Future<Output = usize> + Send + 'static,
) -> JoinHandle<usize> {
    let handle = runtime.handle().clone();
    std::thread::spawn(move || handle.block_on(work))
}

fn finish(work: JoinHandle<usize>) -> usize {
    work.join().expect("a contender does not panic")
}

/// Executes commands from standard input until it ends.
pub fn run(hosts: &str) {
    let runtime = Runtime::new().expect("the system can start threads");
    let over = Arc::new(AtomicBool::new(false));
    let mut turning = Vec::new();
    let mut adding = Vec::new();

    println!("ready");
    for line in std::io::stdin().lock().lines().map_while(Result::ok) {
        let words: Vec<String> = line.split(' ').map(String::from).collect();
        let hosts = hosts.to_string();
        let over = over.clone();
        match &words[..] {
            [verb, kind, path, name] if verb == "turns" => {
                let kind = kind.clone();
                let path = path.clone();
                let name = name.clone();
                let work = async move |client: &Client| turn(client, &kind, &path, &name).await;
                turning.push(start(&runtime, repeat(hosts, over, work)));
                println!("= ");
            }
            [verb, _, path] if verb == "adds" => {
                let path = path.clone();
                let work = async move |client: &Client| {
                    add(client, &path).await?;
                    sleep(ADDITION_PAUSE).await;
                    Ok(())
                };
                adding.push(start(&runtime, repeat(hosts, over, work)));
                println!("= ");
            }
            [verb] if verb == "halt" => {
                over.store(true, Ordering::SeqCst);
                turning.drain(..).map(finish).for_each(|_turns| {});
                println!("= {}", adding.drain(..).map(finish).sum::<usize>());
            }
            _ => println!("! unknown request: {line}"),
        }
    }
}
