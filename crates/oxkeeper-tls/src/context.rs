//! Builds the `rustls` server and client configurations from the options, and optionally reloads
//! them when the files change.
//!
//! Sessions are not resumed, so that each handshake is checked against the current stores.
//! Connections are long-lived anyway.

pub(crate) mod loaded;

use crate::default_provider;
use crate::expiry;
use crate::lifetime::Lifetime;
use crate::name_lookup::NameLookup;
use crate::names::{NameError, dns_names};
use crate::options::{ClientAuth, Options, StoreFile};
use crate::periodic::Periodic;
use crate::revocation::Revocation;
use crate::trust::rules::{self, Role};
use crate::trust::{OfAnybody, OfServer, Trust};
use crate::{TlsError, describe};
use loaded::{Loaded, SeparateStores, Sides, client, keys, suites, versions};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::{ClientConfig, ServerConfig};
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, RwLock};
use std::time::{Duration, Instant};

/// The interval between checks for changed files.
pub(crate) const RELOAD_INTERVAL: Duration = Duration::from_secs(1);

/// Whether files that change are read again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reload {
    Never,
    /// Before the next handshake.
    WhenChanged,
}

/// The server and client configurations.
#[derive(Debug)]
pub struct Context {
    pub options: Options,
    /// Unsupported options that did not prevent loading.
    pub warnings: Vec<String>,
    separate: SeparateStores,
    loaded: RwLock<Loaded>,
    /// `None` if files are not reloaded.
    watch: Option<Mutex<Watch>>,
    pub(crate) one_frame_per_record: bool,
    pub(crate) localhost_clients: bool,
    pub(crate) name_lookup: Option<NameLookup>,
    pub(crate) has_strict_client_names: bool,
    revocation: Option<Arc<Revocation>>,
    expiry_thread: OnceLock<Periodic>,
}

/// The certificate that a server presents, for preflight checks.
#[derive(Debug)]
#[non_exhaustive]
pub struct OwnCertificate {
    pub subject: String,
    /// `None` outside its validity period.
    pub time_left: Option<Duration>,
    /// Why a peer with the same trust store would reject it, host names aside.
    pub rejection: Option<String>,
}

#[derive(Debug)]
struct Watch {
    checked_at: Instant,
    stamps: Vec<Stamp>,
}

/// Identifies a file's version by modification time, size and inode.
pub(crate) type Stamp = Option<(i64, i64, u64, u64)>;

impl Context {
    /// For the accepting side. It needs a key store, and a trust store if client certificates are
    /// required.
    pub fn for_server(options: Options, reload: Reload) -> Result<Context, TlsError> {
        Context::load(options, SeparateStores::default(), reload, Sides::Server)
    }

    /// For the dialling side. It needs a trust store.
    pub fn for_client(options: Options, reload: Reload) -> Result<Context, TlsError> {
        Context::load(options, SeparateStores::default(), reload, Sides::Client)
    }

    pub fn for_both(options: Options, reload: Reload) -> Result<Context, TlsError> {
        Context::load(options, SeparateStores::default(), reload, Sides::Both)
    }

    /// Like [`Context::for_both`], or without `dials` like [`Context::for_server`]. Not API.
    #[doc(hidden)]
    pub fn with_separate_stores(
        options: Options,
        separate: SeparateStores,
        reload: Reload,
        dials: bool,
    ) -> Result<Context, TlsError> {
        let sides = if dials { Sides::Both } else { Sides::Server };
        Context::load(options, separate, reload, sides)
    }

    /// For probing a local server. It presents the key store's certificate, if any, and does not
    /// verify the server, so nothing secret may be sent.
    pub fn for_probe(options: Options) -> Result<Context, TlsError> {
        let mut warnings = Vec::new();
        let provider = Arc::new(CryptoProvider {
            cipher_suites: suites(&options, &mut warnings)?,
            ..default_provider()
        });
        let versions = versions(&options, &mut warnings)?;
        let keys = keys(
            options.key("keyStore"),
            &options.key_store,
            &provider,
            &mut warnings,
        )?;
        let config = client(
            &options,
            &provider,
            &versions,
            keys,
            Arc::new(OfAnybody(provider.clone())),
        )?;

        Ok(Context {
            options,
            warnings,
            ..Context::of_client(Arc::new(config))
        })
    }

    /// For the dialling side, from an existing `rustls` configuration.
    pub fn of_client(config: Arc<ClientConfig>) -> Context {
        let loaded = RwLock::new(Loaded {
            server: None,
            server_without_p384: None,
            client: Some(config),
            keys: None,
            trust: None,
            dialling_keys: None,
            accepting_trust: None,
        });
        Context {
            separate: SeparateStores::default(),
            options: Options::new(""),
            warnings: Vec::new(),
            loaded,
            watch: None,
            revocation: None,
            one_frame_per_record: false,
            localhost_clients: false,
            name_lookup: None,
            has_strict_client_names: false,
            expiry_thread: OnceLock::new(),
        }
    }

