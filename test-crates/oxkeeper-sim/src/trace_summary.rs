//! Summarises a trace: the faults, the role changes, and the few requests, responses and
//! transactions that the violation mentions.

use std::collections::{BTreeMap, BTreeSet};

/// The most lines kept about what the violation mentions; the last ones win.
const NAMED_MAX: usize = 14;

/// Lines in all, at most.
const LINES_MAX: usize = 48;

/// Kinds of lines that are always shown.
const ALWAYS_SHOWN: &[&str] = &[
    "fault",
    "undo",
    "failpoint",
    "crash",
    "resume",
    "exit",
    "disk dies",
    "left dead",
    "wipe",
    "start failed",
    "list",
    "gets list",
    "heal",
    "violation",
];

/// A parsed line of a [`crate::trace`].
#[derive(Clone, Copy)]
struct Line<'a> {
    time: &'a str,
    actor: &'a str,
    what: &'a str,
    detail: &'a str,
}

impl<'a> Line<'a> {
    /// `None` for other output.
    fn parse(line: &'a str) -> Option<Line<'a>> {
        let (time, rest) = line.trim_start().split_once(' ')?;
        time.parse::<f64>().ok()?;
        let actor = rest.get(..9)?;
        let what = rest.get(10..24)?;
        let detail = rest.get(25..)?;
        Some(Line {
            time,
            actor: actor.trim_end(),
            what: what.trim_end(),
            detail,
        })
    }

    fn render(&self, detail: &str) -> String {
        let Line {
            time, actor, what, ..
        } = self;
        format!("{time:>11} {actor:<9} {what:<12} {detail}")
            .trim_end()
            .to_string()
    }
}

/// Zxids, sessions and paths that a text names.
fn names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '/'));
    words
        .filter(|word| word.len() > 2 && (word.starts_with("0x") || word.starts_with('/')))
        .collect()
}

/// The text between the first `before` and the next bracket or comma.
fn value_after<'a>(text: &'a str, before: &str) -> Option<&'a str> {
    let (_, rest) = text.split_once(before)?;
    rest.split([')', ',', ' ']).next()
}

/// A server's new role; `None` for transient states.
fn role(detail: &str) -> Option<String> {
    let role = detail.strip_prefix("Role { role: ")?;
    let serves = role.contains("serving: true");
    if role.starts_with("Leading") {
        return Some(format!("leads epoch {}", value_after(role, "Epoch(")?));
    }
    match role.split(' ').next()?.trim_end_matches(',') {
        "Looking" => Some("looks for a leader".to_string()),
        "Following" if serves => Some(format!(
            "follows server {}",
            value_after(role, "ServerId(")?
        )),
        "Observing" if serves => Some(format!(
            "observes server {}",
            value_after(role, "ServerId(")?
        )),
        _ => None,
    }
}

#[derive(Default)]
struct Summarizer<'a> {
    /// By server.
    roles: BTreeMap<&'a str, String>,
    crashed: BTreeSet<&'a str>,
    faults_ended_at: Option<&'a str>,
}

impl<'a> Summarizer<'a> {
    /// The line's text in the summary, if it is shown.
    fn summarize_line(&mut self, line: Line<'a>) -> Option<String> {
        match line.what {
            "peer" => {
                let role = role(line.detail)?;
                let is_first = !self.roles.contains_key(line.actor) && role.starts_with("looks");
                let is_new = self
                    .roles
                    .insert(line.actor, role.clone())
                    .is_none_or(|before| before != role);
                (is_new && !is_first).then(|| line.render(&role))
            }
            "crash" => {
                self.roles.remove(line.actor);
                self.crashed.insert(line.actor);
                Some(line.render(line.detail))
            }
            "start" => self
                .crashed
                .remove(line.actor)
                .then(|| line.render(line.detail)),
            "heal" => {
                self.faults_ended_at = Some(line.time);
                Some(line.render("all faults are over"))
            }
            // The end of the fault phase undoes every kind of fault, whether or not it occurred.
            "undo" if self.faults_ended_at.is_some() => None,
            "fault" => {
                let leader = self
                    .roles
                    .iter()
                    .find(|(_, role)| role.starts_with("leads"))
                    .map(|(actor, _)| *actor);
                let target = leader.filter(|_| line.detail.contains("target: Leader"));
                Some(
                    line.render(&target.map_or(line.detail.to_string(), |target| {
                        format!("{} ({target})", line.detail)
                    })),
                )
            }
            what if ALWAYS_SHOWN.contains(&what) => Some(line.render(line.detail)),
            _ => None,
        }
    }
}

