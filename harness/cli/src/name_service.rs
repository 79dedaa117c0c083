//! Keeps a statically linked program from loading modules of the Name Service Switch (NSS).
//!
//! The GNU C library looks up hosts, users and the like through the modules that `/etc/nsswitch.conf` names.
//! A module such as `myhostname` is a shared library. In a static program it brings a second C library into
//! the process, which is not fully initialized, and the lookup can crash. Since version 2.34, the C library
//! itself contains `files` and `dns`, so a static program is restricted to these two.
//!
//! This module must stay in the program's own crate: the build of the Python wheel enables `crt-static` only
//! for this crate.
#![expect(unsafe_code, reason = "no crate offers a safe form of this function of the C library")]

use std::ffi::{CStr, c_char, c_int};

/// Each NSS database in nsswitch.conf(5), and the built-in sources that it is restricted to. All databases
/// are listed, because a dependency may query any of them.
const SOURCES: &[(&CStr, &CStr)] = &[
    (c"aliases", c"files"),
    (c"ethers", c"files"),
    (c"group", c"files"),
    (c"gshadow", c"files"),
    (c"hosts", c"files dns"),
    (c"initgroups", c"files"),
    (c"netgroup", c"files"),
    (c"networks", c"files"),
    (c"passwd", c"files"),
    (c"protocols", c"files"),
    (c"publickey", c"files"),
    (c"rpc", c"files"),
    (c"services", c"files"),
    (c"shadow", c"files"),
];

unsafe extern "C" {
    /// Overrides a line of `/etc/nsswitch.conf` for this process, and returns 0 on success. Declared in
    /// `<nss.h>`.
    fn __nss_configure_lookup(database: *const c_char, sources: *const c_char) -> c_int;
}

/// Restricts a static program to the NSS sources that are built into glibc. A dynamically linked program
/// keeps the machine's configuration.
///
/// Must be called before the program starts a thread.
pub(crate) fn restrict_if_static() {
    if !cfg!(target_feature = "crt-static") {
        return;
    }
    for (database, sources) in SOURCES {
        // SAFETY: both strings are static and end with NUL. `main` calls this first, so no lookup runs
        // concurrently.
        let status = unsafe { __nss_configure_lookup(database.as_ptr(), sources.as_ptr()) };
        assert_eq!(status, 0, "cannot configure the NSS database {database:?}");
    }
}
