//! Leader election.

use crate::contenders::{Rule, in_order};
use crate::guard::{Line, Seat};
use crate::paths::child;
use oxkeeper_client::{Client, ClientError, ErrorCode};

/// The leader's guard. Monitor it with [`Seat::is_held`] or [`Seat::lost`]. Dropping it resigns in
/// the background.
pub type Leadership = Seat;

/// Leader election, compatible with Curator's `LeaderLatch` or `LeaderSelector`.
///
/// ```no_run
/// use oxkeeper_client::Client;
/// use oxkeeper_recipes::LeaderElection;
///
/// # async fn example() -> Result<(), oxkeeper_client::ClientError> {
/// let client = Client::connect("127.0.0.1:2181").await?;
/// let election = LeaderElection::latch(&client, "/leaders/report", "host-7");
/// loop {
///     let leading = election.lead().await?;
///     tokio::select! {
///         () = work(leading.fence()) => return leading.release().await,
///         () = leading.lost() => {} // stop at once: another may lead by now
///     }
/// }
/// # }
/// # async fn work(_fence: i64) {}
/// ```
#[derive(Clone, Debug)]
pub struct LeaderElection {
    /// Its data is this participant's id.
    line: Line,
    kind: &'static str,
}

/// A participant in an election.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Participant {
    /// The id that it joined with.
    pub id: String,
    /// Whether it is the leader.
    pub leads: bool,
}

impl LeaderElection {
    /// An election that interoperates with Curator's `LeaderLatch` on the same path.
    pub fn latch(client: &Client, path: &str, id: &str) -> LeaderElection {
        let line = Line {
            data: id.as_bytes().to_vec(),
            ..Line::new(client, path)
        };
        LeaderElection {
            line,
            kind: "latch-",
        }
    }

    /// An election that interoperates with Curator's `LeaderSelector` and with a [`crate::Lock`] on
    /// the same path.
    pub fn selector(client: &Client, path: &str, id: &str) -> LeaderElection {
        LeaderElection {
            kind: "lock-",
            ..LeaderElection::latch(client, path, id)
        }
    }

    /// Joins the election and waits to become leader. Fails if the session ends or the server
    /// rejects a request. Cancel safe: dropping the future withdraws from the election.
    pub async fn lead(&self) -> Result<Leadership, ClientError> {
        self.line.take(self.kind, Rule::First(1)).await
    }

    /// Returns all participants, leader first. Fails like an [`oxkeeper_client::Request`]. Cancel
    /// safe.
    pub async fn participants(&self) -> Result<Vec<Participant>, ClientError> {
        let names = match self.line.client.children(&self.line.dir).await {
            Err(error) if error.is(ErrorCode::NoNode) => return Ok(Vec::new()),
            result => result?.0,
        };

        // Pipelined reads, because servers before 3.6 have no multiRead.
        let Line { client, dir, .. } = &self.line;
        let reads: Vec<_> = in_order(names)
            .iter()
            .map(|contender| client.get(&child(dir, &contender.name)))
            .collect();

        let mut participants = Vec::new();
        for read in reads {
            let id = match read.await {
                Err(error) if error.is(ErrorCode::NoNode) => continue,
                result => String::from_utf8_lossy(&result?.0).into_owned(),
            };
            participants.push(Participant {
                id,
                leads: participants.is_empty(),
            });
        }
        Ok(participants)
    }
}
