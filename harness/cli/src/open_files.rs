//! Raises the limit on open files.
//!
//! Most distributions start programs with a soft limit of 1,024. The harness needs a descriptor for each
//! client connection and two for each connection through a proxy, so a few hundred clients exceed that.

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// The limit to request. Nodes inherit it, so we don't use the hard limit. That can be a billion, and some
/// servers allocate memory for every possible descriptor.
const OPEN_FILES: u64 = 65_536;

/// Raises the soft limit to [`OPEN_FILES`], or to the hard limit if that is lower. Never lowers the limit.
pub(crate) fn raise_limit() {
    let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE) else { return };
    // Ignore errors, because the current limit may be enough. If it isn't, the run says so.
    let _ = setrlimit(Resource::RLIMIT_NOFILE, OPEN_FILES.clamp(soft, hard), hard);
}
