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
pub(crate) struct Shell {
    pub options: StartOptions,
    properties: Properties,
    runtime: Handle,
    client: Client,
    /// The connect string, as the prompt shows it.
    pub server: String,
    pub printer: Printer,
    /// The typed lines, indexed by their history number.
    pub history: Vec<String>,
    /// The base of relative paths. At the root they are refused, as in ZooKeeper.
    pub directory: String,
    /// Of the last command.
    pub exit_code: u8,
    /// A command has asked the shell to end.
    pub is_leaving: bool,
    /// This session owns ephemeral nodes.
    pub has_ephemerals: bool,
    /// The credentials from `addauth`, for additional sessions.
    pub credentials: Vec<(String, Vec<u8>)>,
    /// A user types the lines, so the shell may prompt, and relative paths also work at the root.
    pub is_interactive: bool,
}

/// Start and end.
impl Shell {
    /// Begins a session with the server of the options; does not wait for it unless they say so.
    pub(crate) async fn start(
        options: StartOptions,
        properties: Properties,
        runtime: Handle,
    ) -> Result<Shell, Failure> {
        let hosts = parse(&options.server)?;
        let printer = Printer::new(options.output, options.quiet);
        if options.command.is_empty() && terminal::is_interactive() {
            printer.set_terminal();
        }
        printer.greet(&format!("Connecting to {}", options.server));
        printer.flush();
        runtime.spawn(printer.clone().print_events());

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

    /// The prompt, in ZooKeeper's format.
    pub(crate) fn prompt(&self) -> String {
        let state = print::prompt_state(self.client.current_state());
        // Scripts know the short form, which is all there is at the root.
        let directory = if self.directory == "/" {
            ""
        } else {
            &self.directory
        };
        format!(
            "[zk: {}({state}){directory} {}] ",
            self.server,
            self.history.len()
        )
    }

    /// A session with ephemeral nodes is left to expire, as ZooKeeper does with every session, so
    /// that a script's `create -e` lasts for a while. Any other is closed, to spare the server.
    pub(crate) async fn leave(&mut self) {
        self.printer.forget_session();
        if self.has_ephemerals {
            self.client.abandon();
        } else {
            self.close().await;
        }
        self.printer.flush();
    }
}

/// Services for commands.
impl Shell {
    pub(crate) fn client(&self) -> &Client {
        &self.client
    }

    /// Splits a line into words. In scripts for `zkCli.sh`, `$'...'` is plain text.
    pub(crate) fn split(&self, line: &str) -> Vec<String> {
        words::split_with(line, self.is_interactive || !self.options.is_zkcli)
    }

    /// Whether the command came as arguments of `oxkeeper cli`, rather than from a script or
    /// through `zkCli.sh`.
    pub(crate) fn is_native_command(&self) -> bool {
        !self.options.is_zkcli && !self.options.command.is_empty()
    }

