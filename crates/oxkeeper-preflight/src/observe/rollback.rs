//! Reads the configuration's files and stores again, for the ways in which Java differs.

use super::setup::peer_tls;
use crate::facts::rollback::{Format, OwnHost, Rollback, Store, TextFile};
use oxkeeper_config::internal::{Sources, look_up};
use oxkeeper_config::jvm::process_variable;
use oxkeeper_config::{Configuration, Inputs, read_text};
use oxkeeper_peer::internal::store_file;
use oxkeeper_server::settings::ServerSettings;
use oxkeeper_tls::Context;
use oxkeeper_tls::internal::{key_store_obstacle, repeated_subject, store_kind, store_obstacle};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};

pub(super) fn observe(
    config: &Configuration,
    inputs: &Inputs,
    settings: Option<&ServerSettings>,
) -> Rollback {
    let sources = Sources::new(inputs, &process_variable, &mut read_text);
    let sources = sources.map_err(|error| error.to_string());
    let peers = settings.and_then(peer_tls);

    Rollback {
        files: sources
            .iter()
            .flat_map(|it| text_files(config, it))
            .collect(),
        addresses: sources
            .iter()
            .flat_map(|it| listener_addresses(config, it))
            .collect(),
        stores: settings.map(|it| stores(config, it)).unwrap_or_default(),
        own_hosts: peers
            .map(|tls| own_hosts(config, &tls.context))
            .unwrap_or_default(),
        sources,
    }
}

fn text_files(config: &Configuration, sources: &Sources) -> Vec<TextFile> {
    let mut files = BTreeMap::from([(PathBuf::from(&sources.main_name), Format::ZooCfg)]);
    if config.my_id.is_some() {
        files.insert(config.storage.data_dir.join("myid"), Format::MyId);
    }
    let dynamic = sources.entry("dynamicConfigFile");
    if let Some(found) = dynamic.filter(|found| !found.value.is_empty()) {
        files.insert(found.value.into(), Format::Membership);
    }

    // An option's source is the name of a variable or of a file.
    let origins = sources.jvm_options.iter().map(|it| Path::new(&it.source));
    for file in origins.filter(|origin| origin.is_file()) {
        files.entry(file.to_owned()).or_insert(Format::JvmOptions);
    }

    let read = |(path, format): (PathBuf, Format)| {
        // A pipe cannot be read a second time.
        let bytes = match path.metadata() {
            Ok(metadata) if !metadata.is_file() => Err("it is not a regular file".into()),
            _ => std::fs::read(&path).map_err(|error| error.to_string()),
        };
        TextFile {
            path,
            format,
            bytes,
        }
    };
    files.into_iter().map(read).collect()
}

fn listener_addresses(
    config: &Configuration,
    sources: &Sources,
) -> BTreeMap<String, BTreeSet<IpAddr>> {
    let listeners = [
        config.client.client_address.as_ref(),
        config.client.secure_client_address.as_ref(),
        Some(&config.admin.address),
        config.metrics.prometheus_address.as_ref(),
    ];
    let hosts = listeners
        .into_iter()
        .flatten()
        .map(|it| it.host().to_owned());
    let stated = sources.entry("clientPortAddress").map(|found| found.value);

    let resolve = |host: String| {
        let host = host.trim_matches(['[', ']']).to_owned();
        let addresses = addresses_of(&host).collect();
        (host, addresses)
    };
    hosts.chain(stated).map(resolve).collect()
}

fn addresses_of(host: &str) -> impl Iterator<Item = IpAddr> + use<> {
    let addresses = look_up(host, 0).unwrap_or_default();
    addresses.into_iter().map(|address| address.ip())
}

fn stores(config: &Configuration, settings: &ServerSettings) -> Vec<Store> {
    let admin = &config.admin;
    let has_clients = settings.client.tls.is_some();
    let has_peers = peer_tls(settings).is_some();
    let has_quorum = has_peers || (admin.enabled && (admin.force_https || admin.port_unification));
    let (client, quorum) = (&config.security.client_tls, &config.security.quorum_tls);

    #[rustfmt::skip]
    let all = [
        ("ssl.keyStore", &client.key_store, has_clients),
        ("ssl.trustStore", &client.trust_store, has_clients),
        ("ssl.server.trustStore", &config.accepted_clients_trust_store, has_clients),
        ("ssl.quorum.keyStore", &quorum.key_store, has_quorum),
        ("ssl.quorum.trustStore", &quorum.trust_store, has_quorum),
        ("ssl.quorum.client.keyStore", &config.dialling_key_store, has_peers),
        ("ssl.quorum.server.trustStore", &config.accepted_peers_trust_store, has_peers),
    ];

    let in_use = all.into_iter().filter(|(.., is_in_use)| *is_in_use);
    let read = in_use.filter_map(|(key, store, _)| {
        let file = store_file(store)?;
        let (obstacle, repeated_subject) = if key.ends_with("keyStore") {
            (key_store_obstacle(&file), None)
        } else {
            (store_obstacle(&file), repeated_subject(&file))
        };

        Some(Store {
            key,
            kind: store_kind(&file),
            obstacle: match obstacle {
                Ok(obstacle) => obstacle.map(str::to_owned),
                Err(error) => Some(error.to_string()),
            },
            repeated_subject,
        })
    });
    read.collect()
}

fn own_hosts(config: &Configuration, context: &Context) -> Vec<OwnHost> {
    let ensemble = config.ensemble.as_ref().filter(|ensemble| ensemble.tls);
    let own = ensemble.and_then(|ensemble| ensemble.members.member(ensemble.my_id));

    let hosts = own.into_iter().flat_map(|own| &own.addresses).map(|at| {
        let addresses = addresses_of(&at.host).filter(|ip| !ip.is_unspecified());
        let addresses = Vec::from_iter(addresses.map(|ip| ip.to_string()));
        OwnHost {
            name: at.host.clone(),
            is_resolved: !addresses.is_empty(),
            is_certified: addresses
                .iter()
                .any(|ip| context.check_own_name(ip).is_ok()),
        }
    });
    hosts.collect()
}
