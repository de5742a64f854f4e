//! Progress bars for commands that process many nodes.

use indicatif::{HumanCount, ProgressBar, ProgressFinish, ProgressStyle, WeakProgressBar};

/// A bar on standard error, drawn only if that is a terminal. It is erased when the last clone is
/// dropped.
#[derive(Clone)]
pub(crate) struct Progress(ProgressBar);

impl Progress {
    pub(crate) fn new(action: &'static str) -> Progress {
        let style = ProgressStyle::with_template(
            "{msg} [{wide_bar}] {human_pos}/{human_len} nodes {elapsed}",
        )
        .expect("the template is valid")
        .progress_chars("=> ");
        Progress(
            ProgressBar::new(0)
                .with_style(style)
                .with_message(action)
                .with_finish(ProgressFinish::AndClear),
        )
    }

    pub(crate) fn hidden() -> Progress {
        Progress(ProgressBar::hidden())
    }

    /// Adds to the total.
    pub(crate) fn expect(&self, nodes: usize) {
        self.0.inc_length(nodes as u64);
    }

    pub(crate) fn advance(&self, nodes: usize) {
        self.0.inc(nodes as u64);
    }

    /// Shows how far a scan of transaction logs has come.
    pub(crate) fn show_scan(&self, transactions: u64, bytes: u64, total_bytes: u64) {
        let style = ProgressStyle::with_template(
            "Reading the logs [{wide_bar}] {msg} transactions {elapsed}",
        );
        self.0
            .set_style(style.expect("the template is valid").progress_chars("=> "));
        self.0.update(|state| {
            state.set_len(total_bytes);
            state.set_pos(bytes);
        });
        self.0.set_message(HumanCount(transactions).to_string());
    }

    /// Lets the printer erase the bar while it prints, without keeping the bar alive.
    pub(crate) fn downgrade(&self) -> WeakProgressBar {
        self.0.downgrade()
    }
}
