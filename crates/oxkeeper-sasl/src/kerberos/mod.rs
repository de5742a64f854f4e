//! The GSSAPI mechanism (RFC 4752) on top of MIT Kerberos, which does all the cryptography.

mod config;
mod gss;
mod keytab;
mod library;

pub(crate) use config::Krb5Config;

use crate::{Error, Principal, Proof, Properties};
use gss::{Context, Credential, Krb5, Name, Store, Usage, c_string};
use keytab::Keytab;
use std::ffi::CString;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Mutex, PoisonError};

/// The bit for "no security layer" in the first byte of the final messages.
const NO_LAYER: u8 = 1;

/// The ASN.1 tag that starts every context token.
const TOKEN_TAG: u8 = 0x60;

/// Loads the Kerberos library. The error says what to install.
pub fn kerberos_available() -> Result<(), Error> {
    library::library().map(drop)
}

/// Exports `java.security.krb5.conf`, if set, as `KRB5_CONFIG`: GSSAPI has no other way to choose
/// that file.
///
/// # Safety
/// As for [`std::env::set_var`]: call it before the process starts other threads.
pub unsafe fn export_krb5_config(properties: &Properties) {
    if let Some(path) = properties
        .get("java.security.krb5.conf")
        .filter(|path| !path.contains('\0'))
    {
        // SAFETY: by the caller's promise.
        unsafe { std::env::set_var("KRB5_CONFIG", path) };
    }
}

/// `path` is `java.security.krb5.conf`. The library may also find a realm in DNS.
pub(crate) fn default_realm(path: Option<&str>) -> Result<String, Error> {
    let realm = Krb5Config::load(path)?.get("default_realm").map(Into::into);
    let realm = realm.or_else(|| Krb5::new().ok()?.default_realm());
    realm.ok_or_else(|| {
        Error::new("krb5.conf sets no default_realm; check the file and java.security.krb5.conf")
    })
}

/// Fails unless the library is installed and reads krb5.conf as Java does.
fn checked_config() -> Result<Krb5Config, Error> {
    kerberos_available()?;
    let config = Krb5Config::load(None)?;
    config.check()?;
    Krb5::new().map(|_| config)
}

fn explained(error: Error) -> Error {
    Krb5Config::load(None).unwrap_or_default().explain(error)
}

/// Keeps the replay cache in memory, as Java does, unless the operator configured one. The
/// library's default is in `/var/tmp`, which hardened containers cannot write.
#[cfg(target_os = "linux")]
fn replay_cache() -> Option<CString> {
    static NAME: std::sync::OnceLock<Option<CString>> = std::sync::OnceLock::new();
    let create = || {
        if ["KRB5RCACHENAME", "KRB5RCACHEDIR"]
            .iter()
            .any(|name| std::env::var_os(name).is_some())
        {
            return None;
        }

        // SAFETY: the name is a C string. The descriptor stays open until the process exits.
        let descriptor =
            unsafe { libc::memfd_create(c"krb5-replay-cache".as_ptr(), libc::MFD_CLOEXEC) };
        let path = format!("/proc/self/fd/{descriptor}");
        std::fs::File::options()
            .read(true)
            .write(true)
            .open(&path)
            .ok()?;
        c_string(format!("file2:{path}")).ok()
    };
    NAME.get_or_init(create).clone()
}

#[cfg(not(target_os = "linux"))]
fn replay_cache() -> Option<CString> {
    None
}

/// A server's principal and keytab.
#[derive(Debug)]
pub(crate) struct ServiceKey {
    principal: String,
    store: Store,
    credential: Credential,
}

