//! Kills the process groups of nodes after the harness itself was killed.
//!
//! When a parent dies, the kernel kills the node, but not the processes that the node has started. So each
//! harness has a small helper process that reads from a pipe which groups exist. When the pipe closes, the
//! harness has ended, and the helper kills the remaining groups. It also deletes the sockets that nodes leave behind.

use std::io::{self, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};

/// Each line is the number of a new group, or of an ended one after a minus sign. The argument is the folder
/// with sockets, if there is one.
const SCRIPT: &str = "\
groups=' '
while read -r line; do
    case $line in
        -*) groups=\"${groups%% ${line#-} *} ${groups#* ${line#-} }\" ;;
        *) groups=\"$groups$line \" ;;
    esac
done
for group in $groups; do kill -s KILL -- \"-$group\" \"$group\" 2>/dev/null; done
[ -z \"$1\" ] || exec find \"$1\" -xdev -type s -delete";

/// Knows all groups. Clones share one helper process.
#[derive(Clone, Debug)]
pub(crate) struct Guard(Arc<Mutex<Watcher>>);

#[derive(Debug)]
struct Watcher(Child);

impl Guard {
    pub(crate) fn start(socket_folder: Option<&Path>) -> io::Result<Guard> {
        let mut command = Command::new("/bin/sh");
        // In its own group, so Ctrl-C does not reach it.
        command
            .args(["-c", SCRIPT, "guard"])
            .args(socket_folder.map(std::path::absolute).transpose()?)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0);
        Ok(Guard(Arc::new(Mutex::new(Watcher(command.spawn()?)))))
    }

    /// Adds a new group.
    pub(crate) fn watch(&self, group: u32) {
        self.send(&format!("{group}\n"));
    }

    /// Removes a group that has ended: its number may be reused.
    pub(crate) fn forget(&self, group: u32) {
        self.send(&format!("-{group}\n"));
    }

    /// Without the helper, groups still end with their nodes unless the harness is killed, so a failure is
    /// only logged.
    fn send(&self, line: &str) {
        let mut watcher = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let groups = watcher.0.stdin.as_mut().expect("it was piped");
        if let Err(error) = groups.write_all(line.as_bytes()) {
            tracing::warn!(%error, "the helper that kills process groups after a crash has ended");
        }
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        // Every process holds a clone, so none is left. This closes the pipe first.
        let _ = self.0.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The groups that the script would kill after these lines.
    fn left(lines: &str) -> String {
        let script = SCRIPT.replace("kill -s KILL -- \"-$group\" \"$group\" 2>/dev/null", "echo $group");
        let mut child = Command::new("/bin/sh");
        let mut child =
            child.args(["-c", &script]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        child.stdin.take().unwrap().write_all(lines.as_bytes()).unwrap();
        let output = child.wait_with_output().unwrap();
        String::from_utf8(output.stdout).unwrap().replace('\n', " ")
    }

    #[test]
    fn guard_kills_only_groups_that_have_not_ended() {
        assert_eq!(left("11\n12\n112\n-12\n13\n"), "11 112 13 ");
        assert_eq!(left("11\n-11\n12\n-12\n"), "");
        assert_eq!(left("11\n-11\n11\n"), "11 ");
    }
}
