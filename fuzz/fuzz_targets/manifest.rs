//! Any bytes as a backup manifest, or as its content under a valid checksum: no panic, and an error
//! names the file.
#![no_main]

use libfuzzer_sys::fuzz_target;
use sha2::{Digest, Sha256};

fuzz_target!(|data: &[u8]| {
    let dir = std::env::temp_dir().join(format!("oxkeeper-fuzz-manifest-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    let content = data.trim_ascii();
    let sha256: String = Sha256::digest(content)
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let header =
        format!(r#"{{"format":"oxkeeper-backup","version":1,"sha256":"{sha256}","archive":"#);
    for bytes in [data, &[header.as_bytes(), content, b"}"].concat()] {
        std::fs::write(dir.join("manifest.json"), bytes).unwrap();
        if let Err(error) = oxkeeper_backup::fuzz_manifest(&dir) {
            assert!(error.contains("manifest.json"), "{error}");
        }
    }
    std::fs::remove_dir_all(dir).unwrap();
});
