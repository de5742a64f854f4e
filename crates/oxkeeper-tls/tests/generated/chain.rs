//! Turns any bytes into a signed certificate chain: a valid one with a series of edits. The fuzz
//! target `chains` includes this file, because a fuzzer cannot forge signatures.

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use oxkeeper_tls::rustls::client::danger::ServerCertVerifier;
use oxkeeper_tls::rustls::pki_types::{CertificateDer, UnixTime};
use oxkeeper_tls::rustls::server::danger::ClientCertVerifier;
use oxkeeper_tls::trust::{OfClients, OfServer, Trust};
use oxkeeper_tls::{default_provider, describe};
use std::sync::{Arc, LazyLock};

/// An edit names a certificate, a kind of change, and two arguments.
pub(crate) const EDIT_BYTES: usize = 4;

const ED25519: &[u8] = b"\x30\x05\x06\x03\x2b\x65\x70";
const TRUE: &[u8] = b"\x01\x01\xff";

// Object identifiers, without their tag and length.
const KEY_ID: &[u8] = b"\x55\x1d\x0e";
const KEY_USAGE: &[u8] = b"\x55\x1d\x0f";
const ALT_NAME: &[u8] = b"\x55\x1d\x11";
const BASIC_CONSTRAINTS: &[u8] = b"\x55\x1d\x13";
const NAME_CONSTRAINTS: &[u8] = b"\x55\x1d\x1e";
const POLICIES: &[u8] = b"\x55\x1d\x20";
const POLICY_MAPPINGS: &[u8] = b"\x55\x1d\x21";
const AUTHORITY_KEY_ID: &[u8] = b"\x55\x1d\x23";
const POLICY_CONSTRAINTS: &[u8] = b"\x55\x1d\x24";
const EXTENDED_USAGE: &[u8] = b"\x55\x1d\x25";
const INHIBIT_ANY_POLICY: &[u8] = b"\x55\x1d\x36";
const NETSCAPE_TYPE: &[u8] = b"\x60\x86\x48\x01\x86\xf8\x42\x01\x01";
const UNKNOWN: &[u8] = b"\x2a\x03\x04";

/// Server, client, code signing, and any.
const PURPOSES: [&[u8]; 4] = [
    b"\x2b\x06\x01\x05\x05\x07\x03\x01",
    b"\x2b\x06\x01\x05\x05\x07\x03\x02",
    b"\x2b\x06\x01\x05\x05\x07\x03\x03",
    b"\x55\x1d\x25\x00",
];

/// Two policies, and anyPolicy.
const POLICY_IDS: [&[u8]; 3] = [b"\x2a\x03\x01", b"\x2a\x03\x02", b"\x55\x1d\x20\x00"];

const HOSTS: [&str; 8] = [
    "a.example.com",
    "example.com",
    ".example.com",
    "*.example.com",
    "A.EXAMPLE.COM",
    "badexample.com",
    "a.example.org",
    "user",
];

/// Valid, expired, not yet valid, and reversed.
const DATES: [[&str; 2]; 4] = [
    ["2001", "2999"],
    ["2001", "2002"],
    ["2998", "2999"],
    ["2999", "2001"],
];

/// Edits choose among all but the last.
static KEYS: LazyLock<[Ed25519KeyPair; 6]> = LazyLock::new(|| {
    std::array::from_fn(|n| Ed25519KeyPair::from_seed_unchecked(&[n as u8; 32]).unwrap())
});
const STRANGER: usize = 5;

pub(crate) struct Chain {
    /// What the peer sends, starting with its own certificate.
    pub sent: Vec<CertificateDer<'static>>,
    pub root: CertificateDer<'static>,
    /// The root with a key that has signed nothing.
    pub impostor: CertificateDer<'static>,
    #[allow(dead_code, reason = "the fuzz target treats all chains alike")]
    pub has_flipped_bits: bool,
}

