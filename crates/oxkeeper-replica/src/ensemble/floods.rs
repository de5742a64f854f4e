//! On a leader or an observer master: disconnects a ZooKeeper learner whose requests would fill the
//! memory by their number.
//!
//! A denial is a transaction too, so it saves nothing on a tiny write. Only the learner's
//! `globalOutstandingLimit` bounds their number. With the default, it takes thousands of local
//! sessions to get it disconnected.

use super::Ensemble;
use super::fences::queued_max;
use crate::interface::footprint::DEFAULT_OUTSTANDING_LIMIT;
use crate::interface::step::Step;
use crate::service::Service;
use oxkeeper_proto::extension::capability::DISK_SPACE;
use oxkeeper_types::{ServerId, Zxid};
use oxkeeper_zab::LinkId;
use std::collections::BTreeMap;

pub(super) const TOO_MANY_REQUESTS: &str = "it forwards more requests than this server has memory \
                                            for. Lower its globalOutstandingLimit, or raise the \
                                            memory limit";

/// By learner, so that one that reconnects does not start again.
pub(super) type Floods = BTreeMap<Option<ServerId>, Flood>;

/// Counts a learner's requests for as long as the first of them is in flight.
#[derive(Debug, Default)]
pub(super) struct Flood {
    requests: usize,
    /// The last transaction before the first request.
    after: Zxid,
}

impl Flood {
    fn add(&mut self, last_prepared: Zxid, is_done: impl FnOnce(Zxid) -> bool) -> usize {
        if self.requests == 0 || is_done(self.after) {
            self.requests = 0;
            self.after = last_prepared;
        }

        self.requests += 1;
        self.requests
    }
}

impl Ensemble {
    /// Sees each request of a learner.
    #[inline]
    pub(super) fn is_flooded_by(&mut self, cx: &Step, service: &Service, link: LinkId) -> bool {
        let count = service.flight.len() + self.unproposed.count();
        if count <= DEFAULT_OUTSTANDING_LIMIT || self.consensus.supports(link, DISK_SPACE) {
            return false;
        }

        let flight = &service.flight;
        let default_max = queued_max(DEFAULT_OUTSTANDING_LIMIT, cx.tree);
        let is_relaying_freely = self.unproposed.count() <= default_max;
        let zab = self.consensus.zab();
        let learner = zab.learner_of(link).or_else(|| zab.observer_of(link));
        let flood = self.floods.entry(learner).or_default();
        let requests = flood.add(flight.last_prepared(), |after| {
            after < flight.released() && is_relaying_freely
        });

        requests.min(count) > default_max && self.write_load(service).is_flood(count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_starts_again_once_the_first_request_is_committed() {
        let mut flood = Flood::default();
        let mut add = |last, committed| flood.add(Zxid(last), |after| after < Zxid(committed));

        let counts = [
            add(10, 0),
            add(11, 5),
            add(12, 10),
            add(13, 11),
            add(14, 13),
        ];
        assert_eq!(counts, [1, 2, 3, 1, 2]);
    }
}
