//! Spreads PINGs through a burst of commits. An observer acknowledges nothing, so on a slow link
//! its leader or master would otherwise hear nothing from it until the whole burst has arrived, and
//! disconnect it after `syncLimit`.

const BYTES_PER_PING: usize = 128 << 10;

#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct PingPacing {
    bytes: usize,
}

impl PingPacing {
    /// Whether a PING should follow this transaction.
    pub(crate) fn is_due_after(&mut self, txn_bytes: usize) -> bool {
        self.bytes += txn_bytes;
        let is_due = self.bytes >= BYTES_PER_PING;
        if is_due {
            self.bytes = 0;
        }
        is_due
    }
}
