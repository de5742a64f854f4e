//! [`Changes`]: writes entries into a subtree, or reports what that would change.

use super::access::{self, Access};
use super::entry::{Entry, place};
use super::location::Location;
use super::sequence::{self, Counters, SPARE_STEPS_MAX, Unkept, Wanted};
use super::walk::await_or_retry;
use crate::failure::{Failure, Outcome};
use oxkeeper_client::{Acl, Client, ClientError, ErrorCode, Stat};
use std::collections::BTreeSet;

/// The number of entries that are read, and then written, together.
pub(crate) const PAGE: usize = 128;

/// The limit on the bytes in flight for one page, unless it has a single entry.
pub(crate) const PAGE_BYTES: usize = 8 << 20;

/// What an entry has changed, or would change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    Create { bytes: usize },
    Data { before: usize, after: usize },
    Acl,
    Sequence { before: u32, after: u32 },
}

impl Change {
    /// Whether something is lost that was there before.
    pub(crate) fn overwrites(&self) -> bool {
        matches!(self, Change::Data { .. } | Change::Acl)
    }
}

#[derive(Clone, Copy, Default, Debug)]
pub(crate) struct Mode {
    /// Reports the changes without making them.
    pub is_dry: bool,
    /// Updates nodes that exist. Otherwise they are an error.
    pub overwrites: bool,
    /// With `overwrites`, leaves the data of existing nodes as it is.
    pub keeps_data: bool,
    /// The same for their ACLs.
    pub keeps_acls: bool,
    /// Stores masked digests, and advances sequence counters at any cost.
    pub is_forced: bool,
    /// Fails unless it can keep all sequence counters; see [`Changes::advance_counters`].
    pub is_restore: bool,
}

pub(crate) struct Changes<'a> {
    target: &'a Location,
    mode: Mode,
    /// The target's session, or a one-time session.
    client: Client,
    /// `None` until a parent is protected.
    access: Option<Access>,
    /// Final ACLs of parents, to be set once their children exist.
    deferred: Vec<(String, Vec<Acl>)>,
    pub counters: Counters,
}

type Found = Option<(Vec<u8>, Stat, Vec<Acl>)>;

