//! The membership, and this server's entry in it.
//!
//! Follows ZooKeeper's `QuorumPeerConfig.setupQuorumPeerConfig`: membership, myid, client port,
//! role, validation.

use std::io;
use std::path::{Path, PathBuf};

use oxkeeper_types::ServerId;
use oxkeeper_types::ensemble::{Ensemble, EnsembleError, HostPort, Member, MemberRules, Role};

use super::client::ClientEdge;
use crate::file::ReadFile;
use crate::properties::{self, Entry};
use crate::reader::Reader;
use crate::report::{At, ConfigError, Warning};
use crate::sources::MainSource;

/// The parsed membership.
pub(crate) struct Membership {
    pub members: Ensemble,
    pub last_seen: Option<Ensemble>,
    pub my_id: Option<ServerId>,
    pub role: Role,
    pub dynamic_config_file: Option<PathBuf>,
    /// False for a standalone server.
    pub distributed: bool,
}

type Result<T> = std::result::Result<T, ConfigError>;

impl Membership {
    /// Reads the membership and myid, and reconciles the client addresses with this server's own
    /// line.
    pub(crate) fn read(
        r: &mut Reader,
        main: &MainSource,
        data_dir: &Path,
        client: &mut ClientEdge,
        read_file: &mut ReadFile,
    ) -> Result<Membership> {
        let rules = MemberRules {
            multi_address: r.flag("multiAddress.enabled")?,
        };
        let standalone_enabled = r.flag("standaloneEnabled")?;
        let dynamic_config_file = r.path("dynamicConfigFile");
        // These keys are parsed together below, so only mark them as read.
        for family in ["server.*", "group.*", "weight.*", "version"] {
            r.row(family);
        }

        let (entries, source) = match &dynamic_config_file {
            None => (r.sources.entries.clone(), r.sources.main_name.clone()),
            Some(path) => (
                dynamic_entries(r, path, read_file)?,
                path.display().to_string(),
            ),
        };
        let mut members = parse_members(&entries, &source, rules)?;
        if let Some(version) = dynamic_config_file.as_deref().and_then(version_of_name) {
            members.set_version(version);
        }
        let voters = check_voters(r, &members, standalone_enabled, &source)?;

        let my_id = read_my_id(r, data_dir, read_file)?;
        let at = At { source, line: None };
        if let Some(me) = my_id.and_then(|id| members.member_mut(id)) {
            let id = me.id;
            let secure = &mut client.secure_client_address;
            reconcile_address(
                r,
                &at,
                id,
                "client",
                &mut client.client_address,
                &mut me.client,
            )?;
            me.client_from_static = me.client.is_none();
            reconcile_address(r, &at, id, "secure client", secure, &mut me.secure_client)?;
            if me.client_from_static {
                me.client = client.client_address.clone();
            }
        }

        Ok(Membership {
            role: role(r, &members, my_id)?,
            last_seen: match dynamic_config_file {
                Some(_) if r.flag("reconfigEnabled")? => last_seen(main, rules, read_file)?,
                _ => None,
            },
            distributed: !standalone_enabled || voters > 1,
            members,
            my_id,
            dynamic_config_file,
        })
    }
}

/// As in ZooKeeper's `QuorumPeerConfig.parse`, the file has only members. The version is in its
/// name.
fn dynamic_entries(r: &mut Reader, path: &Path, read_file: &mut ReadFile) -> Result<Vec<Entry>> {
    let is_member = |key: &str| {
        key.starts_with("server.") || key.starts_with("group") || key.starts_with("weight")
    };
    if let Some(entry) = r.sources.entries.iter().find(|entry| is_member(&entry.key)) {
        let text = format!(
            "{} cannot be combined with dynamicConfigFile; members, groups and weights belong in \
             {}",
            entry.key,
            path.display()
        );
        return Err(ConfigError::Conflict {
            at: r.sources.at(entry),
            text,
        });
    }

    let advice = "create the file, or remove dynamicConfigFile and list the members in the \
                  configuration file";
    let text = read(path, read_file, advice)?
        .ok_or_else(|| unreadable(path, "there is no such file", advice))?;
    let entries = parse_entries(path, &text)?;
    r.warnings
        .extend(crate::lint::file(&path.display().to_string(), &text));

    for entry in &entries {
        let at = At {
            source: path.display().to_string(),
            line: Some(entry.line),
        };
        if entry.key == "version" {
            let text =
                "version does not belong here: it is the hexadecimal number at the end of the \
                 file's name"
                    .to_string();
            return Err(ConfigError::Conflict { at, text });
        }
        if !is_member(&entry.key) {
            let text = format!(
                "unknown key {}; only server.N, group.N and weight.N belong here",
                entry.key
            );
            return Err(ConfigError::Conflict { at, text });
        }
    }

    Ok(entries)
}

