//! Name constraints (RFC 5280, section 4.2.1.10), applied as in Java's
//! `NameConstraintsExtension.verify`.

use super::rules::{Role, is_self_issued, refusal};
use crate::asn1::{Elements, SEQUENCE};
use crate::{names, subject};
use rustls::Error;
use std::net::IpAddr;
use x509_parser::oid_registry::OID_X509_EXT_NAME_CONSTRAINTS;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// Names times subtrees, for one certificate and one CA.
const COMPARISONS_MAX: usize = 1 << 16;

/// Checks each certificate against the constraints of all CAs above it. `chain` runs from the leaf
/// to the anchor.
pub(super) fn check(chain: &[&X509Certificate<'_>], role: Role) -> Result<(), Error> {
    for (depth, ca) in chain.iter().enumerate().skip(1) {
        for extension in ca
            .extensions()
            .iter()
            .filter(|extension| extension.oid == OID_X509_EXT_NAME_CONSTRAINTS)
        {
            let is_anchor = depth == chain.len() - 1;
            let constraints = Constraints::parse(extension.value, is_anchor)
                .ok_or_else(|| refusal(ca, "has malformed or unsupported name constraints"))?;

            let host =
                names::common_name(chain[0]).filter(|name| is_host_name(name, role, is_anchor));
            constraints.check(chain[0], host.as_deref())?;
            // Self-issued certificates (key rollover) are exempt.
            for below in chain[1..depth].iter().filter(|ca| !is_self_issued(ca)) {
                constraints.check(below, None)?;
            }
        }
    }

    Ok(())
}

/// Whether a common name is subject to constraints, because host verification could accept it.
///
/// A client's single label is usually a user name. It stays exempt where Java exempts it: if it is
/// not a valid DNS label, and below an anchor, whose constraints Java ignores.
fn is_host_name(name: &str, role: Role, is_below_anchor: bool) -> bool {
    let is_host_like = !name.is_empty()
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_.*".contains(c));
    let is_user = role == Role::Client
        && !name.contains(['.', '*'])
        && (is_below_anchor || name.contains('_'));
    name.parse::<IpAddr>().is_ok() || (is_host_like && !is_user)
}

struct Constraints<'a> {
    permitted: Vec<GeneralName<'a>>,
    excluded: Vec<GeneralName<'a>>,
    is_anchor: bool,
}

