//! ToldBeforeExpiry: no client considers itself connected while its session has expired.
//!
//! The rule is checked on the client's side, for a client that gives up after exactly two thirds of
//! its timeout. Its conditions are those of the guarantee in `docs/internals/ZAB.md`: all members
//! are Oxkeeper, clock rates are close, and what the client receives is timely.

use super::Checks;
use crate::clock::Clock;
use std::collections::VecDeque;

/// The largest ratio of two clock rates, in percent.
const RATE_RATIO_MAX: i64 = 106;

/// Data must reach the client within this fraction of its timeout after the last served request
/// reached the server.
const DELAY_DIVISOR: u64 = 9;

/// What one client has heard from its servers. Times are simulated microseconds.
#[derive(Default)]
pub(crate) struct Contact {
    /// For each send of the server: its undelivered bytes, and when the latest request that it has
    /// served arrived.
    in_flight: VecDeque<(usize, u64)>,
    /// When the latest request arrived whose response the client has.
    served_request_at: Option<u64>,
    /// When the client gives up.
    connected_until: u64,
    /// When it would give up if late data had arrived in time.
    timely_until: u64,
    /// Late data has kept the client connected, so the guarantee does not apply before this time.
    excused_until: u64,
}

impl Contact {
    pub(crate) fn on_connected(&mut self) {
        *self = Contact {
            excused_until: self.excused_until,
            ..Contact::default()
        };
    }

    pub(crate) fn on_sent(&mut self, bytes: usize, served_request_at: u64) {
        self.in_flight.push_back((bytes, served_request_at));
    }

    pub(crate) fn on_received(
        &mut self,
        now: u64,
        mut bytes: usize,
        timeout_us: u64,
        clock: &Clock,
    ) {
        let was_established = self.served_request_at.is_some();
        while let Some((left, served_request_at)) = self.in_flight.front_mut() {
            if *left > bytes {
                *left -= bytes;
                break;
            }
            bytes -= *left;
            self.served_request_at = Some(*served_request_at);
            self.in_flight.pop_front();
        }

        let Some(served_request_at) = self.served_request_at else {
            return;
        };
        if was_established && now >= self.timely_until {
            self.excused_until = now + timeout_us;
        }

        let read_timeout_us = timeout_us * 2 / 3 * 1_000_000 / clock.rate_ppm() as u64;
        self.connected_until = now + read_timeout_us;
        self.timely_until =
            now.min(served_request_at + timeout_us / DELAY_DIVISOR) + read_timeout_us;
    }

    pub(crate) fn has_requested_since(&self, time: u64) -> bool {
        self.served_request_at >= Some(time)
    }

    pub(crate) fn is_connected(&self, now: u64) -> bool {
        now < self.connected_until
    }

    /// Whether the client is connected although all its data was timely.
    pub(crate) fn is_timely(&self, now: u64) -> bool {
        now < self.timely_until
    }

    pub(crate) fn is_excused(&self, now: u64) -> bool {
        now < self.excused_until
    }
}

/// The past, as far as the guarantee's conditions depend on it. Times are simulated microseconds.
#[derive(Default)]
pub(super) struct Conditions {
    /// Former rates of the servers' clocks, and when each ended.
    rates: Vec<(u64, i64)>,
    /// When the last ZooKeeper member left.
    zookeeper_until: Option<u64>,
}

impl Checks {
    /// Runs before the rate of a server's clock changes.
    pub(crate) fn on_rate_ended(&mut self, rate_ppm: i64) {
        self.conditions.rates.push((self.now, rate_ppm));
    }

    pub(crate) fn set_has_zookeeper(&mut self, has_zookeeper: bool) {
        self.conditions.zookeeper_until = Some(if has_zookeeper { u64::MAX } else { self.now });
    }

    /// Whether members and clocks have met the conditions for as long as a lease and a session can
    /// last.
    pub(crate) fn is_guaranteed(&self, timeout_us: u64, client: &Clock) -> bool {
        let since = self
            .now
            .saturating_sub(timeout_us * 4 / 3 + self.tick.0 as u64 * 2000);
        let former = self
            .conditions
            .rates
            .iter()
            .filter(|(until, _)| *until >= since)
            .map(|(_, rate)| *rate);
        let rates = self
            .clocks
            .iter()
            .chain([client])
            .map(Clock::rate_ppm)
            .chain(former);

        let (slowest, fastest) = rates.fold((i64::MAX, 0), |(min, max), rate| {
            (rate.min(min), rate.max(max))
        });
        fastest * 100 <= slowest * RATE_RATIO_MAX
            && self
                .conditions
                .zookeeper_until
                .is_none_or(|until| until < since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: u64 = 1200;

    fn exchange(contact: &mut Contact, arrived: u64, received: u64) {
        contact.on_sent(10, arrived);
        contact.on_received(received, 4, TIMEOUT, &Clock::exact());
        contact.on_received(received, 6, TIMEOUT, &Clock::exact());
    }

    #[test]
    fn a_timely_response_counts_for_two_thirds_of_the_timeout() {
        let mut contact = Contact::default();
        exchange(&mut contact, 0, 100);
        assert!(contact.is_timely(899) && !contact.is_connected(900) && !contact.is_excused(100));
    }

    #[test]
    fn late_data_excuses_only_a_client_that_it_has_kept_connected() {
        let mut contact = Contact::default();
        exchange(&mut contact, 0, 700);
        assert!(contact.is_timely(932) && !contact.is_timely(933) && contact.is_connected(1499));

        exchange(&mut contact, 900, 900);
        assert!(!contact.is_excused(900));

        exchange(&mut contact, 900, 1600);
        exchange(&mut contact, 2200, 2200);
        assert!(contact.is_excused(2200) && !contact.is_excused(2200 + TIMEOUT));
    }
}
