//! DIGEST-MD5 (RFC 2831), limited to initial authentication with `qop=auth`, like ZooKeeper.

use crate::{Error, Proof, Secret, Service};
use md5::{Digest, Md5};
use std::borrow::Cow;
use std::collections::BTreeMap;
use subtle::ConstantTimeEq;

/// RFC 2831, section 2.1.2.
pub(crate) const TOKEN_BYTES_MAX: usize = 4096;
const DIRECTIVES_MAX: usize = 32;
const NONCE_COUNT: &[u8] = b"00000001";

pub(crate) type Users = BTreeMap<String, Secret<String>>;

/// 128 bits in hexadecimal.
pub(crate) type Hex = [u8; 32];

fn realm_and_uri(service: Service) -> (&'static [u8], &'static [u8]) {
    match service {
        Service::Client => (b"zk-sasl-md5", b"zookeeper/zk-sasl-md5"),
        Service::Quorum => (
            b"zk-quorum-sasl-md5",
            b"zookeeper-quorum/zk-quorum-sasl-md5",
        ),
    }
}

pub(crate) fn nonce() -> Result<Hex, Error> {
    let mut random = [0; 16];
    getrandom::fill(&mut random)
        .map_err(|error| Error::new(format!("cannot generate a nonce: {error}")))?;
    Ok(hex(random))
}

pub(crate) fn challenge(service: Service, nonce: &Hex) -> Vec<u8> {
    [
        b"realm=\"",
        realm_and_uri(service).0,
        b"\",nonce=\"",
        nonce,
        b"\",charset=utf-8,algorithm=md5-sess",
    ]
    .concat()
}

/// Checks a client's response. Returns what it proves, and the server's own proof.
pub(crate) fn verify(
    users: &Users,
    service: Service,
    nonce: &Hex,
    token: &[u8],
) -> Result<(Proof, Vec<u8>), Error> {
    let fields = Directives::parse(token)?;
    let (realm, own_uri) = realm_and_uri(service);
    let user = String::from_utf8_lossy(fields.required("username")?);
    let uri = fields.required("digest-uri")?;

    if fields.optional("realm")? != Some(realm) || !uri.eq_ignore_ascii_case(own_uri) {
        return Err(invalid(&format!(
            "the service and server name must be {}",
            own_uri.escape_ascii()
        )));
    }
    if fields.required("nonce")? != nonce {
        return Err(invalid("the nonce belongs to another exchange"));
    }
    for (name, only) in [("nc", NONCE_COUNT), ("qop", b"auth"), ("charset", b"utf-8")] {
        if fields.optional(name)?.is_some_and(|value| value != only) {
            return Err(invalid(&format!("{name} must be {}", only.escape_ascii())));
        }
    }

    // An unknown user costs the same work, so that timing does not reveal which users exist.
    let known = users.get(&*user);
    let password = known.map_or("", |password| &password.0);
    let cnonce = fields.required("cnonce")?;
    let authzid = fields.optional("authzid")?;
    let (response, rspauth) = Inputs {
        user: &user,
        password,
        realm,
        nonce,
        cnonce,
        uri,
        authzid,
    }
    .digests();

    match (
        known,
        bool::from(fields.required("response")?.ct_eq(&response)),
    ) {
        (None, _) => Err(Error::new(format!("unknown user \"{user:.64}\""))),
        (Some(_), false) => Err(Error::new(format!("wrong password for user \"{user}\""))),
        (Some(_), true) => {
            let proof = Proof {
                identity: user.into_owned(),
                authorization_id: authzid.map(<[u8]>::to_vec),
            };
            Ok((proof, [b"rspauth=", &rspauth[..]].concat()))
        }
    }
}

/// Returns the client's response to `challenge`, and the proof to expect from the server.
pub(crate) fn respond(
    user: &str,
    password: &str,
    service: Service,
    challenge: &[u8],
) -> Result<(Vec<u8>, Hex), Error> {
    let fields = Directives::parse(challenge)?;
    if fields.required("algorithm")? != b"md5-sess" {
        return Err(invalid("algorithm must be md5-sess"));
    }

    let (realm, uri) = realm_and_uri(service);
    let cnonce = &nonce()?;
    let nonce = fields.required("nonce")?;
    let (response, rspauth) = Inputs {
        user,
        password,
        realm,
        nonce,
        cnonce,
        uri,
        authzid: None,
    }
    .digests();

    let mut token = [
        b"charset=utf-8,qop=auth,nc=",
        NONCE_COUNT,
        b",response=",
        &response,
    ]
    .concat();
    let quoted = [
        ("username", user.as_bytes()),
        ("realm", realm),
        ("nonce", nonce),
        ("cnonce", cnonce),
        ("digest-uri", uri),
    ];
    for (name, value) in quoted {
        token.extend([b",", name.as_bytes(), b"=\""].concat());
        for &byte in value {
            if matches!(byte, b'"' | b'\\') {
                token.push(b'\\');
            }
            token.push(byte);
        }
        token.push(b'"');
    }

    Ok((token, rspauth))
}

