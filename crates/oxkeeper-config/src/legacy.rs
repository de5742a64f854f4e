//! Adapters for released items.
//!
//! A program that loads a bare [`Config`] expects it to carry every setting. The values that only
//! [`Configuration`] has a field for are therefore copied into [`Config::properties`], and passed
//! to [`Configuration::complete`] on demand.
#![allow(deprecated)]

mod types;

pub use types::{Config, ServerConfig};

use crate::config::Configuration;
use crate::file::ReadFile;
use crate::jvm::Variable;
use crate::options::admin::SLOW_REQUEST_MS_DEFAULT;
use crate::reader::Reader;
use crate::report::{At, ConfigError};
use crate::settings::console::Console;
use crate::settings::diagnostics::PathStats;
use crate::sources::{Inputs, MainSource, Sources, entry};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Ends the name of a key that only zoo.cfg may set. No system property can have such a name.
const FILE_ONLY: char = '=';

impl Config {
    #[doc(hidden)]
    #[deprecated(note = "use Configuration::load")]
    pub fn load(inputs: &Inputs, read_file: &mut ReadFile) -> Result<Config, ConfigError> {
        Config::load_with_env(inputs, &|_| None, read_file)
    }

    #[doc(hidden)]
    #[deprecated(note = "use Configuration::load")]
    pub fn load_with_env(
        inputs: &Inputs,
        variable: &Variable,
        read_file: &mut ReadFile,
    ) -> Result<Config, ConfigError> {
        let (config, reader) = Configuration::load_with_reader(inputs, variable, read_file)?;
        let mut config = ServerConfig::from(config).base;

        // A fresh reader records which keys are not basic settings.
        let mut reader = Reader::new(reader.sources);
        Configuration::complete(&mut reader, config.clone().into())?;
        for name in std::mem::take(&mut reader.keys_read) {
            let row = reader.row(name);
            let key = row
                .properties()
                .into_iter()
                .next()
                .unwrap_or_else(|| format!("{name}{FILE_ONLY}"));
            config
                .properties
                .extend(reader.sources.find(row).map(|found| (key, found.value)));
        }
        Ok(config)
    }

    #[doc(hidden)]
    #[deprecated(note = "use Configuration::load with MainSource::Arguments")]
    pub fn from_args(
        port: &str,
        data_dir: &str,
        tick_time: Option<&str>,
        max_cnxns: Option<&str>,
    ) -> Result<Config, ConfigError> {
        let words = [Some(port), Some(data_dir), tick_time, max_cnxns];
        let words = words
            .into_iter()
            .map_while(|word| word.map(str::to_string))
            .collect();
        let inputs = Inputs {
            main: MainSource::Arguments(words),
            ..Inputs::default()
        };
        Config::load(&inputs, &mut |_| Ok(None))
    }

    /// For the adapters of other crates. Fails only if the program has made the loaded values
    /// invalid.
    #[doc(hidden)]
    #[deprecated(note = "use Configuration::load")]
    pub fn upgrade(&self) -> std::io::Result<ServerConfig> {
        let mut sources = Sources::default();
        let at = At {
            source: "Config::properties".into(),
            line: None,
        };
        for (name, value) in &self.properties {
            sources
                .entries
                .extend(name.strip_suffix(FILE_ONLY).map(|key| entry(key, value)));
            sources
                .properties
                .insert(name.clone(), (value.clone(), at.clone()));
        }
        Configuration::complete(&mut Reader::new(sources), self.clone().into())
            .map(ServerConfig::from)
            .map_err(std::io::Error::other)
    }

    /// For adapters that cannot fail and read only this type's fields. The other settings get their
    /// defaults. Not API.
    #[doc(hidden)]
    pub fn with_defaults(&self) -> Configuration {
        Configuration::complete(&mut Reader::new(Sources::default()), self.clone().into())
            .expect("the defaults are valid")
    }

    #[doc(hidden)]
    #[deprecated(note = "use Configuration::canonicalizes_member_hosts")]
    pub fn canonicalizes_member_hosts(&self) -> bool {
        self.upgrade()
            .is_ok_and(|config| config.canonicalizes_member_hosts)
    }

    #[doc(hidden)]
    #[deprecated(note = "use Configuration::requests_fips_mode")]
    pub fn requests_fips_mode(&self) -> bool {
        self.upgrade().is_ok_and(|config| config.requests_fips_mode)
    }

    #[doc(hidden)]
    #[deprecated(note = "use Configuration::client_crl_file or quorum_crl_file")]
    pub fn crl_file(&self, prefix: &str) -> Option<&Path> {
        self.properties
            .get(&format!("zookeeper.{prefix}crl.location"))
            .filter(|path| !path.is_empty())
            .map(Path::new)
    }

    #[doc(hidden)]
    #[deprecated(note = "use Configuration::slow_request_threshold")]
    pub fn slow_request_threshold(&self) -> Duration {
        let default = Duration::from_millis(SLOW_REQUEST_MS_DEFAULT.unsigned_abs());
        self.upgrade()
            .map_or(default, |config| config.slow_request_threshold)
    }

    #[doc(hidden)]
    #[deprecated(note = "use Configuration::oracle_path")]
    pub fn oracle_path(&self) -> Option<PathBuf> {
        self.upgrade().ok()?.oracle_path
    }

    #[doc(hidden)]
    #[deprecated(note = "use Configuration::path_stats")]
    pub fn path_stats(&self) -> Option<PathStats> {
        self.upgrade().ok()?.path_stats
    }

    #[doc(hidden)]
    #[deprecated(note = "use Configuration::tracked_messages")]
    pub fn tracked_messages(&self) -> Option<usize> {
        self.upgrade().ok()?.tracked_messages
    }

    #[doc(hidden)]
    #[deprecated(note = "use Configuration::console")]
    pub fn console(&self) -> Option<Console> {
        self.upgrade().ok()?.console
    }
}

#[doc(hidden)]
#[deprecated(note = "use Configuration::load, which resolves the data directories")]
pub fn resolve_data_dir(configured: &str) -> Result<String, String> {
    crate::data_dir::resolve_data_dir(configured).map_err(|error| error.to_string())
}

#[doc(hidden)]
#[deprecated(note = "only Oxkeeper's own commands need this")]
pub fn read_digest_credentials(path: &Path) -> Result<Vec<String>, String> {
    crate::file::read_digest_credentials(path).map_err(|error| error.to_string())
}
