//! Clients contend for one lock while servers are killed and paused and connections are cut.

use super::line::Line;
use super::{Failure, Verdict, World, builder, eventually, expect, soon};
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
struct Board {
    /// The largest fence of an owner so far.
    fence: AtomicI64,
    turns: AtomicUsize,
    /// Owners that learned that they had lost the lock.
    lost: AtomicUsize,
}

async fn contend(client: Client, board: Arc<Board>) -> Result<(), Failure> {
    let lock = Lock::new(&client, "/lock");
    for _ in 0..TURNS {
        let guard = soon("turn", lock.acquire()).await??;
        let before = board.fence.fetch_max(guard.fence(), Ordering::SeqCst);
        expect(
            before < guard.fence() || !guard.is_held(),
            format_args!("fence {} behind {before}", guard.fence()),
        )?;

        tokio::time::sleep(Duration::from_millis(2)).await;
        let after = board.fence.load(Ordering::SeqCst);
        // Another owner may exist only if this one knows that it may have lost the lock.
        expect(
            after == guard.fence() || !guard.is_held(),
            format_args!("{after} owns beside {}", guard.fence()),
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
                board.lost.fetch_add(1, Ordering::SeqCst);
            }
            Err(error) => return Err(error.into()),
        }

        guard.release().await?;
        board.turns.fetch_add(1, Ordering::SeqCst);
    }

    Ok(())
}

pub(crate) async fn lock(world: &mut World) -> Verdict {
    let board = Arc::new(Board::default());
    let lines = [Line::new(), Line::new()];
    let mut clients = Vec::new();
    let mut contending = Vec::new();
    for n in 0..CONTENDERS {
        let client = builder(&lines[n % lines.len()], super::SESSION)
            .connect(&world.hosts)
            .await?;
        contending.push(tokio::spawn(contend(client.clone(), board.clone())));
        clients.push(client);
    }

    let mut faults = 0;
    while board.turns.load(Ordering::SeqCst) + TURNS_BETWEEN < CONTENDERS * TURNS {
        let before = board.turns.load(Ordering::SeqCst);
        let moved = async || {
            board.turns.load(Ordering::SeqCst) >= before + TURNS_BETWEEN
                || contending.iter().any(|task| task.is_finished())
        };
        eventually("turns", moved).await?;
        if contending.iter().any(|task| task.is_finished()) {
            break;
        }

        match faults % 3 {
            0 => {
                lines[0].cut();
                tokio::time::sleep(Duration::from_millis(300)).await;
                lines[0].mend();
            }
            1 => {
                let holder = world.find_holder(clients[1].session()).await?;
                world.ensemble.member(holder).kill();
                world.everybody_serves().await?;
            }
            _ => {
                let holder = world.find_holder(clients[0].session()).await?;
                world.ensemble.member(holder).pause();
                tokio::time::sleep(Duration::from_millis(500)).await;
                world.everybody_serves().await?;
            }
        }
        faults += 1;
    }

    for task in contending {
        soon("everybody's turns", task)
            .await?
            .map_err(|error| Failure(error.to_string()))??;
    }

    let turns = board.turns.load(Ordering::SeqCst);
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
