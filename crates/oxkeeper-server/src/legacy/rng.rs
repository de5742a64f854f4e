//! The released random number generator.

#[doc(hidden)]
#[deprecated(note = "the server's random numbers are not meant for other programs")]
#[derive(Debug)]
pub struct Rng(pub u64);

impl Rng {
    pub fn next_f64(&mut self) -> f64 {
        let mut rng = oxkeeper_types::internal::Rng(self.0);
        let fraction = rng.fraction();
        self.0 = rng.0;
        fraction
    }

    pub fn throw(&mut self) -> f64 {
        self.next_f64()
    }
}
