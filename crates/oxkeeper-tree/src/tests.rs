//! Tests of the whole tree: single behaviours, and random histories compared with a simple model.

mod behaviour;
mod images;
mod listings;
mod model;
mod random;
mod slices;
mod views;

use crate::Tree;
use oxkeeper_launcher::records;
use oxkeeper_proto::txn::Txn;
use oxkeeper_types::{SessionId, Zxid};

pub(crate) fn apply(tree: &mut Tree, txn: Txn) {
    let entry = records::entry(SessionId(7), Zxid(tree.last_processed().0 + 1), txn);
    assert!(!tree.apply(&entry, &mut Vec::new()).is_refused());
}
