//! `owner`: who holds a lock and who waits, by the rules of the recipes of Curator, kazoo, Go's
//! `zk` and ZooKeeper itself.
//!
//! The server sees only nodes, so it recognises a recipe by their names. It calls no session a
//! waiter on other evidence.

use super::parameters::Parameters;
use super::{Error, ErrorKind, Notes, Result, Service};
use crate::observability::journal::shorten;
use crate::shared::incidents::Caller;
use oxkeeper_export::internal::{OwnerRow, encode_empty, encode_result};
use oxkeeper_replica::auth;
use oxkeeper_tree::{Tree, ViewNode};
use oxkeeper_types::{Perms, Stat, path};
use std::collections::{BTreeMap, BTreeSet};

const DATA_BYTES_MAX: usize = 200;
const SEQUENCE_DIGITS: usize = 10;

/// How a name ends before its sequence number.
const MARKS: [(&str, Recipe); 11] = [
    ("lock-", Recipe::Exclusive),
    ("lock_", Recipe::Exclusive),
    ("latch-", Recipe::Exclusive),
    ("n_", Recipe::Exclusive),
    ("__lock__", Recipe::Exclusive),
    ("__WRIT__", Recipe::Exclusive),
    ("write-", Recipe::Exclusive),
    ("__READ__", Recipe::Shared),
    ("__rlock__", Recipe::Shared),
    ("read-", Recipe::Shared),
    ("lease-", Recipe::Lease),
];

/// kazoo's semaphore queues its waiters in a sibling with this suffix.
const KAZOO_QUEUE: &str = "-__lock__";

/// What the name of a node shows about its use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Recipe {
    /// A mutex, a write lock or an election.
    Exclusive,
    /// A read lock.
    Shared,
    /// Of Curator's semaphore.
    Lease,
    /// A sequential node of no known recipe.
    Unknown,
    /// Without a sequence number, as a group's member or a lease of kazoo's semaphore.
    Plain,
}

/// Also returns the sequence number.
fn recognise(name: &str) -> (Recipe, Option<u64>) {
    let split = name
        .len()
        .checked_sub(SEQUENCE_DIGITS)
        .and_then(|at| name.split_at_checked(at));
    let Some((prefix, digits)) =
        split.filter(|(_, digits)| digits.bytes().all(|byte| byte.is_ascii_digit()))
    else {
        return (Recipe::Plain, None);
    };

    // `block-` is not a lock.
    let ends_with = |mark: &str| {
        prefix
            .strip_suffix(mark)
            .is_some_and(|rest| mark.starts_with('_') || !rest.ends_with(char::is_alphabetic))
    };
    // ZooKeeper's WriteLock uses `x-SESSION-`.
    let session = prefix
        .strip_prefix("x-")
        .and_then(|rest| rest.strip_suffix('-')?.parse::<i64>().ok());
    let marked = MARKS
        .iter()
        .find(|(mark, _)| ends_with(mark))
        .map(|(_, recipe)| *recipe);

    (
        marked
            .or(session.map(|_| Recipe::Exclusive))
            .unwrap_or(Recipe::Unknown),
        digits.parse().ok(),
    )
}

struct Contender {
    path: String,
    recipe: Recipe,
    sequence: Option<u64>,
    stat: Stat,
    /// `None` if it is empty, or the caller may not read it.
    data: Option<String>,
}

impl Contender {
    fn is_queued(&self) -> bool {
        matches!(self.recipe, Recipe::Exclusive | Recipe::Shared)
    }
}

type Rows = Vec<(&'static str, Contender)>;

/// Whether kazoo's locks share a parent with another library's. By default, kazoo does not wait for
/// those.
fn is_mixed<'a>(contenders: impl Iterator<Item = &'a Contender>) -> bool {
    let is_kazoo = |node: &Contender| {
        node.path
            .trim_end_matches(|c: char| c.is_ascii_digit())
            .ends_with("lock__")
    };
    BTreeSet::from_iter(contenders.filter(|node| node.is_queued()).map(is_kazoo)).len() > 1
}

