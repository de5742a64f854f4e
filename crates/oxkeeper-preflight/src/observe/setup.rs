//! Builds the server's settings with its own code, and loads its stores and logins.

use crate::facts::setup::{ClientLogin, PeerLogin, Sasl, Setup, Stores, Ticket};
use crate::facts::{Fact, Step};
use crate::members::{is_wildcard, resolve};
use oxkeeper_config::{Configuration, EnsembleConfig, QuorumSasl};
use oxkeeper_machine::net::TcpStream;
use oxkeeper_peer::dial::secure;
use oxkeeper_peer::tls::PeerTls;
use oxkeeper_sasl::{Acceptor, Error, Initiator, Jaas, Mechanism, Service};
use oxkeeper_scripts::four_letter::DEFAULT_TIMEOUT;
use oxkeeper_server::http::HttpOptions;
use oxkeeper_server::settings::ServerSettings;
use oxkeeper_tls::Context;
use std::collections::BTreeSet;
use std::fmt::Debug;
use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::{self, Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};
use std::thread;
use tracing::field::Field;
use tracing_subscriber::layer::{self, Layer, SubscriberExt};

const WORLD_READABLE: u32 = 0o004;

/// The settings are `None` if the server would refuse to start.
pub(super) fn observe(config: &Configuration, step: Step) -> (Setup, Option<ServerSettings>) {
    let (sender, warnings) = channel();
    let subscriber = tracing_subscriber::registry().with(Warnings(sender));
    let settings = tracing::subscriber::with_default(subscriber, || {
        HttpOptions::from_configuration(config, &config.properties)?;
        ServerSettings::from_configuration(config, 0)
    });

    let mut setup = Setup {
        warnings: warnings.try_iter().collect(),
        ..Setup::default()
    };
    let settings = match settings {
        Ok(settings) => settings,
        Err(error) => {
            setup.error = Some(error.to_string());
            setup.forbidden_file = forbidden_file(config);
            return (setup, None);
        }
    };

    setup.client_tls = settings.client.tls.as_deref().map(stores);
    setup.peer_tls = peer_tls(&settings).map(|tls| stores(&tls.context));
    // A trial's certificate need not name a member.
    if let (Some(ensemble), Some(tls)) = (&config.ensemble, peer_tls(&settings))
        && step != Step::Trial
    {
        setup.name_errors = name_errors(ensemble, tls);
    }

    let jaas_file = config.security.jaas_file.as_ref();
    setup.sasl = jaas_file.map(|path| sasl(config, path).map_err(|error| error.to_string()));
    (setup, Some(settings))
}

pub(super) fn peer_tls(settings: &ServerSettings) -> Option<&PeerTls> {
    settings.ensemble.as_ref()?.peers.tls.as_ref()
}

fn forbidden_file(config: &Configuration) -> Option<PathBuf> {
    let security = &config.security;
    let stores = [&security.client_tls, &security.quorum_tls]
        .into_iter()
        .flat_map(|tls| [&tls.key_store, &tls.trust_store]);
    let jaas = security.jaas_file.as_ref();
    let jaas = jaas.and_then(|path| Jaas::load(path, &config.properties).ok());
    let secrets = jaas.map(|jaas| secret_files(config, &jaas));

    let files = stores.flat_map(|store| [&store.location, &store.password_path]);
    let files = files.chain([&security.jaas_file]).flatten().cloned();
    files.chain(secrets.unwrap_or_default()).find(|path| {
        File::open(path).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
    })
}

fn stores(context: &Context) -> Stores {
    let problems = context.crl_problems().into_iter();
    Stores {
        prefix: context.options.prefix.into(),
        crl_problems: problems.map(|problem| problem.to_string()).collect(),
        certificate: context.own_certificate(),
        has_trust_store: context.options.trust_store.is_some(),
    }
}

fn name_errors(ensemble: &EnsembleConfig, tls: &PeerTls) -> Vec<Fact<Option<String>>> {
    // With a wildcard address, only the peers know the name that they dial.
    let own = ensemble.members.member(ensemble.my_id);
    let addresses = own
        .filter(|own| !is_wildcard(own))
        .map(|own| &own.addresses);
    let tls = PeerTls {
        dials: true,
        ..tls.clone()
    };

    let errors = addresses.into_iter().flatten().map(|address| {
        // The name may resolve only once this server runs.
        let mut resolved = resolve(&address.host, address.election_port).unwrap_or_default();
        if resolved.is_empty() {
            resolved.push((Ipv4Addr::UNSPECIFIED, address.election_port).into());
        }

        let mut outcome = Err(ErrorKind::NotFound.into());
        for at in resolved {
            outcome = outcome.or_else(|_| connect_to_self(&tls, &address.host, at));
        }
        match outcome {
            Ok(()) => Fact::Observed(None),
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                Fact::Observed(Some(error.to_string()))
            }
            Err(error) => Fact::Unknown(error.to_string()),
        }
    });
    errors.collect()
}

