//! Loads MIT Kerberos at run time, so that neither the build nor a server without Kerberos needs
//! it.
//!
//! The declarations follow `gssapi.h` (RFC 2744), `gssapi_ext.h` and `krb5.h`.

use crate::Error;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::sync::OnceLock;

#[cfg(unix)]
const FILE_NAME: &CStr = c"libgssapi_krb5.so.2";

/// Any opaque pointer.
pub(super) type Raw = *mut c_void;

#[repr(C)]
pub(super) struct Buffer {
    pub length: usize,
    pub value: *const u8,
}

#[repr(C)]
pub(super) struct Oid {
    pub length: u32,
    pub elements: *const u8,
}

#[repr(C)]
pub(super) struct OidSet {
    pub count: usize,
    pub elements: *const Oid,
}

#[repr(C)]
pub(super) struct KeyValueSet {
    pub count: u32,
    pub elements: *const [*const c_char; 2],
}

macro_rules! functions {
    ($($name:ident($($argument:ident: $type:ty),*) -> $result:ty;)*) => {
        pub(super) struct Library {
            $(pub $name: unsafe extern "C" fn($($argument: $type),*) -> $result,)*
        }

        #[cfg(unix)]
        fn load() -> Result<Library, Error> {
            let handle = open()?;
            Ok(Library {$(
                // SAFETY: `handle` is never closed, and the symbol is a function with the declared
                // signature.
                $name: unsafe {
                    type Function = unsafe extern "C" fn($($type),*) -> $result;
                    let name = concat!(stringify!($name), "\0");
                    let symbol = libc::dlsym(handle, name.as_ptr().cast());
                    std::mem::transmute::<Raw, Option<Function>>(symbol)
                }
                .ok_or_else(loader_error)?,
            )*})
        }
    };
}

functions! {
    gss_import_name(minor: *mut u32, text: *const Buffer, kind: *const Oid, name: *mut Raw) -> u32;
    gss_display_name(minor: *mut u32, name: Raw, text: *mut Buffer, kind: Raw) -> u32;
    gss_acquire_cred_from(
        minor: *mut u32, name: Raw, lifetime: u32, mechanisms: *const OidSet, usage: c_int,
        store: *const KeyValueSet, credential: *mut Raw, actual_mechanisms: Raw,
        actual_lifetime: *mut u32
    ) -> u32;
    gss_inquire_cred(
        minor: *mut u32, credential: Raw, name: *mut Raw, lifetime: *mut u32, usage: Raw,
        mechanisms: Raw
    ) -> u32;
    gss_init_sec_context(
        minor: *mut u32, credential: Raw, context: *mut Raw, target: Raw, mechanism: *const Oid,
        flags: u32, lifetime: u32, bindings: Raw, input: *const Buffer, actual_mechanism: Raw,
        output: *mut Buffer, actual_flags: Raw, actual_lifetime: Raw
    ) -> u32;
    gss_accept_sec_context(
        minor: *mut u32, context: *mut Raw, credential: Raw, input: *const Buffer, bindings: Raw,
        source: *mut Raw, mechanism: Raw, output: *mut Buffer, flags: Raw, lifetime: Raw,
        delegated: Raw
    ) -> u32;
    gss_inquire_context(
        minor: *mut u32, context: Raw, source: Raw, target: *mut Raw, lifetime: Raw, mechanism: Raw,
        flags: Raw, local: Raw, open: Raw
    ) -> u32;
    gss_wrap(
        minor: *mut u32, context: Raw, encrypt: c_int, qop: u32, input: *const Buffer,
        encrypted: Raw, output: *mut Buffer
    ) -> u32;
    gss_unwrap(
        minor: *mut u32, context: Raw, input: *const Buffer, output: *mut Buffer, encrypted: Raw,
        qop: Raw
    ) -> u32;
    gss_display_status(
        minor: *mut u32, status: u32, kind: c_int, mechanism: Raw, more: *mut u32, text: *mut Buffer
    ) -> u32;
    gss_release_buffer(minor: *mut u32, buffer: *mut Buffer) -> u32;
    gss_release_name(minor: *mut u32, name: *mut Raw) -> u32;
    gss_release_cred(minor: *mut u32, credential: *mut Raw) -> u32;
    gss_delete_sec_context(minor: *mut u32, context: *mut Raw, output: *mut Buffer) -> u32;
    krb5_init_context(context: *mut Raw) -> i32;
    krb5_free_context(context: Raw) -> ();
    krb5_get_default_realm(context: Raw, realm: *mut *mut c_char) -> i32;
    krb5_free_default_realm(context: Raw, realm: *mut c_char) -> ();
    krb5_get_host_realm(context: Raw, host: *const c_char, realms: *mut *mut *mut c_char) -> i32;
    krb5_free_host_realm(context: Raw, realms: *mut *mut c_char) -> i32;
    krb5_cc_resolve(context: Raw, name: *const c_char, cache: *mut Raw) -> i32;
    krb5_cc_destroy(context: Raw, cache: Raw) -> i32;
}

#[cfg(not(unix))]
fn load() -> Result<Library, Error> {
    Err(Error::new(
        "Kerberos is not supported on this platform; log in with DIGEST-MD5 instead",
    ))
}

pub(super) fn library() -> Result<&'static Library, Error> {
    static LIBRARY: OnceLock<Result<Library, Error>> = OnceLock::new();
    LIBRARY.get_or_init(load).as_ref().map_err(Error::clone)
}

/// Checked at run time, because the packages set `crt-static` for the final crate only.
#[cfg(unix)]
fn is_statically_linked() -> bool {
    // SAFETY: `getauxval` has no preconditions. AT_BASE is the address of the dynamic loader.
    #[cfg(target_os = "linux")]
    return unsafe { libc::getauxval(libc::AT_BASE) } == 0;
    #[cfg(not(target_os = "linux"))]
    cfg!(target_feature = "crt-static")
}

#[cfg(unix)]
fn open() -> Result<Raw, Error> {
    if is_statically_linked() {
        return Err(Error::new(
            "this statically linked binary cannot use Kerberos; install the oxkeeper-kerberos \
             package or run the oxkeeper:compat image",
        ));
    }

    // SAFETY: the name is a C string, and the library's initialisers have no preconditions.
    let handle = unsafe { libc::dlopen(FILE_NAME.as_ptr(), libc::RTLD_NOW | libc::RTLD_LOCAL) };
    if handle.is_null() {
        Err(loader_error())
    } else {
        Ok(handle)
    }
}

#[cfg(unix)]
fn loader_error() -> Error {
    // SAFETY: `dlerror` returns null or a C string that is valid until this thread's next loader
    // call.
    let reason = unsafe { copy_string(libc::dlerror()) }.unwrap_or_default();
    Error::new(format!(
        "cannot load the MIT Kerberos library ({reason}); install libgssapi-krb5-2 (Debian, \
         Ubuntu) or krb5-libs (RHEL)"
    ))
}

/// # Safety
/// `text` is null or a valid C string.
pub(super) unsafe fn copy_string(text: *const c_char) -> Option<String> {
    if text.is_null() {
        return None;
    }

    // SAFETY: it is not null, so by the caller's promise it is a valid C string.
    let text = unsafe { CStr::from_ptr(text) };
    Some(text.to_string_lossy().into_owned())
}
