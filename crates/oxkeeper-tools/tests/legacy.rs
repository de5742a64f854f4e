//! The released names still compile and reach their replacements.
#![allow(deprecated)]

use oxkeeper_storage::{Dirs, RecoverOptions};
use oxkeeper_tools::java::options::{Known, parse};
use oxkeeper_tools::place::Place;
use std::path::Path;

#[test]
fn released_item_names_work() {
    let files = Place {
        dirs: Dirs::new(Path::new("/data"), None),
        recover: RecoverOptions::default(),
    };
    assert_eq!(files.data_dir(), Path::new("/data"));

    let message = parse(&[Known::value('l', "left", true)], &[]).unwrap_err();
    assert_eq!(message, "Missing required option: l");
}
