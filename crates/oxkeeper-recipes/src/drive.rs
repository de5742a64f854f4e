//! Executes the requests of the state machines in [`crate::core`] on a client.

use crate::core::{Answer, Ask, Input, Machine, Step};
use crate::deadline::Deadline;
use oxkeeper_client::{Client, ClientError, OneShotWatch};

/// Runs the machine to completion. Cancel safe: the caller keeps the machine, which knows what may
/// be in flight.
pub(crate) async fn drive<M: Machine>(
    client: &Client,
    machine: &mut M,
) -> Result<M::Output, ClientError> {
    Ok(drive_until(client, machine, Deadline::NEVER)
        .await?
        .expect("there is no deadline"))
}

/// Like [`drive`], but returns `None` if the machine is still waiting for an event at the deadline.
pub(crate) async fn drive_until<M: Machine>(
    client: &Client,
    machine: &mut M,
    deadline: Deadline,
) -> Result<Option<M::Output>, ClientError> {
    let mut watch = None;
    let mut input = Input::Begin;

    loop {
        input = match machine.step(input)? {
            Step::Ask(ask) => {
                let result = execute(client, ask, machine.watches_children(), &mut watch).await;
                Input::Answer {
                    session: client.session(),
                    result,
                }
            }
            Step::Wait => {
                let watch = watch
                    .take()
                    .expect("a machine sets a watch before it waits");
                let Some(event) = deadline.wait(watch).await else {
                    return Ok(None);
                };
                Input::Changed(event?.kind)
            }
            Step::Done(output) => return Ok(Some(output)),
        };
    }
}

async fn execute(
    client: &Client,
    ask: Ask,
    watches_children: bool,
    watch: &mut Option<OneShotWatch>,
) -> Result<Answer, ClientError> {
    match ask {
        Ask::Create { path, data, mode } => {
            client.create(&path, data, mode).await.map(|_| Answer::Done)
        }
        Ask::Delete { path } => client.delete(&path, -1).await.map(|()| Answer::Done),
        Ask::Children { path } if watches_children => {
            let ((names, _), changes) = client.children_and_watch(&path).await?;
            *watch = Some(changes);
            Ok(Answer::Names(names))
        }
        Ask::Children { path } => client
            .children(&path)
            .await
            .map(|(names, _)| Answer::Names(names)),
        Ask::Exists { path, watch: true } if !watches_children => {
            let (stat, changes) = client.exists_and_watch(&path).await?;
            *watch = Some(changes);
            Ok(Answer::Stat(stat))
        }
        Ask::Exists { path, .. } => client.exists(&path).await.map(Answer::Stat),
        Ask::Sync { path } => client.sync(&path).await.map(|()| Answer::Done),
    }
}