fn parse_entries(path: &Path, text: &str) -> Result<Vec<Entry>> {
    properties::parse(text).map_err(|e| ConfigError::Escape {
        at: At {
            source: path.display().to_string(),
            line: Some(e.line),
        },
    })
}

/// The version at the end of a dynamic file's name (ZooKeeper's `getVersionFromFilename`).
fn version_of_name(path: &Path) -> Option<oxkeeper_types::Zxid> {
    let name = path.to_string_lossy();
    let (_, end) = name.rsplit_once('.')?;
    i64::from_str_radix(end, 16).ok().map(oxkeeper_types::Zxid)
}

fn parse_members(entries: &[Entry], source: &str, rules: MemberRules) -> Result<Ensemble> {
    let pairs = entries
        .iter()
        .map(|entry| (entry.key.as_str(), entry.value.as_str()));
    Ensemble::from_entries(pairs, rules).map_err(|error| {
        let key = match &error {
            EnsembleError::Number { key }
            | EnsembleError::Member { key, .. }
            | EnsembleError::GroupList { key, .. }
            | EnsembleError::WeightNumber { key, .. }
            | EnsembleError::UnknownKey { key } => key.clone(),
            EnsembleError::Version { .. } => "version".to_string(),
            EnsembleError::NotInGroup { server } => format!("server.{}", server.0),
            EnsembleError::InManyGroups { .. } | EnsembleError::GroupOfStrangers { .. } => {
                String::new()
            }
        };
        let line = entries
            .iter()
            .find(|entry| entry.key == key)
            .map(|entry| entry.line)
            .filter(|line| *line > 0);

        ConfigError::Ensemble {
            at: At {
                source: source.to_string(),
                line,
            },
            error,
        }
    })
}

/// Validates and returns the number of voters (ZooKeeper's `parseDynamicConfig`).
fn check_voters(
    r: &mut Reader,
    members: &Ensemble,
    standalone_enabled: bool,
    source: &str,
) -> Result<usize> {
    let voters = members.voters().count();
    let observers = members.observers().count();
    let conflict = |text: &str| {
        let at = At {
            source: source.to_string(),
            line: None,
        };
        Err(ConfigError::Conflict {
            at,
            text: text.to_string(),
        })
    };

    match voters {
        0 if !standalone_enabled => {
            return conflict(
                "standaloneEnabled=false needs at least one server.N line of a participant",
            );
        }
        0 | 1 if observers > 0 && (voters == 0 || standalone_enabled) => {
            return conflict(
                "observers need an ensemble to observe: add the server.N lines of the participants",
            );
        }
        0 => {}
        1 if standalone_enabled => r.warn_all(
            "only one server.N line: running in standalone mode; standaloneEnabled=false makes it \
             an ensemble of one"
                .to_string(),
        ),
        1 | 2 => r.warn_all(
            "an ensemble with fewer than three voters cannot tolerate a server failure".to_string(),
        ),
        even if even % 2 == 0 => r.warn_all(format!(
            "{even} voters tolerate no more failures than {}; an odd number of voters is better",
            even - 1
        )),
        _ => {}
    }

    Ok(voters)
}

/// Reads the first line of `myid` in the data directory. As in ZooKeeper, a standalone server may
/// have any number; a member's must be in the membership.
fn read_my_id(
    r: &mut Reader,
    data_dir: &Path,
    read_file: &mut ReadFile,
) -> Result<Option<ServerId>> {
    let path = data_dir.join("myid");
    let Some(text) = read(
        &path,
        read_file,
        "it must be a readable text file with this server's ID",
    )?
    else {
        return Ok(None);
    };

    let line = text.lines().next().unwrap_or_default().trim();
    if text.lines().skip(1).any(|other| !other.trim().is_empty()) {
        r.warn_all(format!(
            "{}: only the first line is used ({line}); remove the others",
            path.display()
        ));
    }

    match line.parse::<i64>() {
        Ok(id) => Ok(Some(ServerId(id))),
        Err(_) => Err(ConfigError::Value {
            at: At {
                source: path.display().to_string(),
                line: Some(1),
            },
            key: "myid".to_string(),
            value: line.to_string(),
            allowed: "the number of this server's server.N line".to_string(),
        }),
    }
}