impl Chain {
    /// The first byte chooses the number of intermediate CAs, and the rest are edits.
    pub(crate) fn new(script: &[u8]) -> Chain {
        let (&first, edits) = script.split_first().unwrap_or((&0, &[]));
        let top = 1 + usize::from(first % 4);
        let mut drafts: Vec<_> = (0..=top).map(|depth| Draft::new(depth, top)).collect();
        for &[depth, kind, a, b] in edits.as_chunks::<EDIT_BYTES>().0.iter().take(32) {
            edit(&mut drafts, usize::from(depth) % (top + 1), kind, a, b);
        }

        // The trust store is the operator's file, and not part of the chain.
        drafts[top].flips.clear();
        let sent = drafts
            .iter()
            .flat_map(|draft| vec![draft.sign(); draft.copies]);
        let sent = sent.collect();
        let root = drafts[top].sign();

        drafts[top].key = STRANGER;
        let impostor = drafts[top].sign();
        Chain {
            sent,
            root,
            impostor,
            has_flipped_bits: drafts.iter().any(|draft| !draft.flips.is_empty()),
        }
    }

    /// Why the chain is rejected under `root`, as a client's and as a server's.
    pub(crate) fn rejections(&self, root: &CertificateDer<'static>) -> [Option<String>; 2] {
        let trust = match Trust::from_certificates(vec![root.clone()], default_provider().into()) {
            Ok(trust) => Arc::new(trust),
            Err(error) => return [Some(error.to_string()), Some(error.to_string())],
        };
        let clients = OfClients {
            trust: trust.clone(),
            needed: true,
        };
        let servers = OfServer {
            trust,
            named: false,
            address: None,
        };

        let (leaf, others) = self.sent.split_first().unwrap();
        let host = "localhost".try_into().unwrap();
        let now = UnixTime::now();
        let as_client = clients.verify_client_cert(leaf, others, now);
        let as_server = servers.verify_server_cert(leaf, others, &host, &[], now);
        [as_client.err(), as_server.err()].map(|error| error.map(|error| describe(&error, "ssl.")))
    }
}

/// A certificate that is not signed yet.
struct Draft {
    version: u8,
    serial: u8,
    issuer: Vec<u8>,
    dates: [&'static str; 2],
    subject: Vec<u8>,
    key: usize,
    signer: usize,
    extensions: Vec<Extension>,
    /// Positions from the end of the signed content, and the bits to invert there.
    flips: Vec<(usize, u8)>,
    /// How often the peer sends it.
    copies: usize,
}

struct Extension {
    id: &'static [u8],
    is_critical: bool,
    value: Vec<u8>,
}

impl Draft {
    /// The leaf has depth 0, and the root depth `top`.
    fn new(depth: usize, top: usize) -> Draft {
        let above = top.min(depth + 1);
        let name_at = |depth| name(0x0c, "Acme", &format!("Level {depth}"));
        let is_ca = Extension {
            id: BASIC_CONSTRAINTS,
            is_critical: true,
            value: sequence(&[TRUE]),
        };

        Draft {
            version: 2,
            serial: 1 + depth as u8,
            issuer: name_at(above),
            dates: DATES[0],
            subject: name_at(depth),
            key: depth,
            signer: above,
            extensions: Vec::from_iter((depth > 0).then_some(is_ca)),
            flips: Vec::new(),
            copies: usize::from(depth < top),
        }
    }

    fn sign(&self) -> CertificateDer<'static> {
        let version = optional(self.version != 0, tagged(0xa0, &[2, 1, self.version]));
        let [from, to] = self
            .dates
            .map(|year| tagged(0x18, format!("{year}0101000000Z").as_bytes()));
        let key = bit_string(KEYS[self.key].public_key().as_ref());
        let extensions: Vec<u8> = self.extensions.iter().flat_map(Extension::encode).collect();

        let mut content = sequence(&[
            &version,
            &[2, 1, self.serial],
            ED25519,
            &self.issuer,
            &sequence(&[&from, &to]),
            &self.subject,
            &sequence(&[ED25519, &key]),
            &optional(
                !extensions.is_empty(),
                tagged(0xa3, &sequence(&[&extensions])),
            ),
        ]);
        for (back, bits) in &self.flips {
            let at = content.len() - 1 - back % content.len();
            content[at] ^= bits;
        }

