//! The values, warnings and exact errors that a configuration file produces.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use oxkeeper_types::ensemble::Role;
use oxkeeper_types::{ServerId, Zxid};
use proptest::prelude::*;

use crate::options::{self, Kind, OptionDef, Status};
use crate::*;

mod any_text;
mod keys;
mod members;
mod mistakes;
mod one_server;
mod oracle;
mod reference_page;
mod values;

/// Other files, by path.
type Files<'a> = &'a [(&'a str, &'a str)];

fn inputs(text: &str) -> Inputs {
    Inputs {
        main: MainSource::File {
            path: "zoo.cfg".to_string(),
            text: text.to_string(),
        },
        ..Inputs::default()
    }
}

fn reading<'a>(files: Files<'a>) -> impl FnMut(&Path) -> io::Result<Option<String>> + 'a {
    move |path| {
        Ok(files
            .iter()
            .find(|(name, _)| Path::new(name) == path)
            .map(|(_, text)| text.to_string()))
    }
}

fn load_with(text: &str, files: Files) -> Result<Configuration, ConfigError> {
    Configuration::load(&inputs(text), &|_| None, &mut reading(files))
}

/// A valid configuration with `text` added, and no other files.
fn load(text: &str) -> Configuration {
    load_with(&base(text), &[]).unwrap()
}

fn base(text: &str) -> String {
    let mut all = text.to_string();
    for (key, line) in [
        ("dataDir", "dataDir=/data"),
        ("clientPort", "clientPort=2181"),
    ] {
        if !text.lines().any(|l| l.trim_start().starts_with(key)) {
            all.push('\n');
            all.push_str(line);
        }
    }
    all
}

fn refused(text: &str) -> String {
    load_with(&base(text), &[]).expect_err(text).to_string()
}

fn warnings(config: &Configuration) -> Vec<String> {
    config.warnings.iter().map(Warning::to_string).collect()
}

fn with_property(text: &str, key: &str, value: &str) -> Configuration {
    let mut inputs = inputs(&base(text));
    inputs.properties.push((key.to_string(), value.to_string()));
    Configuration::load(&inputs, &|_| None, &mut reading(&[])).unwrap()
}

const THREE: &str = "initLimit=10\n\
                     syncLimit=5\n\
                     server.1=a:1:2\n\
                     server.2=b:1:2\n\
                     server.3=c:1:2:observer\n\
                     server.4=d:1:2\n";

const MYID: Files = &[("/data/myid", "1\n")];

fn ensemble(text: &str) -> Configuration {
    load_with(&base(&format!("{THREE}{text}")), MYID).unwrap()
}

fn ensemble_refused(text: &str, files: Files) -> String {
    load_with(&base(text), files).expect_err(text).to_string()
}
