//! `config`: the members of the ensemble.

use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome};
use crate::shell::Shell;
use oxkeeper_client::call;
use oxkeeper_types::ensemble::{Ensemble, HostPort, MemberRules};
use oxkeeper_types::path::CONFIG;

pub(crate) const COMMAND: Command = Command {
    usage: "[-c] [-w] [-s]",
    takes: Takes::Options(&[
        CommandOption::flag("s", "stats"),
        CommandOption::flag("w", "watch"),
        CommandOption::flag("c", "client connection string"),
    ]),
    about: "Print the ensemble's membership",
    examples: &[
        ("config", "print each member and the configuration version"),
        ("config -c", "print the version and a client connect string"),
    ],
    ..Command::zkcli("config", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    // The chroot does not apply to this node.
    let response = shell
        .client()
        .call(call::get_data(CONFIG, arguments.has("w")))
        .await;
    let (data, stat) = response.map_err(|error| Failure::of(error, CONFIG))?;

    let text = data.map_or_else(
        || "null".to_string(),
        |data| String::from_utf8_lossy(&data).into_owned(),
    );
    shell.printer.out(&if arguments.has("c") {
        connect_string(&text)?
    } else {
        text
    });
    if arguments.has("s") {
        shell.printer.stat(&stat);
    }
    Ok(())
}

/// The version and the client addresses. As in ZooKeeper, a member without one leaves an empty
/// entry.
fn connect_string(config: &str) -> Result<String, Failure> {
    let version = config
        .lines()
        .find_map(|line| line.trim().strip_prefix("version="))
        .unwrap_or_default();
    let members = Ensemble::from_text(
        config,
        MemberRules {
            multi_address: true,
        },
    )
    .map_err(|error| {
        Failure::new(format!(
            "the server's configuration cannot be read: {error}"
        ))
    })?;

    let address = |client: &HostPort| format!("{}:{}", client.host(), client.port());
    let clients: Vec<String> = members
        .members()
        .values()
        .map(|member| member.client.as_ref().map_or_else(String::new, address))
        .collect();
    Ok(format!("{version} {}", clients.join(",")))
}

#[cfg(test)]
mod tests {
    use super::connect_string;

    #[test]
    fn a_connect_string_has_the_client_address_of_each_member() {
        let config = "server.1=a:2888:3888:participant;0.0.0.0:2181\n\
                      server.2=b:2888:3888:participant;b:2182\n\
                      version=100000000";
        assert_eq!(
            connect_string(config).as_deref(),
            Ok("100000000 0.0.0.0:2181,b:2182")
        );
        assert_eq!(connect_string("").as_deref(), Ok(" "));
    }
}
