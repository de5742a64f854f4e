//! `printwatches`: whether events are shown.

use crate::arguments::Arguments;
use crate::command::{Command, Needs};
use crate::failure::{Failure, Outcome};
use crate::shell::Shell;

pub(crate) const COMMAND: Command = Command {
    usage: "on|off",
    words: (0, 1),
    needs: Needs::Nothing,
    about: "Show or set whether watch events are printed",
    examples: &[("printwatches off", "stop printing events")],
    ..Command::zkcli("printwatches", |shell, arguments, _| {
        Box::pin(run(shell, arguments))
    })
};

async fn run(shell: &mut Shell, arguments: Arguments) -> Outcome {
    match arguments.get(0) {
        None => {
            let on = if shell.printer.prints_events() {
                "on"
            } else {
                "off"
            };
            shell.printer.out(&format!("printwatches is {on}"));
        }
        Some("on") => shell.printer.set_prints_events(true),
        Some("off") => shell.printer.set_prints_events(false),
        Some(other) => {
            return Err(Failure::new(format!(
                "printwatches {other}: expected on or off"
            )));
        }
    }
    Ok(())
}
