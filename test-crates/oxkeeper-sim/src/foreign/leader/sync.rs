//! What a learner is sent before NEWLEADER (`LearnerHandler.syncFollower`): DIFF, TRUNC or a fuzzy
//! snapshot.

use super::{Leader, Stage};
use crate::foreign::stream::Stream;
use crate::foreign::{Core, Output, PeerEvent, Release};
use bytes::Bytes;
use oxkeeper_proto::quorum::Packet;
use oxkeeper_types::{Millis, Zxid};
use oxkeeper_zab::LinkId;
use std::collections::VecDeque;

/// The longest time to write a snapshot. The delay before it is up to a quarter of this.
const STREAM_MS_MAX: u64 = 60;

impl Leader {
    /// Committed transactions in memory, oldest first.
    fn window<'a>(&self, core: &'a Core) -> &'a [(Zxid, Bytes)] {
        let log = &core.history.log;
        let committed = match self.outstanding.first_key_value() {
            Some((first, _)) => log.partition_point(|(zxid, _)| zxid < first),
            None => log.len(),
        };
        &log[committed.saturating_sub(core.settings.window)..committed]
    }

    /// Chooses the synchronisation from the learner's last zxid.
    pub(super) fn choose(&mut self, core: &mut Core, link: LinkId, last: Zxid) {
        let window = self.window(core);
        let processed = self.tree.last_processed();
        let (min, max) = match (window.first(), window.last()) {
            (Some((min, _)), Some((max, _))) => (*min, *max),
            _ => (processed, processed),
        };

        let is_epoch_start = last.counter() == 0;
        let mut queue = Vec::new();
        let committed = core.history.log.partition_point(|(zxid, _)| *zxid <= max);
        let begins = core.history.log.partition_point(|(zxid, _)| *zxid < last);
        let from_log = core.settings.release != Release::V34
            && core.history.log.get(begins).is_some_and(|l| l.0 == last);
        let known = if last >= min {
            window
        } else {
            &core.history.log[begins.min(committed)..committed]
        };

        let found = if processed == last {
            queue.push(Packet::Diff { zxid: last });
            true
        } else if last > max && !is_epoch_start {
            queue.push(Packet::Trunc { zxid: max });
            true
        } else if (min..=max).contains(&last) || (last < min && from_log) {
            queue_committed(known, last, max, &mut queue)
        } else {
            false
        };
        if !found {
            queue.clear();
        }
        self.forward(link, &mut queue);

        let now = core.now.monotonic;
        let handler = self.handlers.get_mut(&link).expect("it has promised");
        handler.last_received = now;
        handler.queue = queue;

        if found {
            self.start_sending(core, link);
        } else {
            let due = now + Millis(core.random.below(STREAM_MS_MAX) as i64 / 4);
            self.handlers.get_mut(&link).expect("as above").stage = Stage::Waiting { due };
        }
    }

    /// `startForwarding`: queues the outstanding proposals, except for observers.
    fn forward(&self, link: LinkId, queue: &mut Vec<Packet>) {
        let outstanding = self
            .outstanding
            .iter()
            .filter(|_| !self.handlers[&link].observer);
        queue.extend(outstanding.map(|(zxid, p)| Packet::Proposal {
            zxid: *zxid,
            txn: p.txn.clone(),
        }));
    }

    /// Appends NEWLEADER and sends the queue.
    fn start_sending(&mut self, core: &mut Core, link: LinkId) {
        let config =
            (core.settings.release != Release::V34).then(|| core.votes.config().to_string());
        let packet = Packet::NewLeader {
            epoch: self.epoch,
            config,
        };

        let handler = self
            .handlers
            .get_mut(&link)
            .expect("it is being synchronised");
        handler.sends = true;
        handler.stage = Stage::Syncing;
        handler.last_received = core.now.monotonic;

        handler.queue.push(packet);
        for packet in std::mem::take(&mut handler.queue) {
            core.send(link, packet);
        }
    }

    /// A SNAP's zxid is taken when it starts, so transactions committed since the queue began are
    /// in both.
    pub(super) fn write_streams(&mut self, core: &mut Core) {
        let now = core.now.monotonic;
        let mut written = VecDeque::new();
        for (link, handler) in &mut self.handlers {
            match &handler.stage {
                Stage::Waiting { due } if now >= *due => {
                    let zxid = self.tree.last_processed();
                    core.report(PeerEvent::SendsState { zxid });
                    core.send(*link, Packet::Snap { zxid });
                    let due = now + Millis(core.random.below(STREAM_MS_MAX) as i64);
                    handler.stage = Stage::Streaming {
                        stream: Stream::begin(&self.tree),
                        due,
                    };
                }
                Stage::Streaming { due, .. } if now >= *due => written.push_back(*link),
                _ => {}
            }
        }

        for link in written {
            let handler = self.handlers.get_mut(&link).expect("found above");
            let Stage::Streaming { stream, .. } =
                std::mem::replace(&mut handler.stage, Stage::Syncing)
            else {
                unreachable!("it is being written")
            };
            core.out.push(Output::SendImage {
                link,
                image: stream.finish(&self.tree),
            });
            self.start_sending(core, link);
        }
    }
}

/// `queueCommittedProposals`: DIFF if the learner's last transaction is known, otherwise TRUNC to
/// the previous one within the same epoch. Returns false if a snapshot is needed.
fn queue_committed(
    known: &[(Zxid, Bytes)],
    last: Zxid,
    max: Zxid,
    queue: &mut Vec<Packet>,
) -> bool {
    let is_epoch_start = last.counter() == 0;
    let mut before = None;
    for (zxid, txn) in known {
        if *zxid < last {
            before = Some(*zxid);
            continue;
        }
        if queue.is_empty() {
            if *zxid == last {
                queue.push(Packet::Diff { zxid: max });
                continue;
            }
            match before {
                _ if is_epoch_start => queue.push(Packet::Diff { zxid: max }),
                Some(before) if zxid.epoch() == last.epoch() => {
                    queue.push(Packet::Trunc { zxid: before })
                }
                _ => return false,
            }
        }

        queue.push(Packet::Proposal {
            zxid: *zxid,
            txn: txn.clone(),
        });
        queue.push(Packet::Commit { zxid: *zxid });
    }

    if queue.is_empty() && is_epoch_start {
        queue.push(Packet::Diff { zxid: max });
    }
    !queue.is_empty()
}
