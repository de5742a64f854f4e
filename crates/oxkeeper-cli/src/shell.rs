//! The state that commands work on: the session, the current directory and the history.

use crate::failure::{Failure, Outcome, check_path};
use crate::options::StartOptions;
use crate::path::resolve;
use crate::print;
use crate::printer::Printer;
use crate::settings::Properties;
use crate::{terminal, words};
use oxkeeper_client::{Builder, Call, Client, ClientError, ConnectString, Transport};
use oxkeeper_proto::extension::command::IncidentQuery;
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::timeout;

/// Long enough for one more round of connection attempts.
const CAUSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Everything that a command may use.
pub struct Shell {
    pub options: StartOptions,
    properties: Properties,
    runtime: Handle,
    client: Client,
    /// The connect string, as the prompt shows it.
    pub server: String,
    pub printer: Printer,
    /// Lines as they were typed; the number of a line is its place.
    pub history: Vec<String>,
    /// Paths that do not begin with a slash are below it. While it is the root they are refused, as by the reference.
    pub directory: String,
    /// Of the last command.
    pub exit_code: u8,
    /// A command has asked the shell to end.
    pub is_leaving: bool,
    /// This session owns nodes that go with it.
    pub has_ephemerals: bool,
    /// What `addauth` was given, for sessions beside this one.
    pub credentials: Vec<(String, Vec<u8>)>,
    /// Somebody types the lines: there may be questions, and paths are found from the current directory also while that is the root.
    pub is_interactive: bool,
}

/// Start and end.
impl Shell {
    /// Begins a session with the server of the options; does not wait for it unless they say so.
    pub async fn start(options: StartOptions, properties: Properties, runtime: Handle) -> Result<Shell, Failure> {
        let hosts = parse(&options.server)?;
        let printer = Printer::new(options.output, options.quiet);
        if options.command.is_empty() && terminal::is_interactive() {
            printer.set_terminal();
        }
        printer.greet(&format!("Connecting to {}", options.server));
        printer.flush();
        runtime.spawn(printer.clone().tell_events());
        let client = open(&options, &properties, &hosts, &printer).await?;
        Ok(Shell {
            server: options.server.clone(),
            options,
            properties,
            runtime,
            client,
            printer,
            history: Vec::new(),
            directory: "/".to_string(),
            exit_code: 0,
            is_leaving: false,
            has_ephemerals: false,
            credentials: Vec::new(),
            is_interactive: false,
        })
    }

    /// What stands before the cursor.
    pub fn prompt(&self) -> String {
        let state = print::prompt_state(self.client.current_state());
        // Scripts know the short form, which is all there is at the root.
        let directory = if self.directory == "/" { "" } else { &self.directory };
        format!("[zk: {}({state}){directory} {}] ", self.server, self.history.len())
    }

    /// A session that owns ephemeral nodes is left to its timeout, as the reference leaves every session: what `create -e` has made in a
    /// script stays for a while. Every other is closed, and does not burden the server.
    pub async fn leave(&mut self) {
        self.printer.forget_session();
        if self.has_ephemerals {
            self.client.abandon();
        } else {
            self.close().await;
        }
        self.printer.flush();
    }
}

/// What commands ask for.
impl Shell {
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Splits a line into words. In scripts for `zkCli.sh`, `$'...'` is plain text.
    pub fn split(&self, line: &str) -> Vec<String> {
        words::split_with(line, self.is_interactive || !self.options.is_zkcli)
    }

    /// Whether the command came as arguments of `oxkeeper cli`, rather than from a script or through `zkCli.sh`.
    pub fn is_native_command(&self) -> bool {
        !self.options.is_zkcli && !self.options.command.is_empty()
    }

