//! The integration tests form one target, so that they are compiled and linked once.

mod audit_workload;
mod live;
