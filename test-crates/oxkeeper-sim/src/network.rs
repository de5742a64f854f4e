//! Connections between nodes, each with two FIFO pipes: TCP's guarantee, and all that Zab requires.
//!
//! Messages are delayed. While a direction is cut they wait, and a reset loses those in flight. On
//! a live connection no message is lost, duplicated or reordered. With backoff, they wait for the
//! next retransmission, and lost ACKs stall the other direction too.

use oxkeeper_types::internal::Rng;
use std::collections::{BTreeMap, VecDeque};

/// A machine: servers first, then clients.
pub type Node = usize;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct ConnKey(pub u64);

/// The end of a connection: 0 connected, 1 accepted.
pub type Side = usize;

/// The share of messages that arrive in two pieces.
const PIECES_PERCENT: u64 = 3;

/// Linux's bounds on the retransmission timeout.
const RTO_US_MIN: u64 = 200_000;
const RTO_US_MAX: u64 = 120_000_000;

/// A limited bandwidth delivers this many pieces per second, of at least one segment.
const PIECES_PER_SECOND: u64 = 20;
const SEGMENT_BYTES: u64 = 1460;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Client,
    Election,
    Quorum,
}

#[derive(Debug)]
pub enum Message {
    Bytes(Vec<u8>),
    /// The peer has closed the connection or died.
    Closed,
}

#[derive(Debug, Default)]
pub struct Pipe {
    queue: VecDeque<(u64, Message)>,
    last_arrival: u64,
    /// An event for the head is in the world's queue.
    scheduled: bool,
    /// Set while sent data is unacknowledged.
    retry: Option<Retry>,
    /// Nothing arrives any more.
    is_dead: bool,
    /// Bytes per second of this pipe alone; 0 is unlimited.
    bandwidth: u64,
    /// When the bandwidth allows the next piece.
    free_at: u64,
}

/// The next retransmission.
#[derive(Clone, Copy, Debug)]
struct Retry {
    at: u64,
    interval: u64,
    /// Until the first retransmission, new data flows if only ACKs are lost.
    is_window_open: bool,
}

impl Pipe {
    /// The time of the retransmission that the head must wait for, if any.
    fn stalled_until(&mut self, now: u64, loses_data: bool, loses_acks: bool) -> Option<u64> {
        let is_lossy = loses_data || loses_acks;
        if is_lossy {
            self.retry.get_or_insert(Retry {
                at: now + RTO_US_MIN,
                interval: RTO_US_MIN,
                is_window_open: true,
            });
        }
        self.retry
            .take_if(|retry| !is_lossy && (retry.at <= now || retry.is_window_open));

        let retry = self.retry.as_mut()?;
        retry.is_window_open &= !loses_data && now < retry.at;
        while retry.at <= now {
            retry.interval = (2 * retry.interval).min(RTO_US_MAX);
            retry.at += retry.interval;
        }
        (!retry.is_window_open).then_some(retry.at)
    }

    /// Takes the head, or the part of it that the bandwidth allows.
    fn pop(&mut self, now: u64, bandwidth: u64) -> Option<Message> {
        let (arrival, mut message) = self.queue.pop_front()?;
        if let Message::Bytes(bytes) = &mut message
            && bandwidth > 0
        {
            let piece = (bandwidth / PIECES_PER_SECOND).max(SEGMENT_BYTES) as usize;
            if bytes.len() > piece {
                self.queue
                    .push_front((arrival, Message::Bytes(bytes.split_off(piece))));
            }
            self.free_at = now + bytes.len() as u64 * 1_000_000 / bandwidth;
        }
        Some(message)
    }

    fn clear(&mut self) {
        *self = Pipe {
            is_dead: self.is_dead,
            ..Pipe::default()
        };
    }
}

#[derive(Debug)]
pub struct Conn {
    pub kind: Kind,
    pub ends: [Node; 2],
    /// Each end's name for it: a server's socket, or a client's connection generation.
    pub names: [u64; 2],
    pub closed: [bool; 2],
    /// `pipes[side]` carries what `side` sends.
    pipes: [Pipe; 2],
}

