//! Handles system calls on a cluster's regular files: emulates timestamps and locks, and tracks the changes
//! that a power failure can undo.

mod changes;
mod locks;
mod statistics;
mod syncs;
mod times;

use std::os::unix::ffi::OsStrExt as _;

use nix::libc;

pub(super) use self::changes::changes_files;
pub(super) use self::locks::LOCK_COMMANDS;
pub(super) use self::statistics::Statistics;
use super::Tracer;
use super::call::{Call, CallResult, Reply};
use crate::cluster::FILES;

impl Tracer {
    /// Handles the calls that must take no virtual time, because their number depends on the machine. For
    /// example, a longer `PATH` makes a shell `stat` more files. Returns `None` for all other calls.
    pub(super) fn answer_for_free(&mut self, call: &Call) -> Option<CallResult> {
        let device = self.hosts.as_ref()?.device;
        let [first, second, ..] = call.arguments();
        let path = match call.number() {
            libc::SYS_stat | libc::SYS_lstat => first,
            libc::SYS_newfstatat | libc::SYS_statx => second,
            libc::SYS_read => {
                let (file, status) = self.inspect(call, first).ok()?;
                if let Some(result) = self.read_statistics(call, &file, &status) {
                    return Some(result);
                }
                self.inspected = Some((file, status));
                let is_foreign = status.st_mode & libc::S_IFMT == libc::S_IFREG && status.st_dev != device;
                return is_foreign.then_some(Ok(Reply::Kernel));
            }
            // The test harness's file changes take no time, because the way it sets up the nodes' directories
            // depends on the working directory.
            _ if changes_files(call) && !self.is_on_node(call.process) => return Some(Ok(Reply::Kernel)),
            _ => return None,
        };

        let path = call.read_path(path).ok()?;
        if path.as_os_str().as_bytes().starts_with(b"/tmp") {
            // A path in `/tmp` may be a node's file or part of the user's project. Use `Tracer::stat`, which
            // gives only the node's file virtual timestamps.
            return Some(self.stat(call));
        }
        let is_foreign = path.is_absolute() && !path.starts_with(FILES);
        let is_preparation = !self.is_on_node(call.process) && !path.as_os_str().is_empty();
        if is_foreign {
            return Some(Ok(Reply::Kernel));
        }
        is_preparation.then(|| self.stat(call))
    }
}
