//! Limits the rate of connect requests: a token bucket, plus random early drops whose probability
//! grows while the bucket is empty (ZooKeeper's `BlueThrottle`, `connection_throttle_*`).
//! Pure: time and randomness are inputs.

#[doc(hidden)]
pub use crate::shared::options::{ThrottleOptions, Weights};
use oxkeeper_proto::client::ConnectRequest;
use oxkeeper_types::internal::Rng;
use oxkeeper_types::{Millis, SessionId};

/// The token bucket.
#[derive(Debug)]
pub struct Throttle {
    options: ThrottleOptions,
    tokens_max: i64,
    tokens: i64,
    filled: Millis,
    frozen: Millis,
    drop_chance: f64,
}

impl Throttle {
    pub fn new(options: ThrottleOptions, now: Millis) -> Throttle {
        let unit = options.weights.map_or(1, |w| w.new_session);
        let options = ThrottleOptions {
            fill_count: options.fill_count * unit,
            ..options
        };
        let tokens = options.tokens * unit;

        Throttle {
            options,
            tokens_max: tokens,
            tokens,
            filled: now,
            frozen: now,
            drop_chance: 0.0,
        }
    }

    /// Charges new sessions the weight of a local one. The bucket stays sized in global sessions.
    pub(crate) fn set_local_session_weight(&mut self, weight: u32) {
        if let Some(weights) = &mut self.options.weights {
            weights.new_session = weight.into();
        }
    }

    /// Whether a handshake may proceed. `random` is uniform in 0..1.
    pub fn admit(&mut self, resumes: bool, now: Millis, random: f64) -> bool {
        if self.tokens_max == 0 {
            return true;
        }

        let cost = self.options.weights.map_or(1, |w| {
            if resumes {
                w.resumed_session
            } else {
                w.new_session
            }
        });
        self.refill(now);
        if !self.passes_random_drop(now, random) || self.tokens < cost {
            return false;
        }

        self.tokens -= cost;
        true
    }

    /// Tokens that are missing from a full bucket.
    pub fn deficit(&self) -> i64 {
        self.tokens_max - self.tokens
    }

    pub fn drop_chance(&self) -> f64 {
        self.drop_chance
    }

    fn refill(&mut self, now: Millis) {
        let passed = now.0 - self.filled.0;
        if passed > self.options.fill_time.0 {
            let refill =
                passed.saturating_mul(self.options.fill_count) / self.options.fill_time.0.max(1);
            self.tokens = self.tokens.saturating_add(refill).min(self.tokens_max);
            self.filled = now;
        }
    }

    fn passes_random_drop(&mut self, now: Millis, random: f64) -> bool {
        let Some(freeze_time) = self.options.freeze_time else {
            return true;
        };

        if now.0 - self.frozen.0 > freeze_time.0 {
            let low = (self.tokens_max as f64 * self.options.decrease_ratio).round() as i64;
            if self.tokens == 0 {
                self.drop_chance = (self.drop_chance + self.options.drop_increase).min(1.0);
            } else if self.deficit() <= low {
                self.drop_chance = (self.drop_chance - self.options.drop_decrease).max(0.0);
            }
            self.frozen = now;
        }

        random >= self.drop_chance
    }
}

/// The throttle and its random number generator, shared by the I/O threads.
#[derive(Debug)]
pub struct Gate {
    pub throttle: Throttle,
    rng: Rng,
}

impl Gate {
    pub fn new(options: ThrottleOptions, now: Millis, seed: u64) -> Gate {
        Gate {
            throttle: Throttle::new(options, now),
            rng: Rng(seed),
        }
    }

    pub fn admit(&mut self, request: &ConnectRequest, now: Millis) -> bool {
        let random = self.rng.fraction();
        self.throttle
            .admit(request.session != SessionId::NONE, now, random)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn throttle(options: ThrottleOptions) -> Throttle {
        Throttle::new(options, Millis(0))
    }

    #[test]
    fn off_by_default() {
        let mut t = throttle(ThrottleOptions::default());
        assert!((0..10_000).all(|_| t.admit(false, Millis(0), 0.0)));
    }

    #[test]
    fn an_empty_bucket_refuses_until_it_is_filled_again() {
        let mut t = throttle(ThrottleOptions {
            tokens: 2,
            fill_time: Millis(10),
            ..ThrottleOptions::default()
        });
        assert!(t.admit(false, Millis(0), 0.5) && t.admit(false, Millis(0), 0.5));
        assert!(!t.admit(false, Millis(5), 0.5));
        assert_eq!(t.deficit(), 2);
        assert!(t.admit(false, Millis(20), 0.5), "20 ms add two tokens");
        assert_eq!(t.deficit(), 1);
        assert!(t.admit(false, Millis(20), 0.5));
        assert!(!t.admit(false, Millis(20), 0.5));
    }

    #[test]
    fn weights_count_in_new_sessions() {
        let weights = Some(Weights {
            new_session: 3,
            resumed_session: 2,
        });
        let mut t = throttle(ThrottleOptions {
            tokens: 2,
            weights,
            ..ThrottleOptions::default()
        });
        assert!(
            t.admit(true, Millis(0), 0.5)
                && t.admit(true, Millis(0), 0.5)
                && t.admit(true, Millis(0), 0.5)
        );
        assert!(
            !t.admit(true, Millis(0), 0.5),
            "six tokens are three resumed sessions"
        );
    }

    #[test]
    fn the_drop_probability_rises_while_the_bucket_is_empty() {
        let options = ThrottleOptions {
            tokens: 1,
            fill_time: Millis(1_000_000),
            freeze_time: Some(Millis(1)),
            drop_increase: 0.5,
            ..ThrottleOptions::default()
        };
        let mut t = throttle(options);

        assert!(t.admit(false, Millis(0), 0.0));
        t.admit(false, Millis(2), 0.9);
        assert_eq!(t.drop_chance(), 0.5);
        t.admit(false, Millis(4), 0.9);
        assert_eq!(t.drop_chance(), 1.0);
    }

    #[test]
    fn the_drop_probability_falls_once_the_bucket_is_nearly_full() {
        for (decrease_ratio, expected) in [(0.0, 0.5), (0.2, 0.375)] {
            let mut t = throttle(ThrottleOptions {
                tokens: 10,
                fill_time: Millis(10),
                freeze_time: Some(Millis(1)),
                drop_increase: 0.5,
                drop_decrease: 0.125,
                decrease_ratio,
                ..ThrottleOptions::default()
            });

            assert!(
                (0..10).all(|_| t.admit(false, Millis(0), 0.9)) && !t.admit(false, Millis(2), 0.9)
            );
            assert!(t.admit(false, Millis(80), 0.9));
            assert_eq!(t.drop_chance(), expected);
        }
    }
}