pub struct Network {
    random: Rng,
    nodes: usize,
    cut: Vec<bool>,
    /// Extra microseconds of a direction.
    slow: Vec<u64>,
    /// Bytes per second of each connection in a direction; 0 is unlimited.
    bandwidth: Vec<u64>,
    /// Connection attempts in this direction are refused.
    refused: Vec<bool>,
    /// Lost data is retransmitted with exponential backoff.
    pub(crate) has_backoff: bool,
    delay_us: u64,
    conns: BTreeMap<ConnKey, Conn>,
    next: u64,
    /// Pipes with a message due, and when. The world drains this after every step.
    pub due: Vec<(u64, ConnKey, Side)>,
}

impl Network {
    pub fn new(nodes: usize, delay_us: u64, random: Rng) -> Network {
        Network {
            random,
            nodes,
            cut: vec![false; nodes * nodes],
            slow: vec![0; nodes * nodes],
            bandwidth: vec![0; nodes * nodes],
            refused: vec![false; nodes * nodes],
            has_backoff: false,
            delay_us,
            conns: BTreeMap::new(),
            next: 1,
            due: Vec::new(),
        }
    }

    /// How long one message takes in this direction.
    pub fn delay(&mut self, from: Node, to: Node) -> u64 {
        self.random.around(self.delay_us) + self.slow[from * self.nodes + to]
    }

    pub fn is_cut(&self, from: Node, to: Node) -> bool {
        self.cut[from * self.nodes + to]
    }

    pub fn set_cut(&mut self, from: Node, to: Node, cut: bool) {
        self.cut[from * self.nodes + to] = cut && from != to;
    }

    pub fn set_slow(&mut self, from: Node, to: Node, extra_us: u64) {
        self.slow[from * self.nodes + to] = extra_us;
    }

    pub(crate) fn set_bandwidth(&mut self, from: Node, to: Node, bytes_per_second: u64) {
        self.bandwidth[from * self.nodes + to] = bytes_per_second;
    }

    /// Limits what one end of one connection sends.
    pub(crate) fn throttle(&mut self, key: ConnKey, side: Side, bytes_per_second: u64) {
        self.conns
            .get_mut(&key)
            .into_iter()
            .for_each(|conn| conn.pipes[side].bandwidth = bytes_per_second);
    }

    pub(crate) fn refuse(&mut self, from: Node, to: Node) {
        self.refused[from * self.nodes + to] = true;
    }

    pub(crate) fn is_refused(&self, from: Node, to: Node) -> bool {
        self.refused[from * self.nodes + to]
    }

    /// Delays what one end of one connection sends.
    pub(crate) fn stall(&mut self, key: ConnKey, side: Side, until: u64) {
        self.conns
            .get_mut(&key)
            .into_iter()
            .for_each(|conn| conn.pipes[side].free_at = until);
    }

    /// Resets the connections between servers that have died silently.
    pub(crate) fn reset_dead_links(&mut self, now: u64) {
        for key in self.keys() {
            let conn = self.conns.get_mut(&key).expect("listed above");
            if conn.kind != Kind::Client && conn.pipes.iter().any(|pipe| pipe.is_dead) {
                conn.pipes = Default::default();
                self.reset(now, key);
            }
        }
    }

    /// The election connections that have died silently.
    pub(crate) fn dead_election_links(&self) -> impl Iterator<Item = &Conn> {
        self.conns.values().filter(|conn| {
            conn.kind == Kind::Election && conn.pipes.iter().any(|pipe| pipe.is_dead)
        })
    }

    /// Whether a server still has such a connection open.
    pub(crate) fn has_dead_election_link(&self) -> bool {
        self.dead_election_links()
            .any(|conn| conn.closed != [true; 2])
    }

    pub(crate) fn is_dead(&self, key: ConnKey) -> bool {
        self.conns
            .get(&key)
            .is_some_and(|conn| conn.pipes.iter().any(|pipe| pipe.is_dead))
    }

    /// Ends the network's faults, and retransmits at once.
    pub(crate) fn restore(&mut self, now: u64) {
        for pipe in self.conns.values_mut().flat_map(|conn| &mut conn.pipes) {
            pipe.scheduled &= pipe.retry.take().is_none();
        }
        self.end_faults(now);
    }

