//! The terminal's line editor: persistent history, completion, hints and colours. It is not used
//! without a terminal.

mod complete;
mod names;
mod typed;

use crate::dispatch;
use crate::shell::Shell;
use crate::signals;
use crate::table::COMMANDS;
use crate::terminal::{Colour, Colours};
use complete::Helper;
use names::Names;
use rustyline::config::{ColorMode, CompletionType, Config};
use rustyline::error::ReadlineError;
use rustyline::history::FileHistory;
use rustyline::{Editor, ExternalPrinter};
use std::path::PathBuf;
use std::{env, fs};

/// Lines that are kept between runs.
const HISTORY_MAX: usize = 10_000;

/// More candidates than this are shown only after a confirmation.
const CANDIDATES_SHOWN: usize = 100;

/// Why line editing is unavailable.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EditorError {
    #[error(transparent)]
    Setup(ReadlineError),
    #[error("the terminal cannot be read: {0}")]
    Read(ReadlineError),
}

/// Reads and runs lines until the user leaves. An error means that the editor is unavailable.
pub(crate) fn read_lines(shell: &mut Shell) -> Result<(), EditorError> {
    let config = Config::builder()
        .completion_type(CompletionType::List)
        .completion_prompt_limit(CANDIDATES_SHOWN)
        .max_history_size(HISTORY_MAX)
        .and_then(|config| config.history_ignore_dups(true))
        .map_err(EditorError::Setup)?
        .history_ignore_space(true)
        .auto_add_history(false)
        // `Colours` decides whether to use colours.
        .color_mode(ColorMode::Forced)
        .build();
    let mut editor: Editor<Helper, FileHistory> =
        Editor::with_config(config).map_err(EditorError::Setup)?;
    shell.is_interactive = true;

    let mut history = history_file();
    if let Some(file) = &history {
        // The file is missing on the first run.
        let _ = editor.load_history(file);
    }

    let colours = Colours::of_output();
    editor.set_helper(Some(Helper::new(
        Names::new(shell.client().clone(), shell.runtime().clone()),
        colours,
    )));
    if let Ok(mut above) = editor.create_external_printer() {
        // Events come above the line that is being typed.
        shell
            .printer
            .print_events_above(Box::new(move |text| drop(above.print(text))));
    }

    shell
        .printer
        .out("Tab completes, 'help' lists the commands, Ctrl-D exits.");
    shell.printer.flush();

    while !shell.is_leaving {
        let helper = editor.helper_mut().expect("it was set above");
        let prompt = shell.prompt();
        helper.begin(shell.client(), &shell.directory, &prompt);
        match editor.readline(&prompt) {
            Ok(line) => {
                if let Err(error) = remember(&mut editor, &line, history.as_ref())
                    && let Some(file) = history.take()
                {
                    shell.printer.err(&format!(
                        "warning: cannot save the history to {}: {error}",
                        file.display()
                    ));
                }
                run(shell, &line);
            }
            Err(ReadlineError::Interrupted) if editor.helper().is_some_and(Helper::has_text) => {}
            Err(ReadlineError::Interrupted | ReadlineError::Eof) => break,
            Err(error) => return Err(EditorError::Read(error)),
        }
    }
    Ok(())
}

/// Runs a line. Ctrl-C cancels it without ending the shell.
fn run(shell: &mut Shell, line: &str) {
    let runtime = shell.runtime().clone();
    let is_done = runtime.block_on(async {
        let Ok(interrupted) = signals::uncaught_interrupt() else {
            dispatch::execute(shell, COMMANDS, line).await;
            return true;
        };
        tokio::select! {
            () = dispatch::execute(shell, COMMANDS, line) => true,
            () = interrupted => false,
        }
    });
    if !is_done {
        shell.exit_code = 130;
        let text = Colours::of_errors().paint(
            Colour::Yellow,
            "interrupted; a write in flight may still be applied",
        );
        shell.printer.err(&text);
    }
}

fn remember(
    editor: &mut Editor<Helper, FileHistory>,
    line: &str,
    file: Option<&PathBuf>,
) -> rustyline::Result<()> {
    // Passwords must not be written to the history file.
    if line.trim_start().starts_with("addauth") || line.trim().is_empty() {
        return Ok(());
    }
    let is_new = editor.add_history_entry(line.trim_end()).unwrap_or(false);
    file.filter(|_| is_new)
        .map_or(Ok(()), |file| editor.append_history(file))
}

/// Where lines are kept: `$XDG_STATE_HOME/oxkeeper/history`, with a directory that only its owner
/// may read.
fn history_file() -> Option<PathBuf> {
    use std::os::unix::fs::DirBuilderExt;
    let set = |name: &str| {
        env::var_os(name)
            .filter(|value| !value.is_empty())
            .map(PathBuf::from)
    };
    let dir = set("XDG_STATE_HOME")
        .or_else(|| Some(set("HOME")?.join(".local/state")))?
        .join("oxkeeper");
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&dir)
        .ok()?;
    Some(dir.join("history"))
}
