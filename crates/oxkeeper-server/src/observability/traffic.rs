//! Samples requests for `top clients` and `top paths`.
//!
//! Sampling is by cost, so that a rare but expensive request is not lost among cheap ones. Each
//! sample carries the number of requests that it stands for. Under light load every request is a
//! sample, and the totals are exact.

use crate::util::lock::lock;
use oxkeeper_machine::sync::{Arc, Mutex};
use oxkeeper_types::SessionId;
use oxkeeper_types::internal::Rng;
use std::collections::VecDeque;
use std::net::SocketAddr;

const SECOND: u64 = 1_000_000;
const WINDOW_MICROS: u64 = 10 * SECOND;

/// Per thread. Twice as many requests are still counted exactly.
const SAMPLES_PER_SECOND: u32 = 100;
const SAMPLES_MAX: usize = 1 << 15;
const PATH_BYTES_MAX: usize = 256;

/// The cost of any request, in addition to its bytes and its work.
const REQUEST_COST: usize = 256;

/// The sender of a request.
#[derive(Debug)]
pub(crate) struct Client {
    /// [`SessionId::NONE`] during the handshake of a new session.
    pub session: SessionId,
    pub address: SocketAddr,
    pub identity: Option<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct Sample {
    /// On the monotonic clock, in microseconds.
    pub at: u64,
    pub client: Arc<Client>,
    /// Empty if the request has none.
    pub path: Box<[u8]>,
    pub is_write: bool,
    /// The number of requests that this one stands for.
    pub weight: f64,
    /// Of the request and its response.
    pub bytes: usize,
    pub micros: f64,
}

/// Shortens a path to an ancestor that fits a sample.
pub(crate) fn sample_path(path: &[u8]) -> Box<[u8]> {
    within(&path[..path.len().min(PATH_BYTES_MAX)], path.len()).into()
}

/// Drops the incomplete last name from the `start` of a path that has `length` bytes.
pub(super) fn within(start: &[u8], length: usize) -> &[u8] {
    if start.len() == length {
        start
    } else {
        &start[..start.iter().rposition(|byte| *byte == b'/').unwrap_or(0)]
    }
}

/// The samples of the last seconds, from all threads.
#[derive(Debug, Default)]
pub(crate) struct Traffic(Mutex<Window>);

#[derive(Debug, Default)]
struct Window {
    samples: VecDeque<Sample>,
    /// Earlier samples have been dropped.
    start: u64,
}

impl Traffic {
    pub(crate) fn add(&self, sample: Sample) {
        let mut window = lock(&self.0);
        let expired = sample.at.saturating_sub(WINDOW_MICROS);
        while let Some(oldest) = window.samples.front().map(|oldest| oldest.at)
            && (oldest < expired || window.samples.len() >= SAMPLES_MAX)
        {
            window.samples.pop_front();
            window.start = oldest;
        }
        window.samples.push_back(sample);
    }

    /// The current samples, and the number of seconds that they cover.
    pub(crate) fn recent(&self, now: u64) -> (Vec<Sample>, f64) {
        let window = lock(&self.0);
        let start = window.start.max(now.saturating_sub(WINDOW_MICROS));
        let samples = window
            .samples
            .iter()
            .filter(|sample| sample.at >= start)
            .cloned()
            .collect();
        (
            samples,
            (now.saturating_sub(start) as f64 / SECOND as f64).max(1.0),
        )
    }
}

/// Picks one thread's samples. They are the points of a Poisson process along the accumulated cost.
pub(crate) struct Sampler {
    /// The cost until the next sample.
    countdown: i64,
    /// The mean cost between samples; 0 takes every request.
    interval: f64,
    period: Period,
    rng: Rng,
}

#[derive(Default)]
struct Period {
    start: u64,
    samples: u32,
    /// Estimated totals.
    requests: f64,
    cost: f64,
}

impl Default for Sampler {
    fn default() -> Sampler {
        Sampler {
            countdown: 0,
            interval: 0.0,
            period: Period::default(),
            rng: Rng(0),
        }
    }
}

impl Sampler {
    /// The cost of a request with this many bytes and this much work.
    #[inline]
    pub(crate) fn cost(bytes: usize) -> usize {
        REQUEST_COST + bytes
    }