/// The indices of the requests, responses, events and log appends that concern what the violation
/// mentions.
fn about(lines: &[Line], broken: &str) -> BTreeSet<usize> {
    let named = names(broken);
    let client = broken
        .split_once("client ")
        .and_then(|(_, rest)| rest.split(|c: char| !c.is_ascii_digit()).next());
    let client = client
        .filter(|number| !number.is_empty())
        .map(|number| format!("client {number}"));

    let is_named = |line: &Line| !names(line.detail).is_disjoint(&named);
    let number = |line: &Line| {
        line.detail
            .split(' ')
            .next()
            .unwrap_or_default()
            .to_string()
    };

    let mut requests: BTreeSet<(&str, String)> = BTreeSet::new();
    let mut about = Vec::new();
    for (n, line) in lines.iter().enumerate() {
        let is_of_client = client.as_ref().is_none_or(|client| line.actor == client);
        match line.what {
            "ask" | "answer" if is_of_client && is_named(line) => {
                requests.insert((line.actor, number(line)));
            }
            "event" | "session" | "holds lock" if is_of_client && is_named(line) => about.push(n),
            "persist" if client.is_none() && is_named(line) => about.push(n),
            _ => {}
        }
    }

    let is_request = |line: &Line| {
        ["ask", "answer"].contains(&line.what) && requests.contains(&(line.actor, number(line)))
    };
    about.extend((0..lines.len()).filter(|n| is_request(&lines[*n])));

    about.sort_unstable();
    about
        .split_off(about.len().saturating_sub(NAMED_MAX))
        .into_iter()
        .collect()
}

/// Summarises a trace that ended with the violation `broken`.
pub fn summarize(trace: &str, broken: &str) -> String {
    let lines: Vec<Line> = trace.lines().filter_map(Line::parse).collect();
    let about = about(&lines, broken);

    let mut summarizer = Summarizer::default();
    let mut summary: Vec<String> = Vec::new();
    for (n, line) in lines.iter().enumerate() {
        let rendered = summarizer.summarize_line(*line);
        summary.extend(rendered.or_else(|| about.contains(&n).then(|| line.render(line.detail))));
    }

    if lines.last().is_none_or(|line| line.what != "violation") {
        // An assertion has ended the process.
        summary.push(format!("{:>11} {broken}", "then"));
    }

    if summary.len() > LINES_MAX {
        let left_out = summary.len() - LINES_MAX;
        summary.splice(
            LINES_MAX / 4..LINES_MAX / 4 + left_out,
            [format!("{:>11} {left_out} more of this", "...")],
        );
    }

    summary.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "\
seed 1 voters 3
   0.010000 server 1  start          at zxid 0x0, log 0x0
   0.010000 server 1  peer           Role { role: Looking, epoch_began: None }
   0.400000 server 1  peer           Role { role: Leading { epoch: Epoch(1) }, epoch_began: Some(0x100000000) }
   0.500000 client 2  ask            7 Set { path: \"/a\", data: [1] }
   0.600000 client 2  ask            8 Set { path: \"/b\", data: [1] }
   0.700000 client 2  answer         7 at 0x100000002, code 0
   0.800000 world     fault          3 Kill { target: Leader, restart_us: 5 }
   0.800000 server 1  crash          Killed
   0.900000 server 1  start          at zxid 0x0, log 0x0
   0.900000 server 1  peer           Role { role: Looking, epoch_began: None }
   1.000000 world     violation      Durability at 1.000000: client 2 misses 0x100000002
";

    #[test]
    fn summary_has_faults_roles_and_relevant_operations() {
        let summary = summarize(TRACE, "Durability at 1.000000: client 2 misses 0x100000002");
        let lines: Vec<&str> = summary.lines().map(str::trim_start).collect();
        let expected = [
            "0.400000 server 1  peer         leads epoch 1",
            "0.500000 client 2  ask          7 Set { path: \"/a\", data: [1] }",
            "0.700000 client 2  answer       7 at 0x100000002, code 0",
            "0.800000 world     fault        3 Kill { target: Leader, restart_us: 5 } (server 1)",
            "0.800000 server 1  crash        Killed",
            "0.900000 server 1  start        at zxid 0x0, log 0x0",
            "1.000000 world     violation    Durability at 1.000000: client 2 misses 0x100000002",
        ];
        assert_eq!(lines, expected, "{summary}");
    }

    #[test]
    fn summary_ends_with_the_failed_assertion() {
        let summary = summarize(
            TRACE.rsplit_once("   1.0").expect("a last line").0,
            "ShouldNotBeTriggered: two and two",
        );
        assert!(
            summary
                .trim_end()
                .ends_with("then ShouldNotBeTriggered: two and two"),
            "{summary}"
        );
    }
}