impl<'a> Constraints<'a> {
    /// `x509-parser` would drop a malformed list of subtrees, and so permit everything.
    fn parse(der: &'a [u8], is_anchor: bool) -> Option<Constraints<'a>> {
        let mut fields = Elements(der).take(SEQUENCE)?.fields();
        let mut bases = |tag| {
            let mut subtrees = fields.take(tag).map_or(Elements(&[]), |list| list.fields());
            let mut bases = Vec::new();
            while !subtrees.is_empty() {
                match GeneralName::from_der(subtrees.take(SEQUENCE)?.content).ok()? {
                    (_, GeneralName::Invalid(..)) => return None,
                    // Only the default distances are allowed: a minimum of 0 and no maximum.
                    ([] | [0x80, 1, 0], base) => bases.push(base),
                    _ => return None,
                }
            }
            Some(bases)
        };

        let constraints = Constraints {
            permitted: bases(0xa0)?,
            excluded: bases(0xa1)?,
            is_anchor,
        };
        fields.is_empty().then_some(constraints)
    }

    /// `host` is the common name, which counts unless an alternative name has its type.
    fn check(&self, certificate: &X509Certificate<'_>, host: Option<&str>) -> Result<(), Error> {
        let violation = |what: &str| {
            refusal(
                certificate,
                format!("violates its CA's name constraints with {what}"),
            )
        };

        let extension = certificate
            .subject_alternative_name()
            .map_err(|_| violation("a malformed subjectAltName"))?;
        let subject = certificate.subject();
        let emails: Vec<_> = subject
            .iter_email()
            .map(|email| subject::value(email).unwrap_or_default())
            .collect();
        let address = host.and_then(|host| host.parse().ok()).map(octets);

        let has_extension = extension.is_some();
        let mut all = extension
            .map(|extension| extension.value.general_names.clone())
            .unwrap_or_default();
        let common = address
            .as_deref()
            .map(GeneralName::IPAddress)
            .or(host.map(GeneralName::DNSName));
        let common = common.filter(|common| {
            // Host verification skips an address of the wrong length, so that cannot stand in for
            // the common name.
            let is_usable = |name: &&GeneralName| match name {
                GeneralName::IPAddress(ip) => names::ip(ip).is_some(),
                _ => true,
            };
            !all.iter()
                .filter(is_usable)
                .any(|name| has_same_type(name, common))
        });
        all.extend(common);

        if !has_extension {
            all.extend(emails.iter().map(|email| GeneralName::RFC822Name(email)));
        }
        all.extend(
            subject
                .iter()
                .next()
                .map(|_| GeneralName::DirectoryName(subject.clone())),
        );

        if all.len() * (self.permitted.len() + self.excluded.len()) > COMPARISONS_MAX {
            return Err(violation("too many names"));
        }
        match all.iter().find(|name| !self.allows(name)) {
            Some(name) => Err(violation(&name.to_string().escape_debug().to_string())),
            None => Ok(()),
        }
    }

    /// A name that cannot be compared with a subtree of its type is neither inside a permitted one
    /// nor outside an excluded one.
    fn allows(&self, name: &GeneralName<'_>) -> bool {
        // Such as a Windows user principal name. Java accepts it, and no identity derives from it.
        if self.is_anchor && matches!(name, GeneralName::OtherName(..)) {
            return true;
        }

        let mut permitted = self
            .permitted
            .iter()
            .filter(|base| has_same_type(name, base))
            .peekable();
        let mut excluded = self
            .excluded
            .iter()
            .filter(|base| has_same_type(name, base));

        // Java cannot compare such a URI, but does not try to below an anchor.
        let is_comparable = self.is_anchor || !is_wildcard_uri(name);
        let compare = |base, partly| is_within(name, base, partly).filter(|_| is_comparable);

        !matches!(name, GeneralName::Invalid(..))
            && (permitted.peek().is_none()
                || permitted.any(|base| compare(base, false) == Some(true)))
            && excluded.all(|base| compare(base, true) == Some(false))
    }
}

fn is_wildcard_uri(name: &GeneralName<'_>) -> bool {
    let GeneralName::URI(uri) = name else {
        return false;
    };
    let is_wildcard = |host: &str| host.contains('*') || host.starts_with('.');
    url::Url::parse(uri).is_ok_and(|uri| uri.domain().is_some_and(is_wildcard))
}

fn has_same_type(a: &GeneralName<'_>, b: &GeneralName<'_>) -> bool {
    match (a, b) {
        (GeneralName::OtherName(a, _), GeneralName::OtherName(b, _)) => a == b,
        _ => std::mem::discriminant(a) == std::mem::discriminant(b),
    }
}

/// `None` if they cannot be compared. A wildcard is within a subtree if all its hosts are, or with
/// `partly` if any is.
fn is_within(name: &GeneralName<'_>, base: &GeneralName<'_>, partly: bool) -> Option<bool> {
    use GeneralName::{DNSName, DirectoryName, IPAddress, RFC822Name, URI};

    let is_at = |host: &str, base: &str| {
        let host = host.trim_end_matches('.');
        let base = base.trim_end_matches('.');
        (base.is_empty() || base.starts_with('.') || host.len() == base.len())
            && is_in_domain(host, base, partly)
    };

    Some(match (name, base) {
        (DNSName(name), DNSName(base)) => is_in_domain(name, base, partly),
        (IPAddress(address), IPAddress(base)) => {
            let address = octets(names::ip(address)?);
            let (network, mask) =
                matches!(base.len(), 8 | 32).then(|| base.split_at(base.len() / 2))?;
            address.len() == mask.len()
                && (0..mask.len()).all(|at| (address[at] ^ network[at]) & mask[at] == 0)
        }
        (RFC822Name(name), RFC822Name(base)) => {
            let (_, host) = name.rsplit_once('@')?;
            if base.contains('@') {
                name.eq_ignore_ascii_case(base)
            } else {
                is_at(host, base)
            }
        }
        (URI(name), URI(base)) => is_at(
            url::Url::parse(name)
                .ok()?
                .domain()
                .filter(|host| !host.contains('%'))?,
            base,
        ),
        (DirectoryName(name), DirectoryName(base)) => {
            let mut parts = name.iter().map(subject::canonical_part);
            base.iter()
                .all(|part| parts.next() == Some(subject::canonical_part(part)))
        }
        _ => return None,
    })
}

/// A domain with a leading dot covers only its subdomains.
fn is_in_domain(host: &str, domain: &str, partly: bool) -> bool {
    let mut labels = host.trim_end_matches('.').rsplit('.');
    let domain = domain.trim_end_matches('.');
    domain.is_empty()
        || domain.rsplit('.').all(|expected| {
            labels.next().is_some_and(|label| {
                expected.is_empty()
                    || label.eq_ignore_ascii_case(expected)
                    || (partly && names::is_host(label, expected))
            })
        })
}

/// An IPv4-mapped address counts as IPv4, as it does in host verification.
fn octets(address: IpAddr) -> Vec<u8> {
    match address.to_canonical() {
        IpAddr::V4(address) => address.octets().into(),
        IpAddr::V6(address) => address.octets().into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_uri_can_satisfy_only_the_constraints_of_an_anchor() {
        let allows = |uri, is_anchor| {
            let constraints = Constraints {
                permitted: vec![GeneralName::URI(".example.org")],
                excluded: Vec::new(),
                is_anchor,
            };
            constraints.allows(&GeneralName::URI(uri))
        };

        assert!(allows("spiffe://*.example.org/app", true));
        assert!(!allows("spiffe://*.example.com/app", true));
        assert!(!allows("spiffe://*.example.org/app", false));
        assert!(allows("spiffe://a.example.org/app", false));
    }

    #[test]
    fn a_subtree_that_cannot_be_enforced_is_not_dropped() {
        let permitting = |subtree: &[u8]| {
            let length = subtree.len() as u8;
            let der = [
                &[SEQUENCE, length + 4, 0xa0, length + 2, SEQUENCE, length],
                subtree,
            ]
            .concat();
            Constraints::parse(&der, false).map(|constraints| constraints.permitted.len())
        };

        assert_eq!(permitting(b"\x82\x01a"), Some(1));
        assert_eq!(permitting(b"\x82\x01a\x80\x01\x00"), Some(1));
        for subtree in [
            &b"\x82\x02a"[..],
            b"\x82\x01\xff",
            b"\x82\x01a\x81\x01\x02",
            b"",
        ] {
            assert_eq!(permitting(subtree), None, "{subtree:?}");
        }
    }
}
