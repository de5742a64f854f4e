//! `reconfig`: changes the ensemble's membership.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::shell::Shell;
use oxkeeper_config::{properties, text};
use oxkeeper_types::ensemble::{Ensemble, MemberRules};

pub(crate) const COMMAND: Command = Command {
    usage: "[-s] [-v version] [[-file path] | [-members serverID=host:port1:port2;port3[,...]*]] \
            | [-add serverId=host:port1:port2;port3[,...]]* [-remove serverId[,...]*]",
    takes: Takes::Options(&[
        CommandOption::flag("s", "stats"),
        CommandOption::value("v", "required current config version"),
        CommandOption::value("file", "path of config file to parse for membership"),
        CommandOption::value(
            "members",
            "comma-separated list of config strings for non-incremental reconfig",
        ),
        CommandOption::value(
            "add",
            "comma-separated list of config strings for new servers",
        ),
        CommandOption::value("remove", "comma-separated list of server IDs to remove"),
    ]),
    about: "Change the ensemble's membership",
    examples: &[
        ("reconfig -remove 3", "remove server 3"),
        ("reconfig -add server.4=zk4:2888:3888;2181", "add server 4"),
        (
            "reconfig -v 100000003 -file new.cfg",
            "replace the membership, if the configuration is at that version",
        ),
    ],
    ..Command::zkcli("reconfig", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let change = Change::read(&arguments)?;
    let client = shell.client();
    // ZooKeeper's messages name no path here.
    let response = match &change.members {
        Some(members) => client.reconfig_to(members, change.version).await,
        None => {
            client
                .reconfig(
                    change.joining.as_deref(),
                    change.leaving.as_deref(),
                    change.version,
                )
                .await
        }
    };
    let (config, stat) = response.map_err(|error| Failure::of(error, ""))?;

    shell.printer.out(&format!(
        "Committed new configuration:\n{}",
        String::from_utf8_lossy(&config)
    ));
    if arguments.has("s") {
        shell.printer.stat(&stat);
    }
    Ok(())
}

/// The change: a whole membership, or joining and leaving members.
struct Change {
    members: Option<String>,
    joining: Option<String>,
    leaving: Option<String>,
    /// The expected configuration version; -1 matches any.
    version: i64,
}

impl Change {
    fn read(arguments: &Arguments) -> Result<Change, Failure> {
        let file = arguments.value("file");
        let members = arguments.value("members");
        let joining = arguments.value("add");
        let leaving = arguments.value("remove");
        let is_whole = file.or(members).is_some();
        let is_incremental = joining.or(leaving).is_some();

        let refused = |reason: &str| Err(Failure::new(reason));
        if !is_whole && !is_incremental {
            return Err(Failure::new(COMMAND.usage()));
        }
        let version = match arguments
            .value("v")
            .map(|text| i64::from_str_radix(text, 16))
        {
            None => -1,
            Some(Ok(version)) => version,
            Some(Err(_)) => {
                return refused("-v must be followed by a long (configuration version)");
            }
        };
        if is_whole && is_incremental {
            return refused(
                "Can't use -file or -members together with -add or -remove (mixing incremental \
                 and non-incremental modes is not allowed)",
            );
        }
        if file.is_some() && members.is_some() {
            return refused(
                "Can't use -file and -members together (conflicting non-incremental modes)",
            );
        }

        let members = match file {
            Some(file) => Some(members_of(file)?),
            None => members.map(str::to_lowercase),
        };
        Ok(Change {
            members,
            joining: joining.map(str::to_lowercase),
            leaving: leaving.map(str::to_lowercase),
            version,
        })
    }
}

/// The members that a dynamic configuration file names.
fn members_of(file: &str) -> Result<String, Failure> {
    let invalid = |reason: String| Failure::new(format!("Error processing {file}: {reason}"));

    let text = std::fs::read(file).map_err(|error| invalid(error.to_string()))?;
    let (text, _) = text::decode(&text).map_err(|error| invalid(error.to_string()))?;
    let entries = properties::parse(&text)
        .map_err(|bad| invalid(format!("line {} has a malformed \\uXXXX", bad.line)))?;
    let entries = entries
        .iter()
        .map(|entry| (entry.key.as_str(), entry.value.as_str()));

    let members = Ensemble::from_entries(
        entries,
        MemberRules {
            multi_address: true,
        },
    )
    .map_err(|error| invalid(error.to_string()))?;
    if members.members().is_empty() {
        return Err(invalid(
            "no servers are listed; expected lines such as server.1=zk1:2888:3888;2181".to_string(),
        ));
    }
    Ok(members.to_string())
}
