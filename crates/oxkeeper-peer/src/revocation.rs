//! Applies the CRL and OCSP settings to a TLS context.

use oxkeeper_config::{Configuration, Tls};
use oxkeeper_tls::{Context, TlsError};

/// Adds the revocation checks that `tls` enables. Naming a CRL file also enables them.
pub fn with_revocation(
    config: &Configuration,
    tls: &Tls,
    loaded: Result<Context, TlsError>,
) -> Result<Context, TlsError> {
    let context = loaded?;
    let file = if context.options.prefix == "ssl." {
        &config.client_crl_file
    } else {
        &config.quorum_crl_file
    };

    match file.as_deref() {
        file if tls.ocsp => context.with_ocsp(file),
        None if !tls.crl => Ok(context),
        file => context.with_crls(file),
    }
}