impl<'a> Changes<'a> {
    pub(crate) fn new(target: &'a Location, mode: Mode) -> Changes<'a> {
        Changes {
            target,
            mode,
            client: target.client.clone(),
            access: None,
            deferred: Vec::new(),
            counters: Counters::default(),
        }
    }

    /// Writes the next entries, parents first, and returns the changes. After an error, others of
    /// the page may have been made. [`Changes::finish`] must follow in every case, including
    /// cancellation.
    pub(crate) async fn put(
        &mut self,
        entries: &[Entry],
    ) -> Result<Vec<(String, Change)>, Failure> {
        let found = self
            .find(entries)
            .await
            .map_err(|error| self.target.failed(error))?;

        let mut steps = Vec::new();
        for (entry, found) in entries.iter().zip(found) {
            let mut plan = |change, version| {
                steps.push(Step {
                    path: place(&self.target.path, &entry.path),
                    entry,
                    change,
                    version,
                })
            };
            let Some((data, stat, acl)) = found else {
                plan(
                    Change::Create {
                        bytes: entry.data.len(),
                    },
                    -1,
                );
                self.counters.note_created(&entry.path);
                continue;
            };

            if !self.mode.keeps_data && data != entry.data {
                plan(
                    Change::Data {
                        before: data.len(),
                        after: entry.data.len(),
                    },
                    stat.version,
                );
            }
            if !self.mode.keeps_acls && !same_acl(&acl, &entry.acl) {
                plan(Change::Acl, stat.aversion);
            }
        }

        self.prepare(&steps).await?;
        if !self.mode.is_dry {
            self.apply(&steps)
                .await
                .map_err(|error| self.target.failed(error))?;
        }
        Ok(steps
            .into_iter()
            .map(|step| (step.path, step.change))
            .collect())
    }

    /// Chooses the identity to write with, and refuses ACLs that no one could satisfy afterwards.
    async fn prepare(&mut self, steps: &[Step<'_>]) -> Outcome {
        if !self.mode.is_dry && self.access.is_none() && steps.iter().any(Step::needs_grant) {
            let access = self.access.insert(Access::open(self.target).await?);
            self.client = access
                .one_time
                .as_ref()
                .unwrap_or(&self.target.client)
                .clone();
        }

        for Step { path, entry, .. } in steps
            .iter()
            .filter(|step| !matches!(step.change, Change::Data { .. }))
        {
            if !self.mode.is_forced {
                access::check_unmasked(path, entry)?;
            }
            if self
                .access
                .as_ref()
                .is_some_and(|access| access.is_anonymous)
                && access::names_session(&entry.acl)
            {
                return Err(Failure::new(format!(
                    "Acl is not valid : {path}; the auth scheme needs addauth first"
                )));
            }
        }
        Ok(())
    }

    async fn apply(&mut self, steps: &[Step<'_>]) -> Result<(), ClientError> {
        let mut creates = Vec::new();
        let mut updates = Vec::new();
        for step @ Step {
            path,
            entry,
            change,
            version,
        } in steps
        {
            match change {
                Change::Create { .. } => {
                    let mut options = entry.options();
                    let grant = match &self.access {
                        // The user's own session must set such an ACL, or it would keep the
                        // one-time identity.
                        Some(_) if access::names_session(&entry.acl) => {
                            Some(access::session_grant())
                        }
                        Some(access) if step.needs_grant() => Some(access.grant.clone()),
                        _ => None,
                    };
                    if let Some(grant) = grant {
                        options.acl.extend(grant);
                        self.deferred.push((path.clone(), entry.acl.clone()));
                    }
                    creates.push((path, self.client.create(path, &entry.data, options)));
                }
                Change::Data { .. } => updates.push(self.client.set(path, &entry.data, *version)),
                Change::Acl if entry.has_children => {
                    self.deferred.push((path.clone(), entry.acl.clone()))
                }
                Change::Acl => {
                    updates.push(self.setter(&entry.acl).set_acl(path, &entry.acl, *version))
                }
                Change::Sequence { .. } => unreachable!("counters are advanced after all steps"),
            }
        }

        let mut outcome = Ok(());
        for (path, request) in creates {
            let result = request.await.map(drop);
            if result
                .as_ref()
                .is_err_and(|error| !error.may_have_happened())
            {
                // A node at this path is not ours.
                self.deferred.retain(|(deferred, _)| deferred != path);
            }
            outcome = outcome.and(result);
        }
        for request in updates {
            outcome = outcome.and(request.await.map(drop));
        }
        outcome
    }

    /// The session that sets this ACL.
    fn setter(&self, acl: &[Acl]) -> &Client {
        if access::names_session(acl) {
            &self.target.client
        } else {
            &self.client
        }
    }

    /// Follows the last [`Changes::put`]. A counter that cannot be advanced does not hold up the
    /// others. It is an error in a restore, and if sequential children depend on it. Any other is
    /// advanced if that is cheap and permitted, and otherwise added to `unkept`.
    pub(crate) async fn advance_counters(
        &self,
        unkept: &mut Unkept,
    ) -> Result<Vec<(String, Change)>, Failure> {
        let required = self.counters.wanted(self.mode.is_restore);
        let required = BTreeSet::from_iter(required.map(|wanted| wanted.path));
        let mut spare_steps = SPARE_STEPS_MAX;

        let mut changes = Vec::new();
        let mut outcome = Ok(());
        for Wanted {
            path,
            counter,
            created,
        } in self.counters.wanted(true)
        {
            let is_required = required.contains(path);
            let path = place(&self.target.path, path);
            let found = match sequence::read(&self.client, &path).await {
                Ok(found) => found,
                Err(error) if error.is(ErrorCode::NoAuth) && !is_required => {
                    unkept.0.push((path, counter));
                    continue;
                }
                Err(error) => return Err(self.target.failed(error)),
            };
            let before = found.unwrap_or(0) + if self.mode.is_dry { created } else { 0 };
            if before >= counter {
                continue;
            }

            let advance = async || {
                if self.mode.is_dry {
                    return Ok(());
                }
                sequence::advance(self.target, &self.client, &path, counter).await
            };
            if is_required {
                let allowed = if self.mode.is_forced {
                    Ok(())
                } else {
                    sequence::check_cost(&path, before, counter)
                };
                let result = if allowed.is_ok() {
                    advance().await
                } else {
                    allowed
                };
                outcome = outcome.and(result);
            } else if counter - before <= spare_steps && advance().await.is_ok() {
                spare_steps -= counter - before;
            } else {
                unkept.0.push((path, counter));
                continue;
            }

            changes.push((
                path,
                Change::Sequence {
                    before,
                    after: counter,
                },
            ));
        }
        outcome.map(|()| changes)
    }

    /// Sets every deferred ACL that can be set, which ends the temporary access.
    pub(crate) async fn finish(self) -> Outcome {
        let mut unset = self.deferred.len();
        let mut first_error = None;
        'pages: for page in self.deferred.chunks(PAGE) {
            let requests: Vec<_> = page
                .iter()
                .map(|(path, acl)| self.setter(acl).set_acl(path, acl, -1))
                .collect();
            for ((path, acl), request) in page.iter().zip(requests) {
                match await_or_retry(request, || self.setter(acl).set_acl(path, acl, -1)).await {
                    Err(error) if !error.is(ErrorCode::NoNode) => {
                        let has_server = matches!(error, ClientError::Server { .. });
                        first_error.get_or_insert((path, error));
                        if !has_server {
                            break 'pages;
                        }
                    }
                    _ => unset -= 1,
                }
            }
        }

        if let Some((path, error)) = first_error {
            let advice = format!(
                "{unset} node(s) may lack their final ACL, starting at {path}: check them with \
                 getAcl"
            );
            return Err(self.target.failed(error).followed_by(&advice));
        }

        if self.access.is_some_and(|access| access.one_time.is_some()) {
            // The session owns nothing, and expires if this fails.
            let _ = self.client.close().await;
            // The user's session may be on a server that has not applied these writes yet.
            self.target
                .client
                .sync("/")
                .await
                .map_err(|error| self.target.failed(error))?;
        }
        Ok(())
    }

    async fn find(&self, entries: &[Entry]) -> Result<Vec<Found>, ClientError> {
        if !self.mode.overwrites {
            return Ok(vec![None; entries.len()]);
        }

        let paths: Vec<String> = entries
            .iter()
            .map(|entry| place(&self.target.path, &entry.path))
            .collect();
        let requests: Vec<_> = paths
            .iter()
            .map(|path| (self.client.get(path), self.client.get_acl(path)))
            .collect();

        let mut found = Vec::new();
        for (path, (data, acl)) in paths.iter().zip(requests) {
            let data = await_or_retry(data, || self.client.get(path)).await;
            let acl = await_or_retry(acl, || self.client.get_acl(path)).await;
            found.push(match (data, acl) {
                (Ok((data, stat)), Ok((acl, _))) => Some((data, stat, acl)),
                (Err(error), _) | (_, Err(error)) if error.is(ErrorCode::NoNode) => None,
                (Err(error), _) | (_, Err(error)) => return Err(error),
            });
        }
        Ok(found)
    }
}

/// One planned write.
struct Step<'a> {
    path: String,
    entry: &'a Entry,
    change: Change,
    /// The data or ACL version that the node must still have.
    version: i32,
}

impl Step<'_> {
    fn needs_grant(&self) -> bool {
        matches!(self.change, Change::Create { .. }) && access::needs_grant(self.entry)
    }
}

/// Servers keep the order of an ACL, but it means nothing.
pub(crate) fn same_acl(a: &[Acl], b: &[Acl]) -> bool {
    let sorted = |acl: &[Acl]| {
        let mut acl = acl.to_vec();
        acl.sort_unstable();
        acl
    };
    a == b || sorted(a) == sorted(b)
}
