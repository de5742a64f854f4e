//! The findings and their verdict, as a table or as JSON.

use oxkeeper_backup::internal::printable;
use serde_json::{Value, json};
use std::io::{self, ErrorKind, Write};

/// The highest status of any finding decides the verdict.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Status {
    Ok,
    Warn,
    /// Something that could break clients or the quorum is not known.
    Unknown,
    Fail,
}

impl Status {
    /// A warning otherwise.
    pub(crate) fn fail_if(condition: bool) -> Status {
        if condition {
            Status::Fail
        } else {
            Status::Warn
        }
    }

    fn label(self) -> &'static str {
        match self {
            Status::Ok => "ok",
            Status::Warn => "warn",
            Status::Unknown => "unknown",
            Status::Fail => "FAIL",
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Verdict {
    Go,
    NoGo,
    NotVerified,
}

impl Verdict {
    pub fn name(self) -> &'static str {
        match self {
            Verdict::Go => "GO",
            Verdict::NoGo => "NO-GO",
            Verdict::NotVerified => "NOT VERIFIED",
        }
    }

    pub fn exit_status(self) -> u8 {
        match self {
            Verdict::Go => 0,
            Verdict::NoGo => 1,
            Verdict::NotVerified => 3,
        }
    }
}

/// A subject that could not be verified. The operator can accept it by its name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Gap {
    Release,
    Flags,
    Limits,
    Edits,
    NextStart,
    Permissions,
    Data,
    Peers,
    Quorum,
}

impl Gap {
    pub const ALL: [Gap; 9] = [
        Gap::Release,
        Gap::Flags,
        Gap::Limits,
        Gap::Edits,
        Gap::NextStart,
        Gap::Permissions,
        Gap::Data,
        Gap::Peers,
        Gap::Quorum,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Gap::Release => "release",
            Gap::Flags => "flags",
            Gap::Limits => "limits",
            Gap::Edits => "edits",
            Gap::NextStart => "next-start",
            Gap::Permissions => "permissions",
            Gap::Data => "data",
            Gap::Peers => "peers",
            Gap::Quorum => "quorum",
        }
    }

    /// Its entry in `not_examined`.
    pub(crate) fn subject(self) -> &'static str {
        match self {
            Gap::Release => "the release in use",
            Gap::Flags => "the server's flags",
            Gap::Limits => "the server's client limits",
            Gap::Edits => "edits since the server's start",
            Gap::NextStart => "the flags of the next start",
            Gap::Permissions => "the server's permissions",
            Gap::Data => "the server's data",
            Gap::Peers => "the connections to the other servers",
            Gap::Quorum => "the quorum",
        }
    }
}

struct Finding {
    check: &'static str,
    status: Status,
    message: String,
    gap: Option<Gap>,
}

impl Finding {
    fn text(&self) -> String {
        match (self.gap, self.status) {
            (Some(gap), Status::Unknown) => format!(
                "{}. If you have verified this yourself, pass --accept {}",
                self.message,
                gap.name()
            ),
            (Some(_), _) => format!("accepted: {}", self.message),
            (None, _) => self.message.clone(),
        }
    }
}

#[derive(Default)]
pub struct Report {
    findings: Vec<Finding>,
    /// What the verdict does not cover. A finding explains each entry.
    pub not_examined: Vec<String>,
}

