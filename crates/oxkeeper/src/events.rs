//! `oxkeeper events`: the shell's `events` from one server's file, without a server.

use crate::{Error, server};
use oxkeeper_config::read_text;
use oxkeeper_incident::records::RecordFile;
use oxkeeper_incident::time::Since;
use oxkeeper_server::internal::stored_events;
use oxkeeper_storage::RealDisk;
use oxkeeper_tools::place::ServerFiles;
use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::sync::Arc;

#[derive(clap::Args)]
#[command(
    after_help = "For the events of all members, run: oxkeeper cli --server HOST:PORT events\n\n\
                  Example:\n  oxkeeper events --since today /etc/oxkeeper/zoo.cfg"
)]
pub(crate) struct EventsArguments {
    /// A zoo.cfg or a data directory; its server may be running
    #[arg(value_name = "ZOO_CFG")]
    source: String,
    /// A duration such as 2h, or a time such as 14:25
    #[arg(long, value_name = "TIME", value_parser = Since::from_text, allow_hyphen_values = true)]
    since: Option<Since>,
    /// Show only this many of the newest events
    #[arg(long, value_name = "COUNT", default_value = "100")]
    limit: NonZeroUsize,
    /// Print one JSON object for each event
    #[arg(long)]
    json: bool,
}

impl EventsArguments {
    pub(crate) fn run(&self) -> ExitCode {
        self.print().unwrap_or_else(|error| {
            eprintln!("oxkeeper events: {error}");
            ExitCode::FAILURE
        })
    }

    fn print(&self) -> Result<ExitCode, Error> {
        let files = ServerFiles::find(&self.source, None, &server::files_of)
            .map_err(|stopped| stopped.text)?;
        // The ID only labels the rows. A standalone server has none, and reports 0.
        let id = read_text(&files.data_dir().join("myid"))
            .ok()
            .flatten()
            .and_then(|text| text.trim().parse().ok());

        let file = RecordFile::events(Arc::new(RealDisk), &files.dirs);
        let result = stored_events(&file, id.unwrap_or(0), self.since, self.limit.get())?;
        Ok(oxkeeper_cli::print_events(&result, self.json))
    }
}
