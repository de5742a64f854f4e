//! Rate-limits repeated log messages, like ZooKeeper's `RateLogger`. The caller supplies the time.

use oxkeeper_types::Millis;

/// Logs a new message at once, and the count of its repetitions once per `interval`.
#[derive(Debug)]
pub struct RateLog {
    interval: Millis,
    last: Option<Last>,
}

#[derive(Debug)]
struct Last {
    text: String,
    logged: Millis,
    repeats: u32,
}

impl RateLog {
    pub fn new(interval: Millis) -> RateLog {
        RateLog {
            interval,
            last: None,
        }
    }

    /// Passes the lines that are due to `emit`: at most the repetitions of the previous message,
    /// and this one.
    pub fn log(&mut self, text: String, now: Millis, mut emit: impl FnMut(&str)) {
        match &mut self.last {
            Some(last) if last.text == text => {
                last.repeats += 1;
                if now - last.logged >= self.interval {
                    last.emit_repeats(&mut emit);
                    last.logged = now;
                }
            }
            other => {
                if let Some(before) = other {
                    before.emit_repeats(&mut emit);
                }
                emit(&text);
                *other = Some(Last {
                    text,
                    logged: now,
                    repeats: 0,
                });
            }
        }
    }
}

impl Last {
    fn emit_repeats(&mut self, emit: &mut impl FnMut(&str)) {
        match std::mem::take(&mut self.repeats) {
            0 => {}
            1 => emit(&self.text),
            n => emit(&format!("[{n} times] {}", self.text)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_are_logged_once_per_interval_with_a_count() {
        let mut log = RateLog::new(Millis(100));
        let mut logged = Vec::new();
        for (text, at) in [
            ("a", 0),
            ("a", 10),
            ("a", 99),
            ("a", 100),
            ("a", 110),
            ("b", 111),
            ("a", 112),
        ] {
            log.log(text.into(), Millis(at), |line| {
                logged.push(format!("{at}: {line}"))
            });
        }

        assert_eq!(
            logged,
            ["0: a", "100: [3 times] a", "111: a", "111: b", "112: a"]
        );
    }
}
