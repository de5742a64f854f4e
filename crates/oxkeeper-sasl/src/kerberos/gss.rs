//! Safe wrappers around the Kerberos library. Each owns one handle and releases it when dropped.
//!
//! Every call passes handles that are null or owned by a live wrapper, inputs that outlive the
//! call, and null for optional outputs that are not needed. The `SAFETY` comments refer to this as
//! the calling convention.

use super::library::{Buffer, KeyValueSet, Library, Oid, OidSet, Raw, copy_string, library};
use crate::Error;
use std::ffi::{CStr, CString, c_int};
use std::ptr::{null, null_mut};

/// 1.2.840.113554.1.2.2
const KRB5_MECHANISM: Oid = oid(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02");

/// 1.2.840.113554.1.2.2.1
const KRB5_PRINCIPAL_NAME: Oid = oid(b"\x2a\x86\x48\x86\xf7\x12\x01\x02\x02\x01");
const NULL: Raw = null_mut();
const INDEFINITE: u32 = u32::MAX;

/// `GSS_C_MUTUAL_FLAG`, `GSS_C_SEQUENCE_FLAG` and `GSS_C_INTEG_FLAG`.
const CONTEXT_FLAGS: u32 = 2 | 8 | 32;
const COMPLETE: u32 = 0;
const CONTINUE_NEEDED: u32 = 1;
const NO_CREDENTIAL: u32 = 7 << 16;
const CREDENTIALS_EXPIRED: u32 = 11 << 16;
const FAILURE: u32 = 13 << 16;

/// `KRB5_KDC_UNREACH`, `KRB5_REALM_CANT_RESOLVE`, `KRB5KDC_ERR_SVC_UNAVAILABLE` and
/// `KRB5KRB_AP_ERR_TKT_EXPIRED`.
const TRANSIENT_CODES: [i32; 4] = [-1765328228, -1765328164, -1765328355, -1765328352];

const fn oid(bytes: &'static [u8]) -> Oid {
    Oid {
        length: bytes.len() as u32,
        elements: bytes.as_ptr(),
    }
}

fn input(bytes: &[u8]) -> Buffer {
    Buffer {
        length: bytes.len(),
        value: bytes.as_ptr(),
    }
}

pub(super) fn c_string(bytes: impl Into<Vec<u8>>) -> Result<CString, Error> {
    CString::new(bytes).map_err(|_| Error::new("a Kerberos name or path contains a NUL character"))
}

/// Calls a GSSAPI function, and fails unless its major status is `expected`.
fn call(expected: u32, function: impl FnOnce(&Library, *mut u32) -> u32) -> Result<(), Error> {
    let lib = library()?;
    let mut minor = 0;
    let major = function(lib, &mut minor);
    if major == expected {
        return Ok(());
    }

    // These two major statuses say little, and Kerberos explains them in the minor one.
    let (status, kind) = if minor != 0 && matches!(major, FAILURE | NO_CREDENTIAL) {
        (minor, 2)
    } else {
        (major, 1)
    };
    let mut text = Output::new();
    // SAFETY: the calling convention.
    unsafe { (lib.gss_display_status)(&mut 0, status, kind, NULL, &mut 0, &mut text.0) };

    let transient = major == CREDENTIALS_EXPIRED || TRANSIENT_CODES.contains(&(minor as i32));
    Err(Error::new(String::from_utf8_lossy(&text.to_vec())).transient_if(transient))
}

/// A buffer that the library allocated.
struct Output(Buffer);

impl Output {
    fn new() -> Output {
        Output(Buffer {
            length: 0,
            value: null(),
        })
    }

    fn to_vec(&self) -> Vec<u8> {
        if self.0.value.is_null() {
            return Vec::new();
        }
        // SAFETY: the library set `value` to `length` initialised bytes.
        unsafe { std::slice::from_raw_parts(self.0.value, self.0.length) }.to_vec()
    }
}

#[derive(Debug)]
pub(super) struct Name(Raw);

impl Name {
    pub(crate) fn import(principal: &str) -> Result<Name, Error> {
        let text = c_string(principal)?;
        let mut name = Name(NULL);
        // SAFETY: the calling convention.
        call(COMPLETE, |lib, minor| unsafe {
            (lib.gss_import_name)(
                minor,
                &input(text.as_bytes()),
                &KRB5_PRINCIPAL_NAME,
                &mut name.0,
            )
        })?;
        Ok(name)
    }

    fn text(&self) -> Result<String, Error> {
        let mut text = Output::new();
        // SAFETY: the calling convention.
        call(COMPLETE, |lib, minor| unsafe {
            (lib.gss_display_name)(minor, self.0, &mut text.0, NULL)
        })?;
        // A lossy conversion would give different principals the same ID.
        String::from_utf8(text.to_vec())
            .map_err(|_| Error::new("the principal's name is not UTF-8"))
    }
}

#[derive(Clone, Copy)]
pub(super) enum Usage {
    Initiate = 1,
    Accept = 2,
}

/// Where credentials are kept: pairs such as `keytab` and `FILE:/path`.
pub(super) type Store = Vec<(&'static CStr, CString)>;

#[derive(Debug)]
pub(super) struct Credential(Raw);

impl Credential {
    /// The credential is limited to plain Kerberos, which excludes SPNEGO and IAKERB.
    pub(crate) fn acquire(
        principal: Option<&str>,
        usage: Usage,
        store: &Store,
    ) -> Result<Credential, Error> {
        let name = principal.map_or(Ok(Name(NULL)), Name::import)?;

        let pairs: Vec<_> = store
            .iter()
            .map(|(key, value)| [key.as_ptr(), value.as_ptr()])
            .collect();
        let set = KeyValueSet {
            count: pairs.len() as u32,
            elements: pairs.as_ptr(),
        };
        let store = if pairs.is_empty() {
            null()
        } else {
            &raw const set
        };

        let mechanism = KRB5_MECHANISM;
        let only = OidSet {
            count: 1,
            elements: &mechanism,
        };

        let usage = usage as c_int;
        let mut new = Credential(NULL);
        // SAFETY: the calling convention.
        call(COMPLETE, |lib, minor| unsafe {
            (lib.gss_acquire_cred_from)(
                minor, name.0, INDEFINITE, &only, usage, store, &mut new.0, NULL, &mut 0,
            )
        })?;
        Ok(new)
    }

    /// The full principal. Fails if the credential has expired.
    pub(crate) fn principal(&self) -> Result<String, Error> {
        let mut name = Name(NULL);
        // SAFETY: the calling convention.
        call(COMPLETE, |lib, minor| unsafe {
            (lib.gss_inquire_cred)(minor, self.0, &mut name.0, &mut 0, NULL, NULL)
        })?;
        name.text()
    }
}

#[derive(Debug)]
pub(super) struct Context(Raw);

impl Context {
    pub(crate) fn new() -> Context {
        Context(NULL)
    }

    /// Produces the request if `reply` is empty, and otherwise verifies the server's reply.
    pub(crate) fn initiate(
        &mut self,
        credential: &Credential,
        target: &Name,
        reply: &[u8],
    ) -> Result<Vec<u8>, Error> {
        let mut token = Output::new();

        let expected = if reply.is_empty() {
            CONTINUE_NEEDED
        } else {
            COMPLETE
        };
        // SAFETY: the calling convention.
        call(expected, |lib, minor| unsafe {
            (lib.gss_init_sec_context)(
                minor,
                credential.0,
                &mut self.0,
                target.0,
                &KRB5_MECHANISM,
                CONTEXT_FLAGS,
                0,
                NULL,
                &input(reply),
                NULL,
                &mut token.0,
                NULL,
                NULL,
            )
        })?;

        Ok(token.to_vec())
    }

    /// Verifies a request. Returns the context, the client's principal, and the reply if the client
    /// asked for one.
    pub(crate) fn accept(
        credential: &Credential,
        token: &[u8],
    ) -> Result<(Context, String, Vec<u8>), Error> {
        let mut context = Context::new();
        let mut client = Name(NULL);
        let mut reply = Output::new();

        // SAFETY: the calling convention.
        call(COMPLETE, |lib, minor| unsafe {
            (lib.gss_accept_sec_context)(
                minor,
                &mut context.0,
                credential.0,
                &input(token),
                NULL,
                &mut client.0,
                NULL,
                &mut reply.0,
                NULL,
                NULL,
                NULL,
            )
        })?;

        Ok((context, client.text()?, reply.to_vec()))
    }

    /// The principal whose key decrypted the ticket.
    pub(crate) fn target(&self) -> Result<String, Error> {
        let mut name = Name(NULL);
        // SAFETY: the calling convention.
        call(COMPLETE, |lib, minor| unsafe {
            (lib.gss_inquire_context)(
                minor,
                self.0,
                NULL,
                &mut name.0,
                NULL,
                NULL,
                NULL,
                NULL,
                NULL,
            )
        })?;
        name.text()
    }

    pub(crate) fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let mut out = Output::new();
        // SAFETY: the calling convention.
        call(COMPLETE, |lib, minor| unsafe {
            (lib.gss_wrap)(minor, self.0, 0, 0, &input(message), NULL, &mut out.0)
        })?;
        Ok(out.to_vec())
    }

    pub(crate) fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, Error> {
        // Some releases rotate the token in place, so they get a copy.
        let mut copy = token.to_vec();
        let mut out = Output::new();
        let token = Buffer {
            length: copy.len(),
            value: copy.as_mut_ptr(),
        };

        // SAFETY: the calling convention.
        call(COMPLETE, |lib, minor| unsafe {
            (lib.gss_unwrap)(minor, self.0, &token, &mut out.0, NULL, NULL)
        })?;
        Ok(out.to_vec())
    }
}

/// A `krb5_context`, for what GSSAPI has no function for.
pub(super) struct Krb5(&'static Library, Raw);

impl Krb5 {
    pub(crate) fn new() -> Result<Krb5, Error> {
        let lib = library()?;
        let mut context = NULL;
        // SAFETY: the calling convention.
        match unsafe { (lib.krb5_init_context)(&mut context) } {
            0 => Ok(Krb5(lib, context)),
            code => Err(Error::new(format!(
                "cannot load krb5.conf (error {code}); check its syntax and includes"
            ))),
        }
    }

    pub(crate) fn default_realm(&self) -> Option<String> {
        let Krb5(lib, context) = self;
        let mut realm = null_mut();
        // SAFETY: on success `realm` is a C string, which is copied before it is freed.
        unsafe {
            if (lib.krb5_get_default_realm)(*context, &mut realm) != 0 {
                return None;
            }
            let text = copy_string(realm);
            (lib.krb5_free_default_realm)(*context, realm);
            text
        }
    }

    /// The host's entry in `[domain_realm]`.
    pub(crate) fn host_realm(&self, host: &CStr) -> Option<String> {
        let Krb5(lib, context) = self;
        let mut realms = null_mut();
        // SAFETY: on success `realms` is a null-terminated list of C strings; the first is copied
        // before it is freed.
        unsafe {
            if (lib.krb5_get_host_realm)(*context, host.as_ptr(), &mut realms) != 0 {
                return None;
            }
            let text = copy_string(*realms);
            (lib.krb5_free_host_realm)(*context, realms);
            text.filter(|realm| !realm.is_empty())
        }
    }

    pub(crate) fn destroy_cache(&self, name: &CStr) {
        let Krb5(lib, context) = self;
        let mut cache = NULL;
        // SAFETY: the calling convention; destroying the cache also releases its handle.
        unsafe {
            if (lib.krb5_cc_resolve)(*context, name.as_ptr(), &mut cache) == 0 {
                (lib.krb5_cc_destroy)(*context, cache);
            }
        }
    }
}

impl Drop for Krb5 {
    fn drop(&mut self) {
        // SAFETY: this is the context's only owner.
        unsafe { (self.0.krb5_free_context)(self.1) }
    }
}

macro_rules! release_on_drop {
    ($type:ty, $function:ident $(, $argument:expr)?) => {
        impl Drop for $type {
            fn drop(&mut self) {
                if let Ok(lib) = library() {
                    // SAFETY: this is the only owner, and the release functions accept an empty
                    // handle.
                    unsafe { (lib.$function)(&mut 0, &mut self.0 $(, $argument)?) };
                }
            }
        }
    };
}

release_on_drop!(Output, gss_release_buffer);
release_on_drop!(Name, gss_release_name);
release_on_drop!(Credential, gss_release_cred);
release_on_drop!(Context, gss_delete_sec_context, null_mut());

// SAFETY: MIT Kerberos ties no handle to a thread.
unsafe impl Send for Name {}

// SAFETY: as above.
unsafe impl Send for Context {}

// SAFETY: as above.
unsafe impl Send for Credential {}

// SAFETY: the library locks a credential, its keytab and its replay cache internally.
unsafe impl Sync for Credential {}
