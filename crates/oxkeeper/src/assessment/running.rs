//! The settings with which the running server was started.

use super::flags::{Properties, properties_of};
use super::process::Process;
use oxkeeper_config::options::{self, KeySource};
use oxkeeper_config::{properties, read_text};
use oxkeeper_sasl::Jaas;
use std::path::Path;

pub(super) const JAAS_FILE: &str = "java.security.auth.login.config";

pub(super) struct RunningSettings {
    /// Its flags, and the lines of its configuration file that have the same effect.
    pub properties: Properties,
    /// Whether that file could be read.
    pub has_file: bool,
}

impl RunningSettings {
    pub(super) fn of(process: &Process) -> RunningSettings {
        let text = process
            .config_file()
            .and_then(|file| read_text(&file).ok()?);
        let lines = text.and_then(|text| properties::parse(&text).ok());
        // The last argument of a JVM that embeds ZooKeeper may be any file.
        let lines = lines.filter(|lines| lines.iter().any(|line| line.key == "dataDir"));
        let has_file = lines.is_some();

        let mut properties = properties_of(&process.options());
        for line in lines.into_iter().flatten() {
            let name = match options::find(&line.key).map(|row| row.place) {
                Some(KeySource::Generic) => format!("zookeeper.{}", line.key),
                Some(KeySource::Property) if !process.is_java() => line.key,
                _ => continue,
            };
            properties.insert(name, line.value);
        }

        RunningSettings {
            properties,
            has_file,
        }
    }
}

/// Whether clients can log in to the server with SASL, if that can be told.
pub(super) fn offers_logins(process: &Process) -> Option<bool> {
    let RunningSettings {
        properties,
        has_file,
    } = RunningSettings::of(process);
    let Some(file) = properties.get(JAAS_FILE) else {
        // Oxkeeper may have read the key from a line that is gone.
        let knows_file = process.is_java() || (has_file && !process.has_config_changed());
        return (knows_file && process.has_readable_environment()).then_some(false);
    };

    let jaas = Jaas::load(&process.resolve(Path::new(file)), &properties).ok()?;
    let section = properties
        .get("zookeeper.sasl.serverconfig")
        .map_or("Server", |name| name.trim());
    // A missing section proves nothing, because the file may have been edited since the start.
    jaas.section(section).map(|_| true)
}
