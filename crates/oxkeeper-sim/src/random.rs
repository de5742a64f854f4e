//! Seeded random numbers (splitmix64). Each purpose has its own stream, so that removing a fault
//! does not change the workload.

#[derive(Clone, Debug)]
pub struct Random(u64);

impl Random {
    /// `stream` names the purpose.
    pub fn new(seed: u64, stream: &str) -> Random {
        let mut state = seed ^ 0x6f78_6b65_6570_6572;
        for byte in stream.bytes() {
            state = (state ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        }
        let mut random = Random(state);
        random.draw();
        random
    }

    pub fn draw(&mut self) -> u64 {
        oxkeeper_types::history::split_mix(&mut self.0)
    }

    /// 0..n; 0 where n is 0.
    pub fn below(&mut self, n: u64) -> u64 {
        self.draw() % n.max(1)
    }

    /// from..=to
    pub fn between(&mut self, from: u64, to: u64) -> u64 {
        from + self.below(to.saturating_sub(from) + 1)
    }

    pub fn index(&mut self, length: usize) -> usize {
        self.below(length as u64) as usize
    }

    /// True in `percent` of 100 cases.
    pub fn chance(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.index(from.len())]
    }

    /// Mostly near `mean`, sometimes several times as long.
    pub fn around(&mut self, mean: u64) -> u64 {
        let spread = self.between(50, 150);
        let tail = if self.chance(3) {
            self.between(2, 12)
        } else {
            1
        };
        mean * spread * tail / 100
    }
}