    /// Resolves a path against the current directory, unless that is the root.
    pub(crate) fn path<'a>(&self, word: &'a str) -> Cow<'a, str> {
        let is_script_at_root = self.directory == "/" && !self.is_interactive;
        if word.starts_with('/') || is_script_at_root {
            word.into()
        } else {
            resolve(&self.directory, word).into()
        }
    }

    /// The transport for queries without a session.
    pub(crate) fn transport(&self) -> Arc<dyn Transport> {
        self.properties.transport()
    }

    pub(crate) fn runtime(&self) -> &Handle {
        &self.runtime
    }

    /// Opens further sessions with this shell's settings and credentials.
    pub(crate) fn builder(&self) -> Result<Builder, Failure> {
        // The warnings were printed at start-up.
        let builder = self
            .properties
            .builder()?
            .0
            .session_timeout(self.options.timeout);
        Ok(self
            .credentials
            .iter()
            .fold(builder, |builder, (scheme, data)| {
                builder.auth(scheme, data)
            }))
    }

    /// Opens an additional session with the same credentials. If `waits_for_server`, its requests
    /// wait for a server; otherwise they fail when none is reachable.
    pub(crate) async fn connect_additional(
        &self,
        server: &str,
        waits_for_server: bool,
    ) -> Result<Client, Failure> {
        let builder = self.builder()?;
        let client = match waits_for_server {
            true => {
                builder
                    .connect_timeout(self.options.timeout)
                    .connect(server)
                    .await
            }
            false => parse(server).map(|hosts| builder.impatient().start(&hosts))?,
        };
        client.map_err(|error| Failure::new(error.to_string()))
    }

    /// A connection for incident queries alone, which a server accepts even without a quorum.
    pub(crate) fn connect_without_session(&self) -> Result<Client, Failure> {
        let (session, password) = IncidentQuery::SESSIONLESS;
        let started = self
            .builder()?
            .resume(session, password)
            .impatient()
            .start(&parse(&self.server)?);
        started.map_err(|error| Failure::new(error.to_string()))
    }

    /// Whether to ask before an irreversible action. Never in a script, or for a command given as
    /// arguments.
    pub(crate) fn prompts_user(&self) -> bool {
        self.is_interactive
    }

    /// True without asking if the shell is not interactive.
    pub(crate) fn confirm(&self, what: &str) -> bool {
        if !self.prompts_user() {
            return true;
        }
        self.printer.flush();
        terminal::confirm(&format!("{what} Continue? [y/N] "))
    }

    /// Like [`Shell::confirm`], but also asks for a command that was given as arguments.
    pub(crate) fn confirm_on_terminal(&self, what: &str) -> bool {
        if self.prompts_user() || !terminal::can_prompt() {
            return self.confirm(what);
        }
        self.printer.flush();
        terminal::confirm_on_stderr(&format!("{what} Continue? [y/N] "))
    }

    /// Sends a request for a user's path. The path is validated, and messages show it as it was
    /// typed.
    pub(crate) async fn request<T>(
        &self,
        path: &str,
        call: impl FnOnce(&str) -> Call<T>,
    ) -> Result<T, Failure> {
        let full = server_path(&self.client, path)?;
        self.client
            .call(call(&full))
            .await
            .map_err(|error| Failure::of(error, path))
    }

    /// Replaces the session. The current one stays if `server` is not a valid connect string.
    pub(crate) async fn connect(&mut self, server: &str) -> Outcome {
        let hosts = parse(server)?;
        self.close().await;
        self.client = open(&self.options, &self.properties, &hosts, &self.printer).await?;
        self.server = server.to_string();
        self.has_ephemerals = false;
        self.credentials.clear();
        Ok(())
    }

    /// Ends the session; the shell goes on.
    pub(crate) async fn close(&mut self) {
        if !self.client.current_state().is_final() {
            // Whatever the result, this shell no longer uses the session.
            let _ = self.client.close().await;
        }
    }
}

/// A checked path as the server knows it, for [`Client::call`], which adds no chroot.
pub(crate) fn server_path(client: &Client, path: &str) -> Result<String, Failure> {
    check_path(path, false)?;
    let chroot = client.chroot();
    Ok(if path == "/" && !chroot.is_empty() {
        chroot.to_string()
    } else {
        format!("{chroot}{path}")
    })
}

pub(crate) fn parse(server: &str) -> Result<ConnectString, Failure> {
    server
        .parse()
        .map_err(|error: ClientError| Failure::new(error.to_string()))
}

async fn open(
    options: &StartOptions,
    properties: &Properties,
    hosts: &ConnectString,
    printer: &Printer,
) -> Result<Client, Failure> {
    let (builder, warnings) = properties.builder()?;
    warnings.iter().for_each(|text| printer.err(text));
    let mut builder = builder
        .session_timeout(options.timeout)
        .impatient()
        .restore_watches(properties.restores_watches());
    if options.read_only {
        builder = builder.read_only();
    }

    let client = builder
        .start(hosts)
        .map_err(|error| Failure::new(error.to_string()))?;
    printer.follow(&client);

    if options.wait_for_connection {
        let connected = timeout(options.timeout, client.connected());
        if !matches!(connected.await, Ok(Ok(()))) {
            // Only a failed request reveals why the connection attempts fail.
            let cause = match timeout(CAUSE_TIMEOUT, client.exists("/")).await {
                Ok(Err(ClientError::Unreachable { last, .. })) => format!(" (last try: {last})"),
                Ok(Err(error @ ClientError::AuthFailed { .. })) => {
                    return Err(Failure::of(error, "/"));
                }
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