        let signature = bit_string(KEYS[self.signer].sign(&content).as_ref());
        sequence(&[&content, ED25519, &signature]).into()
    }

    fn set(&mut self, extension: Extension) {
        self.extensions.retain(|old| old.id != extension.id);
        self.extensions.push(extension);
    }
}

fn edit(drafts: &mut [Draft], depth: usize, kind: u8, a: u8, b: u8) {
    let draft = &mut drafts[depth];
    match kind % 24 {
        0 => draft.version = a % 4,
        1 => draft.serial = a,
        2 => draft.dates = pick(&DATES, a),
        3 => draft.signer = usize::from(a) % STRANGER,
        4 => draft.copies = usize::from(depth == 0 || draft.copies == 0),
        5 => draft.issuer = some_name(a, b),
        6 | 7 => {
            let old = std::mem::replace(&mut draft.subject, some_name(a, b));
            for issued in drafts.iter_mut().filter(|issued| issued.issuer == old) {
                issued.issuer = some_name(a, b);
            }
        }
        8 => draft.extensions.clear(),
        9 => draft.extensions.push(Extension::new(a, b)),
        10 | 11 => draft
            .flips
            .push((usize::from(a) + 256 * usize::from(b / 8), 1 << (b % 8))),
        // A constraint with a name of its type in the leaf, which two edits would rarely give.
        12..=14 => {
            draft.set(Extension::name_constraints(a));
            drafts[0].set(Extension::alt_name(a % 5 + b % 8 * 5));
        }
        // Likewise, a policy at every level, and extensions that make them matter.
        15 | 16 => {
            draft.set(Extension::new(8, 0));
            let other = usize::from(b / 64) % drafts.len();
            drafts[other].set(Extension {
                is_critical: true,
                ..Extension::new(pick(&[8, 9, 12, 12], b), b / 4)
            });
            for (draft, divisor) in drafts.iter_mut().zip([1, 3, 9, 27]) {
                draft.set(Extension::policy(a / divisor));
            }
        }
        17 => {
            draft.set(Extension::new(11, a));
            drafts[drafts.len() - 1].set(Extension::new(10, b));
        }
        18 => draft.copies = 2,
        _ => draft.set(Extension::new(a, b)),
    }
}

impl Extension {
    fn new(kind: u8, choice: u8) -> Extension {
        let small = choice % 3;
        let (id, value) = match kind % 14 {
            0 => return Extension::alt_name(choice),
            1 => return Extension::name_constraints(choice),
            2 | 3 => {
                let is_ca = optional(choice & 12 != 0, TRUE.to_vec());
                let length = optional(choice & 48 != 0, vec![2, 1, small]);
                (BASIC_CONSTRAINTS, sequence(&[&is_ca, &length]))
            }
            4 => (KEY_USAGE, bit_string(&[choice])),
            5 => (NETSCAPE_TYPE, bit_string(&[choice])),
            6 => {
                let chosen = (0..4).filter(|n| choice >> n & 1 == 1);
                let purposes: Vec<u8> = chosen.flat_map(|n| tagged(6, PURPOSES[n])).collect();
                (EXTENDED_USAGE, sequence(&[&purposes]))
            }
            7 => return Extension::policy(choice),
            8 => (
                POLICY_CONSTRAINTS,
                sequence(&[&[0x80 + choice % 2, 1, small]]),
            ),
            9 => (INHIBIT_ANY_POLICY, vec![2, 1, small]),
            10 => (KEY_ID, tagged(4, &[small])),
            11 => {
                let serial = optional(choice >= 128, vec![0x82, 1, choice % 4 + 2]);
                (AUTHORITY_KEY_ID, sequence(&[&[0x80, 1, small], &serial]))
            }
            12 => {
                let [from, to] = [choice, choice / 3].map(|n| tagged(6, pick(&POLICY_IDS, n)));
                (POLICY_MAPPINGS, sequence(&[&sequence(&[&from, &to])]))
            }
            _ => (UNKNOWN, tagged(5, &[])),
        };
        Extension {
            id,
            is_critical: kind >= 160,
            value,
        }
    }

