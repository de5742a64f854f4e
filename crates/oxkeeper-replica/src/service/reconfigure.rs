//! Turns a `reconfig` request into the membership to propose, or into an error.
//!
//! The checks follow ZooKeeper's `PrepRequestProcessor`, with two differences: the ACL is checked
//! right after the syntax (before it, for a long request), and members that could not be stored or
//! started are refused ([`validate`]).

mod validate;

use crate::interface::options::Options;
use crate::pipeline::prep::{Prep, PrepRequest};
use oxkeeper_proto::client::ReconfigRequest;
use oxkeeper_proto::jute::Reader;
use oxkeeper_tree::Tree;
use oxkeeper_types::ensemble::{Ensemble, Member, MemberRules};
use oxkeeper_types::{ErrorCode, ServerId, Zxid, path};
use oxkeeper_zab::{Zab, ZabSettings};

/// Limit for a request and for the resulting membership, which every election notification carries.
const MEMBERSHIP_BYTES_MAX: usize = 128 << 10;

/// An unauthorised request is parsed only up to this size, to report its syntax errors as ZooKeeper
/// does.
const UNAUTHORISED_BYTES_MAX: usize = 4 << 10;

/// Room for the rest of the transaction: header, path and digest.
const TXN_OVERHEAD_BYTES: usize = 128;

/// The membership text to propose as the transaction `zxid`, which is also its version.
pub(crate) fn new_members(
    options: &Options,
    prep: &Prep,
    zab: Option<&Zab>,
    tree: &Tree,
    zxid: Zxid,
    request: &PrepRequest<'_>,
) -> Result<String, ErrorCode> {
    let PrepRequest {
        body,
        auth,
        session_check,
        ..
    } = *request;
    if !options.reconfig_enabled {
        return Err(ErrorCode::ReconfigDisabled);
    }
    session_check?;

    let zab = zab.ok_or(ErrorCode::Unimplemented)?;
    let active = zab.ensemble();
    if zab.proposed_ensemble().is_some() {
        return Err(ErrorCode::ReconfigInProgress);
    }

    let request = ReconfigRequest::read(&mut Reader::unbounded(body))
        .map_err(|_| ErrorCode::MarshallingError)?;
    let is_expected =
        request.config_version == -1 || Zxid(request.config_version) == active.version();
    // Versions only grow: a membership that is not newer than the active one would never take
    // effect.
    if !is_expected || zxid <= active.version() {
        return Err(ErrorCode::BadVersion);
    }

    let is_authorised = prep.may_reconfigure(tree, options, auth);
    if !is_authorised && body.len() > UNAUTHORISED_BYTES_MAX {
        return Err(ErrorCode::NoAuth);
    }
    if body.len() > MEMBERSHIP_BYTES_MAX {
        return Err(ErrorCode::BadArguments);
    }

    let rules = MemberRules {
        multi_address: options.multi_address,
    };
    let mut members = match &request.new_members {
        Some(list) => parse_membership(list, options, rules)?,
        None => apply_change(
            active,
            request.joining.as_deref(),
            request.leaving.as_deref(),
            rules,
        )?,
    };
    if !is_authorised {
        return Err(ErrorCode::NoAuth);
    }

    members.set_version(zxid);
    let text = members.to_string();
    let has_enough_voters = members.voters().count() >= voters_min(options);
    let fits = text.len() <= MEMBERSHIP_BYTES_MAX
        && text.len() + TXN_OVERHEAD_BYTES <= options.record_bytes_max;
    if !has_enough_voters || !fits || !validate::can_start(&members, active, options) {
        return Err(ErrorCode::BadArguments);
    }
    if !zab.has_synced(&members) {
        return Err(ErrorCode::NewConfigNoQuorum);
    }

    Ok(text)
}

/// Reconciles the configuration files with `/zookeeper/config`. Files left by ZooKeeper or restored
/// from a backup can be older than the log; a newer membership in the tree then counts as proposed.
///
/// A membership without a version in the files is an operator's override, and wins. Memberships
/// older than the tree's are then rejected too: a member that was down could bring one back, and
/// its quorum need not intersect that of its successor.
pub(crate) fn reconcile_with_tree(mut zab: ZabSettings, tree: &Tree) -> ZabSettings {
    let text = tree
        .node(path::CONFIG)
        .and_then(|node| node.data().map(String::from_utf8_lossy));
    let in_tree = text.and_then(|text| {
        Ensemble::from_text(
            &text,
            MemberRules {
                multi_address: true,
            },
        )
        .ok()
    });
    let Some(list) = in_tree.filter(|_| zab.reconfig_enabled) else {
        return zab;
    };

    let active = zab.ensemble.version();
    if active == Zxid::ZERO {
        zab.outdated_before = list.version();
        return zab;
    }

    let newest = zab
        .last_seen
        .as_ref()
        .map_or(active, Ensemble::version)
        .max(active);
    if list.version() > newest {
        zab.last_seen = Some(list);
    }

    zab
}

