//! Compares our verdicts on generated chains with those of Java and OpenSSL. `CHAINS` sets their
//! number.

mod chain;

use base64::prelude::{BASE64_STANDARD, Engine};
use chain::{Chain, EDIT_BYTES};
use rustls::pki_types::CertificateDer;
use sha2::{Digest, Sha256};
use std::fs;
use std::path::Path;
use std::process::Command;

const PURPOSES: [&str; 2] = ["sslclient", "sslserver"];

/// The reasons for which we may reject a well-formed chain that Java accepts. Java ignores the
/// constraints of a root, and a duplicate of an extension that it skips.
const STRICTER: [&str; 2] = ["name constraints", "duplicate extension"];

/// One to five edits.
fn script(seed: usize) -> Vec<u8> {
    Sha256::digest(seed.to_string())[..1 + EDIT_BYTES * (1 + seed % 5)].to_vec()
}

fn save(dir: &Path, kind: &str, seed: usize, certificates: &[CertificateDer]) {
    let mut text = String::new();
    for certificate in certificates {
        text += "-----BEGIN CERTIFICATE-----\n";
        for line in certificate.chunks(48) {
            text += &(BASE64_STANDARD.encode(line) + "\n");
        }
        text += "-----END CERTIFICATE-----\n";
    }

    fs::create_dir_all(dir.join(kind)).unwrap();
    fs::write(dir.join(format!("{kind}/{seed:07}")), text).unwrap();
}

/// Whether Java accepts each chain, as a client's and as a server's.
fn java_verdicts(dir: &Path) -> Vec<[bool; 2]> {
    let output = Command::new("java")
        .arg("-XX:+UseSerialGC")
        .arg(concat!(
            env!("CARGO_MANIFEST_DIR"),
            "/tests/pki/Verdicts.java"
        ))
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );

    let verdicts = |line: &str| [1, 2].map(|n| line.split(' ').nth(n) == Some("accepted"));
    String::from_utf8_lossy(&output.stdout)
        .lines()
        .map(verdicts)
        .collect()
}

fn openssl_accepts(dir: &Path, seed: usize, purpose: &str) -> bool {
    let chain = format!("chains/{seed:07}");
    let output = Command::new("openssl")
        .args([
            "verify",
            "-purpose",
            purpose,
            "-trusted",
            &format!("roots/{seed:07}"),
        ])
        .args(["-policy", "anyPolicy", "-untrusted", &chain, &chain])
        .current_dir(dir)
        .output();
    output.unwrap().status.success()
}

#[test]
fn an_unedited_chain_is_accepted_only_under_its_root() {
    for intermediates in 0..4 {
        let chain = Chain::new(&[intermediates]);
        assert_eq!(chain.rejections(&chain.root), [None, None]);

        for rejection in chain.rejections(&chain.impostor) {
            assert!(rejection.unwrap().contains("BadSignature"));
        }
    }
}

#[test]
#[ignore = "needs openssl and a JDK"]
fn no_chain_is_accepted_that_java_and_openssl_both_reject() {
    let count = std::env::var("CHAINS").map_or(2000, |count| count.parse().unwrap());
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path();

    let mut ours = Vec::new();
    let mut is_corrupt = Vec::new();
    for seed in 0..count {
        let chain = Chain::new(&script(seed));
        save(dir, "chains", seed, &chain.sent);
        save(dir, "roots", seed, std::slice::from_ref(&chain.root));
        is_corrupt.push(chain.has_flipped_bits);
        ours.push(chain.rejections(&chain.root));
    }
    let java = java_verdicts(dir);
    assert_eq!(java.len(), count);

    // A judge that always gave one verdict would make the comparison pass.
    let accepted = [
        (0..50).filter(|seed| ours[*seed][0].is_none()).count(),
        (0..50).filter(|seed| java[*seed][0]).count(),
        (0..50)
            .filter(|seed| openssl_accepts(dir, *seed, PURPOSES[0]))
            .count(),
    ];
    assert!(
        accepted.iter().all(|n| (10..40).contains(n)),
        "{accepted:?} of 50"
    );

    let mut wrong = Vec::new();
    for (seed, role) in (0..count).flat_map(|seed| [(seed, 0), (seed, 1)]) {
        match (&ours[seed][role], java[seed][role]) {
            (None, false) if !openssl_accepts(dir, seed, PURPOSES[role]) => {
                wrong.push(format!("{seed}: only we accept it"));
            }
            (Some(_), true) if is_corrupt[seed] => {}
            (Some(reason), true) if !STRICTER.iter().any(|known| reason.contains(known)) => {
                wrong.push(format!("{seed}: Java accepts it, but {reason}"));
            }
            _ => {}
        }
    }

    wrong.dedup();
    assert!(
        wrong.is_empty(),
        "in {}: {wrong:#?}",
        scratch.keep().display()
    );
}
