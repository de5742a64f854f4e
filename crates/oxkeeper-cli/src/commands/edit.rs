//! `edit`: the data of a node in an editor.

use crate::arguments::Arguments;
use crate::command::Command;
use crate::commands::diff::lines;
use crate::failure::{Failure, Outcome, failed};
use crate::locate;
use crate::shell::Shell;
use oxkeeper_client::{Client, ErrorCode};
use oxkeeper_types::path as paths;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command as Process;
use std::{env, fs};

pub(crate) const COMMAND: Command = Command {
    usage: "path",
    words: (1, 1),
    about: "Edit a node's data in $VISUAL, $EDITOR or vi\n\
            The result is stored only if no other client has changed the node.",
    examples: &[("edit /app/config", "quit without saving to cancel")],
    ..Command::extension("edit", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    let path = locate::or_here(shell, arguments.get(0))?;
    let client = shell.client().clone();
    let (old, stat) = client
        .get(&path)
        .await
        .map_err(|error| failed(&client, error))?;

    let dir = tempfile::Builder::new()
        .prefix("oxkeeper-edit-")
        .permissions(fs::Permissions::from_mode(0o700))
        .tempdir();
    let to_failure = |error| {
        Failure::new(format!(
            "cannot create a directory: {error}; set TMPDIR to a writable directory"
        ))
    };
    // Removed below, unless it holds text that could not be stored.
    let dir = dir.map_err(to_failure)?.keep();

    // The extension lets an editor recognise the format.
    let name = if path == "/" {
        "root"
    } else {
        paths::name(&path)
    };
    let file = dir.join(name);

    let outcome = edit(shell, &client, &path, &file, &old, stat.version).await;
    if outcome.is_err() && fs::read(&file).is_ok_and(|text| text != old) {
        return outcome.map_err(|failure| {
            failure.followed_by(&format!("your text is in {}", file.display()))
        });
    }

    if let Err(error) = fs::remove_dir_all(&dir) {
        shell.printer.err(&format!(
            "warning: cannot remove {}, which holds the node's data: {error}",
            dir.display()
        ));
    }
    outcome
}

async fn edit(
    shell: &mut Shell,
    client: &Client,
    path: &str,
    file: &Path,
    old: &[u8],
    version: i32,
) -> Outcome {
    let to_failure = |error| Failure::new(format!("{}: {error}", file.display()));
    fs::write(file, old).map_err(to_failure)?;

    let editor = ["VISUAL", "EDITOR"]
        .into_iter()
        .filter_map(|name| env::var(name).ok())
        .find(|name| !name.is_empty());
    let editor = editor.unwrap_or_else(|| "vi".to_owned());
    shell.printer.flush();
    // Runs through a shell, because the editor command may include options.
    let status = Process::new("sh")
        .args(["-c", &format!("{editor} \"$1\""), "sh"])
        .arg(file)
        .status();
    match status {
        Ok(status) if status.success() => {}
        Ok(status) => {
            return Err(Failure::new(format!(
                "'{editor}' failed ({status}), so nothing was stored; check VISUAL and EDITOR"
            )));
        }
        Err(error) => {
            return Err(Failure::new(format!(
                "sh cannot be started for '{editor}': {error}"
            )));
        }
    }

    let mut new = fs::read(file).map_err(to_failure)?;
    if !old.ends_with(b"\n")
        && new
            .strip_suffix(b"\n")
            .is_some_and(|rest| !rest.ends_with(b"\n"))
    {
        // Editors end the last line, whether it was ended before or not.
        new.pop();
    }
    if new == old {
        shell.printer.err("nothing was changed");
        return Ok(());
    }

    let shown = lines(old, &new, shell.printer.colours)
        .unwrap_or_else(|| format!("{} bytes, previously {}", new.len(), old.len()));
    shell.printer.err(&shown);
    if !shell.confirm(&format!("This updates {path}.")) {
        return Ok(());
    }

    match client.set(path, &new, version).await {
        Ok(_) => Ok(()),
        Err(error) if error.is(ErrorCode::BadVersion) || error.is(ErrorCode::NoNode) => {
            Err(Failure::new(format!(
                "another client changed or deleted {path}, so nothing was stored"
            )))
        }
        Err(error) => Err(failed(client, error)),
    }
}