/// Unless `standaloneEnabled=false`, a single voter would restart without peer ports, and no server
/// could join it again.
fn voters_min(options: &Options) -> usize {
    if options.standalone_enabled { 2 } else { 1 }
}

/// Parses a complete membership, separated by newlines or commas. In ZooKeeper, observers without
/// enough voters cause an unchecked exception, which clients see as a marshalling error.
fn parse_membership(
    list: &str,
    options: &Options,
    rules: MemberRules,
) -> Result<Ensemble, ErrorCode> {
    let members = Ensemble::from_text(&list.replace(',', "\n"), rules)
        .map_err(|_| ErrorCode::BadArguments)?;

    let voters = members.voters().count();
    let observers = members.observers().count();
    let is_empty = voters == 0 && !options.standalone_enabled;
    if is_empty || (observers > 0 && voters < voters_min(options)) {
        return Err(ErrorCode::MarshallingError);
    }
    Ok(members)
}

/// Applies an incremental change. A joining server that is already a member gets its new addresses
/// and role. An ID that is not a number is a marshalling error, as in ZooKeeper.
fn apply_change(
    active: &Ensemble,
    joining: Option<&str>,
    leaving: Option<&str>,
    rules: MemberRules,
) -> Result<Ensemble, ErrorCode> {
    if active.hierarchy().is_some() {
        return Err(ErrorCode::BadArguments);
    }

    let parse_id = |text: &str| {
        text.parse()
            .map(ServerId)
            .map_err(|_| ErrorCode::MarshallingError)
    };
    let mut members = active.members().clone();
    for leaving in parts(leaving, ',') {
        members.remove(&parse_id(leaving)?);
    }

    for joining in parts(joining, ',') {
        // Each entry is `server.ID=ADDRESS`.
        let [name, address] = parts(Some(joining), '=').collect::<Vec<_>>()[..] else {
            return Err(ErrorCode::BadArguments);
        };
        let id = parse_id(name.rsplit('.').next().unwrap_or(name))?;
        let member = Member::parse(id, address, rules).map_err(|_| ErrorCode::BadArguments)?;
        if member.client.is_none() {
            return Err(ErrorCode::BadArguments);
        }
        members.insert(id, member);
    }

    Ok(Ensemble::of_majority(members.into_values(), Zxid::ZERO))
}

fn parts(text: Option<&str>, separator: char) -> impl Iterator<Item = &str> {
    text.unwrap_or_default()
        .split(separator)
        .map(str::trim)
        .filter(|part| !part.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxkeeper_tree::TreeOptions;
    use oxkeeper_types::Millis;

    #[test]
    fn tree_membership_is_proposed_unless_files_are_unversioned() {
        let list = |version: &str| {
            let text = format!("server.1=a:1:2\nserver.2=b:1:2\n{version}");
            Ensemble::from_text(&text, MemberRules::default()).unwrap()
        };
        let mut tree = Tree::new(TreeOptions::default());
        tree.write_config(&list("version=20").to_string(), Zxid(0x20), Millis(0));
        let known = |version: &str, reconfig_enabled: bool| {
            let mut zab = ZabSettings::new(ServerId(1), list(version));
            zab.reconfig_enabled = reconfig_enabled;
            let zab = reconcile_with_tree(zab, &tree);
            (
                zab.last_seen.map(|list| list.version()),
                zab.outdated_before,
            )
        };

        assert_eq!(known("version=1f", true), (Some(Zxid(0x20)), Zxid::ZERO));
        assert_eq!(known("version=20", true), (None, Zxid::ZERO));
        assert_eq!(known("", true), (None, Zxid(0x20)));
        assert_eq!(known("", false), (None, Zxid::ZERO));
    }

    #[test]
    fn members_in_groups_are_changed_as_a_whole_only() {
        let rules = MemberRules::default();
        let majority = "server.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2";
        let leave = |text: &str| {
            let members = apply_change(
                &Ensemble::from_text(text, rules).unwrap(),
                None,
                Some("3"),
                rules,
            )?;
            Ok(members.voters().count())
        };

        assert_eq!(leave(majority), Ok(2));
        assert_eq!(
            leave(&format!("{majority}\ngroup.1=1:2:3\nweight.1=2")),
            Err(ErrorCode::BadArguments)
        );
    }
}