impl ServiceKey {
    pub(crate) fn open(principal: &str, keytab: Option<&Path>) -> Result<ServiceKey, Error> {
        let keytab = Keytab::open(keytab, &checked_config()?)?;
        let context = format!(
            "cannot use {principal} from the keytab {} (see klist -k)",
            keytab.path.display()
        );

        let principal = keytab.spelling(principal).unwrap_or(principal);
        let mut store = vec![(c"keytab", keytab.name()?)];
        store.extend(replay_cache().map(|name| (c"rcache", name)));
        let credential = Credential::acquire(Some(principal), Usage::Accept, &store)
            .map_err(|error| error.context(context))?;

        Ok(ServiceKey {
            principal: credential.principal()?,
            store,
            credential,
        })
    }

    /// Verifies a client's first token. The reply is empty unless the client asked for mutual
    /// authentication.
    pub(crate) fn accept(&self, token: &[u8]) -> Result<(Accepted, Vec<u8>), Error> {
        if token.first() != Some(&TOKEN_TAG) {
            return Err(Error::new(
                "expected a Kerberos ticket; the client may be configured for DIGEST-MD5",
            ));
        }

        let (context, client, reply) = Context::accept(&self.credential, token)
            .or_else(|error| self.accept_any_key_version(token).ok_or(error))
            .map_err(|error| error.context("the Kerberos ticket was rejected"))?;
        if client.starts_with("WELLKNOWN/ANONYMOUS@") {
            return Err(Error::new("anonymous Kerberos tickets are not accepted"));
        }

        Ok((Accepted { context, client }, reply))
    }

    /// Java tolerates the wrong version numbers that keytabs made with `ktutil` often have. MIT
    /// does so only when it may try every key in the file, so the key's owner is checked
    /// afterwards.
    fn accept_any_key_version(&self, token: &[u8]) -> Option<(Context, String, Vec<u8>)> {
        let any = Credential::acquire(None, Usage::Accept, &self.store).ok()?;
        let accepted = Context::accept(&any, token).ok()?;
        (accepted.0.target().ok()? == self.principal).then_some(accepted)
    }
}

/// The server's context after a valid ticket.
#[derive(Debug)]
pub(crate) struct Accepted {
    context: Context,
    client: String,
}

impl Accepted {
    /// Offers no security layer, with the 64 KiB buffer size that Java announces.
    pub(crate) fn offer(&mut self) -> Result<Vec<u8>, Error> {
        self.context.wrap(&[NO_LAYER, 1, 0, 0])
    }

    pub(crate) fn finish(mut self, token: &[u8]) -> Result<Proof, Error> {
        match self.context.unwrap(token)?.split_first_chunk() {
            Some(([NO_LAYER, _, _, _], name)) => Ok(Proof {
                identity: self.client,
                authorization_id: (!name.is_empty()).then(|| name.to_vec()),
            }),
            _ => Err(Error::new(
                "the client chose a SASL security layer; use qop=auth, and TLS for encryption",
            )),
        }
    }
}

/// A client's source of tickets.
#[derive(Debug)]
pub(crate) struct Tickets {
    principal: Option<String>,
    /// Locked while tickets are fetched, because a renewal empties the cache first.
    store: Mutex<Store>,
    /// The in-memory cache of a keytab login.
    own_cache: Option<CString>,
    /// Why the ticket cache is used although a keytab is configured.
    keytab_error: Option<Error>,
}

impl Tickets {
    pub(crate) fn from_keytab(principal: &str, keytab: Option<&Path>) -> Result<Tickets, Error> {
        static CACHES: AtomicU64 = AtomicU64::new(0);

        let keytab = Keytab::open(keytab, &checked_config()?)?;
        let unusable = |problem: &str| {
            Error::new(format!(
                "the keytab {} has {problem}",
                keytab.path.display()
            ))
        };
        match keytab.spelling(principal) {
            None => return Err(unusable(&format!("no key for {principal} (see klist -k)"))),
            // Adopting its spelling would change the identity in ACLs.
            Some(other) if other != principal => {
                return Err(unusable(&format!(
                    "{other}, not {principal}; spell the principal the same in both"
                )));
            }
            Some(_) => {}
        }

        let cache = c_string(format!("MEMORY:oxkeeper-{}", CACHES.fetch_add(1, Relaxed)))?;
        let store = vec![
            (c"client_keytab", keytab.name()?),
            (c"ccache", cache.clone()),
        ];
        Ok(Tickets {
            principal: Some(principal.into()),
            store: Mutex::new(store),
            own_cache: Some(cache),
            keytab_error: None,
        })
    }