    fn policy(choice: u8) -> Extension {
        Extension {
            id: POLICIES,
            is_critical: choice >= 200,
            value: sequence(&[&sequence(&[&tagged(6, pick(&POLICY_IDS, choice))])]),
        }
    }

    fn alt_name(choice: u8) -> Extension {
        Extension {
            id: ALT_NAME,
            is_critical: choice >= 200,
            value: sequence(&[&general_name(choice, false)]),
        }
    }

    fn name_constraints(choice: u8) -> Extension {
        let permitted_or_excluded = 0xa0 + choice / 40 % 2;
        let subtree = sequence(&[&general_name(choice, true)]);
        Extension {
            id: NAME_CONSTRAINTS,
            is_critical: choice < 160,
            value: sequence(&[&tagged(permitted_or_excluded, &subtree)]),
        }
    }

    fn encode(&self) -> Vec<u8> {
        let critical = optional(self.is_critical, TRUE.to_vec());
        sequence(&[&tagged(6, self.id), &critical, &tagged(4, &self.value)])
    }
}

/// A host, an email address, a URI, an IP address or a directory name, or a subtree of them.
fn general_name(choice: u8, is_subtree: bool) -> Vec<u8> {
    let variant = choice / 5 % 8;
    let host = pick(&HOSTS, variant);
    match (choice % 5, is_subtree) {
        (0, _) => tagged(0x82, host.as_bytes()),
        (1, true) => tagged(0x81, host.as_bytes()),
        (1, false) => tagged(0x81, format!("me@{host}").as_bytes()),
        (2, true) => tagged(0x86, host.as_bytes()),
        (2, false) => tagged(0x86, format!("spiffe://{host}/zk").as_bytes()),
        (3, true) => tagged(0x87, &[192, 0, 2, variant & 4, 255, 255, 255, 252]),
        (3, false) => tagged(0x87, &[192, 0, 2, variant]),
        _ => tagged(
            0xa4,
            &name(0x0c, pick(&["Acme", "ACME", "Other"], variant), ""),
        ),
    }
}

fn some_name(style: u8, choice: u8) -> Vec<u8> {
    // UTF8String, PrintableString, T61String and IA5String.
    let string_type = pick(&[0x0c, 0x13, 0x14, 0x16], style);
    let organisation = pick(&["Acme", "ACME", " Acme", "Other", ""], style / 4);
    let others = ["Level 1", "level  1", "Level 2", "Level 3", "192.0.2.1", ""];
    name(
        string_type,
        organisation,
        pick(&[&HOSTS[..], &others].concat(), choice),
    )
}

/// Leaves out an attribute that is empty.
fn name(string_type: u8, organisation: &str, common_name: &str) -> Vec<u8> {
    let attribute = |id, text: &str| {
        let pair = sequence(&[&[6, 3, 0x55, 4, id], &tagged(string_type, text.as_bytes())]);
        optional(!text.is_empty(), tagged(0x31, &pair))
    };
    sequence(&[&attribute(10, organisation), &attribute(3, common_name)])
}

fn pick<T: Copy>(from: &[T], choice: u8) -> T {
    from[usize::from(choice) % from.len()]
}

fn optional(is_present: bool, der: Vec<u8>) -> Vec<u8> {
    if is_present { der } else { Vec::new() }
}

fn sequence(fields: &[&[u8]]) -> Vec<u8> {
    tagged(0x30, &fields.concat())
}

fn bit_string(bytes: &[u8]) -> Vec<u8> {
    tagged(3, &[&[0], bytes].concat())
}

/// One DER element. A library would refuse to write most of these certificates.
fn tagged(tag: u8, content: &[u8]) -> Vec<u8> {
    let head = match u16::try_from(content.len()).unwrap().to_be_bytes() {
        [0, low @ ..0x80] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [&head, content].concat()
}