    /// Removes all cuts, refusals, bandwidth limits and extra delays.
    pub fn end_faults(&mut self, now: u64) {
        self.cut.fill(false);
        self.slow.fill(0);
        self.bandwidth.fill(0);
        self.refused.fill(false);
        self.wake_stalled(now);
    }

    /// Resumes the pipes whose cut has ended.
    pub fn wake_stalled(&mut self, now: u64) {
        for (key, conn) in &mut self.conns {
            for side in 0..2 {
                let from = conn.ends[side];
                let to = conn.ends[1 - side];
                let pipe = &mut conn.pipes[side];
                if !pipe.queue.is_empty() && !pipe.scheduled && !self.cut[from * self.nodes + to] {
                    pipe.scheduled = true;
                    self.due.push((now + self.delay_us, *key, side));
                }
            }
        }
    }

    pub fn open(&mut self, kind: Kind, ends: [Node; 2], names: [u64; 2]) -> ConnKey {
        let key = ConnKey(self.next);
        self.next += 1;
        self.conns.insert(
            key,
            Conn {
                kind,
                ends,
                names,
                closed: [false; 2],
                pipes: Default::default(),
            },
        );
        key
    }

    pub fn conn(&self, key: ConnKey) -> Option<&Conn> {
        self.conns.get(&key)
    }

    pub fn keys(&self) -> Vec<ConnKey> {
        self.conns.keys().copied().collect()
    }

    pub fn send(&mut self, now: u64, key: ConnKey, side: Side, message: Message) {
        let Some(conn) = self.conns.get(&key) else {
            return;
        };
        if conn.closed[side] {
            return;
        }

        // TCP does not preserve message boundaries.
        match message {
            Message::Bytes(mut first) if first.len() > 1 && self.random.chance(PIECES_PERCENT) => {
                let second = first.split_off(1 + self.random.index(first.len() - 1));
                self.push(now, key, side, Message::Bytes(first));
                self.push(now, key, side, Message::Bytes(second));
            }
            message => self.push(now, key, side, message),
        }
    }

    fn push(&mut self, now: u64, key: ConnKey, side: Side, message: Message) {
        let conn = &self.conns[&key];
        let from = conn.ends[side];
        let to = conn.ends[1 - side];
        let delay = self.delay(from, to);
        let cut = self.is_cut(from, to) && !self.has_backoff;
        let pipe = &mut self.conns.get_mut(&key).expect("looked up above").pipes[side];
        if pipe.is_dead {
            return;
        }

        let arrival = (now + delay).max(pipe.last_arrival);
        pipe.last_arrival = arrival;
        pipe.queue.push_back((arrival, message));
        if !pipe.scheduled && !cut {
            pipe.scheduled = true;
            self.due.push((arrival, key, side));
        }
    }

    /// Closes one end. The peer sees the close after the data already sent.
    pub fn close(&mut self, now: u64, key: ConnKey, side: Side) {
        if self.silence(key, side) {
            self.push(now, key, side, Message::Closed);
            self.drop_if_over(key);
        }
    }

    /// Removes one end without notifying the peer. Returns whether it was open.
    pub fn silence(&mut self, key: ConnKey, side: Side) -> bool {
        match self.conns.get_mut(&key) {
            Some(conn) if !conn.closed[side] => {
                conn.closed[side] = true;
                conn.pipes[1 - side].queue.clear();
                true
            }
            _ => false,
        }
    }

    /// Notifies the peer of an end that was silenced.
    pub fn notify_closed(&mut self, now: u64, key: ConnKey, side: Side) {
        if self.conns.contains_key(&key) {
            self.push(now, key, side, Message::Closed);
            self.drop_if_over(key);
        }
    }

    /// Notifies both ends, and drops the data in flight.
    pub fn reset(&mut self, now: u64, key: ConnKey) {
        if !self.conns.contains_key(&key) {
            return;
        }

        for side in 0..2 {
            let conn = self.conns.get_mut(&key).expect("looked up above");
            conn.pipes[side].clear();
            self.push(now, key, side, Message::Closed);
        }
    }

    /// Notifies `side` only. The other end hears nothing any more.
    pub(crate) fn reset_one_end(&mut self, now: u64, key: ConnKey, side: Side) {
        let Some(conn) = self.conns.get_mut(&key) else {
            return;
        };
        conn.pipes[side].is_dead = true;
        self.reset(now, key);
    }