    /// Adapts the interval to the load. Call it before each batch of requests.
    #[inline]
    pub(crate) fn advance(&mut self, now: u64) {
        if now >= self.period.start + SECOND {
            self.begin_period(now);
        }
    }

    #[cold]
    fn begin_period(&mut self, now: u64) {
        let period = std::mem::replace(
            &mut self.period,
            Period {
                start: now,
                ..Period::default()
            },
        );
        let wanted = f64::from(SAMPLES_PER_SECOND) * (now - period.start) as f64 / SECOND as f64;
        self.interval = if period.requests > 2.0 * wanted {
            period.cost / wanted
        } else {
            0.0
        };
        self.draw();
    }

    /// The weight of the request if it is a sample.
    #[inline]
    pub(crate) fn weigh(&mut self, cost: usize) -> Option<f64> {
        self.countdown -= cost as i64;
        (self.countdown < 0).then(|| self.take(cost as f64))
    }

    /// Counts a sample. Its weight is the inverse of its chance to be picked, which is
    /// `1 - exp(-cost / interval)`.
    #[cold]
    fn take(&mut self, cost: f64) -> f64 {
        let weight = if self.interval == 0.0 {
            1.0
        } else {
            -1.0 / (-cost / self.interval).exp_m1()
        };

        let period = &mut self.period;
        period.samples += 1;
        period.requests += weight;
        period.cost += weight * cost;

        // The load has risen within the period.
        if period.samples > 2 * SAMPLES_PER_SECOND {
            period.samples = SAMPLES_PER_SECOND;
            self.interval = period.cost / f64::from(SAMPLES_PER_SECOND);
        }

        self.draw();
        weight
    }

    fn draw(&mut self) {
        self.countdown = (-self.interval * (1.0 - self.rng.fraction()).ln()) as i64;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ten seconds of cheap requests at `rate`, and one expensive request per second. Returns the
    /// samples and both estimates.
    fn run(rate: u64) -> (usize, f64, f64) {
        let mut sampler = Sampler::default();
        let mut samples = 0;
        let mut cheap = 0.0;
        let mut expensive = 0.0;
        for at in 0..10 * rate {
            sampler.advance(at * SECOND / rate);
            let weight = sampler.weigh(300);
            samples += usize::from(weight.is_some());
            cheap += weight.unwrap_or(0.0);
            if at % rate == rate / 2 {
                expensive += sampler.weigh(5_000_000).unwrap_or(0.0);
            }
        }
        (samples, cheap, expensive)
    }

    #[test]
    fn light_load_is_counted_exactly() {
        assert_eq!(run(150), (1500, 1500.0, 10.0));
    }

    #[test]
    fn heavy_load_takes_few_samples_and_keeps_the_expensive_requests() {
        let (samples, cheap, expensive) = run(200_000);
        assert!(samples < 3000, "{samples}");
        assert!((cheap / 2e6 - 1.0).abs() < 0.1, "{cheap}");
        assert!((expensive - 10.0).abs() < 0.1, "{expensive}");
    }

    #[test]
    fn the_window_shrinks_instead_of_growing_beyond_its_limit() {
        let client = Arc::new(Client {
            session: SessionId(1),
            address: ([127, 0, 0, 1], 1).into(),
            identity: None,
        });
        let traffic = Traffic::default();
        let path = sample_path(format!("/a/{}", "x".repeat(300)).as_bytes());
        assert_eq!(&*path, b"/a");

        let sample = Sample {
            at: 0,
            client,
            path,
            is_write: false,
            weight: 1.0,
            bytes: 0,
            micros: 0.0,
        };
        (0..100_000).for_each(|n| {
            traffic.add(Sample {
                at: n * 100,
                ..sample.clone()
            })
        });

        let (samples, seconds) = traffic.recent(10 * SECOND);
        assert_eq!(samples.len(), SAMPLES_MAX);
        assert!(
            (samples.len() as f64 / seconds - 10_000.0).abs() < 1.0,
            "{seconds}"
        );
    }
}
