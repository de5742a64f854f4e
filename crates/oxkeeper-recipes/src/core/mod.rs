//! The lock protocol as state machines without I/O or clocks, shared by the recipes and the
//! simulator.
//!
//! [`Turn`] acquires a lock, [`Vigil`] monitors it, and [`Leave`] releases it. A driver executes
//! one [`Ask`] at a time and feeds the result back as an [`Input`].

mod directory;
mod leave;
mod monitor;
mod step;
mod turn;

pub use crate::contenders::{Rule, protection};
pub use directory::Directory;
pub use leave::Leave;
pub use monitor::Vigil;
pub use step::{Answer, Ask, Input, Machine, Step};
pub use turn::{Placed, Turn};

/// Whether the session is known to be alive. Both times must come from the same clock.
pub fn is_certain<T: Ord>(now: T, lives_until: Option<T>) -> bool {
    lives_until.is_some_and(|until| now < until)
}
