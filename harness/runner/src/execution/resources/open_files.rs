//! Detects that the harness is running out of file descriptors.
//!
//! Without descriptors, clients and proxies can't connect, which would look like an outage of the cluster.

use std::fs;

use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit};

/// The minimum number of free descriptors. With fewer, some connections probably fail between two checks.
const MIN_FREE: u64 = 16;

/// Returns an explanation if the harness has almost reached its limit on open files.
pub(super) fn shortage() -> Option<String> {
    let (limit, _) = getrlimit(Resource::RLIMIT_NOFILE).ok()?;
    let open = match fs::read_dir("/proc/self/fd") {
        Ok(descriptors) => descriptors.count() as u64,
        Err(error) if error.raw_os_error() == Some(Errno::EMFILE as i32) => limit,
        Err(_) => return None,
    };
    (limit.saturating_sub(open) < MIN_FREE).then(|| {
        format!(
            "the harness was at its limit of {limit} open files; raise `ulimit -n` or lower --concurrency"
        )
    })
}