pub(crate) fn verify_server(expected: &Hex, token: &[u8]) -> Result<(), Error> {
    if bool::from(
        Directives::parse(token)?
            .required("rspauth")?
            .ct_eq(expected),
    ) {
        return Ok(());
    }
    Err(Error::new(
        "the server did not prove that it knows the password",
    ))
}

pub(crate) struct Inputs<'a> {
    pub user: &'a str,
    pub password: &'a str,
    pub realm: &'a [u8],
    pub nonce: &'a [u8],
    pub cnonce: &'a [u8],
    pub uri: &'a [u8],
    pub authzid: Option<&'a [u8]>,
}

impl Inputs<'_> {
    /// The values of `response` and `rspauth` (sections 2.1.2.1 and 2.1.3).
    pub(crate) fn digests(&self) -> (Hex, Hex) {
        let secret = hash(&[
            &latin1_if_possible(self.user),
            self.realm,
            &latin1_if_possible(self.password),
        ]);
        let a1 = hex(match self.authzid {
            Some(authzid) => hash(&[&secret, self.nonce, self.cnonce, authzid]),
            None => hash(&[&secret, self.nonce, self.cnonce]),
        });

        let digest = |method: &[u8]| {
            hex(hash(&[
                &a1,
                self.nonce,
                NONCE_COUNT,
                self.cnonce,
                b"auth",
                &hex(hash(&[method, self.uri])),
            ]))
        };
        (digest(b"AUTHENTICATE"), digest(b""))
    }
}

fn latin1_if_possible(text: &str) -> Vec<u8> {
    text.chars()
        .map(u8::try_from)
        .collect::<Result<_, _>>()
        .unwrap_or_else(|_| text.into())
}

fn hash(parts: &[&[u8]]) -> [u8; 16] {
    Md5::digest(parts.join(&b':')).into()
}

fn hex(bytes: [u8; 16]) -> Hex {
    let number = u128::from_be_bytes(bytes);
    std::array::from_fn(|at| b"0123456789abcdef"[(number >> (124 - 4 * at)) as usize & 15])
}

fn invalid(reason: &str) -> Error {
    Error::new(format!("invalid DIGEST-MD5 token: {reason}"))
}

/// A list of `name=value` and `name="value"`, separated by commas.
struct Directives<'a>(Vec<(&'a [u8], Cow<'a, [u8]>)>);

impl<'a> Directives<'a> {
    fn parse(mut rest: &'a [u8]) -> Result<Directives<'a>, Error> {
        crate::check_length(rest, TOKEN_BYTES_MAX)?;

        let mut all = Vec::with_capacity(12);
        while let Some(start) = rest
            .iter()
            .position(|byte| *byte != b',' && !byte.is_ascii_whitespace())
        {
            if all.len() == DIRECTIVES_MAX {
                return Err(invalid("too many directives"));
            }

            let (name, tail) = split_word(&rest[start..]);
            let tail = tail
                .trim_ascii_start()
                .strip_prefix(b"=")
                .filter(|_| !name.is_empty());
            let tail = tail.ok_or_else(|| {
                invalid("expected name=value; both sides must use the same mechanism")
            })?;
            let (value, tail) =
                split_value(tail.trim_ascii_start()).ok_or_else(|| invalid("unclosed quote"))?;

            rest = tail.trim_ascii_start();
            if rest.first().is_some_and(|byte| *byte != b',') {
                return Err(invalid("expected a comma after a value"));
            }
            all.push((name, value));
        }

        Ok(Directives(all))
    }

    fn optional(&self, name: &str) -> Result<Option<&[u8]>, Error> {
        let mut found = self
            .0
            .iter()
            .filter(|(key, _)| key.eq_ignore_ascii_case(name.as_bytes()));
        match (found.next(), found.next()) {
            (first, None) => Ok(first.map(|(_, value)| &**value)),
            _ => Err(invalid(&format!("{name} appears twice"))),
        }
    }

    fn required(&self, name: &str) -> Result<&[u8], Error> {
        self.optional(name)?
            .ok_or_else(|| invalid(&format!("{name} is missing")))
    }
}

fn split_word(bytes: &[u8]) -> (&[u8], &[u8]) {
    bytes.split_at(
        bytes
            .iter()
            .take_while(|byte| byte.is_ascii_graphic() && !matches!(byte, b'=' | b','))
            .count(),
    )
}

fn split_value(bytes: &[u8]) -> Option<(Cow<'_, [u8]>, &[u8])> {
    let Some(quoted) = bytes.strip_prefix(b"\"") else {
        let length = bytes
            .iter()
            .take_while(|byte| **byte != b',' && !byte.is_ascii_whitespace())
            .count();
        return Some((bytes[..length].into(), &bytes[length..]));
    };

    let mut value = Vec::with_capacity(48);
    let mut rest = quoted.iter();
    loop {
        match *rest.next()? {
            b'"' => return Some((value.into(), rest.as_slice())),
            b'\\' => value.push(*rest.next()?),
            byte => value.push(byte),
        }
    }
}
