//! `oxkeeper changes`: the shell's `changes` on files, without a server.

use crate::{Error, server};
use indicatif::{HumanCount, ProgressBar, ProgressFinish, ProgressStyle};
use oxkeeper_cli::internal::{Remarks, encode_empty};
use oxkeeper_incident::changes::{Files, FullAccess, LIMIT_DEFAULT, LIMIT_MAX, Progress, Request};
use oxkeeper_incident::internal::{export_before, find_changes};
use oxkeeper_incident::records::{Clients, RecordFile};
use oxkeeper_incident::time::{Since, parse_hex};
use oxkeeper_storage::{Dirs, RealDisk};
use oxkeeper_tools::place::ServerFiles;
use oxkeeper_types::{Zxid, path};
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

#[derive(clap::Args)]
#[command(
    after_help = "A server's newest logged transactions may not have been committed.\n\n\
                  Exit status: 0 complete, 1 error, 3 partial.\n\n\
                  Example:\n  oxkeeper changes -R --since 2d /backup/zookeeper /app"
)]
pub(crate) struct ChangesArguments {
    /// A data directory, a zoo.cfg or a backup archive; it is only read
    source: String,
    /// The node
    #[arg(value_parser = node_path)]
    path: String,
    /// Include all descendants
    #[arg(short = 'R')]
    recursive: bool,
    /// A duration such as 2h, a time or a zxid
    #[arg(long, value_name = "TIME", value_parser = Since::from_text, allow_hyphen_values = true)]
    since: Option<Since>,
    /// Show only this many of the newest changes
    #[arg(long, value_name = "COUNT", default_value_t = LIMIT_DEFAULT as u64)]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=LIMIT_MAX as u64))]
    limit: u64,
    /// Print one JSON object for each change
    #[arg(long)]
    json: bool,
    /// Print the state just before ZXID instead, for `import -R`
    #[arg(
        long,
        value_name = "ZXID",
        value_parser = zxid,
        conflicts_with_all = ["since", "limit", "json"]
    )]
    export_before: Option<Zxid>,
    /// The dataLogDir that belongs to a data directory
    #[arg(long, value_name = "DIR")]
    log_dir: Option<String>,
}

fn node_path(text: &str) -> Result<String, Error> {
    path::validate(text, false)?;
    Ok(text.to_owned())
}

fn zxid(text: &str) -> Result<Zxid, &'static str> {
    parse_hex(text)
        .filter(|zxid| *zxid > 0)
        .map(Zxid)
        .ok_or("expected a zxid such as 0x100000a2f")
}

impl ChangesArguments {
    pub(crate) fn run(&self) -> ExitCode {
        self.scan().unwrap_or_else(|error| {
            eprintln!("oxkeeper changes: {error}");
            ExitCode::FAILURE
        })
    }

    fn scan(&self) -> Result<ExitCode, Error> {
        let is_archive = Path::new(&self.source).join("manifest.json").is_file();
        let dirs = if is_archive {
            Dirs {
                snapshots: (&self.source).into(),
                logs: (&self.source).into(),
            }
        } else {
            ServerFiles::find(&self.source, self.log_dir.as_deref(), &server::files_of)
                .map_err(|stopped| stopped.text)?
                .dirs
        };

        let files = open_with_progress(dirs.clone())?;
        let request = Request {
            path: self.path.clone(),
            is_recursive: self.recursive,
            since: self.since,
            limit: self.limit as usize,
        };

        if let Some(before) = self.export_before {
            let export = export_before(&files, &request, before, &FullAccess, usize::MAX)?;
            drop(files);

            let written = std::io::stdout()
                .write_all(&export.document)
                .and_then(|()| std::io::stdout().flush());
            written.map_err(|error| format!("cannot write the export: {error}"))?;

            let result = Remarks::new(export.notes, export.is_partial).attach(encode_empty(()));
            return Ok(oxkeeper_cli::print_changes(&result, false));
        }

        let mut found = find_changes(&files, &request, &FullAccess)?;
        drop(files);

        let mut clients = Clients::default();
        let records = RecordFile::clients(Arc::new(RealDisk), &dirs);
        match records.read_clients(&found.sessions()) {
            Ok(records) => clients.extend(records),
            Err(error) => found.lacks(format!(
                "cannot read the clients' addresses from {}: {error}",
                records.path().display()
            )),
        }

        if found.is_empty {
            found.notes.push(format!(
                "no change of {} was found in that period",
                self.path
            ));
        } else {
            found.notes.push(
                "if the servers no longer have these logs, undo with --export-before ZXID and the \
                 shell's import -R"
                    .into(),
            );
        }

        Ok(oxkeeper_cli::print_changes(
            &found.into_json(&clients),
            self.json,
        ))
    }
}

/// The bar is drawn only on a terminal, and is erased when the result is dropped.
fn open_with_progress(dirs: Dirs) -> Result<Files, Error> {
    let style =
        ProgressStyle::with_template("Reading the logs [{wide_bar}] {msg} transactions {elapsed}");
    let bar =
        ProgressBar::new(0).with_style(style.expect("the template is valid").progress_chars("=> "));
    let bar = bar.with_finish(ProgressFinish::AndClear);

    let progress = Arc::<Progress>::default();
    let shown = progress.clone();
    let update = move || {
        bar.set_length(shown.total_bytes.load(Relaxed));
        bar.set_position(shown.bytes.load(Relaxed));
        bar.set_message(HumanCount(shown.transactions.load(Relaxed)).to_string());
        true
    };

    let files = Files::list(Arc::new(RealDisk), dirs, None, progress, Arc::new(update))?;
    Ok(files)
}
