//! Builds the OCSP request for one certificate and validates the response, by the rules of Java's
//! `OCSPResponse.verify`.

use super::message::{BasicResponse, CertId, Response, ResponseData};
use crate::asn1::{Algorithm, oid};
use crate::describe;
use crate::explain::date;
use crate::revocation::CLOCK_SKEW_SECONDS;
use crate::subject;
use crate::trust::{rules, signature};
use der::asn1::{AnyRef, ObjectIdentifier, OctetString};
use der::{Decode, Encode, Tag, TagNumber, Tagged};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::UnixTime;
use sha1::{Digest, Sha1};
use x509_parser::prelude::{ASN1Time, FromDer, X509Certificate};

/// Only identifies the CA, and is the one hash that every responder supports (RFC 5019).
const SHA1: ObjectIdentifier = oid("1.3.14.3.2.26");
const BASIC_RESPONSE: ObjectIdentifier = oid("1.3.6.1.5.5.7.48.1.1");

/// Bounds the signature checks for one response.
const SIGNERS_MAX: usize = 10;

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Error {
    #[error("malformed OCSP response ({0})")]
    Syntax(#[from] der::Error),
    #[error("the OCSP response reports the error {0}")]
    Responder(&'static str),
    #[error("the OCSP response has an unsupported type")]
    UnsupportedType,
    #[error(
        "the OCSP response is signed with SHA-1 or an unsupported algorithm; set the responder to \
         SHA-256"
    )]
    UnsupportedAlgorithm,
    #[error("the OCSP response is signed neither by the CA nor by its delegated responder")]
    UnknownSigner,
    #[error("the OCSP response has an unauthorised signer: {0}")]
    UnauthorisedSigner(String),
    #[error("the OCSP response has an unsupported critical extension ({0})")]
    CriticalExtension(ObjectIdentifier),
    #[error("the OCSP response is for another certificate")]
    OtherCertificate,
    #[error("the OCSP response has a malformed date")]
    MalformedDate,
    #[error("the OCSP response is not valid before {}; check the clocks", date(*.0))]
    NotValidYet(UnixTime),
    #[error("the OCSP response expired on {}", date(*.0))]
    Expired(UnixTime),
}

/// Ordered by severity.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Status {
    Good,
    Unknown,
    Revoked,
}

/// What an authentic response states about the certificate.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Statement {
    pub status: Status,
    pub this_update: UnixTime,
    /// Equals `this_update` if the response has no end date.
    pub next_update: UnixTime,
}

impl Statement {
    /// A replayed response cannot undo a revocation. A revocation counts even from a replica with
    /// an earlier date.
    pub(crate) fn supersedes(&self, old: &Statement) -> bool {
        match (old.status, self.status) {
            (_, Status::Revoked) => true,
            (Status::Revoked, _) => self.this_update > old.this_update,
            _ => self.this_update >= old.this_update,
        }
    }

    pub(crate) fn check_dates(&self, now: UnixTime) -> Result<(), Error> {
        if self.this_update.as_secs() > now.as_secs() + CLOCK_SKEW_SECONDS {
            return Err(Error::NotValidYet(self.this_update));
        }
        if self.next_update.as_secs() + CLOCK_SKEW_SECONDS < now.as_secs() {
            return Err(Error::Expired(self.next_update));
        }
        Ok(())
    }
}