    fn load(
        options: Options,
        separate: SeparateStores,
        reload: Reload,
        sides: Sides,
    ) -> Result<Context, TlsError> {
        let watch = (reload == Reload::WhenChanged).then(|| {
            Mutex::new(Watch {
                checked_at: Instant::now(),
                stamps: stamps(&options, &separate),
            })
        });

        let mut warnings = Vec::new();
        let loaded = RwLock::new(Loaded::new(
            &options,
            &separate,
            None,
            sides,
            &mut warnings,
        )?);
        Ok(Context {
            options,
            separate,
            warnings,
            loaded,
            watch,
            revocation: None,
            one_frame_per_record: false,
            localhost_clients: false,
            name_lookup: None,
            has_strict_client_names: false,
            expiry_thread: OnceLock::new(),
        })
    }

    /// Makes each [`Stream`](crate::Stream) start a new TLS record for every length-prefixed frame
    /// that it sends, as ZooKeeper does. Clients such as kazoo poll the socket between frames, and
    /// miss one that their TLS library has already buffered.
    pub fn with_one_frame_per_record(self) -> Context {
        Context {
            one_frame_per_record: true,
            ..self
        }
    }

    /// Lets a certificate for `localhost` pass client hostname verification from a loopback
    /// address, as on ZooKeeper's client port.
    pub fn with_localhost_clients(self) -> Context {
        Context {
            localhost_clients: true,
            ..self
        }
    }

    /// Lets a certificate pass client hostname verification if one of its DNS names resolves to the
    /// client's address. With a `reverse` lookup, a certificate may also match the name that this
    /// gives for a client, or for a server that was dialled by address. Not API.
    #[doc(hidden)]
    pub fn with_name_lookup(
        self,
        is_enabled: bool,
        reverse: Option<fn(IpAddr) -> Option<String>>,
    ) -> Context {
        Context {
            name_lookup: is_enabled.then(|| NameLookup::new(reverse)),
            ..self
        }
    }

    /// Replaces the system's resolver in [`Context::with_name_lookup`]. Not API.
    #[doc(hidden)]
    pub fn with_resolver(mut self, forward: crate::name_lookup::Forward) -> Context {
        if let Some(lookup) = &mut self.name_lookup {
            lookup.forward = forward;
        }
        self
    }

    /// If `is_strict`, client hostname verification accepts only what ZooKeeper does: the client's
    /// address, and its reverse DNS name if [`Context::with_name_lookup`] allows that. Not API.
    #[doc(hidden)]
    pub fn with_strict_client_names(self, is_strict: bool) -> Context {
        Context {
            has_strict_client_names: is_strict,
            ..self
        }
    }

    /// Rejects a peer unless current revocation lists clear its chain. The lists come from `file`
    /// (PEM or DER) and from the certificates' distribution points, and are reloaded in the
    /// background.
    ///
    /// This call downloads the lists that our own chain names. A handshake that needs another one
    /// fails while it is downloading, except on a client with [`Reload::Never`], which is taken for
    /// a short-lived tool and waits.
    pub fn with_crls(self, file: Option<&Path>) -> Result<Context, TlsError> {
        self.with_revocation(file, false)
    }

    /// Like [`Context::with_crls`], but first consults the OCSP responder that a certificate names.
    /// The lists are the fallback.
    ///
    /// The first handshake with a certificate starts its query, and fails or waits as it does for a
    /// list.
    pub fn with_ocsp(self, crl_file: Option<&Path>) -> Result<Context, TlsError> {
        let context = self.with_revocation(crl_file, true)?;
        let loaded = context.current();

        if loaded.server.is_some()
            && let Some(keys) = &loaded.keys
            && let Some(trust) = &loaded.accepting_trust
            && let Some(revocation) = &context.revocation
        {
            // Health checks present the server's own chain. Each validation starts the query for
            // one more of its certificates.
            let chain = &keys.default_for(Role::Server).certified.cert;
            for _ in chain {
                let _verdict = trust.check(&chain[0], &chain[1..], Role::Server, UnixTime::now());
                revocation.wait_for_responders();
            }
        }

        Ok(context)
    }

