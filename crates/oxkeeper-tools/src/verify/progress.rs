//! Progress of `verify`, drawn on stderr only if that is a terminal.

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use oxkeeper_storage::scrub::read_only_view;
use oxkeeper_storage::{Disk, RealDisk};
use std::sync::Arc;

pub(crate) const FILES: &str = "Checking files {wide_bar} {percent:>3}%";
pub(crate) const RECOVERY: &str = "Testing recovery: {bytes} read";

/// A bar that is erased when dropped, and a disk whose reads advance it.
pub(crate) fn track(template: &str) -> (ProgressBar, Arc<dyn Disk>) {
    let style = ProgressStyle::with_template(template).expect("the templates above are valid");
    let bar = ProgressBar::no_length()
        .with_style(style)
        .with_finish(ProgressFinish::AndClear);

    let advanced = bar.clone();
    let on_read = move |bytes: usize| {
        advanced.inc(bytes as u64);
        Ok(())
    };
    (bar, read_only_view(Arc::new(RealDisk), Arc::new(on_read)))
}
