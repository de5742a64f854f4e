//! JAAS files: loading them, and what their sections mean.

use crate::jaas_syntax::{self, Module};
use crate::{Error, Mechanism, Properties, Secret, read_file};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const KERBEROS_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";

/// ZooKeeper uses DIGEST-MD5 with any module that only holds passwords, whatever its name suggests.
const PASSWORD_MODULES: [&str; 3] = [
    "org.apache.zookeeper.server.auth.DigestLoginModule",
    "org.apache.kafka.common.security.plain.PlainLoginModule",
    "org.apache.kafka.common.security.scram.ScramLoginModule",
];

/// A parsed JAAS file.
#[derive(Clone, Debug)]
pub struct Jaas {
    source: Arc<str>,
    sections: Arc<BTreeMap<String, Section>>,
}

/// A named section, such as `Server` or `Client`.
#[derive(Clone, Debug)]
pub struct Section {
    source: Arc<str>,
    name: String,
    /// Never empty.
    modules: Vec<Module>,
}

impl Jaas {
    /// Reads the file that `java.security.auth.login.config` names: a path or `file:` URL,
    /// optionally after `=`. It may contain `${property}`.
    pub fn load(path: &Path, properties: &Properties) -> Result<Jaas, Error> {
        let path = match path.to_str() {
            Some(text) => {
                let expanded =
                    jaas_syntax::expand(text.strip_prefix('=').unwrap_or(text), properties, true);
                local_path(&expanded.map_err(|error| {
                    Error::new(error.to_string()).context(format!("the JAAS file {text}"))
                })?)
            }
            None => path.into(),
        };

        let source = path.display().to_string();
        let bytes = read_file(&path, "JAAS file")?;
        if bytes.contains(&0) {
            return Err(Error::new(format!(
                "{source}: the JAAS file is binary or UTF-16; save it as UTF-8"
            )));
        }

        Jaas::parse(&source, &String::from_utf8_lossy(&bytes), properties)
    }

    /// Parses `text`, expanding `${property}` in values. `source` names it in errors. A property
    /// that is not set is an error only when its section is used, since other programs may share
    /// the file.
    pub fn parse(source: &str, text: &str, properties: &Properties) -> Result<Jaas, Error> {
        let mut parsed = jaas_syntax::parse(source, text, properties)?;

        // As in Java, this property overrides the file.
        if let Some(principal) = properties.get("sun.security.krb5.principal") {
            for module in parsed
                .values_mut()
                .flatten()
                .filter(|module| module.class == KERBEROS_MODULE)
            {
                module
                    .options
                    .insert("principal".into(), Secret(principal.clone()));
            }
        }

        let source: Arc<str> = source.into();
        let sections = parsed
            .into_iter()
            .filter(|(_, modules)| !modules.is_empty())
            .map(|(name, modules)| {
                (
                    name.clone(),
                    Section {
                        source: source.clone(),
                        name,
                        modules,
                    },
                )
            })
            .collect();

        Ok(Jaas {
            source,
            sections: Arc::new(sections),
        })
    }

    /// The file's path after expansion, or the name given to [`Jaas::parse`].
    pub fn source(&self) -> &str {
        &self.source
    }

    /// Names are case-sensitive, and an empty section counts as missing, as in Java.
    pub fn section(&self, name: &str) -> Option<&Section> {
        self.sections.get(name)
    }

    /// Like [`Jaas::section`], with an error that lists the file's sections.
    pub fn require(&self, name: &str) -> Result<&Section, Error> {
        self.section(name).ok_or_else(|| {
            let names: Vec<&str> = self.sections.keys().map(String::as_str).collect();
            let found = if names.is_empty() {
                "none".into()
            } else {
                names.join(", ")
            };
            Error::new(format!(
                "the JAAS file {} has no section {name} (it has: {found})",
                self.source
            ))
        })
    }
}

