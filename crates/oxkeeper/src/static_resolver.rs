//! Host name resolution in a binary that links glibc statically.

use std::ffi::{c_char, c_int};

unsafe extern "C" {
    /// Declared in glibc's `<nss.h>`.
    fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
}

/// Restricts lookups to `/etc/hosts` and DNS, which are built into glibc 2.34 and later. For any
/// other source in `nsswitch.conf`, such as systemd's `myhostname`, glibc would load a shared
/// library, and that crashes a static process.
pub(crate) fn use_builtin_sources() {
    // SAFETY: both arguments are NUL-terminated and static, and `main` calls this before it starts
    // any thread.
    let status = unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
    if status != 0 {
        eprintln!(
            "warning: cannot restrict host name lookups to /etc/hosts and DNS; check \
             /etc/nsswitch.conf"
        );
    }
}
