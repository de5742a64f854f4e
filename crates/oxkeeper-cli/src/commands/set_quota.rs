//! `setquota`: limits for a subtree.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::incident::Query;
use crate::quota::{self, SetLimit};
use crate::shell::Shell;
use crate::shell::server_path;
use crate::tree::visit;
use oxkeeper_client::{Client, ClientError, CreateMode, ErrorCode, call};
use oxkeeper_export::internal::{QueryResult, StatusRow, encode};
use oxkeeper_tree::StatsTrack;
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::path::{QUOTA, QUOTA_LIMITS_NODE, parent};

pub(crate) const COMMAND: Command = Command {
    usage: "-n|-b|-N|-B val path",
    takes: Takes::OneRequired(&[
        CommandOption::value("n", "num soft quota"),
        CommandOption::value("b", "bytes soft quota"),
        CommandOption::value("N", "num hard quota"),
        CommandOption::value("B", "bytes hard quota"),
    ]),
    words: (1, 1),
    about: "Limit the nodes or bytes in a subtree",
    examples: &[
        (
            "setquota -n 1000 /app",
            "soft limit: the server logs a warning above 1000 nodes",
        ),
        (
            "setquota -B 1000000 /app",
            "hard limit: with enforceQuota, writes beyond 1 MB are rejected",
        ),
    ],
    ..Command::zkcli("setquota", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

/// The text of a quota without limits, and of usage that the server has not counted yet.
const UNLIMITED: &[u8] = b"count=-1,bytes=-1=;byteHardLimit=-1;countHardLimit=-1";
const NOTHING_USED: &[u8] = b"count=0,bytes=0";

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let path = shell.path(arguments.get(0).expect("it has a path"));
    let limit = Limit::read(shell, &arguments)?;
    let full = server_path(shell.client(), &path)?;
    if full.starts_with(QUOTA) {
        return Err(Failure::new(format!(
            "cannot set a quota under the path: {QUOTA}"
        )));
    }
    if full == "/" {
        return Err(Failure::new(
            "a quota cannot be set for /, which holds the server's own nodes, too; name a node \
             below it",
        ));
    }

    let root = shell.client().root();
    let failed = |error| Failure::of(error, &path);
    if root.exists(&full).await.map_err(failed)?.is_none() {
        return Err(Failure::new(format!("{path} does not exist.")));
    }
    check_relatives(&root, &full, &path).await?;

    let limits_node = quota::limits(&full);
    let stats_node = quota::stats(&full);
    let limits = match quota::read(&root, &limits_node).await? {
        Some(limits) => {
            let limits = limit.put(limits);
            root.set(&limits_node, limits.to_string(), -1)
                .await
                .map_err(failed)?;
            limits
        }
        None => {
            let limits = limit.put(StatsTrack::parse(UNLIMITED));
            create(&root, &limits_node, limits.to_string().as_bytes()).await?;
            create(&root, &stats_node, NOTHING_USED).await?;
            limits
        }
    };

    let used = quota::read(&root, &stats_node).await?.unwrap_or_default();
    warn(shell, &limits, &used);
    if (arguments.has("N") || arguments.has("B")) && !shell.options.is_zkcli {
        warn_unless_enforced(shell).await;
    }
    Ok(())
}

/// Whichever member leads decides, so all need the setting.
async fn warn_unless_enforced(shell: &Shell) {
    let status: QueryResult<StatusRow> = Query::new("status").send(shell).await.unwrap_or_default();
    let members = &status.rows;
    let lacking: Vec<String> = members
        .iter()
        .filter(|row| row.enforce_quota.get() == Some(&false))
        .map(|row| encode(&row.server).to_string())
        .collect();
    let is_unknown = members.is_empty() || members.iter().any(|row| row.enforce_quota.is_null());

    let advice = "hard limits apply only with enforceQuota=true on all servers";
    if !lacking.is_empty() {
        let servers = if members.len() > 1 {
            format!(" on server {}", lacking.join(", "))
        } else {
            String::new()
        };
        shell
            .printer
            .err(&format!("warning: enforceQuota is off{servers}; {advice}"));
    } else if is_unknown && (shell.is_interactive || shell.is_native_command()) {
        shell
            .printer
            .err(&format!("note: {advice}, which could not be checked"));
    }
}

/// The one limit that is to be set, and its value.
struct Limit {
    set: SetLimit,
    value: i64,
}

impl Limit {
    fn read(shell: &Shell, arguments: &Arguments) -> Result<Limit, Failure> {
        let limits: [(&str, SetLimit, bool); 4] = [
            ("n", StatsTrack::set_count, true),
            ("N", StatsTrack::set_count_hard_limit, true),
            ("b", StatsTrack::set_bytes, false),
            ("B", StatsTrack::set_bytes_hard_limit, false),
        ];
        let (text, set, counts) = limits
            .into_iter()
            .find_map(|(option, set, counts)| Some((arguments.value(option)?, set, counts)))
            .expect("one of them is required");

        // A number of nodes is an int for ZooKeeper.
        let value = text
            .parse::<i64>()
            .ok()
            .filter(|value| !counts || i32::try_from(*value).is_ok());
        match value {
            None if shell.is_interactive || shell.is_native_command() => Err(Failure::new(
                format!("'{text}' is not a valid limit: expected a number, such as 1000"),
            )),
            None => Err(Failure::new(
                "NumberFormatException happens when parsing the option value",
            )),
            Some(value) if counts && value <= 0 => {
                Err(Failure::new("the num quota must be greater than zero"))
            }
            Some(value) if value < 0 => Err(Failure::new(
                "the bytes quota must be greater than or equal to zero",
            )),
            Some(value) => Ok(Limit { set, value }),
        }
    }

    fn put(&self, mut limits: StatsTrack) -> StatsTrack {
        (self.set)(&mut limits, self.value);
        limits
    }
}

/// A path from the root may cross only one quota.
async fn check_relatives(root: &Client, full: &str, path: &str) -> Outcome {
    let mut ancestor = parent(full);
    while let Some(above) = ancestor.filter(|above| *above != "/") {
        if quota::read(root, &quota::limits(above)).await?.is_some() {
            return Err(Failure::new(format!(
                "{path} has a parent {above} which has a quota"
            )));
        }
        ancestor = parent(above);
    }

    let own = quota::node(full);
    if root
        .exists(&own)
        .await
        .map_err(|error| Failure::of(error, path))?
        .is_none()
    {
        return Ok(());
    }

    visit(root, &own, false, async |node: &str| {
        match node
            .strip_suffix(QUOTA_LIMITS_NODE)
            .map(|node| node.trim_end_matches('/'))
        {
            Some(below) if below != own => {
                let child = quota::subject(below);
                Err(Failure::new(format!(
                    "{path} has a child {child} which has a quota"
                )))
            }
            _ => Ok(()),
        }
    })
    .await
}

/// Creates a node and what is missing above it.
async fn create(root: &Client, node: &str, data: &[u8]) -> Outcome {
    let slashes = node
        .char_indices()
        .skip(1)
        .filter(|(_, c)| *c == '/')
        .map(|(at, _)| &node[..at]);
    for above in slashes {
        created_or_exists(
            root.call(call::create(
                above,
                None,
                &open_acl(),
                CreateMode::Persistent,
            ))
            .await,
            above,
        )?;
    }
    created_or_exists(
        root.call(call::create(
            node,
            Some(data),
            &open_acl(),
            CreateMode::Persistent,
        ))
        .await,
        node,
    )
}

fn created_or_exists(response: Result<String, ClientError>, node: &str) -> Outcome {
    match response {
        Err(error) if !error.is(ErrorCode::NodeExists) => Err(Failure::of(error, node)),
        _ => Ok(()),
    }
}

/// Warns if the usage already exceeds a limit.
fn warn(shell: &Shell, limits: &StatsTrack, used: &StatsTrack) {
    let exceeds =
        |soft: i64, hard: i64, used: i64| (soft > -1 && soft < used) || (hard > -1 && hard < used);
    if exceeds(limits.count(), limits.count_hard_limit(), used.count()) {
        shell.printer.out(&format!(
            "[Warning]: the count quota you create is less than the existing count:{}",
            used.count()
        ));
    }
    if exceeds(limits.bytes(), limits.bytes_hard_limit(), used.bytes()) {
        shell.printer.out(&format!(
            "[Warning]: the bytes quota you create is less than the existing bytes:{}",
            used.bytes()
        ));
    }
}