#[derive(Debug)]
pub(crate) struct Query {
    /// The encoded `CertID`.
    pub id: Vec<u8>,
    pub request: Vec<u8>,
    /// When the certificate expires.
    pub not_after: UnixTime,
    issuer: Vec<u8>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Query {
    pub(crate) fn new(
        certificate: &X509Certificate<'_>,
        issuer: &X509Certificate<'_>,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> der::Result<Query> {
        let hash = |bytes: &[u8]| OctetString::new(Sha1::digest(bytes).to_vec());
        let id = CertId {
            hash_algorithm: Algorithm {
                oid: SHA1,
                parameters: Some(AnyRef::NULL),
            },
            issuer_name_hash: hash(certificate.issuer().as_raw())?,
            issuer_key_hash: hash(&issuer.public_key().subject_public_key.data)?,
            serial: AnyRef::new(Tag::Integer, certificate.raw_serial())?,
        };

        Ok(Query {
            id: id.to_der()?,
            // OCSPRequest, TBSRequest, requestList and Request, without their optional fields. Java
            // sends no nonce either.
            request: [[[[id]]]].to_der()?,
            not_after: rules::unix_time(certificate.validity().not_after),
            issuer: issuer.as_raw().to_vec(),
            algorithms: *algorithms,
        })
    }

    pub(crate) fn validate(&self, response: &[u8], now: UnixTime) -> Result<Statement, Error> {
        let body = body(response)?;
        let basic = BasicResponse::from_der(body.as_bytes())?;
        self.check_signer(body.as_bytes(), &basic, now)?;
        self.statement(&basic.data.decode_as()?, now)
    }

    #[cfg(feature = "fuzzing")]
    pub(crate) fn fuzz(mut self, bytes: &[u8]) -> Result<(), Error> {
        let now = self.not_after;
        drop(self.validate(bytes, now));
        let body = body(bytes)?;
        let data: ResponseData = BasicResponse::from_der(body.as_bytes())?.data.decode_as()?;
        if let Some(first) = data.responses.first() {
            self.id = first.id.to_der()?;
        }
        self.statement(&data, now).map(drop)
    }

    fn statement(&self, data: &ResponseData<'_>, now: UnixTime) -> Result<Statement, Error> {
        let id = CertId::from_der(&self.id)?;
        let mut statements = Vec::new();
        for single in data
            .responses
            .iter()
            .filter(|single| single.id.matches(&id))
        {
            let mut extensions = data.extensions.iter().chain(&single.extensions).flatten();
            if let Some(extension) = extensions.find(|extension| extension.critical == Some(true)) {
                return Err(Error::CriticalExtension(extension.oid));
            }

            let status = match single.status.tag() {
                Tag::ContextSpecific {
                    number: TagNumber(0),
                    ..
                } => Status::Good,
                Tag::ContextSpecific {
                    number: TagNumber(1),
                    ..
                } => Status::Revoked,
                _ => Status::Unknown,
            };
            let next_update = time(single.next_update.unwrap_or(single.this_update))?;
            statements.push(Statement {
                status,
                this_update: time(single.this_update)?,
                next_update,
            });
        }

        let worst = statements
            .into_iter()
            .max_by_key(|statement| statement.status);
        let statement = worst.ok_or(Error::OtherCertificate)?;
        statement.check_dates(now).map(|()| statement)
    }

    /// The responder ID is only a hint for finding the key, so each candidate is tried instead.
    fn check_signer(
        &self,
        der: &[u8],
        basic: &BasicResponse<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let issuer = rules::parse(&self.issuer).expect("it was parsed before");
        let is_signer = |signer: &X509Certificate<'_>| {
            signature::is_signed_by(der, signer, &self.algorithms)
                .ok_or(Error::UnsupportedAlgorithm)
        };

        if is_signer(&issuer)? {
            return Ok(());
        }

        let mut problem = Error::UnknownSigner;
        for certificate in basic.certificates.iter().flatten().take(SIGNERS_MAX) {
            let certificate = certificate.to_der()?;
            if let Ok(signer) = rules::parse(&certificate)
                && is_signer(&signer)?
            {
                let Err(error) = self.check_delegation(&signer, &issuer, now) else {
                    return Ok(());
                };
                problem = Error::UnauthorisedSigner(describe(&error, ""));
            }
        }

        Err(problem)
    }

    /// RFC 6960, section 4.2.2.2. As in Java, the responder's own certificate is not checked for
    /// revocation.
    fn check_delegation(
        &self,
        signer: &X509Certificate<'_>,
        issuer: &X509Certificate<'_>,
        now: UnixTime,
    ) -> Result<(), rustls::Error> {
        if subject::canonical(signer.issuer()) != subject::canonical(issuer.subject()) {
            return Err(rules::refusal(signer, "is from another CA"));
        }
        signature::check_certificate(signer, issuer, &self.algorithms)?;
        if !signer
            .extended_key_usage()
            .is_ok_and(|usage| usage.is_some_and(|usage| usage.value.ocsp_signing))
        {
            return Err(rules::refusal(signer, "lacks extendedKeyUsage OCSPSigning"));
        }
        rules::check_dates(signer, now)
    }
}

/// The encoded `BasicOCSPResponse` of a successful response.
fn body(response: &[u8]) -> Result<OctetString, Error> {
    let Response { status, body } = Response::from_der(response)?;
    let error = match (status.value(), body) {
        ([0], Some(body)) if body.kind == BASIC_RESPONSE => return Ok(body.content),
        ([1], _) => "malformedRequest",
        ([2], _) => "internalError",
        ([3], _) => "tryLater",
        ([5], _) => "sigRequired",
        ([6], _) => "unauthorized",
        _ => return Err(Error::UnsupportedType),
    };
    Err(Error::Responder(error))
}

fn time(field: AnyRef<'_>) -> Result<UnixTime, Error> {
    let parsed = ASN1Time::from_der(&field.to_der()?).map(|(_, time)| rules::unix_time(time));
    parsed.map_err(|_| Error::MalformedDate)
}