/// Verifies this server's certificate as a peer would that dials `host` and finds `address`.
fn connect_to_self(tls: &PeerTls, host: &str, address: SocketAddr) -> io::Result<()> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let dialled = net::TcpStream::connect(listener.local_addr()?)?;
    let accepted = TcpStream::from(listener.accept()?.0);
    let accepted = accepted.secured(&tls.context, false, vec![host.to_owned()]);

    thread::scope(|scope| {
        scope.spawn(|| accepted.finish_handshake(DEFAULT_TIMEOUT));
        secure(Some(tls), dialled.into(), host, address)?.finish_handshake(DEFAULT_TIMEOUT)
    })
}

fn sasl(config: &Configuration, path: &Path) -> Result<Sasl, Error> {
    let jaas = Jaas::load(path, &config.properties)?;
    let clients = match jaas.require(&config.security.sasl_server_section) {
        Err(error) => Err(error.to_string()),
        Ok(section) => {
            // An outdated keytab loads, but then rejects every client.
            let principal = section.option("principal").filter(|name| *name != "*");
            let initiator = principal.zip(section.keytab());
            Ok(ClientLogin {
                mechanism: Acceptor::from_section(section, Service::Client)?.mechanism(),
                ticket: initiator.map(|(name, keytab)| ticket(Initiator::keytab(name, &keytab))),
            })
        }
    };

    let sections = section_names(config).filter_map(|name| jaas.section(name));
    let classes = sections.flat_map(|section| section.classes());
    let is_exposed = |file: &PathBuf| {
        let metadata = file.metadata();
        metadata.is_ok_and(|metadata| metadata.permissions().mode() & WORLD_READABLE != 0)
    };
    let bytes = std::fs::read(jaas.source()).unwrap_or_default();

    Ok(Sasl {
        file: jaas.source().to_owned(),
        has_byte_order_mark: bytes.starts_with("\u{feff}".as_bytes()),
        clients,
        peers: quorum_sasl(config)
            .map(|quorum| peer_login(quorum, &jaas))
            .transpose()?,
        has_shell_section: jaas.section("Client").is_some(),
        classes: classes.map(|class| class.to_string()).collect(),
        exposed: secret_files(config, &jaas)
            .into_iter()
            .filter(is_exposed)
            .collect(),
    })
}

fn quorum_sasl(config: &Configuration) -> Option<&QuorumSasl> {
    Some(&config.ensemble.as_ref()?.sasl).filter(|sasl| sasl.enabled)
}

fn section_names(config: &Configuration) -> impl Iterator<Item = &String> {
    let quorum = quorum_sasl(config).into_iter();
    quorum
        .flat_map(|quorum| [&quorum.server_section, &quorum.learner_section])
        .chain([&config.security.sasl_server_section])
}

fn secret_files(config: &Configuration, jaas: &Jaas) -> BTreeSet<PathBuf> {
    let sections = section_names(config).filter_map(|name| jaas.section(name));
    let files = sections.filter_map(|section| match section.mechanism() {
        Mechanism::DigestMd5 => Some(jaas.source().into()),
        _ => section.keytab(),
    });
    files.collect()
}

fn peer_login(quorum: &QuorumSasl, jaas: &Jaas) -> Result<PeerLogin, Error> {
    let acceptor = Acceptor::from_section(jaas.require(&quorum.server_section)?, Service::Quorum)?;
    let learner = jaas.require(&quorum.learner_section)?;
    let option = |key| learner.option(key).unwrap_or_default();
    let has_keytab = learner.mechanism() == Mechanism::Gssapi;

    Ok(PeerLogin {
        mechanism: acceptor.mechanism(),
        ticket: has_keytab.then(|| ticket(Initiator::from_section(learner, Service::Quorum))),
        knows_own_password: acceptor.verify_password(option("username"), option("password")),
    })
}

fn ticket(initiator: Result<Initiator, Error>) -> Ticket {
    let name = initiator.and_then(|initiator| initiator.login());
    name.map(|name| name.to_string())
        .map_err(|error| error.to_string())
}

/// Collects the warnings that the server would log.
struct Warnings(Sender<String>);

impl<S: tracing::Subscriber> Layer<S> for Warnings {
    fn on_event(&self, event: &tracing::Event<'_>, _: layer::Context<'_, S>) {
        if *event.metadata().level() <= tracing::Level::WARN {
            event.record(&mut |_: &Field, value: &dyn Debug| {
                self.0
                    .send(format!("{value:?}"))
                    .expect("the receiver outlives the subscriber");
            });
        }
    }
}