impl Section {
    /// GSSAPI if the section has a Kerberos module.
    pub fn mechanism(&self) -> Mechanism {
        let has_kerberos = self
            .modules
            .iter()
            .any(|module| module.class == KERBEROS_MODULE);
        if has_kerberos {
            Mechanism::Gssapi
        } else {
            Mechanism::DigestMd5
        }
    }

    /// The class names of the login modules.
    pub fn classes(&self) -> impl Iterator<Item = &str> {
        self.modules.iter().map(|module| module.class.as_str())
    }

    /// The value in the first module that has this option. It may be a password.
    pub fn option(&self, key: &str) -> Option<&str> {
        self.modules
            .iter()
            .find_map(|module| Some(module.options.get(key)?.0.as_str()))
    }

    pub(crate) fn required_option(&self, key: &str) -> Result<&str, Error> {
        self.option(key)
            .ok_or_else(|| Error::new(format!("add the option {key}=\"...\"")))
    }

    pub(crate) fn flag(&self, key: &str) -> bool {
        self.option(key)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    /// The `keyTab` option without a `file:` prefix.
    pub fn keytab(&self) -> Option<PathBuf> {
        self.option("keyTab").map(local_path)
    }

    /// The names and passwords of all `user_NAME` options.
    pub(crate) fn users(&self) -> impl Iterator<Item = (&str, &str)> {
        let options = self.modules.iter().flat_map(|module| &module.options);
        options
            .filter_map(|(key, password)| Some((key.strip_prefix("user_")?, password.0.as_str())))
    }

    /// Checks that the modules are supported, runs `build`, and adds the section's location to any
    /// error.
    pub(crate) fn interpret<T>(
        &self,
        build: impl FnOnce() -> Result<T, Error>,
    ) -> Result<T, Error> {
        if let Some(error) = self
            .modules
            .iter()
            .find_map(|module| module.unexpanded.clone())
        {
            return Err(error);
        }

        let location = |module: &Module| {
            format!(
                "{} line {}, section {}",
                self.source, module.line, self.name
            )
        };
        let known = |module: &Module| {
            module.class == KERBEROS_MODULE || PASSWORD_MODULES.contains(&&*module.class)
        };
        let none_known = !self.modules.iter().any(known);
        if let Some(module) = self
            .modules
            .iter()
            .find(|module| !known(module) && (module.required || none_known))
        {
            let class = &module.class;
            let digest = PASSWORD_MODULES[0];
            let text = format!(
                "the login module {class} is not supported; use {digest} or {KERBEROS_MODULE}"
            );
            return Err(Error::new(text).context(location(module)));
        }

        build().map_err(|error| error.context(location(&self.modules[0])))
    }
}

/// Turns `file:/path`, `file:///path` and Kerberos's `FILE:/path` into a path.
fn local_path(text: &str) -> PathBuf {
    match text.strip_prefix("file:") {
        Some(url) => {
            let path = url
                .strip_prefix("//localhost")
                .or(url.strip_prefix("//"))
                .unwrap_or(url);
            percent_encoding::percent_decode_str(path)
                .decode_utf8_lossy()
                .into_owned()
                .into()
        }
        None => text.strip_prefix("FILE:").unwrap_or(text).into(),
    }
}

/// A system property, including those that a JVM defines by itself and that JAAS files use in
/// paths.
pub(crate) fn property(properties: &Properties, name: &str) -> Option<String> {
    properties.get(name).cloned().or_else(|| match name {
        "/" | "file.separator" => Some("/".into()),
        "java.home" => std::env::var("JAVA_HOME").ok(),
        "java.io.tmpdir" => Some("/tmp".into()),
        "user.home" => Some(std::env::home_dir()?.to_str()?.into()),
        "user.dir" => Some(std::env::current_dir().ok()?.to_str()?.into()),
        "user.name" => std::env::var("USER")
            .or_else(|_| std::env::var("LOGNAME"))
            .ok(),
        _ => None,
    })
}
