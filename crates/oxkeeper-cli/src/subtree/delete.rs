//! Splits deletions into transactions that fit in one request.

use oxkeeper_client::Client;

/// Half of the default `jute.maxbuffer`.
pub(crate) const TRANSACTION_BYTES_MAX: usize = 512 << 10;

/// An upper bound on the size of one operation, apart from its path, data and ACL.
pub(crate) const OPERATION_BYTES: usize = 40;

/// Consecutive batches of at most `count_max` nodes, and fewer if their paths are long.
pub(crate) fn batches<'a, T>(
    client: &Client,
    mut nodes: &'a [T],
    count_max: usize,
    path: fn(&T) -> &str,
) -> impl Iterator<Item = &'a [T]> {
    std::iter::from_fn(move || {
        let mut bytes = 0;
        let fits = |node: &&T| {
            bytes += OPERATION_BYTES + client.chroot().len() + path(node).len();
            bytes <= TRANSACTION_BYTES_MAX
        };
        let count = nodes.iter().take(count_max).take_while(fits).count().max(1);
        nodes.split_off(..count)
    })
}
