//! The findings of a preflight, as a table or as JSON.

use oxkeeper_backup::internal::printable;
use serde_json::json;

/// The server that is to start on the checked files.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Target {
    Oxkeeper,
    ZooKeeper,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Status {
    Ok,
    Warn,
    Fail,
}

impl Status {
    fn label(self) -> &'static str {
        match self {
            Status::Ok => "ok",
            Status::Warn => "warn",
            Status::Fail => "FAIL",
        }
    }
}

pub(crate) struct Finding {
    pub check: &'static str,
    pub status: Status,
    pub message: String,
}

#[derive(Default)]
pub(crate) struct Report(pub Vec<Finding>);

impl Report {
    pub(crate) fn section(&mut self, check: &'static str) -> Section<'_> {
        Section {
            report: self,
            check,
        }
    }

    pub(crate) fn keep_only_failures(&mut self) {
        self.0.retain(|finding| finding.status == Status::Fail);
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.count(Status::Fail) == 0
    }

    fn count(&self, status: Status) -> usize {
        self.0
            .iter()
            .filter(|finding| finding.status == status)
            .count()
    }

    pub(crate) fn json(&self) -> String {
        let findings = self.0.iter().map(|Finding { check, status, message }| {
            json!({ "check": check, "status": status.label().to_lowercase(), "message": message })
        });
        format!(
            "{:#}",
            json!({ "go": self.has_passed(), "findings": findings.collect::<Vec<_>>() })
        )
    }

    pub(crate) fn table(&self) -> String {
        let rows = self.0.iter().map(|finding| {
            let status = finding.status.label();
            let message = printable(&finding.message);
            format!("{status:<6}{:<13}{message}\n", finding.check)
        });

        let verdict = if self.has_passed() { "GO" } else { "NO-GO" };
        let failures = self.count(Status::Fail);
        let warnings = self.count(Status::Warn);
        format!(
            "{}\n{verdict} (failures: {failures}, warnings: {warnings})",
            rows.collect::<String>()
        )
    }
}

/// Adds the findings of one check.
pub(crate) struct Section<'a> {
    report: &'a mut Report,
    check: &'static str,
}

impl Section<'_> {
    pub(crate) fn add(&mut self, status: Status, message: impl ToString) {
        self.report.0.push(Finding {
            check: self.check,
            status,
            message: message.to_string(),
        });
    }

    pub(crate) fn ok(&mut self, message: impl ToString) {
        self.add(Status::Ok, message);
    }

    pub(crate) fn warn(&mut self, message: impl ToString) {
        self.add(Status::Warn, message);
    }

    pub(crate) fn fail(&mut self, message: impl ToString) {
        self.add(Status::Fail, message);
    }

    /// Reports success if this check has no other finding.
    pub(crate) fn otherwise_ok(&mut self, message: impl ToString) {
        if self
            .report
            .0
            .iter()
            .all(|finding| finding.check != self.check)
        {
            self.ok(message);
        }
    }
}
