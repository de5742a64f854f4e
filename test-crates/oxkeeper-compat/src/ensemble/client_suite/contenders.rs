//! Clients contend for one lock while servers are killed and paused and connections are cut.

use super::link::Link;
use super::{CaseResult, Failure, Fixture, builder, eventually, expect, join, with_timeout};
use oxkeeper_client::{Client, ErrorCode};
use oxkeeper_recipes::Lock;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

const CONTENDERS: usize = 4;
const TURNS: usize = 25;

/// Turns between two faults.
const TURNS_BETWEEN: usize = 12;

/// The state shared by the contenders.
#[derive(Default)]
struct Shared {
    /// The largest fence of an owner so far.
    fence: AtomicI64,
    turns: AtomicUsize,
    /// Owners that learned that they had lost the lock.
    lost: AtomicUsize,
}

async fn contend(client: Client, shared: Arc<Shared>) -> Result<(), Failure> {
    let lock = Lock::new(&client, "/lock");
    for _ in 0..TURNS {
        let guard = with_timeout("turn", lock.acquire()).await??;
        let before = shared.fence.fetch_max(guard.fence(), Ordering::SeqCst);
        expect(
            before < guard.fence() || !guard.is_held(),
            format_args!("fence {} after {before}", guard.fence()),
        )?;

        tokio::time::sleep(Duration::from_millis(2)).await;
        let after = shared.fence.load(Ordering::SeqCst);
        // Another owner may exist only if this one knows that it may have lost the lock.
        expect(
            after == guard.fence() || !guard.is_held(),
            format_args!(
                "{after} owns the lock at the same time as {}",
                guard.fence()
            ),
        )?;

        match guard
            .transaction()
            .set("/lock", guard.fence().to_string(), -1)
            .commit()
            .await
        {
            Ok(_) => {}
            Err(error) if error.is_of_the_connection() => {}
            Err(error) if error.is(ErrorCode::NoNode) => {
                shared.lost.fetch_add(1, Ordering::SeqCst);
            }
            Err(error) => return Err(error.into()),
        }

        guard.release().await?;
        shared.turns.fetch_add(1, Ordering::SeqCst);
    }

    Ok(())
}

pub(crate) async fn lock(fixture: &mut Fixture) -> CaseResult {
    let shared = Arc::new(Shared::default());
    let links = [Link::new(), Link::new()];
    let mut clients = Vec::new();
    let mut contending = Vec::new();
    for n in 0..CONTENDERS {
        let client = builder(&links[n % links.len()], super::SESSION)
            .connect(&fixture.hosts)
            .await?;
        contending.push(tokio::spawn(contend(client.clone(), shared.clone())));
        clients.push(client);
    }

    let mut faults = 0;
    while shared.turns.load(Ordering::SeqCst) + TURNS_BETWEEN < CONTENDERS * TURNS {
        let before = shared.turns.load(Ordering::SeqCst);
        let moved = async || {
            shared.turns.load(Ordering::SeqCst) >= before + TURNS_BETWEEN
                || contending.iter().any(|task| task.is_finished())
        };
        eventually("turns", moved).await?;
        if contending.iter().any(|task| task.is_finished()) {
            break;
        }

        match faults % 3 {
            0 => {
                links[0].cut();
                tokio::time::sleep(Duration::from_millis(300)).await;
                links[0].restore();
            }
            1 => {
                let holder = fixture.find_holder(clients[1].session()).await?;
                fixture.ensemble.member(holder).kill();
                fixture.restore_servers().await?;
            }
            _ => {
                let holder = fixture.find_holder(clients[0].session()).await?;
                fixture.ensemble.member(holder).pause();
                tokio::time::sleep(Duration::from_millis(500)).await;
                fixture.restore_servers().await?;
            }
        }
        faults += 1;
    }

    for task in contending {
        join("end of all turns", task).await?;
    }

    let turns = shared.turns.load(Ordering::SeqCst);
    clients[0].sync("/").await?;
    let left = clients[0].children("/lock").await?.0;
    expect(left.is_empty(), format_args!("left behind: {left:?}"))?;

    clients[0].delete_all("/lock").await?;
    for client in clients {
        client.close().await?;
    }
    Ok(format!(
        "{turns} turns of {CONTENDERS} over {faults} faults, one owner at a time, each with a \
         larger fence"
    ))
}