    pub(crate) fn from_cache(
        principal: Option<&str>,
        cache: Option<&str>,
    ) -> Result<Tickets, Error> {
        checked_config()?;

        let store = cache
            .map(c_string)
            .transpose()?
            .map(|name| (c"ccache", name))
            .into_iter()
            .collect();
        Ok(Tickets {
            principal: principal.map(Into::into),
            store: Mutex::new(store),
            own_cache: None,
            keytab_error: None,
        })
    }

    pub(crate) fn in_place_of_keytab(mut self, error: Error) -> Tickets {
        self.keytab_error = Some(error);
        self
    }

    fn with_credential<T>(
        &self,
        work: impl FnOnce(Credential) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let store = self.store.lock().unwrap_or_else(PoisonError::into_inner);
        let credential = Credential::acquire(self.principal.as_deref(), Usage::Initiate, &store);
        work(credential.map_err(|error| self.unusable(error))?)
    }

    fn unusable(&self, error: Error) -> Error {
        explained(error).context(
            match (&self.principal, &self.own_cache, &self.keytab_error) {
                (Some(principal), Some(_), _) => {
                    format!("cannot log in as {principal} with the keytab")
                }
                (.., Some(keytab)) => format!("{keytab}, and there is no usable Kerberos ticket"),
                _ => "no usable Kerberos ticket (run kinit)".into(),
            },
        )
    }

    pub(crate) fn login(&self) -> Result<String, Error> {
        self.with_credential(|credential| {
            credential.principal().map_err(|error| self.unusable(error))
        })
    }

    pub(crate) fn initiate(&self, server: &str) -> Result<(Initiated, Vec<u8>), Error> {
        let server = match Principal::parse(server) {
            Some(Principal {
                service,
                host: Some(host),
                realm: None,
            }) => {
                let host = host.to_ascii_lowercase();
                let realm = Krb5::new()?
                    .host_realm(&c_string(host.as_str())?)
                    .map_or_else(|| default_realm(None), Ok)?;
                format!("{service}/{host}@{realm}")
            }
            _ => server.into(),
        };

        self.with_credential(|credential| {
            let mut context = Context::new();
            let target = Name::import(&server)?;
            let token = context
                .initiate(&credential, &target, &[])
                .map_err(|error| {
                    explained(error).context(format!("cannot get a Kerberos ticket for {server}"))
                })?;

            Ok((
                Initiated {
                    context,
                    credential,
                    target,
                },
                token,
            ))
        })
    }
}

impl Drop for Tickets {
    fn drop(&mut self) {
        if let Some(cache) = &self.own_cache
            && let Ok(krb5) = Krb5::new()
        {
            krb5.destroy_cache(cache);
        }
    }
}

/// The client's context after it has sent its ticket.
#[derive(Debug)]
pub(crate) struct Initiated {
    context: Context,
    credential: Credential,
    target: Name,
}

impl Initiated {
    pub(crate) fn verify_server(&mut self, reply: &[u8]) -> Result<(), Error> {
        if reply.first() != Some(&TOKEN_TAG) {
            return Err(Error::new(
                "expected a Kerberos reply; the server may be configured for DIGEST-MD5",
            ));
        }

        self.context
            .initiate(&self.credential, &self.target, reply)
            .map(drop)
    }

    pub(crate) fn finish(mut self, offer: &[u8]) -> Result<Vec<u8>, Error> {
        match self.context.unwrap(offer)?[..] {
            [layers, _, _, _] if layers & NO_LAYER != 0 => self.context.wrap(&[NO_LAYER, 0, 0, 0]),
            _ => Err(Error::new(
                "the server requires a SASL security layer, which is not supported",
            )),
        }
    }
}
