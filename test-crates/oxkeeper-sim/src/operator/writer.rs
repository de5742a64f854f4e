//! A client that creates one uniquely named node on one server, so that its name can be searched
//! for on the disks.

use crate::network::Message;
use crate::trace::Actor;
use crate::world::World;
use oxkeeper_client::core::call;
use oxkeeper_client::core::session::{Outcome, Session, SessionOptions, Ticket};
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{CreateMode, Millis, acl};

const STEP_US: u64 = 10_000;
const STEPS_MAX: usize = 100;

impl World {
    pub(super) fn write_everywhere(&mut self, r: &mut Rng) {
        for h in 0..self.hosts.len() {
            for _ in 0..r.below(3) {
                self.write_on(h);
            }
        }
    }

    pub(super) fn write_on(&mut self, h: usize) {
        if self.serving(h).is_none() {
            return;
        }

        self.operator().written += 1;
        let number = self.operator().written;
        let path = format!("/operator-{number}-");
        let name = u64::MAX - number;
        let Some(key) = self.accept_client(h, 0, name) else {
            return;
        };

        let mut session = Session::new(SessionOptions {
            timeout_ms: 2_000,
            ..SessionOptions::default()
        });
        session.on_connected("server", Millis(0));
        let mut request =
            Some(call::create(&path, None, &acl::open_acl(), CreateMode::Persistent).request);

        'waiting: for _ in 0..STEPS_MAX {
            if let Some(request) = request.take_if(|_| session.state().is_connected()) {
                drop(session.submit(Ticket(1), request, Millis(0)));
            }
            if session.has_output() {
                self.net
                    .send(self.now, key, 0, Message::Bytes(session.take_output()));
                self.schedule_pipes();
            }

            self.run_until(self.now + STEP_US);
            for (_, message) in std::mem::take(&mut self.operator().inbox)
                .into_iter()
                .filter(|(to, _)| *to == name)
            {
                let is_open = match message {
                    Message::Bytes(bytes) => session.on_bytes(&bytes, Millis(0)).is_ok(),
                    Message::Closed => false,
                };
                if !is_open {
                    break 'waiting;
                }
            }

            if session.take_outcomes().iter().any(is_created) {
                self.trace
                    .note(self.now, Actor::Server(h), "operator's write", &[], || {
                        path.clone()
                    });
                let by_untouched = !self.operator().touched.contains(&h);
                self.operator().writes.insert(path, by_untouched);
                break;
            }
        }

        self.net.close(self.now, key, 0);
        self.schedule_pipes();
    }
}

fn is_created(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Done { result: Ok(reply), .. } if reply.error == 0)
}