    fn with_revocation(
        mut self,
        file: Option<&Path>,
        uses_ocsp: bool,
    ) -> Result<Context, TlsError> {
        let Loaded { server, keys, .. } = self.current();
        let key = self.options.key("crl.location");
        let may_block = server.is_none() && self.watch.is_none();
        let revocation = Revocation::new(key.clone(), file, uses_ocsp, may_block)?;

        let chain = keys
            .iter()
            .flat_map(|keys| &keys.default_for(Role::Server).certified.cert);
        let chain: Vec<_> = chain.filter_map(|der| rules::parse(der).ok()).collect();
        let with_source = chain.iter().filter(|own| revocation.prefetch(own)).count();
        let algorithms = default_provider().signature_verification_algorithms;
        chain
            .iter()
            .skip(1)
            .for_each(|ca| revocation.track(ca, &algorithms));

        if with_source == 0 && server.is_some() {
            let responder = if uses_ocsp {
                "an OCSP responder or "
            } else {
                ""
            };
            self.warnings.push(format!(
                "{key} is not set, so certificates without {responder}a CRL distribution point, \
                 like this server's, are rejected"
            ));
        }

        self.revocation = Some(Arc::new(revocation));
        self.reload()?;
        Ok(self)
    }

    /// One message for each presented certificate and each loaded CRL that has expired at `now` or
    /// soon will.
    pub fn expiry_warnings(&self, now: UnixTime) -> Vec<String> {
        let loaded = self.current();
        let key = self.options.key("keyStore");
        let presented = [Role::Server, Role::Client]
            .into_iter()
            .filter_map(|role| loaded.key(role));
        let certificates = presented
            .flat_map(|key| &key.certified.cert)
            .filter_map(|der| rules::parse(der).ok());
        let lifetimes =
            certificates.map(|certificate| Lifetime::of_certificate(&certificate, &key));
        let lifetimes = lifetimes.chain(
            self.revocation
                .iter()
                .flat_map(|revocation| revocation.lifetimes()),
        );

        let mut warnings: Vec<_> = lifetimes
            .filter_map(|lifetime| lifetime.warning(now))
            .collect();
        warnings.sort();
        warnings.dedup();
        warnings
    }

    /// One message for each CA that has lists in `crl.location`, but no current one. Its
    /// certificates may all be refused.
    pub fn crl_problems(&self) -> Vec<String> {
        self.revocation
            .iter()
            .flat_map(|revocation| revocation.file_problems(UnixTime::now()))
            .collect()
    }

    /// Starts a thread that logs [`Context::expiry_warnings`] for as long as the context lives.
    pub fn log_expiry_warnings(self: &Arc<Context>) -> std::io::Result<()> {
        let thread = Periodic::spawn("tls-expiry", Arc::downgrade(self), expiry::logger())?;
        self.expiry_thread.get_or_init(|| thread);
        Ok(())
    }

    /// `None` without a key store.
    pub fn own_certificate(&self) -> Option<OwnCertificate> {
        let loaded = self.current();
        let now = UnixTime::now();

        let rejection = |role| {
            let chain = &loaded.key(role)?.certified.cert;
            let trust = match role {
                Role::Server => loaded.trust.as_ref(),
                Role::Client => loaded.accepting_trust.as_ref(),
            };
            let error = trust?.check(&chain[0], &chain[1..], role, now).err()?;
            Some(describe(&error, self.options.prefix))
        };
        let is_client_too = loaded.client.is_some() && self.options.client_auth != ClientAuth::None;

        let key = loaded.key(Role::Server)?;
        Some(OwnCertificate {
            subject: key.subject.clone(),
            time_left: key
                .validity
                .contains(&now)
                .then(|| Duration::from_secs(key.validity.end().as_secs() - now.as_secs())),
            rejection: rejection(Role::Server)
                .or_else(|| rejection(Role::Client).filter(|_| is_client_too)),
        })
    }

    /// Checks that the certificate with which this side dials names `host`. Succeeds without a key
    /// store. Not API.
    #[doc(hidden)]
    pub fn check_own_name(&self, host: &str) -> Result<(), NameError> {
        match self.current().key(Role::Client) {
            Some(key) => crate::names::verify(&key.certified.cert[0], host),
            None => Ok(()),
        }
    }

    /// Whether `certificate` is the one that this context dials with, or shares a DNS name with it,
    /// as after a renewal.
    pub(crate) fn is_own_identity(&self, certificate: &CertificateDer<'_>) -> bool {
        let Some(keys) = self.current().dialling_keys else {
            return false;
        };
        let own = &keys.default_for(Role::Client).certified.cert[0];
        let names = dns_names(own).unwrap_or_default();

        own[..] == certificate[..]
            || names
                .iter()
                .any(|name| crate::names::verify(certificate, name).is_ok())
    }