impl Report {
    pub fn section(&mut self, check: &'static str) -> Section<'_> {
        Section {
            report: self,
            check,
        }
    }

    pub fn append(&mut self, other: Report) {
        self.findings.extend(other.findings);
        self.not_examined.extend(other.not_examined);
    }

    pub(crate) fn drop_below(&mut self, status: Status) {
        self.findings.retain(|finding| finding.status >= status);
    }

    /// Turns the findings of these gaps into warnings.
    pub(crate) fn accept(&mut self, gaps: &[Gap]) {
        for finding in &mut self.findings {
            if finding.gap.is_some_and(|gap| gaps.contains(&gap)) {
                finding.status = Status::Warn;
            }
        }
    }

    /// For a trial, which leaves all gaps to the check on each server.
    pub(crate) fn tolerate_gaps(&mut self) {
        self.accept(&Gap::ALL);
        for finding in &mut self.findings {
            finding.gap = None;
        }
    }

    pub fn verdict(&self) -> Verdict {
        match self.findings.iter().map(|finding| finding.status).max() {
            Some(Status::Ok | Status::Warn) => Verdict::Go,
            Some(Status::Fail) => Verdict::NoGo,
            Some(Status::Unknown) | None => Verdict::NotVerified,
        }
    }

    pub fn messages(&self, status: Status) -> impl Iterator<Item = &str> {
        self.findings
            .iter()
            .filter(move |finding| finding.status == status)
            .map(|finding| finding.message.as_str())
    }

    pub fn json(&self) -> Value {
        let findings = self.findings.iter().map(|finding| {
            let mut object = json!({
                "check": finding.check,
                "status": finding.status.label().to_lowercase(),
                "message": finding.text(),
            });
            if let Some(gap) = finding.gap {
                object["name"] = gap.name().into();
            }
            object
        });

        json!({
            "verdict": self.verdict().name().to_lowercase(),
            "go": self.verdict() == Verdict::Go,
            "findings": findings.collect::<Value>(),
            "not_examined": self.not_examined,
        })
    }

    /// One line per finding. The first column has at least `width` characters.
    pub fn table(&self, width: usize) -> String {
        let labels = self.findings.iter().map(|finding| finding.status.label());
        let width = labels.fold(width, |width, label| width.max(label.len() + 2));

        let row = |finding: &Finding| {
            let status = finding.status.label();
            let message = printable(finding.text());
            format!("{status:<width$}{:<13}{message}\n", finding.check)
        };
        self.findings.iter().map(row).collect()
    }
}

/// A reader that has left does not change the verdict.
pub fn print(text: &str) -> Result<(), String> {
    match writeln!(io::stdout(), "{text}") {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => {
            Err(format!("cannot write the report: {error}"))
        }
        _ => Ok(()),
    }
}

/// Adds the findings of one check.
pub struct Section<'a> {
    report: &'a mut Report,
    check: &'static str,
}

impl Section<'_> {
    pub fn add(&mut self, status: Status, message: impl ToString) {
        self.insert(status, message.to_string(), None);
    }

    /// Keeps the findings of one check together.
    fn insert(&mut self, status: Status, message: String, gap: Option<Gap>) {
        let findings = &mut self.report.findings;
        let last = findings.iter().rposition(|other| other.check == self.check);
        findings.insert(
            last.map_or(findings.len(), |index| index + 1),
            Finding {
                check: self.check,
                status,
                message,
                gap,
            },
        );
    }

    pub fn ok(&mut self, message: impl ToString) {
        self.add(Status::Ok, message);
    }

    pub(crate) fn warn(&mut self, message: impl ToString) {
        self.add(Status::Warn, message);
    }

    pub fn fail(&mut self, message: impl ToString) {
        self.add(Status::Fail, message);
    }

    /// Prevents a GO. `message` says why it is unknown, and how to find out.
    pub(crate) fn unknown(&mut self, gap: Gap, message: impl ToString) {
        self.list(gap.subject());
        self.insert(Status::Unknown, message.to_string(), Some(gap));
    }

    /// Warns, and names `subject` in the verdict.
    pub(crate) fn not_examined(&mut self, subject: &str, message: impl ToString) {
        self.list(subject);
        self.warn(message);
    }

    /// A gap that prevents a GO only if it `matters`.
    pub(crate) fn unknown_if(&mut self, matters: bool, gap: Gap, message: impl ToString) {
        if matters {
            self.unknown(gap, message);
        } else {
            self.not_examined(gap.subject(), message);
        }
    }

    fn list(&mut self, subject: &str) {
        let subjects = &mut self.report.not_examined;
        if !subjects.iter().any(|other| other == subject) {
            subjects.push(subject.to_owned());
        }
    }

    /// Reports success if this check has no other finding.
    pub(crate) fn otherwise_ok(&mut self, message: impl ToString) {
        let mut findings = self.report.findings.iter();
        if findings.all(|finding| finding.check != self.check) {
            self.ok(message);
        }
    }
}
