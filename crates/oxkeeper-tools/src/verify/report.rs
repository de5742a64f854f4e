//! The result of `verify`, as text or JSON.

use super::files::{FileReport, State};
use oxkeeper_storage::findings::{Finding, Weight};
use oxkeeper_storage::internal::fit_advice;
use oxkeeper_storage::recovery::resolve::keep_advice;
use oxkeeper_storage::recovery::startup::Recovered;
use oxkeeper_storage::{RecoverOptions, StorageError};
use oxkeeper_types::Zxid;
use serde::ser::SerializeMap;
use serde::{Serialize, Serializer};
use std::io::{self, Write};

/// The numbers are exit codes.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Integrity {
    Fine = 0,
    /// The server would start, after repairing or skipping something.
    Repairable = 1,
    /// The server would refuse to start, because data that it needs is unreadable.
    Lost = 2,
}

#[derive(Debug, Serialize)]
pub(crate) struct Report {
    pub verdict: Integrity,
    /// A server runs on these files.
    pub served: bool,
    pub files: Vec<FileReport>,
    pub start: Start,
}

/// The outcome of a trial recovery.
#[derive(Debug, Default)]
pub(crate) struct Start {
    /// The last transaction, nodes and sessions of the state that it would serve.
    state: Option<(Zxid, usize, usize)>,
    pub findings: Vec<Finding>,
    pub refusal: Option<String>,
    /// The server would start degraded and wait for its peers.
    is_degraded: bool,
    /// If it would not serve: the zxid to pass to `resolve --keep`.
    kept: Option<Zxid>,
    /// The command that accepts the loss.
    advice: Option<String>,
    /// The refusal has its cause in a setting, not in the data.
    is_misconfigured: bool,
    /// The warning about a `resolve --keep` that has yet to take effect.
    pub pending_decision: Option<String>,
}

impl Start {
    pub(crate) fn done(recovered: &Recovered) -> Start {
        let tree = &recovered.tree;
        let state = Some((recovered.last, tree.node_count(), tree.sessions().len()));
        Start {
            state,
            findings: recovered.report.findings(),
            ..Start::default()
        }
    }

    /// The member would start degraded. `kept` is the last zxid that it can recover without its
    /// peers.
    pub(crate) fn degraded(recovered: &Recovered, kept: Option<Zxid>) -> Start {
        Start {
            findings: recovered.report.findings(),
            is_degraded: true,
            kept,
            ..Start::default()
        }
    }

    pub(crate) fn refused(refusal: &StorageError, kept: Option<Zxid>, config: &str) -> Start {
        let is_misconfigured = matches!(
            refusal,
            StorageError::RecordTooLong { .. }
                | StorageError::MissingDir { .. }
                | StorageError::MixedDirs { .. }
        );

        Start {
            refusal: Some(refusal.with_config(config).to_string()),
            kept,
            is_misconfigured,
            ..Start::default()
        }
    }

    /// Adds the command that accepts the loss, if there is one, and removes commands that this
    /// server would refuse. `config` is quoted for a shell.
    pub(crate) fn advise(&mut self, config: &str, options: &RecoverOptions) {
        self.advice = self.kept.map(|kept| keep_advice(kept, config, options));
        if let Some(refusal) = &mut self.refusal {
            *refusal = fit_advice(refusal, config, options);
        }
    }
}

impl Serialize for Start {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        if let Some((last, nodes, sessions)) = self.state {
            map.serialize_entry("zxid", &last.to_string())?;
            map.serialize_entry("nodes", &nodes)?;
            map.serialize_entry("sessions", &sessions)?;
        }

        let notable = |notable: bool| {
            let chosen = self
                .findings
                .iter()
                .filter(move |finding| (finding.weight > Weight::Usual) == notable);
            chosen
                .map(|finding| finding.text.as_str())
                .collect::<Vec<_>>()
        };
        map.serialize_entry("repairs", &notable(true))?;
        map.serialize_entry("notes", &notable(false))?;

        if self.is_degraded {
            map.serialize_entry("healed_by_others", &true)?;
        }
        if let Some(refusal) = &self.refusal {
            map.serialize_entry("refusal", refusal)?;
        }
        if self.refusal.is_some() || self.is_degraded {
            map.serialize_entry(
                "accept_data_loss_after",
                &self.kept.map(|kept| kept.to_string()),
            )?;
        }
        if self.is_misconfigured {
            map.serialize_entry("misconfigured", &true)?;
        }
        if let Some(pending) = &self.pending_decision {
            map.serialize_entry("pending_decision", pending)?;
        }

        map.end()
    }
}

impl Report {
    pub(crate) fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        for FileReport { path, state, what } in &self.files {
            let word = match state {
                State::Whole => "whole",
                State::Torn => "torn",
                State::Damaged => "DAMAGED",
            };
            writeln!(out, "{word:<8}{}: {what}", path.display())?;
        }

        if self.served {
            writeln!(
                out,
                "\nA server is using these files and may be writing to the newest log."
            )?;
        }
        if let Some((last, nodes, sessions)) = self.start.state {
            writeln!(
                out,
                "\nThe server would serve {nodes} nodes and {sessions} sessions at zxid {last}."
            )?;
        }

        if !self.start.findings.is_empty() {
            writeln!(out, "Findings:")?;
        }
        self.start
            .findings
            .iter()
            .try_for_each(|finding| writeln!(out, "  {}", finding.text))?;

        if let Some(refusal) = &self.start.refusal {
            writeln!(out, "\nThe server would refuse to start: {refusal}.")?;
        }
        if self.start.is_degraded {
            writeln!(
                out,
                "\n\
                 Start the server and the other members. It does not vote until their leader has \
                 repaired it, which needs no command."
            )?;
        }
        if let Some(advice) = &self.start.advice {
            writeln!(out, "{advice}.")?;
        }
        if let Some(pending) = &self.start.pending_decision {
            writeln!(out, "\nWarning: {pending}.")?;
        }

        let verdict = match self.verdict {
            Integrity::Fine => "fine",
            Integrity::Repairable => "repairable: the server can start; see the findings above",
            Integrity::Lost if self.start.is_misconfigured => {
                "misconfigured: the server cannot start with these settings"
            }
            Integrity::Lost => "lost: the server cannot start on these files",
        };
        writeln!(out, "\n{verdict}")
    }
}
