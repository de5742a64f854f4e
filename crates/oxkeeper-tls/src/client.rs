//! Client TLS settings, under the names of ZooKeeper's properties (`ZKClientConfig`,
//! `ClientX509Util`).
//!
//! Each caller supplies its own property lookup.

use crate::options::{Options, StoreFile, StoreKind};
use crate::{Context, Reload, TlsError};
use std::path::PathBuf;

/// Enables TLS.
pub const SECURE: &str = "zookeeper.client.secure";

/// The prefix of all other properties.
pub const PREFIX: &str = "zookeeper.ssl.";
const CRL: &str = "zookeeper.ssl.crl";
const OCSP: &str = "zookeeper.ssl.ocsp";
const CRL_FILE: &str = "zookeeper.ssl.crl.location";

/// Finds the value of a property.
pub type Find<'a> = dyn Fn(&str) -> Option<String> + 'a;

/// PEM files named by the user. Any of them enables TLS.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PemFiles {
    /// The trusted CAs.
    pub issuers: Option<PathBuf>,
    /// The client certificate. The key may be in the same file.
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
}

/// Loads what [`wanted`] finds. Unlike [`Options`], the result can honour `zookeeper.ssl.ocsp`,
/// `.crl` and `.crl.location`.
pub fn context(find: &Find, files: &PemFiles, reload: Reload) -> Result<Option<Context>, TlsError> {
    let Some(options) = wanted(&without_crls(find), files)? else {
        return Ok(None);
    };

    let context = Context::for_client(options, reload)?;
    let file = crl_file(find);
    if is_true(find, OCSP, false)? {
        context.with_ocsp(file.as_deref()).map(Some)
    } else if is_true(find, CRL, false)? || file.is_some() {
        context.with_crls(file.as_deref()).map(Some)
    } else {
        Ok(Some(context))
    }
}

/// Hides the revocation settings, which [`options`] refuses.
pub fn without_crls<'a>(find: &'a Find<'a>) -> impl Fn(&str) -> Option<String> + 'a {
    move |key| find(key).filter(|_| ![CRL, CRL_FILE, OCSP].contains(&key))
}

fn crl_file(find: &Find) -> Option<PathBuf> {
    find(CRL_FILE)
        .filter(|path| !path.is_empty())
        .map(PathBuf::from)
}

/// The options from properties and files; the files take precedence. `None` means no TLS.
pub fn wanted(find: &Find, files: &PemFiles) -> Result<Option<Options>, TlsError> {
    if !is_true(find, SECURE, false)? && *files == PemFiles::default() {
        return Ok(None);
    }

    let mut options = options(find)?;
    if let Some(file) = &files.issuers {
        options.trust_store = Some(StoreFile::pem(file));
    }
    match (&files.certificate, &files.key) {
        (Some(file), key) => {
            options.key_store = Some(StoreFile {
                key_path: key.clone(),
                ..StoreFile::pem(file)
            })
        }
        (None, Some(key)) => {
            let text = format!(
                "the key {} was given without a certificate; specify both",
                key.display()
            );
            return Err(TlsError::Settings(text));
        }
        (None, None) => {}
    }

    Ok(Some(options))
}

/// The options from the properties `zookeeper.ssl.*`. Without a trust store, the system's CAs are
/// trusted, as in Java.
pub fn options(find: &Find) -> Result<Options, TlsError> {
    check(find)?;

    let defaults = Options::new(PREFIX);
    let list = |name: &str| {
        find(&format!("{PREFIX}{name}")).map(|text| text.split(',').map(str::to_owned).collect())
    };
    let protocols = list("enabledProtocols").or_else(|| list("protocol"));

    Ok(Options {
        key_store: store(find, "client.keyStore")?.or(store(find, "keyStore")?),
        trust_store: store(find, "trustStore")?
            .or_else(|| jvm_trust_store(find))
            .or_else(system_trust_store),
        protocols: protocols.unwrap_or(defaults.protocols),
        cipher_suites: list("ciphersuites").unwrap_or_default(),
        server_names: is_true(find, &format!("{PREFIX}hostnameVerification"), true)?,
        ..Options::new(PREFIX)
    })
}

