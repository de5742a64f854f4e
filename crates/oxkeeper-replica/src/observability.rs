//! Data for metrics, four-letter words and the audit log. No decision depends on it.

pub mod audit;
pub mod distribution;
pub mod namespaces;
pub mod report;
