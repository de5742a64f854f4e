//! Set-up that the unit tests of several modules share.

use oxkeeper_config::{Configuration, Inputs, MainSource};
use std::path::Path;

/// Loads a zoo.cfg. `files` are the other files that exist, by the end of their path.
pub(crate) fn configuration(text: &str, files: &[(&str, &str)]) -> Configuration {
    let inputs = Inputs {
        main: MainSource::File {
            path: "zoo.cfg".into(),
            text: text.into(),
        },
        ..Inputs::default()
    };
    let mut read = |path: &Path| {
        let file = files.iter().find(|(name, _)| path.ends_with(name));
        Ok(file.map(|(_, text)| text.to_string()))
    };
    Configuration::load(&inputs, &|_| None, &mut read).expect(text)
}