fn store(find: &Find, name: &str) -> Result<Option<StoreFile>, TlsError> {
    let value =
        |end: &str| find(&format!("{PREFIX}{name}.{end}")).filter(|value| !value.is_empty());
    let Some(path) = value("location") else {
        return Ok(None);
    };

    let kind = value("type").map(|text| {
        let unknown = || {
            TlsError::Settings(format!(
                "{PREFIX}{name}.type={text}: expected JKS, PEM, PKCS12 or BCFKS"
            ))
        };
        StoreKind::parse(&text).ok_or_else(unknown)
    });

    Ok(Some(StoreFile {
        password: value("password").unwrap_or_default().into(),
        password_path: value("passwordPath").map(Into::into),
        kind: kind.transpose()?,
        ..StoreFile::new(path)
    }))
}

/// The JVM-wide trust store, `javax.net.ssl.trustStore`, which Java uses when ZooKeeper's own
/// setting is absent.
pub fn jvm_trust_store(find: &Find) -> Option<StoreFile> {
    let path = find("javax.net.ssl.trustStore").filter(|path| !path.is_empty())?;
    let kind = find("javax.net.ssl.trustStoreType").and_then(|kind| StoreKind::parse(&kind));
    Some(StoreFile {
        password: find("javax.net.ssl.trustStorePassword")
            .unwrap_or_default()
            .into(),
        kind: kind.or(Some(StoreKind::Pkcs12)),
        ..StoreFile::new(path)
    })
}

fn system_trust_store() -> Option<StoreFile> {
    openssl_probe::probe().cert_file.map(StoreFile::pem)
}

/// Rejects unsupported settings, because ignoring them would trust more peers than the user
/// intends.
fn check(find: &Find) -> Result<(), TlsError> {
    let unchecked =
        |setting| format!("{setting}: this program does not check revocation; remove this setting");
    if is_true(find, CRL, false)? {
        return Err(TlsError::Settings(unchecked(format!("{CRL}=true"))));
    }
    if crl_file(find).is_some() {
        return Err(TlsError::Settings(unchecked(CRL_FILE.into())));
    }
    if is_true(find, OCSP, false)? {
        return Err(TlsError::Settings(unchecked(format!("{OCSP}=true"))));
    }

    let key = format!("{PREFIX}context.supplier.class");
    match find(&key) {
        Some(class) => Err(TlsError::Settings(format!(
            "{key}={class}: Java classes cannot be loaded; instead set \
             {PREFIX}trustStore.location and {PREFIX}keyStore.location"
        ))),
        None => Ok(()),
    }
}

