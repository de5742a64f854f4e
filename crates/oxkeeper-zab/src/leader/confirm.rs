//! Leadership confirmation for a linearizable `sync` (ZOOKEEPER-1675; ReadIndex in section 6.4 of
//! Ongaro's thesis).
//!
//! A round succeeds when a quorum, including this server, has responded to a PING or acknowledged a
//! proposal that was sent after the request. Those servers were still in our epoch then, so no
//! later leader was established before the request.

use oxkeeper_types::Zxid;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Round {
    pub number: u64,
    /// The last proposal before the round's last request. An ACK of a later one counts as a
    /// response.
    pub proposed: Zxid,
}

#[derive(Clone, Default, Debug)]
pub(super) struct Confirm {
    open: Option<Round>,
    /// The next round, shared by all requests that arrive while one is open. Invariant: `Some` only
    /// if `open` is.
    waiting: Option<Round>,
}

/// What to do next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Next {
    Wait,
    /// A round has begun: send PINGs.
    Ping,
}

impl Confirm {
    /// Adds a request that arrived when `proposed` was the last proposal. `number` is used if it
    /// creates a round.
    pub(crate) fn request(&mut self, number: u64, proposed: Zxid) -> Next {
        let round = Round { number, proposed };
        if self.open.is_none() {
            self.open = Some(round);
            return Next::Ping;
        }

        match &mut self.waiting {
            Some(waiting) => waiting.proposed = proposed,
            None => self.waiting = Some(round),
        }
        Next::Wait
    }

    /// Whether the next request needs a number of its own.
    pub(crate) fn takes_new_number(&self) -> bool {
        self.open.is_none() || self.waiting.is_none()
    }

    pub(crate) fn open(&self) -> Option<Round> {
        self.open
    }

    /// A quorum has responded in the open round.
    pub(crate) fn confirmed(&mut self) -> Next {
        assert!(
            self.open.is_some(),
            "a round was confirmed that was not open"
        );

        self.open = self.waiting.take();
        if self.open.is_some() {
            Next::Ping
        } else {
            Next::Wait
        }
    }

    /// Returns the highest round that a commit up to `through` confirms.
    ///
    /// For example, the open round was requested after proposal 5 and the waiting one after 7. The
    /// commit of 6 confirms the first and opens the second. The commit of 8 confirms both.
    pub(crate) fn committed(&mut self, through: Zxid) -> (Option<u64>, Next) {
        let is_implied = |round: &Round| through > round.proposed;
        let Some(open) = self.open.filter(is_implied) else {
            return (None, Next::Wait);
        };

        match self.waiting {
            Some(waiting) if is_implied(&waiting) => {
                self.open = None;
                self.waiting = None;
                (Some(waiting.number), Next::Wait)
            }
            _ => (Some(open.number), self.confirmed()),
        }
    }
}