    /// Neither end hears anything any more, not even a close.
    pub(crate) fn black_hole(&mut self, key: ConnKey) {
        for pipe in self
            .conns
            .get_mut(&key)
            .into_iter()
            .flat_map(|conn| &mut conn.pipes)
        {
            *pipe = Pipe {
                is_dead: true,
                ..Pipe::default()
            };
        }
    }

    /// The next message of a pipe, if it may arrive now: the receiving node, what it calls the
    /// connection, and the message.
    pub fn arrive(
        &mut self,
        now: u64,
        key: ConnKey,
        side: Side,
    ) -> Option<(Node, Kind, u64, Message)> {
        let conn = self.conns.get_mut(&key)?;
        let from = conn.ends[side];
        let to = conn.ends[1 - side];
        let pipe = &mut conn.pipes[side];
        pipe.scheduled = false;

        let direction = from * self.nodes + to;
        let reverse = to * self.nodes + from;
        if self.cut[direction] && !self.has_backoff {
            return None;
        }

        let mut due = pipe.queue.front()?.0.max(pipe.free_at);
        if due <= now
            && self.has_backoff
            && let Some(until) = pipe.stalled_until(now, self.cut[direction], self.cut[reverse])
        {
            due = until;
        }
        if due > now {
            pipe.scheduled = true;
            self.due.push((due, key, side));
            return None;
        }

        let message = pipe.pop(now, pipe.bandwidth.max(self.bandwidth[direction]))?;
        if let Some((next, _)) = pipe.queue.front() {
            pipe.scheduled = true;
            self.due.push(((*next).max(now), key, side));
        }

        let deaf = conn.closed[1 - side];
        let kind = conn.kind;
        let name = conn.names[1 - side];
        if matches!(message, Message::Closed) {
            conn.closed[1 - side] = true;
            self.drop_if_over(key);
        }
        (!deaf).then_some((to, kind, name, message))
    }

    fn drop_if_over(&mut self, key: ConnKey) {
        if self
            .conns
            .get(&key)
            .is_some_and(|c| c.closed == [true; 2] && c.pipes.iter().all(|p| p.queue.is_empty()))
        {
            self.conns.remove(&key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn connected() -> (Network, ConnKey) {
        let mut net = Network::new(2, 0, Rng::named(1, "test"));
        net.has_backoff = true;
        let key = net.open(Kind::Quorum, [0, 1], [1, 2]);
        (net, key)
    }

    /// The times before `until` at which something arrives.
    fn arrivals(net: &mut Network, until: u64) -> Vec<u64> {
        let mut times = Vec::new();
        while let Some((at, key, side)) = net.due.pop_if(|(at, ..)| *at < until) {
            times.extend(net.arrive(at, key, side).map(|_| at));
        }
        times
    }

    #[test]
    fn lost_data_waits_for_the_next_retransmission() {
        let (mut net, key) = connected();
        net.set_cut(0, 1, true);
        net.send(0, key, 0, Message::Bytes(vec![1]));

        assert!(arrivals(&mut net, 1_500_000).is_empty());
        net.end_faults(1_500_000);
        assert_eq!(arrivals(&mut net, u64::MAX), [3_000_000]);
    }

    #[test]
    fn lost_acks_stall_the_other_direction() {
        let (mut net, key) = connected();
        net.set_cut(1, 0, true);
        for (at, count) in [(0, 1), (100_000, 1), (300_000, 0)] {
            net.send(at, key, 0, Message::Bytes(vec![1]));
            assert_eq!(arrivals(&mut net, 10_000_000).len(), count, "sent at {at}");
        }
    }

    #[test]
    fn limited_bandwidth_delivers_in_pieces() {
        let (mut net, key) = connected();
        net.set_bandwidth(0, 1, SEGMENT_BYTES);
        net.push(
            0,
            key,
            0,
            Message::Bytes(vec![0; 3 * SEGMENT_BYTES as usize]),
        );

        assert_eq!(arrivals(&mut net, u64::MAX), [0, 1_000_000, 2_000_000]);
    }
}
