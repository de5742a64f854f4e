//! The typed groups of [`crate::Configuration`], each with the function that reads it.

pub(crate) mod admin;
pub(crate) mod budgets;
pub(crate) mod client;
pub(crate) mod console;
pub(crate) mod diagnostics;
pub(crate) mod ensemble;
pub(crate) mod membership;
pub(crate) mod platform;
pub(crate) mod security;
pub(crate) mod session_secret;
pub(crate) mod storage;

/// `None` for 0 or less, which means "no limit" or "off".
pub(crate) fn positive<T: TryFrom<i64>>(number: i64) -> Option<T> {
    if number > 0 {
        Some(checked(number))
    } else {
        None
    }
}

/// Converts a number whose range in the table fits the type.
pub(crate) fn checked<T: TryFrom<i64>>(number: i64) -> T {
    T::try_from(number).unwrap_or_else(|_| {
        panic!("{number} passed its range in the table but does not fit its field")
    })
}

/// KiB to bytes.
pub(crate) fn kib(number: i64) -> u64 {
    checked::<u64>(number).saturating_mul(1024)
}
