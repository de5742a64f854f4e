//! Consults responders and lists about one certificate, and collects why they gave no status.

use super::crl::Unusable;
use super::ocsp::{LookupResult, Query, Responder};
use super::source::{LoadError, Source};
use crate::subject;
use crate::trust::rules::{Refusal, refusal};
use rustls::Error;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::UnixTime;
use std::fmt::Display;
use x509_parser::prelude::X509Certificate;

/// The results of OCSP that do not reject a certificate by themselves.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum OcspStatus {
    Good,
    /// A good response is still valid, but the last refresh failed, so a CRL may be more recent.
    GoodEarlier,
    Unknown,
}

/// Why a source has neither cleared nor revoked a certificate.
#[derive(Debug, thiserror::Error)]
enum SourceError {
    #[error("the CRL is still loading; try again")]
    Loading,
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error("no CRL of {issuer:?} covers it")]
    NotCovered { issuer: String },
    #[error(transparent)]
    Unusable(#[from] Unusable),
}

pub(super) struct StatusCheck<'a> {
    pub certificate: &'a X509Certificate<'a>,
    pub issuer: &'a X509Certificate<'a>,
    pub algorithms: &'a WebPkiSupportedAlgorithms,
    pub now: UnixTime,
    pub may_block: bool,
    /// One message for each responder or source that gave no status.
    pub problems: Vec<String>,
    /// One of them has not finished its first attempt.
    pub is_loading: bool,
}

impl StatusCheck<'_> {
    /// Fails if the certificate is revoked, or if the first response is still pending.
    pub(super) fn query(&mut self, responder: &Responder) -> Result<OcspStatus, Error> {
        let query = match Query::new(self.certificate, self.issuer, self.algorithms) {
            Ok(query) => query,
            Err(error) => {
                self.problems.push(error.to_string());
                return Err(self.unknown_status());
            }
        };

        let url = responder.url();
        match responder.verdict(query, self.may_block, self.now) {
            LookupResult::Good => Ok(OcspStatus::Good),
            LookupResult::GoodEarlier => Ok(OcspStatus::GoodEarlier),
            LookupResult::Revoked => Err(self.revoked(url)),
            // A CRL must not clear it yet: the responder may know of a later revocation.
            LookupResult::Pending => {
                self.is_loading = true;
                self.problems.push(format!(
                    "{url}: the OCSP response is still loading; try again"
                ));
                Err(self.unknown_status())
            }
            LookupResult::Failed(failure) => {
                self.problems.push(format!("{url}: {failure}"));
                Ok(OcspStatus::Unknown)
            }
        }
    }

    /// Fails if `source` revokes the certificate. `uris` are the certificate's distribution points.
    pub(super) fn is_cleared_by(
        &mut self,
        source: &Source,
        uris: &[String],
    ) -> Result<bool, Error> {
        source.track(self.issuer, self.algorithms);

        match self.is_revoked_by(source, uris) {
            Ok(false) => Ok(true),
            Ok(true) => Err(self.revoked(&source.location)),
            Err(error) => {
                self.is_loading |= matches!(error, SourceError::Loading);
                self.problems.push(format!("{}: {error}", source.location));
                Ok(false)
            }
        }
    }

    fn is_revoked_by(&self, source: &Source, uris: &[String]) -> Result<bool, SourceError> {
        let lists = source.lists(self.may_block).ok_or(SourceError::Loading)??;
        let verdicts = lists
            .iter()
            .filter(|list| list.covers(self.certificate, uris))
            .map(|list| list.revokes(self.certificate, self.issuer, self.algorithms, self.now));

        // A file may hold several lists of one CA: a revocation outranks a pass, which outranks an
        // unusable list.
        match verdicts.max_by_key(|verdict| verdict.as_ref().ok().copied()) {
            Some(verdict) => Ok(verdict?),
            None => Err(SourceError::NotCovered {
                issuer: subject::text(self.issuer.subject()),
            }),
        }
    }

    fn revoked(&self, location: impl Display) -> Error {
        refusal(
            self.certificate,
            format!("is revoked according to {location}"),
        )
    }

    /// The rejection that lists the problems so far.
    pub(super) fn unknown_status(&self) -> Error {
        let problems = self.problems.join("; ");
        let reason = format!("has an unknown revocation status: {problems}");

        let mut refusal = Refusal::new(self.certificate, reason);
        refusal.is_pending = self.is_loading;
        refusal.into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::revocation::source::Location;
    use crate::trust::rules;
    use crate::{default_provider, is_revocation_pending};
    use std::net::TcpListener;

    #[test]
    fn a_rejection_is_pending_while_a_source_is_loading() {
        let generated = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let certificate = rules::parse(generated.cert.der()).unwrap();
        let algorithms = default_provider().signature_verification_algorithms;
        let mut check = StatusCheck {
            certificate: &certificate,
            issuer: &certificate,
            algorithms: &algorithms,
            now: UnixTime::now(),
            may_block: false,
            problems: Vec::new(),
            is_loading: false,
        };
        assert!(!is_revocation_pending(&check.unknown_status()));

        let silent = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/crl", silent.local_addr().unwrap());
        let source = Source::start(Location::Http(url));

        assert!(!check.is_cleared_by(&source, &[]).unwrap());
        assert!(is_revocation_pending(&check.unknown_status()));
    }
}
