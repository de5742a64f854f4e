//! Searches and ranks znodes. A request covers part of the tree and returns a cursor, so the server
//! keeps no state and an abandoned search stops by itself.

use super::nodes::summary;
use super::scan::scan;
use super::viewer::Viewer;
use super::{Query, Result, bad_request, unavailable};
use crate::util::lock::lock;
use memchr::memmem::Finder;
use oxkeeper_tree::{Node, Tree};
use oxkeeper_types::Perms;
use serde_json::{Value, json};
use std::time::Duration;

const REQUEST_TIME: Duration = Duration::from_millis(100);
const HITS_MAX: usize = 100;
const RANKS: usize = 25;
const TEXT_BYTES_MAX: usize = 1024;

/// Per node. Bounds how long the lock is held if `jute.maxbuffer` is raised.
const SEARCHED_BYTES_MAX: usize = 1 << 20;

/// Small enough that the lower-case copy stays in the CPU cache and causes no page faults under the
/// lock.
const CHUNK_BYTES: usize = 16 << 10;
const EXCERPT_MARGIN: usize = 48;

/// Visits slots from the request's cursor on, until `visit` returns false. Returns the progress
/// fields of the response.
fn visit_slots(
    viewer: &Viewer,
    query: &Query,
    slots: usize,
    mut visit: impl FnMut(&Tree, usize) -> bool,
) -> Result {
    // A snapshot from the leader replaces the tree and renumbers its slots.
    let generation = query
        .number("generation")?
        .unwrap_or(viewer.server.history.generation());
    let mut slot = query.number::<usize>("slot")?.unwrap_or(0).min(slots);
    let longest = scan(viewer, REQUEST_TIME, |tree| {
        slot += 1;
        slot <= slots && visit(tree, slot - 1)
    })?;

    if generation != viewer.server.history.generation() {
        return Err(unavailable(
            "the server resynchronised with the leader; start again",
        ));
    }

    let next = (slot < slots).then(|| json!({ "slot": slot, "generation": generation }));
    Ok(json!({ "next": next, "slots": slots, "longestLockMicros": longest.as_micros() as u64 }))
}

pub(super) fn search(viewer: &Viewer, query: &Query) -> Result {
    let top = query.path()?;
    let text = query.text("q").to_ascii_lowercase();
    if text.is_empty() || text.len() > TEXT_BYTES_MAX {
        return Err(bad_request(format!(
            "the search text must have 1 to {TEXT_BYTES_MAX} bytes"
        )));
    }
    let (in_paths, in_data) = match query.text("in").as_str() {
        "" => (true, true),
        "path" => (true, false),
        "data" => (false, true),
        _ => return Err(bad_request("in must be path or data")),
    };

    viewer.readable(&viewer.state()?.tree, &top)?;
    let slots = viewer.state()?.tree.slot_count();
    let mut pattern = Pattern::new(&text);
    let mut rows = Vec::new();

    let mut response = visit_slots(viewer, query, slots, |tree, slot| {
        let Some(node) = tree.node_in_slot(slot) else {
            return true;
        };

        let data = node
            .data()
            .filter(|_| in_data && viewer.may(Perms::READ, node))
            .unwrap_or_default();
        let found = pattern.find(data);
        let matches = found.is_some()
            || in_paths && pattern.ends_in(node.name(), node.ancestors().map(|n| n.name()));

        if matches
            && tree
                .node(&top)
                .is_some_and(|top| viewer.can_reach(node, top))
        {
            let excerpt = found.map(|at| excerpt(data, at, at + text.len()));
            rows.push(
                json!({ "path": node.path(), "stat": summary(viewer, node), "excerpt": excerpt }),
            );
        }
        rows.len() < HITS_MAX
    })?;

    response["rows"] = rows.into();
    Ok(response)
}

/// A lower-case text that matches regardless of ASCII case.
struct Pattern<'a> {
    finder: Finder<'a>,
    segments: Vec<&'a [u8]>,
    lowered: Vec<u8>,
}

impl<'a> Pattern<'a> {
    fn new(text: &'a str) -> Pattern<'a> {
        Pattern {
            finder: Finder::new(text),
            segments: text.split('/').map(str::as_bytes).collect(),
            lowered: Vec::new(),
        }
    }

    fn find(&mut self, bytes: &[u8]) -> Option<usize> {
        (0..bytes.len().min(SEARCHED_BYTES_MAX))
            .step_by(CHUNK_BYTES)
            .find_map(|start| {
                let end = bytes
                    .len()
                    .min(start + CHUNK_BYTES + self.finder.needle().len());
                self.lowered.clear();
                self.lowered.extend_from_slice(&bytes[start..end]);
                self.lowered.make_ascii_lowercase();
                Some(start + self.finder.find(&self.lowered)?)
            })
    }

    /// Whether the path has a match that ends in its last name. Otherwise every descendant of a hit
    /// would match too.
    fn ends_in<'n>(&mut self, name: &str, ancestors: impl Iterator<Item = &'n str>) -> bool {
        let [first, middle @ .., last] = &self.segments[..] else {
            return self.find(name.as_bytes()).is_some();
        };

        let same = |part: Option<&[u8]>, wanted: &[u8]| {
            part.is_some_and(|part| part.eq_ignore_ascii_case(wanted))
        };
        let mut ancestors = ancestors.map(str::as_bytes);
        same(name.as_bytes().get(..last.len()), last)
            && middle
                .iter()
                .rev()
                .all(|segment| same(ancestors.next(), segment))
            && same(
                ancestors
                    .next()
                    .map(|name| &name[name.len().saturating_sub(first.len())..]),
                first,
            )
    }
}

