//! A page of a node's children, by name or newest first. The tree keeps neither order, so a page is
//! selected in one pass over all children.

use super::nodes::summary;
use super::viewer::Viewer;
use super::{Query, Result, bad_request, scan, walk};
use oxkeeper_incident::time::parse_hex;
use oxkeeper_tree::Node;
use oxkeeper_types::{Perms, Zxid};
use serde_json::json;
use std::cmp::Ordering;

const PAGE: usize = 100;

/// The page that starts at `from`: a child's name, or the previous page's `next`, which outlives
/// its child.
pub(super) fn children(viewer: &Viewer, query: &Query) -> Result {
    let path = query.path()?;
    let from = query.text("from");
    let is_newest_first = match query.text("order").as_str() {
        "" | "name" => false,
        "newest" => true,
        _ => return Err(bad_request("order must be name or newest")),
    };

    // Without READ permission a child's czxid is secret, so it sorts last.
    let created = |child: Node| {
        if is_newest_first && viewer.may(Perms::READ, child) {
            child.stat().czxid
        } else {
            Zxid::ZERO
        }
    };
    let compare = |a: (Zxid, &str), b: (Zxid, &str)| {
        let ordering = a.0.cmp(&b.0).then_with(|| natural_order(a.1, b.1));
        if is_newest_first {
            ordering.reverse()
        } else {
            ordering
        }
    };

    let state = viewer.state()?;
    let parent = viewer.readable(&state.tree, &path)?;
    let total = parent.num_children();
    let start = match from.split_once('/') {
        Some((czxid, name)) => Some((
            Zxid(parse_hex(czxid).ok_or_else(|| bad_request("from must be the name of a child"))?),
            name,
        )),
        None if is_newest_first => parent
            .child(&from)
            .map(|child| (created(child), from.as_str())),
        None => Some((Zxid::ZERO, from.as_str())),
    };
    drop(state);

    let mut page: Vec<(Zxid, String)> = Vec::new();
    walk::children(viewer, &path, |child| {
        let key = (created(child), child.name());
        let against = |(czxid, name): &(Zxid, String)| compare((*czxid, name), key);
        if page.get(PAGE).is_none_or(|last| against(last).is_gt())
            && start.is_none_or(|start| compare(start, key).is_le())
            && let Err(at) = page.binary_search_by(against)
        {
            page.insert(at, (key.0, key.1.to_owned()));
            page.truncate(PAGE + 1);
        }
        Ok(())
    })?;

    let mut rows = Vec::new();
    scan::for_each(viewer, page.iter().take(PAGE), |tree, (czxid, name)| {
        let child = tree
            .node(&path)
            .and_then(|parent| parent.child(name))
            .filter(|child| created(*child) == *czxid);
        rows.extend(child.map(|child| json!({ "name": name, "stat": summary(viewer, child) })));
    })?;

    let next = page
        .get(PAGE)
        .map(|(czxid, name)| format!("{czxid}/{name}"));
    Ok(json!({ "rows": rows, "total": total, "next": next }))
}

/// Compares runs of digits as numbers of any length. Names that differ only in leading zeros are
/// still unequal.
fn natural_order(a: &str, b: &str) -> Ordering {
    let mut left = a.as_bytes();
    let mut right = b.as_bytes();
    while let (Some(x), Some(y)) = (left.first(), right.first()) {
        let ordering = if x.is_ascii_digit() && y.is_ascii_digit() {
            let x = take_number(&mut left);
            let y = take_number(&mut right);
            (x.len(), x).cmp(&(y.len(), y))
        } else {
            left = &left[1..];
            right = &right[1..];
            x.cmp(y)
        };
        if ordering.is_ne() {
            return ordering;
        }
    }

    left.len().cmp(&right.len()).then_with(|| a.cmp(b))
}

/// Removes the leading digits, and returns them without leading zeros.
fn take_number<'a>(text: &mut &'a [u8]) -> &'a [u8] {
    let (digits, rest) =
        text.split_at(text.iter().take_while(|byte| byte.is_ascii_digit()).count());
    *text = rest;
    &digits[digits.iter().take_while(|digit| **digit == b'0').count()..]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_sort_by_their_numbers_in_a_total_order() {
        let huge = "99999999999999999999999";
        let names = [
            "", "-1", "0", "00", "02", "2", "2a", "10", huge, "a", "a-9", "a01", "a1", "a1b2",
            "a01b10", "é",
        ];
        for (i, a) in names.iter().enumerate() {
            for (j, b) in names.iter().enumerate() {
                assert_eq!(natural_order(a, b), i.cmp(&j), "{a} {b}");
            }
        }
    }
}
