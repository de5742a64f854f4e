//! `create`: a new node.

use crate::acl;
use crate::arguments::{Arguments, CommandOption, Takes};
use crate::command::Command;
use crate::failure::{Failure, Outcome, check_path, keeper_error};
use crate::output::Fields;
use crate::shell::Shell;
use oxkeeper_client::{CreateMode, ErrorCode, call};
use oxkeeper_types::acl::open_acl;
use oxkeeper_types::node::TTL_MS_MAX;

pub(crate) const COMMAND: Command = Command {
    usage: "[-s] [-e] [-c] [-t ttl] path [data] [acl]",
    takes: Takes::Options(&[
        CommandOption::flag("e", "ephemeral"),
        CommandOption::flag("s", "sequential"),
        CommandOption::flag("c", "container"),
        CommandOption::value("t", "ttl"),
        CommandOption::flag("p", "create missing parents: persistent, empty, open ACL").extension(),
    ]),
    words: (1, 3),
    about: "Create a node",
    examples: &[
        ("create /app", "no data, open ACL"),
        (
            "create /app/motto \"two words\" world:anyone:r",
            "with data and an ACL",
        ),
        (
            "create -p /app/a/b x",
            "also create /app and /app/a if they are missing",
        ),
        (
            "create -e -s /app/worker- x",
            "ephemeral, with a sequence number",
        ),
        (
            "create -t 60000 /app/lease",
            "expires after a minute without changes or children",
        ),
    ],
    ..Command::zkcli("create", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let (mode, ttl) = mode(&arguments)?;
    let path = shell.path(arguments.get(0).expect("it has a path"));
    let data = arguments.get(1).map(str::as_bytes);
    let acl = arguments
        .get(2)
        .map_or_else(open_acl, |text| acl::parse(text, &shell.printer));
    if acl.is_empty() {
        // No entry was valid, which has been reported.
        let message = keeper_error(ErrorCode::InvalidAcl, "");
        return Err(Failure::new(format!("{message}\nAcl is not valid : null")));
    }
    check_path(&path, mode.is_sequential())?;

    if arguments.has("p") {
        create_parents(shell, &path).await?;
    }

    let chroot = shell.client().chroot().to_string();
    // ZooKeeper takes "/" for the chroot node even with -s, which creates a sibling of it.
    let is_chroot =
        path == "/" && !chroot.is_empty() && (shell.options.is_zkcli || !mode.is_sequential());
    let full = if is_chroot {
        chroot.clone()
    } else {
        format!("{chroot}{path}")
    };

    let client = shell.client();
    let response = match ttl {
        Some(ttl) => client
            .call(call::create_ttl(&full, data, &acl, mode, ttl))
            .await
            .map(|(path, _)| path),
        None if mode == CreateMode::Container => client
            .call(call::create2(&full, data, &acl, mode))
            .await
            .map(|(path, _)| path),
        None => client.call(call::create(&full, data, &acl, mode)).await,
    };

    match response {
        Ok(created) => {
            shell.has_ephemerals |= mode.is_ephemeral();
            let created = created.strip_prefix(&chroot).unwrap_or(&created);
            let created = if created.is_empty() && !shell.options.is_zkcli {
                "/"
            } else {
                created
            };
            shell.printer.note(&format!("Created {created}"), || {
                Fields::new().with("path", created)
            });
            Ok(())
        }
        Err(error) => {
            match error.code() {
                Some(ErrorCode::EphemeralOnLocalSession) => {
                    shell
                        .printer
                        .err("Unable to create ephemeral node on a local session");
                }
                Some(code @ ErrorCode::InvalidAcl) => shell.printer.err(&keeper_error(code, &path)),
                _ => {}
            }
            Err(Failure::of(error, &path))
        }
    }
}

/// Creates the missing ancestors of `path`. Existing ones need no permission.
async fn create_parents(shell: &Shell, path: &str) -> Outcome {
    let mut missing = Vec::new();
    // The path of a sequential node may end with a slash.
    for parent in path
        .rmatch_indices('/')
        .map(|(end, _)| &path[..end])
        .filter(|parent| !parent.is_empty())
    {
        match shell.client().exists(parent).await {
            Ok(None) => missing.push(parent),
            Err(error) if !error.is(ErrorCode::NoAuth) => return Err(Failure::of(error, parent)),
            _ => break,
        }
    }

    for parent in missing.into_iter().rev() {
        match shell
            .client()
            .create(parent, "", CreateMode::Persistent)
            .await
        {
            // Another client may be creating the same parents.
            Err(error) if !error.is(ErrorCode::NodeExists) => {
                return Err(Failure::of(error, parent));
            }
            _ => {}
        }
    }
    Ok(())
}

/// The create mode, and the TTL in milliseconds.
pub(crate) fn mode(arguments: &Arguments) -> Result<(CreateMode, Option<i64>), Failure> {
    let ephemeral = arguments.has("e");
    let sequential = arguments.has("s");
    let container = arguments.has("c");
    let refused = |reason: &str| Err(Failure::new(reason));
    if container && (ephemeral || sequential) {
        return refused(
            "-c cannot be combined with -s or -e. Containers cannot be ephemeral or sequential.",
        );
    }

    let Some(ttl) = arguments.value("t") else {
        let mode = match (ephemeral, sequential, container) {
            (true, true, _) => CreateMode::EphemeralSequential,
            (true, false, _) => CreateMode::Ephemeral,
            (false, true, _) => CreateMode::PersistentSequential,
            (false, false, true) => CreateMode::Container,
            (false, false, false) => CreateMode::Persistent,
        };
        return Ok((mode, None));
    };

    let Ok(ttl) = ttl.parse::<i64>() else {
        return refused("-t argument must be a long value");
    };
    if ephemeral {
        return refused("TTLs cannot be used with Ephemeral znodes");
    }
    if container {
        return refused("TTLs cannot be used with Container znodes");
    }
    if !(1..=TTL_MS_MAX).contains(&ttl) {
        return refused(&format!(
            "ttl must be positive and cannot be larger than: {TTL_MS_MAX}"
        ));
    }

    Ok((
        if sequential {
            CreateMode::PersistentSequentialWithTtl
        } else {
            CreateMode::PersistentWithTtl
        },
        Some(ttl),
    ))
}
