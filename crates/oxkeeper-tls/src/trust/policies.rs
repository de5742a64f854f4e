//! Certificate policies (RFC 5280, section 6.1). As in Java, any policy is acceptable, so they
//! matter only if a CA requires an explicit one. The deepest level of the policy tree decides that,
//! so no tree is built.

use super::rules::{is_self_issued, refusal};
use super::syntax::is_skipped;
use rustls::Error;
use std::collections::BTreeSet;
use x509_parser::prelude::{ParsedExtension, PolicyMapping, X509Certificate};

/// 2.5.29.32.0
const ANY_POLICY: &[u8] = b"\x55\x1d\x20\x00";

type Policies<'a> = BTreeSet<&'a [u8]>;

/// `path` runs from the leaf to the certificate below the anchor.
pub(super) fn check(path: &[&X509Certificate<'_>]) -> Result<(), Error> {
    let (leaf, cas) = path.split_first().expect("a path has a leaf");
    let mut state = State {
        valid: Policies::from([ANY_POLICY]),
        until_explicit: u32::MAX,
        until_no_mapping: u32::MAX,
        until_no_any: u32::MAX,
    };

    for ca in cas.iter().rev() {
        // Self-issued certificates (key rollover) do not count towards the limits.
        let counts = !is_self_issued(ca);
        state.intersect(ca, counts);
        state.map(ca)?;
        state.constrain(ca, counts);
    }
    state.intersect(leaf, true);
    state.constrain(leaf, !is_self_issued(leaf));

    if state.until_explicit == 0 && state.valid.is_empty() {
        return Err(refusal(
            leaf,
            "has no policy that all its CAs allow, although the chain has requireExplicitPolicy",
        ));
    }
    Ok(())
}

/// Each number counts the certificates that may follow before its restriction applies.
struct State<'a> {
    valid: Policies<'a>,
    until_explicit: u32,
    until_no_mapping: u32,
    until_no_any: u32,
}

impl<'a> State<'a> {
    /// Keeps the policies that this certificate has too.
    fn intersect(&mut self, certificate: &'a X509Certificate<'_>, counts: bool) {
        let mut own = Policies::new();
        for extension in certificate.iter_extensions().filter(|it| !is_skipped(it)) {
            if let ParsedExtension::CertificatePolicies(policies) = extension.parsed_extension() {
                own.extend(policies.iter().map(|policy| policy.policy_id.as_bytes()));
            }
        }

        let keeps_all = own.remove(ANY_POLICY) && (self.until_no_any > 0 || !counts);
        own.retain(|policy| self.allows(policy));
        if !keeps_all {
            self.valid.clear();
        }
        self.valid.extend(own);
    }

    fn allows(&self, policy: &[u8]) -> bool {
        self.valid.contains(policy) || self.valid.contains(ANY_POLICY)
    }

    /// Replaces policies by those that stand for them below this CA.
    fn map(&mut self, ca: &'a X509Certificate<'_>) -> Result<(), Error> {
        let Ok(Some(extension)) = ca.policy_mappings() else {
            return Ok(());
        };
        let mut ids = extension
            .value
            .mappings
            .iter()
            .flat_map(|it| [&it.issuer_domain_policy, &it.subject_domain_policy]);
        if !self.valid.is_empty() && ids.any(|id| id.as_bytes() == ANY_POLICY) {
            return Err(refusal(ca, "has anyPolicy in its policyMappings"));
        }

        let applies = |it: &&PolicyMapping| self.allows(it.issuer_domain_policy.as_bytes());
        let mappings: Vec<_> = extension.value.mappings.iter().filter(applies).collect();

        for mapping in &mappings {
            self.valid.remove(mapping.issuer_domain_policy.as_bytes());
        }
        if self.until_no_mapping > 0 {
            let mapped = mappings
                .iter()
                .map(|it| it.subject_domain_policy.as_bytes());
            self.valid.extend(mapped);
        }
        Ok(())
    }

    fn constrain(&mut self, certificate: &X509Certificate<'_>, counts: bool) {
        let lower = |left: &mut u32, limit: Option<u32>| {
            *left = left
                .saturating_sub(counts.into())
                .min(limit.unwrap_or(u32::MAX));
        };
        let limits = certificate
            .policy_constraints()
            .ok()
            .flatten()
            .map(|it| it.value);
        let any = certificate.inhibit_anypolicy().ok().flatten();
        // Java ignores inhibitAnyPolicy unless it is critical.
        let any = any.filter(|it| it.critical);

        lower(
            &mut self.until_explicit,
            limits.and_then(|it| it.require_explicit_policy),
        );
        lower(
            &mut self.until_no_mapping,
            limits.and_then(|it| it.inhibit_policy_mapping),
        );
        lower(&mut self.until_no_any, any.map(|it| it.value.skip_certs));
    }
}