/// `contenders` are in the order of their sequence numbers.
fn lock_states(contenders: Vec<Contender>) -> Rows {
    let has_queue = contenders.iter().any(Contender::is_queued);
    let first = contenders
        .iter()
        .find(|node| node.is_queued())
        .map(|node| (node.sequence, node.stat.ephemeral_owner));
    let is_mixed = is_mixed(contenders.iter());

    let mut admits_readers = true;
    let classify = |node: Contender| {
        let state = match node.recipe {
            _ if is_mixed => "owner",
            // Curator gives a writer's read lock the writer's own number.
            _ if node.is_queued() && first == Some((node.sequence, node.stat.ephemeral_owner)) => {
                "holder"
            }
            Recipe::Shared if admits_readers => "holder",
            Recipe::Shared | Recipe::Exclusive => "waiting",
            Recipe::Plain | Recipe::Lease if !has_queue => "holder",
            Recipe::Plain | Recipe::Lease | Recipe::Unknown => "owner",
        };
        admits_readers &= node.recipe != Recipe::Exclusive;
        (state, node)
    };

    contenders.into_iter().map(classify).collect()
}

/// A client takes the semaphore's internal mutex, and releases it once it has a lease. With Curator
/// it creates its lease node first and then waits, so the newest lease may not be held yet.
fn semaphore_states(leases: Vec<Contender>, mut queue: Vec<Contender>) -> Rows {
    let is_pending = |lease: &Contender| {
        queue.first().is_some_and(|mutex| {
            lease.recipe == Recipe::Lease
                && lease.stat.ephemeral_owner == mutex.stat.ephemeral_owner
                && lease.stat.czxid > mutex.stat.czxid
        })
    };

    let (pending, held): (Vec<_>, Vec<_>) = leases.into_iter().partition(is_pending);
    queue.splice(..pending.len().min(1), pending);
    let with = |state| move |node| (state, node);
    held.into_iter()
        .map(with("holder"))
        .chain(queue.into_iter().map(with("waiting")))
        .collect()
}

/// The parents of the leases and of the queue, if `top` is a semaphore or one of its parts.
fn semaphore(tree: &Tree, top: &str) -> Option<(String, String)> {
    let kazoo = top.strip_suffix(KAZOO_QUEUE).unwrap_or(top);
    let queue = format!("{kazoo}{KAZOO_QUEUE}");
    // The queue outlives the semaphore, whose path may since have become a lock.
    let first_child = |parent: &str| tree.node(parent)?.children().nodes().next();
    let has_leases =
        first_child(kazoo).is_none_or(|child| recognise(child.name()).0 == Recipe::Plain);
    if tree.contains(kazoo) && tree.contains(&queue) && has_leases {
        return Some((kazoo.to_owned(), queue));
    }

    let parent = path::parent(top).filter(|_| matches!(path::name(top), "leases" | "locks"));
    [Some(top), parent].into_iter().flatten().find_map(|root| {
        let leases = path::join(root, "leases");
        let first = first_child(&leases)?;
        (recognise(first.name()).0 == Recipe::Lease && first.stat().ephemeral_owner != 0)
            .then(|| (leases, path::join(root, "locks")))
    })
}

impl Service {
    fn contender(&self, caller: &Caller, path: String, node: ViewNode) -> Contender {
        let (recipe, sequence) = recognise(node.name());
        let is_readable = auth::allowed(
            &self.server().options,
            node.acl().map(|acl| &**acl),
            Perms::READ,
            &caller.ids,
        );
        let data = node
            .data()
            .filter(|data| is_readable && !data.is_empty())
            .map(|data| {
                let mut text = String::from_utf8_lossy(&data[..data.len().min(DATA_BYTES_MAX + 4)])
                    .into_owned();
                shorten(&mut text, DATA_BYTES_MAX);
                text
            });

        Contender {
            path,
            recipe,
            sequence,
            stat: node.stat(),
            data,
        }
    }

