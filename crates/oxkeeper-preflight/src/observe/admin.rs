//! Runs read-only commands on the AdminServer of the server that is to be replaced.

use super::block_on;
use super::members::{Location, Probes};
use super::setup::peer_tls;
use crate::members::for_client;
use http_body_util::{BodyExt, Empty, Limited};
use hyper::body::Bytes;
use hyper::{Request, header};
use hyper_util::rt::TokioIo;
use oxkeeper_client::tls::Tls;
use oxkeeper_client::{Tcp, Transport};
use oxkeeper_config::Configuration;
use oxkeeper_scripts::four_letter::DEFAULT_TIMEOUT;
use oxkeeper_tls::{Context, Options};
use oxkeeper_types::ensemble::HostPort;
use serde_json::Value;

const RESPONSE_BYTES_MAX: usize = 4 << 20;

type Error = Box<dyn std::error::Error + Send + Sync>;

pub(super) struct AdminServer {
    address: HostPort,
    prefix: String,
    transport: Box<dyn Transport>,
}

impl AdminServer {
    /// Also returns the response to `configuration`, which shows that it is this server's.
    pub(super) fn find(probes: &Probes, own: &Location) -> Result<(AdminServer, Value), String> {
        let config = probes.config;
        let admin = &config.admin;
        if !admin.enabled || admin.address.port() == 0 {
            return Err("the configuration has no AdminServer".into());
        }

        let server = AdminServer::at(probes, own).map_err(|error| error.to_string())?;
        let configuration = server.run("configuration")?;
        if !is_this_server(config, &configuration) {
            let address = server.address;
            return Err(format!("the AdminServer at {address} is another server's"));
        }
        Ok((server, configuration))
    }

    fn at(probes: &Probes, own: &Location) -> Result<AdminServer, Error> {
        let admin = &probes.config.admin;
        let host = if admin.address.is_any() {
            probes.client_address(own)?.host
        } else {
            for_client(probes.config, admin.address.host())?
        };

        let transport: Box<dyn Transport> = if admin.force_https {
            let peers = probes.settings.and_then(peer_tls);
            let options = peers.map(|tls| tls.context.options.clone());
            let context = Context::for_probe(options.unwrap_or(Options::new("ssl.quorum.")))?;
            Box::new(Tls::with_config(context.client(None)))
        } else {
            Box::new(Tcp)
        };

        Ok(AdminServer {
            address: HostPort::new(&host, admin.address.port())?,
            prefix: admin.command_url.trim_end_matches('/').to_owned(),
            transport,
        })
    }

    pub(super) fn run(&self, command: &str) -> Result<Value, String> {
        let limited = async { tokio::time::timeout(DEFAULT_TIMEOUT, self.get(command)).await };
        let response = match block_on(limited) {
            Ok(Ok(response)) => response,
            Ok(Err(_)) => Err(format!("no response within {DEFAULT_TIMEOUT:?}").into()),
            Err(error) => Err(error.into()),
        };
        response.map_err(|error| format!("the AdminServer at {}: {error}", self.address))
    }

    async fn get(&self, command: &str) -> Result<Value, Error> {
        let (host, port) = (self.address.host(), self.address.port());
        let connection = TokioIo::new(self.transport.connect(host, port).await?);
        let (mut sender, driver) = hyper::client::conn::http1::handshake(connection).await?;
        tokio::spawn(driver);

        let request = Request::get(format!("{}/{command}", self.prefix))
            .header(header::HOST, self.address.to_string())
            .body(Empty::<Bytes>::new())?;
        let response = sender.send_request(request).await?;
        let status = response.status();
        let body = Limited::new(response.into_body(), RESPONSE_BYTES_MAX);
        let body = body.collect().await?.to_bytes();

        let value: Value = serde_json::from_slice(&body).unwrap_or_default();
        match value["error"].as_str() {
            Some(error) => Err(error.into()),
            None if status.is_success() && value["command"] == command => Ok(value),
            None => Err(format!("no result of `{command}`, with the status {status}").into()),
        }
    }
}

/// Several servers on a host may have the default port, which only the first of them opens.
fn is_this_server(config: &Configuration, configuration: &Value) -> bool {
    let has = |key: &str, value: i64| configuration[key].as_i64() == Some(value);
    let plain = config.client.client_address.as_ref();

    config
        .ensemble
        .iter()
        .all(|it| has("server_id", it.my_id.0))
        && plain.is_none_or(|address| has("client_port", address.port().into()))
}
