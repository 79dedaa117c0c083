//! Raises this process's limit on open files, without raising the limit of the programs that it starts.
//!
//! Most distributions start programs with a soft limit of 1,024. The harness needs a descriptor for each
//! client connection and two for each connection through a proxy, so a few hundred clients exceed that. A
//! node must not inherit the higher limit, which would hide a descriptor leak.

use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::sync::LazyLock;

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// The soft limit to request.
const OPEN_FILES: u64 = 65_536;

/// The soft and hard limits with which this process was started.
static ORIGINAL: LazyLock<(u64, u64)> =
    LazyLock::new(|| getrlimit(Resource::RLIMIT_NOFILE).expect("the resource exists"));

/// Raises the soft limit to 65,536, or to the hard limit if that is lower. Never lowers the limit.
pub fn raise_limit() {
    let (soft, hard) = *ORIGINAL;
    // Ignore errors, because the current limit may be enough. If it isn't, the run says so.
    let _ = setrlimit(Resource::RLIMIT_NOFILE, OPEN_FILES.clamp(soft, hard), hard);
}

/// Returns the soft limit from before [`raise_limit`].
pub fn users_limit() -> u64 {
    ORIGINAL.0
}

/// Gives the command's process the [user's limit](users_limit). A copy of the harness needs this too, so that
/// it can pass the limit on.
///
/// Call this after adding any `pre_exec` hook that opens a file. Until `exec`, the child has all of this
/// process's descriptors, which may exceed the limit.
#[expect(unsafe_code, reason = "only code that runs between fork and exec can set the child's limit in time")]
pub fn restore_limit(command: &mut Command) -> &mut Command {
    let (soft, hard) = *ORIGINAL;
    // SAFETY: the closure makes a single system call. It neither locks nor allocates.
    unsafe { command.pre_exec(move || Ok(setrlimit(Resource::RLIMIT_NOFILE, soft, hard)?)) }
}