/// Java reads anything but `true` as false, so a stray quote or comment would silently turn a
/// protection off.
fn is_true(find: &Find, key: &str, default: bool) -> Result<bool, TlsError> {
    let Some(value) = find(key) else {
        return Ok(default);
    };

    let text = value.trim().to_ascii_lowercase();
    match text
        .split(|c: char| !c.is_alphanumeric())
        .find(|word| !word.is_empty())
    {
        _ if text == "true" => Ok(true),
        None | Some("false" | "no" | "off" | "0") => Ok(false),
        _ => Err(TlsError::Settings(format!(
            "{key} must be true or false, got {value:?}; remove any quotes and put comments on \
             their own line"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::Path;

    fn of(pairs: &[(&str, &str)]) -> Result<Options, String> {
        let find = |key: &str| {
            pairs
                .iter()
                .find(|(known, _)| *known == key)
                .map(|(_, value)| (*value).to_owned())
        };
        options(&find).map_err(|error| error.to_string())
    }

    #[test]
    fn zookeeper_client_properties_apply() {
        let options = of(&[
            ("zookeeper.ssl.keyStore.location", "/a/key.store"),
            ("zookeeper.ssl.keyStore.password", "secret"),
            ("zookeeper.ssl.keyStore.type", "jks"),
            ("zookeeper.ssl.trustStore.location", "/a/trust.p12"),
            ("zookeeper.ssl.trustStore.passwordPath", "/a/password"),
            ("zookeeper.ssl.enabledProtocols", "TLSv1.2,TLSv1.1"),
            ("zookeeper.ssl.protocol", "TLSv1.3"),
            ("zookeeper.ssl.ciphersuites", "A,B"),
            ("zookeeper.ssl.hostnameVerification", "false"),
        ])
        .unwrap();

        let key = options.key_store.unwrap();
        let trust = options.trust_store.unwrap();
        assert_eq!(
            (key.password.reveal(), key.kind),
            ("secret", Some(StoreKind::Jks))
        );
        assert_eq!(trust.path, Path::new("/a/trust.p12"));
        assert_eq!(
            trust.password_path.as_deref(),
            Some(Path::new("/a/password"))
        );
        assert_eq!(options.protocols, ["TLSv1.2", "TLSv1.1"]);
        assert_eq!(
            (options.cipher_suites.len(), options.server_names),
            (2, false)
        );
    }

    #[test]
    fn the_jvm_trust_store_is_the_fallback() {
        let jvm = [
            ("javax.net.ssl.trustStore", "/a/cacerts"),
            ("javax.net.ssl.trustStorePassword", "changeit"),
        ];
        let expected = StoreFile {
            password: "changeit".into(),
            kind: Some(StoreKind::Pkcs12),
            ..StoreFile::new("/a/cacerts")
        };
        assert_eq!(of(&jvm).unwrap().trust_store, Some(expected));
        let both = of(&[jvm[0], ("zookeeper.ssl.trustStore.location", "/a/ca.pem")]).unwrap();
        assert_eq!(both.trust_store, Some(StoreFile::new("/a/ca.pem")));
    }

    #[test]
    fn a_malformed_boolean_never_turns_a_protection_off() {
        for value in ["true # TLS", "\"true\"", "yes"] {
            let error = wanted(
                &|key| (key == SECURE).then(|| value.into()),
                &PemFiles::default(),
            )
            .unwrap_err();
            assert!(
                error.to_string().contains("must be true or false"),
                "{error}"
            );
            assert!(of(&[("zookeeper.ssl.hostnameVerification", value)]).is_err());
        }
    }

    #[test]
    fn defaults_verify_names_and_offer_both_versions() {
        let options = of(&[]).unwrap();
        assert!(options.server_names && options.key_store.is_none());
        assert_eq!(options.protocols, ["TLSv1.3", "TLSv1.2"]);
        assert_eq!(
            of(&[("zookeeper.ssl.protocol", "TLSv1.2")])
                .unwrap()
                .protocols,
            ["TLSv1.2"]
        );
    }

    #[test]
    fn tls_is_opt_in_and_files_override_properties() {
        let find = |key: &str| {
            (key == "zookeeper.ssl.trustStore.location").then(|| "trust.p12".to_owned())
        };
        let files =
            |issuers: Option<&str>, certificate: Option<&str>, key: Option<&str>| PemFiles {
                issuers: issuers.map(Into::into),
                certificate: certificate.map(Into::into),
                key: key.map(Into::into),
            };

        assert!(wanted(&find, &PemFiles::default()).unwrap().is_none());
        assert!(
            wanted(
                &|key| find(key).or((key == SECURE).then(|| "true".into())),
                &PemFiles::default()
            )
            .unwrap()
            .is_some()
        );

        let trusted = |files| {
            wanted(&find, &files)
                .unwrap()
                .unwrap()
                .trust_store
                .unwrap()
                .path
        };
        assert_eq!(
            trusted(files(None, Some("own.pem"), None)),
            Path::new("trust.p12")
        );
        assert_eq!(
            trusted(files(Some("ca.crt"), None, None)),
            Path::new("ca.crt")
        );
        assert!(
            wanted(&find, &files(None, None, Some("tls.key")))
                .unwrap_err()
                .to_string()
                .contains("tls.key")
        );
    }

    #[test]
    fn unsupported_security_settings_are_refused() {
        for key in
            ["crl", "ocsp", "context.supplier.class"].map(|name| format!("zookeeper.ssl.{name}"))
        {
            assert!(
                of(&[(&key, "true")])
                    .unwrap_err()
                    .starts_with(&format!("{key}=true: "))
            );
        }

        let wrong = of(&[
            ("zookeeper.ssl.keyStore.location", "a"),
            ("zookeeper.ssl.keyStore.type", "DER"),
        ]);
        assert_eq!(
            wrong.unwrap_err(),
            "zookeeper.ssl.keyStore.type=DER: expected JKS, PEM, PKCS12 or BCFKS"
        );
    }
}
