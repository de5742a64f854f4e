//! Prevents an older CRL from replacing a newer one, which would undo revocations.
//!
//! Only lists that the CA has signed are remembered. Otherwise a forged list with a late date could
//! block real ones.

use super::crl::Crl;
use crate::trust::rules;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::UnixTime;
use std::sync::{Arc, Mutex, PoisonError};
use x509_parser::prelude::X509Certificate;

/// The newest list of each scope that one source has delivered for one CA.
#[derive(Debug)]
pub(super) struct NewestLists {
    ca: Vec<u8>,
    algorithms: WebPkiSupportedAlgorithms,
    newest: Mutex<Vec<Arc<Crl>>>,
}

impl NewestLists {
    pub(crate) fn new(
        ca: &X509Certificate<'_>,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> NewestLists {
        NewestLists {
            ca: ca.as_raw().to_vec(),
            algorithms: *algorithms,
            newest: Mutex::default(),
        }
    }

    /// Remembers `lists`, and replaces those that an earlier delivery supersedes. Returns whether
    /// there were any.
    pub(crate) fn apply(&self, lists: &mut [Arc<Crl>]) -> bool {
        let ca = rules::parse(&self.ca).expect("it was parsed before");
        let now = UnixTime::now();
        let is_authentic =
            |list: &Crl| list.is_from(&ca) && list.check_issued(&ca, &self.algorithms, now).is_ok();
        let mut authentic: Vec<_> = lists.iter_mut().filter(|list| is_authentic(list)).collect();

        let mut newest = self.newest.lock().unwrap_or_else(PoisonError::into_inner);
        for list in &authentic {
            if !newest.iter().any(|known| known.supersedes(list)) {
                newest.retain(|known| !known.has_scope_of(list));
                newest.push(Arc::clone(list));
            }
        }

        let mut is_rollback = false;
        for known in newest.iter() {
            if authentic.iter().any(|list| Arc::ptr_eq(list, known)) {
                continue;
            }
            for list in authentic.iter_mut().filter(|list| known.supersedes(list)) {
                **list = known.clone();
                is_rollback = true;
            }
        }

        is_rollback
    }
}
