//! Formats the results of recovery for an operator. The server logs them, and `oxkeeper verify`
//! prints them.

use crate::log::replay::Repeated;
use crate::recovery::startup::RecoveryReport;

/// The severity of a finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Weight {
    /// Routine.
    Usual,
    /// Something was repaired or skipped.
    Notable,
    /// The state may be wrong.
    Alarming,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    pub weight: Weight,
    pub text: String,
}

impl RecoveryReport {
    /// One message for each noteworthy result.
    pub fn findings(&self) -> Vec<Finding> {
        let mut all = Vec::new();
        self.files(&mut |weight, text| all.push(Finding { weight, text }));
        self.state(&mut |weight, text| all.push(Finding { weight, text }));

        for path in self.removed.iter().chain(&self.initialize_markers) {
            all.push(Finding {
                weight: Weight::Usual,
                text: format!("removed {}", path.display()),
            });
        }
        for path in &self.log.removed {
            let text = format!(
                "removed {}; if it held valid transactions, they are in a replaced-* directory",
                path.display()
            );
            all.push(Finding {
                weight: Weight::Usual,
                text,
            });
        }

        all
    }

    fn files(&self, add: &mut dyn FnMut(Weight, String)) {
        if let Some(reason) = &self.wound {
            let text = format!(
                "this server has lost data that it had synced: {reason}. It will not vote or serve \
                 clients until its peers have repaired it"
            );
            add(Weight::Alarming, text);
        }

        for (path, reason) in &self.rejected {
            add(
                Weight::Notable,
                format!(
                    "{} is unusable, falling back to an older snapshot: {reason}",
                    path.display()
                ),
            );
        }

        if let Some(cut) = self.log.cut.as_ref().filter(|cut| cut.offset == 0) {
            let text = format!(
                "{}: {}. A crash can leave such a file; otherwise its transactions are lost",
                cut.path.display(),
                cut.reason
            );
            add(Weight::Notable, text);
        } else if let Some(cut) = &self.log.cut {
            let text = format!(
                "{}: truncated at offset {}, after zxid {}: discarded {} bytes of a record torn \
                 by a crash ({})",
                cut.path.display(),
                cut.offset,
                cut.last_good,
                cut.bytes,
                cut.reason
            );
            add(Weight::Notable, text);
        }

        if let Some(Repeated {
            path,
            offset,
            zxid,
            count,
        }) = &self.log.repeated
        {
            let text = format!(
                "{}: skipped {count} failed requests that repeat the previous zxid, the first at \
                 offset {offset}, zxid {zxid}: ZooKeeper 3.9.0 to 3.9.6 logs malformed requests \
                 this way. They change no data",
                path.display()
            );
            add(Weight::Notable, text);
        }

        if let Some(Repeated {
            path,
            offset,
            zxid,
            count,
        }) = &self.log.copies
        {
            let text = format!(
                "{}: skipped {count} duplicate transactions, the first at offset {offset}, zxid \
                 {zxid}: ZooKeeper followers before 3.9 can log a transaction twice",
                path.display()
            );
            add(Weight::Notable, text);
        }

        if let Some(gap) = &self.log.gap {
            let text = format!(
                "{}: the log begins at zxid {}, the snapshot ends at {}: transactions between \
                 them are missing",
                gap.path.display(),
                gap.found,
                gap.after
            );
            add(Weight::Notable, text);
        }
    }

    fn state(&self, add: &mut dyn FnMut(Weight, String)) {
        if let Some(zxid) = self.digest_mismatch {
            let text = format!(
                "digest mismatch from zxid {zxid} on: compare this server with its peers using \
                 `oxkeeper hash`"
            );
            add(Weight::Alarming, text);
        }

        if self.snapshot_digest_missed {
            let text = "the snapshot's digest belongs to a transaction that is not in the log; it \
                        was not checked";
            add(Weight::Notable, text.to_owned());
        }

        if self.acls_missing > 0 {
            let text = format!(
                "{} nodes refer to an ACL missing from the snapshot; only super users can access \
                 them",
                self.acls_missing
            );
            add(Weight::Notable, text);
        }

        if let Some((path, bytes)) = &self.too_long {
            let text = format!(
                "node {path} of the snapshot has {bytes} bytes, more than jute.maxbuffer and its \
                 extra size allow. It can be read, but not rewritten at this size, and ZooKeeper \
                 cannot load the snapshot. Raise the limit on every server and client, or shrink \
                 the node"
            );
            add(Weight::Notable, text);
        }

        for session in &self.stale_sessions {
            let text = format!(
                "removed the ephemeral nodes of session {session}, which is not in the session \
                 table"
            );
            add(Weight::Usual, text);
        }

        for (name, epoch) in &self.epochs_derived {
            add(
                Weight::Usual,
                format!("{name} was missing or stale; set it to {}", epoch.0),
            );
        }
    }
}
