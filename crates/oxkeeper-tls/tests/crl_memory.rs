//! The memory of a large CRL. It has its own test binary, because it counts every allocation of the
//! process.

use der::asn1::AnyRef;
use der::{Decode, Encode, Tag};
use oxkeeper_tls::{Context, Options, Reload, StoreFile};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SigningKey};
use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

static LIVE: AtomicUsize = AtomicUsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);

struct Counting;

// SAFETY: every call is passed on to the system's allocator.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        PEAK.fetch_max(
            LIVE.fetch_add(layout.size(), Relaxed) + layout.size(),
            Relaxed,
        );
        // SAFETY: the caller's promises are those that `System` needs.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        LIVE.fetch_sub(layout.size(), Relaxed);
        // SAFETY: as above.
        unsafe { System.dealloc(pointer, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

fn encode(tag: Tag, content: &[u8]) -> Vec<u8> {
    AnyRef::new(tag, content).unwrap().to_der().unwrap()
}

/// A version 1 list of 100,000 odd serial numbers in descending order.
fn list(ca: &CertifiedIssuer<'_, KeyPair>) -> Vec<u8> {
    let signed = Vec::<AnyRef>::from_der(ca.der()).unwrap();
    let algorithm = signed[1].to_der().unwrap();
    let issuer = signed[0].decode_as::<Vec<AnyRef>>().unwrap()[3];
    let start = &b"\x17\x0d200101000000Z"[..];
    let end = b"\x18\x0f22000101000000Z";

    let entry = |n: u32| {
        [
            b"\x30\x15\x02\x04",
            &(0x0100_0001 + 2 * n).to_be_bytes(),
            start,
        ]
        .concat()
    };
    let entries = encode(
        Tag::Sequence,
        &(0..100_000).rev().flat_map(entry).collect::<Vec<_>>(),
    );

    let content = encode(
        Tag::Sequence,
        &[&algorithm, &issuer.to_der().unwrap(), start, end, &entries].concat(),
    );
    let signature = encode(
        Tag::BitString,
        &[vec![0], ca.key().sign(&content).unwrap()].concat(),
    );
    encode(Tag::Sequence, &[content, algorithm, signature].concat())
}

#[test]
fn a_large_crl_needs_little_more_than_its_size() {
    let scratch = tempfile::tempdir().unwrap();
    let dir = scratch.path().to_owned();
    let key = || KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let ca = CertifiedIssuer::self_signed(params, key()).unwrap();
    let list = list(&ca);
    std::fs::write(dir.join("crl"), &list).unwrap();
    std::fs::write(dir.join("ca.pem"), ca.pem()).unwrap();

    let mut contexts = Vec::new();
    for (serial, is_revoked) in [(0x0101_2345u64, true), (0x0101_2346, false)] {
        let mut params = CertificateParams::default();
        let key = key();
        params.serial_number = Some(serial.into());
        std::fs::write(
            dir.join("key.pem"),
            key.serialize_pem() + &params.signed_by(&key, &ca).unwrap().pem(),
        )
        .unwrap();
        let [key_store, trust_store] =
            ["key.pem", "ca.pem"].map(|name| Some(StoreFile::new(dir.join(name))));
        let context = Context::for_server(
            Options {
                key_store,
                trust_store,
                ..Options::new("")
            },
            Reload::Never,
        );

        let before = LIVE.load(Relaxed);
        PEAK.store(before, Relaxed);
        let context = context.unwrap().with_crls(Some(&dir.join("crl"))).unwrap();
        let rejection = context.own_certificate().unwrap().rejection;
        let [kept, peak] =
            [&LIVE, &PEAK].map(|bytes| (bytes.load(Relaxed) - before) as f64 / list.len() as f64);
        assert_eq!(
            rejection.map(|reason| reason.contains("is revoked")),
            is_revoked.then_some(true)
        );
        // This allocator copies on every reallocation, which overstates the peak.
        assert!(
            kept < 1.5 && peak < 4.0,
            "kept {kept} and at most {peak} times the list's size"
        );
        contexts.push(context);
    }
}