fn excerpt(data: &[u8], start: usize, end: usize) -> String {
    let start = start.saturating_sub(EXCERPT_MARGIN);
    let end = data.len().min(end + EXCERPT_MARGIN);
    let ellipsis = |is_truncated| if is_truncated { "…" } else { "" };
    let text = String::from_utf8_lossy(&data[start..end]);
    [
        ellipsis(start > 0),
        text.trim_matches(char::REPLACEMENT_CHARACTER),
        ellipsis(end < data.len()),
    ]
    .concat()
}

/// The highest positive scores so far, in descending order.
#[derive(Default)]
struct Ranking(Vec<(i64, String)>);

impl Ranking {
    /// `path` is called only if the score qualifies, and returns `None` for a node that the user
    /// must not see.
    fn offer(&mut self, score: i64, path: impl FnOnce() -> Option<String>) {
        if score > self.0.get(RANKS - 1).map_or(0, |(lowest, _)| *lowest)
            && let Some(path) = path()
        {
            self.0.insert(
                self.0.partition_point(|(other, _)| *other >= score),
                (score, path),
            );
            self.0.truncate(RANKS);
        }
    }
}

/// The best nodes of this request's part of the tree. The browser merges the parts.
pub(super) fn top(viewer: &Viewer, query: &Query) -> Result {
    viewer.readable(&viewer.state()?.tree, "/")?;
    let mut ranking = Ranking::default();
    let mut response = match query.text("by").as_str() {
        "bytes" => rank_nodes(viewer, query, &mut ranking, |node| {
            node.data().map_or(0, |data| data.len() as i64)
        }),
        "children" => rank_nodes(viewer, query, &mut ranking, |node| {
            node.num_children() as i64
        }),
        "mtime" => rank_nodes(viewer, query, &mut ranking, |node| node.stat().mtime),
        "watchers" => rank_watches(viewer, query, &mut ranking),
        _ => Err(bad_request("by must be bytes, children, mtime or watchers")),
    }?;

    response["rows"] = ranking
        .0
        .iter()
        .map(|(score, path)| json!({ "path": path, "score": score }))
        .collect::<Value>();
    Ok(response)
}

fn rank_nodes(
    viewer: &Viewer,
    query: &Query,
    ranking: &mut Ranking,
    score: fn(Node) -> i64,
) -> Result {
    let slots = viewer.state()?.tree.slot_count();
    visit_slots(viewer, query, slots, |tree, slot| {
        if let Some(node) = tree.node_in_slot(slot) {
            let is_visible = || {
                node.ancestors()
                    .chain([node])
                    .all(|node| viewer.may(Perms::READ, node))
            };
            ranking.offer(score(node), || is_visible().then(|| node.path()));
        }
        true
    })
}

fn rank_watches(viewer: &Viewer, query: &Query, ranking: &mut Ranking) -> Result {
    let watches = &viewer.server.watches;
    let slots = lock(watches).path_slot_count();
    visit_slots(viewer, query, slots, |tree, slot| {
        if let Some((path, watchers)) = lock(watches).path_in_slot(slot) {
            let is_visible =
                || viewer.can_see_path(tree, path) && viewer.readable(tree, path).is_ok();
            ranking.offer(watchers as i64, || is_visible().then(|| path.to_owned()));
        }
        true
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_matches_if_the_text_ends_in_its_last_name() {
        let matches =
            |text| Pattern::new(text).ends_in("Orders", ["topics", "käfka", ""].into_iter());
        for text in [
            "rde",
            "orders",
            "/ord",
            "ics/",
            "fka/topics/o",
            "/käfka/topics/orders",
        ] {
            assert!(matches(text), "{text}");
        }
        for text in [
            "topics",
            "/rders",
            "orders/",
            "käfka/orders",
            "xfka/topics/o",
            "a/käfka/topics/o",
            "//käfka/topics/",
        ] {
            assert!(!matches(text), "{text}");
        }
    }

    #[test]
    fn a_match_may_span_two_chunks() {
        for at in CHUNK_BYTES - 4..CHUNK_BYTES + 2 {
            assert_eq!(
                Pattern::new("abc").find(format!("{}aBc", "-".repeat(at)).as_bytes()),
                Some(at)
            );
        }
    }

    #[test]
    fn a_ranking_keeps_the_highest_visible_scores() {
        let mut ranking = Ranking::default();
        (0..100)
            .map(|n| n * 37 % 100)
            .for_each(|score| ranking.offer(score, || (score != 99).then(String::new)));
        assert!(
            ranking
                .0
                .iter()
                .map(|(score, _)| *score)
                .eq((0..99).rev().take(RANKS))
        );
    }
}