    /// The first `limit` children that a session owns or that a lock would wait for, in order.
    fn contenders(
        &self,
        caller: &Caller,
        parent: &str,
        limit: usize,
        notes: &mut Notes,
    ) -> Result<Vec<Contender>> {
        let children = |tree: &Tree| {
            if tree
                .node(parent)
                .is_some_and(|node| !self.may(caller, Perms::READ, node))
            {
                return Err(Error(
                    ErrorKind::Forbidden,
                    format!("you lack READ permission on {parent}"),
                ));
            }
            let missing = || {
                Error(
                    ErrorKind::NotFound,
                    format!("{parent} does not exist; `changes` shows whether it did"),
                )
            };
            Ok(tree
                .current_view()
                .node(parent)
                .ok_or_else(missing)?
                .children())
        };

        let mut first = BTreeMap::new();
        let mut total = 0;
        let mut has_ephemeral = false;
        self.visit_list(children, |_, child| {
            let stat = child.stat();
            let (recipe, sequence) = recognise(child.name());
            if stat.ephemeral_owner != 0 || matches!(recipe, Recipe::Exclusive | Recipe::Shared) {
                total += 1;
                has_ephemeral = has_ephemeral || stat.ephemeral_owner != 0;
                let contender = self.contender(caller, path::join(parent, child.name()), child);
                first.insert((sequence.is_none(), sequence, stat.czxid, total), contender);
                if first.len() > limit {
                    first.pop_last();
                }
            }
        })?;

        if has_ephemeral && total > limit {
            notes.add(format!(
                "showing the first {limit} of {total} contenders in {parent}"
            ));
        }
        Ok(first.into_values().filter(|_| has_ephemeral).collect())
    }

    fn classify(
        &self,
        caller: &Caller,
        top: &str,
        limit: usize,
        notes: &mut Notes,
    ) -> Result<Rows> {
        let children = self.contenders(caller, top, limit, notes)?;
        let (own, parts) = {
            let tree = &self.state().tree;
            let own = tree
                .current_view()
                .node(top)
                .filter(|node| node.stat().ephemeral_owner != 0);
            (
                own.map(|node| self.contender(caller, top.to_owned(), node)),
                semaphore(tree, top),
            )
        };

        // One node does not show its place in a queue.
        if let Some(own) = own {
            return Ok(vec![("owner", own)]);
        }
        let is_lock = |queue: &str| queue != top && children.iter().any(Contender::is_queued);
        let Some((leases, queue)) = parts.filter(|(_, queue)| !is_lock(queue)) else {
            return Ok(lock_states(children));
        };

        let mut children = Some(children);
        let mut part = |path: &str| {
            let listed = children
                .take_if(|_| path == top)
                .map_or_else(|| self.contenders(caller, path, limit, notes), Ok);
            match listed {
                // An empty container is deleted.
                Err(Error(ErrorKind::NotFound, _)) => Ok(Vec::new()),
                listed => listed,
            }
        };
        Ok(semaphore_states(part(&leases)?, part(&queue)?))
    }