/// A client address that is set in both places must be the same (ZooKeeper's `setupClientPort`);
/// the member's line wins. Names are not resolved here, so if either side is a name, only the ports
/// are compared.
fn reconcile_address(
    r: &mut Reader,
    at: &At,
    id: ServerId,
    what: &str,
    configured: &mut Option<HostPort>,
    in_membership: &mut Option<HostPort>,
) -> Result<()> {
    let Some(listed) = in_membership.clone() else {
        return Ok(());
    };

    if let Some(own) = configured.as_ref() {
        let same_host = own.is_any() || own.host() == listed.host();
        let comparable = own.is_literal() && listed.is_literal();
        if own.port() != listed.port() || (!same_host && comparable) {
            let text = format!(
                "server.{} has the {what} address {listed}, but {} says {own}; set it in one \
                 place only",
                id.0, r.sources.main_name
            );
            return Err(ConfigError::Conflict {
                at: at.clone(),
                text,
            });
        }

        if !same_host {
            let text = format!(
                "server.{} has the {what} address {listed}; it is used instead of {own}",
                id.0
            );
            r.warnings.push(Warning {
                at: Some(at.clone()),
                text,
            });
        }
    }

    *configured = Some(listed);
    Ok(())
}

/// The membership takes precedence over `peerType` (ZooKeeper's `setupPeerType`).
fn role(r: &mut Reader, members: &Ensemble, my_id: Option<ServerId>) -> Result<Role> {
    let by_membership = my_id
        .and_then(|id| members.member(id))
        .map_or(Role::Participant, |me: &Member| me.role);
    let by_key = if r.choice("peerType")? == "observer" {
        Role::Observer
    } else {
        Role::Participant
    };

    if let Some(found) = r
        .sources
        .entry("peerType")
        .filter(|_| by_key != by_membership)
    {
        r.warn(
            &found,
            format!(
                "peerType={by_key}, but this server's server.N line says {by_membership}; using \
                 the server.N line"
            ),
        );
    }

    Ok(by_membership)
}

/// `<zoo.cfg>.dynamic.next`, read only if there is a dynamic file. Without reconfiguration it is
/// stale, and would count in every quorum (ZOOKEEPER-3829).
fn last_seen(
    main: &MainSource,
    rules: MemberRules,
    read_file: &mut ReadFile,
) -> Result<Option<Ensemble>> {
    let MainSource::File { path, .. } = main else {
        return Ok(None);
    };

    let path = PathBuf::from(crate::rewrite::proposed_file_name(path));
    let advice = "it holds a pending membership change and must be readable";
    let Some(text) = read(&path, read_file, advice)? else {
        return Ok(None);
    };

    parse_members(
        &parse_entries(&path, &text)?,
        &path.display().to_string(),
        rules,
    )
    .map(Some)
}

fn read(path: &Path, read_file: &mut ReadFile, advice: &str) -> Result<Option<String>> {
    read_file(path).map_err(|error: io::Error| unreadable(path, &error.to_string(), advice))
}

fn unreadable(path: &Path, reason: &str, advice: &str) -> ConfigError {
    ConfigError::File {
        path: path.display().to_string(),
        reason: reason.to_string(),
        advice: advice.to_string(),
    }
}

/// A higher id would collide with the marker of TTL nodes (ZooKeeper's `EphemeralType`).
const EXTENDED_SERVER_ID_MAX: i64 = 254;

pub(super) fn check_my_id(
    r: &mut Reader,
    membership: &Membership,
    data_dir: &Path,
    extended_types: bool,
) -> Result<ServerId> {
    let path = data_dir.join("myid");
    let at = At {
        source: path.display().to_string(),
        line: None,
    };
    let ids = || {
        let ids: Vec<String> = membership
            .members
            .members()
            .keys()
            .map(|id| id.0.to_string())
            .collect();
        ids.join(", ")
    };

    let Some(id) = membership.my_id else {
        let advice = format!("create it with this server's ID, one of {}", ids());
        return Err(unreadable(&path, "there is no such file", &advice));
    };
    if membership.members.member(id).is_none() {
        let text = format!(
            "this server is {0}, but the membership has only {1}; add server.{0}, or correct myid",
            id.0,
            ids()
        );
        return Err(ConfigError::Conflict { at, text });
    }
    if extended_types && id.0 > EXTENDED_SERVER_ID_MAX {
        let text = format!(
            "this server is {}, but extendedTypesEnabled allows {EXTENDED_SERVER_ID_MAX} at most",
            id.0
        );
        return Err(ConfigError::Conflict { at, text });
    }

    if !(1..=255).contains(&id.0) {
        r.warnings.push(Warning {
            at: Some(at),
            text: format!(
                "this server is {}; use an ID from 1 to 255 to keep session IDs unique",
                id.0
            ),
        });
    }

    Ok(id)
}