    /// When the first certificate of the presented chain expires, in seconds since 1970. `None`
    /// without a key store.
    pub fn certificate_expiry(&self) -> Option<i64> {
        let keys = self.current().keys?;
        let chain = keys.default_for(Role::Server).certified.cert.iter();
        chain
            .filter_map(|der| Some(rules::parse(der).ok()?.validity().not_after.timestamp()))
            .min()
    }

    /// For the next connection that is accepted.
    pub fn server(&self) -> Arc<ServerConfig> {
        self.current().server.expect("it was loaded for a server")
    }

    /// Like [`Context::server`], for a client whose first record is `hello`.
    pub(crate) fn server_for(&self, hello: &[u8]) -> Arc<ServerConfig> {
        let loaded = self.current();
        let config = if crate::key_exchange::prefers_cheaper_group(hello) {
            loaded.server_without_p384
        } else {
            loaded.server
        };
        config.expect("it was loaded for a server")
    }

    /// For the next connection that is dialled. A certificate for the host's `address` is accepted
    /// too. The wildcard address leads to this host and is in no certificate, so there only the
    /// chain is verified.
    pub fn client(&self, address: Option<IpAddr>) -> Arc<ClientConfig> {
        let named = address.is_some_and(|address| !address.is_unspecified());
        self.client_for(address, named)
    }

    /// The address in `host`, if the server's certificate may match its reverse DNS name instead.
    pub(crate) fn reversible_address(&self, host: &str) -> Option<IpAddr> {
        let address = host.parse::<IpAddr>().ok()?.to_canonical();
        let has_reverse = self.name_lookup.as_ref()?.has_reverse();
        (has_reverse && self.options.server_names && !address.is_unspecified()).then_some(address)
    }

    /// With an `address` and without `named`, only the chain is verified.
    pub(crate) fn client_for(&self, address: Option<IpAddr>, named: bool) -> Arc<ClientConfig> {
        let Loaded { client, trust, .. } = self.current();
        let config = client.expect("it was loaded for a client");
        let Some(trust) = trust.filter(|_| address.is_some() && self.options.server_names) else {
            return config;
        };

        let mut config = (*config).clone();
        config
            .dangerous()
            .set_certificate_verifier(Arc::new(OfServer {
                trust,
                named,
                address,
            }));
        Arc::new(config)
    }

    pub(crate) fn accepting_trust(&self) -> Option<Arc<Trust>> {
        self.current().accepting_trust
    }

    fn current(&self) -> Loaded {
        if let Some(watch) = &self.watch
            // Skip the check if another thread is making it.
            && let Ok(mut watch) = watch.try_lock()
            && watch.checked_at.elapsed() >= RELOAD_INTERVAL
        {
            self.reload_if_changed(&mut watch);
        }
        self.loaded
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    fn reload_if_changed(&self, watch: &mut Watch) {
        watch.checked_at = Instant::now();
        let stamps = stamps(&self.options, &self.separate);
        if stamps == watch.stamps {
            return;
        }

        watch.stamps = stamps;
        match self.reload() {
            Ok(()) => tracing::info!(
                "reloaded the {}* key store and trust store",
                self.options.prefix
            ),
            Err(error) => tracing::warn!("{error}; keeping the previous certificates"),
        }
    }

    fn reload(&self) -> Result<(), TlsError> {
        let sides = self
            .loaded
            .read()
            .unwrap_or_else(PoisonError::into_inner)
            .sides();

        let mut warnings = Vec::new();
        let loaded = Loaded::new(
            &self.options,
            &self.separate,
            self.revocation.clone(),
            sides,
            &mut warnings,
        )?;
        warnings
            .iter()
            .filter(|new| !self.warnings.contains(new))
            .for_each(|warning| tracing::warn!("{warning}"));

        *self.loaded.write().unwrap_or_else(PoisonError::into_inner) = loaded;
        Ok(())
    }
}

fn stamps(options: &Options, separate: &SeparateStores) -> Vec<Stamp> {
    let key_stores = || options.key_store.iter().chain(&separate.dialling_keys);
    let trust_stores = || options.trust_store.iter().chain(&separate.accepting_trust);

    let files = key_stores().flat_map(StoreFile::key_files);
    let files = files.chain(trust_stores().flat_map(StoreFile::trust_files));
    let passwords = key_stores()
        .chain(trust_stores())
        .filter_map(|file| file.password_path.clone());
    files.chain(passwords).map(|path| stamp(&path)).collect()
}

pub(crate) fn stamp(path: &Path) -> Stamp {
    let metadata = std::fs::metadata(path).ok()?;
    Some((
        metadata.mtime(),
        metadata.mtime_nsec(),
        metadata.size(),
        metadata.ino(),
    ))
}