    pub(super) fn owner(
        &self,
        caller: &Caller,
        parameters: &mut Parameters,
        notes: &mut Notes,
    ) -> Result {
        let top = parameters.path(None)?;
        let limit = parameters.number("limit", 100, 1..=10_000)?;
        parameters.finish()?;

        let rows = self.classify(caller, &top, limit, notes)?;
        if rows.is_empty() {
            notes.add(format!(
                "no session holds {top}: it is not ephemeral, and has no ephemeral children"
            ));
            return Ok(encode_empty(()));
        }

        if rows
            .iter()
            .any(|(_, node)| node.recipe == Recipe::Unknown && node.path != top)
        {
            notes.add(
                "some names belong to no known recipe, so the server cannot tell holders from \
                 waiters. In a lock or election, the lowest sequence number usually wins",
            );
        }
        if is_mixed(rows.iter().map(|(_, node)| node)) {
            notes.add(
                "kazoo shares this lock with another library. They may ignore each other, and \
                 both hold it",
            );
        }
        let owners = || rows.iter().map(|(_, node)| node.stat.ephemeral_owner);
        if owners().any(|owner| owner == 0) {
            notes.add(
                "a node without a session is persistent: it blocks those after it until it is \
                 deleted",
            );
        }

        let sessions = self.gather(Some(owners().filter(|owner| *owner != 0).collect()), notes);
        let rows = rows.into_iter().map(|(state, node)| {
            let owner = node.stat.ephemeral_owner;
            let client = sessions
                .get(&owner)
                .map(|session| session.to_row(owner))
                .unwrap_or_default();
            OwnerRow {
                state: state.into(),
                path: node.path.into(),
                created_ms: node.stat.ctime.into(),
                data: node.data.into(),
                session: client.session,
                server: client.server,
                address: client.address,
                identity: client.identity,
            }
        });
        Ok(encode_result(rows, ()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_types::Zxid;

    /// Each node is a prefix, a sequence number, a session and a czxid.
    fn nodes(list: &[(&str, u32, i64, i64)]) -> Vec<Contender> {
        let node = |&(prefix, number, ephemeral_owner, czxid): &(&str, u32, i64, i64)| {
            let path = format!("{prefix}{number:010}");
            let (recipe, sequence) = recognise(&path);
            let czxid = Zxid(czxid);
            Contender {
                path,
                recipe,
                sequence,
                stat: Stat {
                    ephemeral_owner,
                    czxid,
                    ..Stat::default()
                },
                data: None,
            }
        };
        list.iter().map(node).collect()
    }

    fn states(rows: &Rows) -> String {
        Vec::from_iter(
            rows.iter()
                .map(|(state, node)| format!("{state} {}", node.stat.ephemeral_owner)),
        )
        .join(", ")
    }

    #[test]
    fn recipes_are_recognised_by_whole_words() {
        for (name, recipe) in [
            ("_c_6f1a-lock-0000000007", Recipe::Exclusive),
            ("9e0f__lock__0000000007", Recipe::Exclusive),
            ("x--72057594037927936-0000000007", Recipe::Exclusive),
            ("9e0f__rlock__0000000007", Recipe::Shared),
            ("block-0000000007", Recipe::Unknown),
            ("token_0000000007", Recipe::Unknown),
            ("lock-7", Recipe::Plain),
            ("é000000007", Recipe::Plain),
        ] {
            assert_eq!(recognise(name).0, recipe, "{name}");
        }
    }

    #[test]
    fn readers_hold_a_lock_until_the_first_writer() {
        let classified = |list| states(&lock_states(nodes(list)));
        let read = "__READ__";
        let write = "__WRIT__";
        let shared = [
            (read, 0, 1, 1),
            (read, 1, 2, 2),
            (write, 2, 3, 3),
            (read, 3, 4, 4),
        ];
        assert_eq!(
            classified(&shared),
            "holder 1, holder 2, waiting 3, waiting 4"
        );
        let downgrading = [(write, 0, 1, 1), (read, 0, 1, 3), (read, 1, 2, 2)];
        assert_eq!(classified(&downgrading), "holder 1, holder 1, waiting 2");
        let mixed = [("member-", 0, 1, 1), ("lock-", 1, 2, 2), ("lock-", 2, 2, 3)];
        assert_eq!(classified(&mixed), "owner 1, holder 2, waiting 2");
        let libraries = [("/lock-", 0, 1, 1), ("/9e0f__lock__", 1, 2, 2)];
        assert_eq!(classified(&libraries), "owner 1, owner 2");
    }

    #[test]
    fn only_the_lease_of_the_mutex_holder_is_pending() {
        let leases = || {
            nodes(&[
                ("lease-", 0, 1, 2),
                ("lease-", 1, 2, 5),
                ("lease-", 2, 2, 8),
            ])
        };
        assert_eq!(
            states(&semaphore_states(leases(), Vec::new())),
            "holder 1, holder 2, holder 2"
        );
        let queue = nodes(&[("lock-", 2, 2, 7), ("lock-", 3, 3, 9)]);
        assert_eq!(
            states(&semaphore_states(leases(), queue)),
            "holder 1, holder 2, waiting 2, waiting 3"
        );
    }
}