    /// A path as the user means it: below the current directory, where it is not the root.
    pub fn path<'a>(&self, word: &'a str) -> Cow<'a, str> {
        match word {
            _ if word.starts_with('/') || self.directory == "/" && !self.is_interactive => word.into(),
            _ => resolve(&self.directory, word).into(),
        }
    }

    /// How servers are asked without a session.
    pub fn transport(&self) -> Arc<dyn Transport> {
        self.properties.transport()
    }

    pub fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Opens further sessions with this shell's settings and credentials.
    pub fn builder(&self) -> Result<Builder, Failure> {
        // The warnings were printed at start-up.
        let builder = self.properties.builder()?.0.session_timeout(self.options.timeout);
        Ok(self.credentials.iter().fold(builder, |builder, (scheme, data)| builder.auth(scheme, data)))
    }

    /// A session beside this one, with the same credentials. Patient, it waits for a server, also later on; otherwise its first request
    /// fails where there is none.
    pub async fn connect_beside(&self, server: &str, is_patient: bool) -> Result<Client, Failure> {
        let builder = self.builder()?;
        let client = match is_patient {
            true => builder.connect_timeout(self.options.timeout).connect(server).await,
            false => parse(server).map(|hosts| builder.impatient().start(&hosts))?,
        };
        client.map_err(|error| Failure::new(error.to_string()))
    }

    /// A connection for incident queries alone, which a server accepts even without a quorum.
    pub fn connect_without_session(&self) -> Result<Client, Failure> {
        let (session, password) = IncidentQuery::SESSIONLESS;
        let started = self.builder()?.resume(session, password).impatient().start(&parse(&self.server)?);
        started.map_err(|error| Failure::new(error.to_string()))
    }

    /// Whether there is somebody to be asked before what cannot be taken back: never in a script, nor behind the name of the program.
    pub fn asks(&self) -> bool {
        self.is_interactive
    }
    /// Yes, where nobody is to be asked.
    pub fn confirm(&self, what: &str) -> bool {
        if !self.asks() {
            return true;
        }
        self.printer.flush();
        terminal::confirm(&format!("{what} Continue? [y/N] "))
    }

    /// Like [`Shell::confirm`], but also asks for a command that was given as arguments.
    pub fn confirm_on_terminal(&self, what: &str) -> bool {
        if self.asks() || !terminal::can_ask() {
            return self.confirm(what);
        }
        self.printer.flush();
        terminal::confirm_on_stderr(&format!("{what} Continue? [y/N] "))
    }

    /// Asks the server about a path, which is the user's: it is checked, and messages name it as it was given.
    pub async fn ask<T>(&self, path: &str, call: impl FnOnce(&str) -> Call<T>) -> Result<T, Failure> {
        let full = server_path(&self.client, path)?;
        self.client.call(call(&full)).await.map_err(|error| Failure::of(error, path))
    }

    /// Another session in the place of this one, which stays where `server` is no connect string.
    pub async fn connect(&mut self, server: &str) -> Outcome {
        let hosts = parse(server)?;
        self.close().await;
        self.client = open(&self.options, &self.properties, &hosts, &self.printer).await?;
        self.server = server.to_string();
        self.has_ephemerals = false;
        self.credentials.clear();
        Ok(())
    }

    /// Ends the session; the shell goes on.
    pub async fn close(&mut self) {
        if !self.client.current_state().is_final() {
            // Whatever comes of it, the session has ended for this shell.
            let _ = self.client.close().await;
        }
    }
}

/// A checked path as the server knows it, for [`Client::call`], which adds no chroot.
pub fn server_path(client: &Client, path: &str) -> Result<String, Failure> {
    check_path(path, false)?;
    let chroot = client.chroot();
    Ok(if path == "/" && !chroot.is_empty() { chroot.to_string() } else { format!("{chroot}{path}") })
}

fn parse(server: &str) -> Result<ConnectString, Failure> {
    server.parse().map_err(|error: ClientError| Failure::new(error.to_string()))
}

async fn open(
    options: &StartOptions,
    properties: &Properties,
    hosts: &ConnectString,
    printer: &Printer,
) -> Result<Client, Failure> {
    let (builder, left_out) = properties.builder()?;
    left_out.iter().for_each(|text| printer.err(text));
    let mut builder =
        builder.session_timeout(options.timeout).impatient().restore_watches(properties.restores_watches());
    if options.read_only {
        builder = builder.read_only();
    }
    let client = builder.start(hosts).map_err(|error| Failure::new(error.to_string()))?;
    printer.follow(&client);
    if options.wait_for_connection {
        let connected = timeout(options.timeout, client.connected());
        if !matches!(connected.await, Ok(Ok(()))) {
            // Only a failed request reveals why the connection attempts fail.
            let cause = match timeout(CAUSE_TIMEOUT, client.exists("/")).await {
                Ok(Err(ClientError::Unreachable { last, .. })) => format!(" (last try: {last})"),
                Ok(Err(error @ ClientError::AuthFailed { .. })) => return Err(Failure::of(error, "/")),
                _ => String::new(),
            };
            return Err(Failure::new(format!(
                "KeeperErrorCode = ConnectionLoss: no session with {} within {} ms{cause}",
                hosts.servers,
                options.timeout.as_millis()
            )));
        }
    }
    Ok(client)
}
