//! Kills the process groups of nodes after the harness itself was killed.
//!
//! When a parent dies, the kernel kills the node, but not the processes that the node has started. So each
//! harness has a small helper process that reads from a pipe which groups exist. When the pipe closes, the
//! harness has ended, and the helper kills the remaining groups. It also deletes the sockets that nodes leave
//! behind.
//!
//! A node could spawn children before the harness has registered its process ID. Each new process therefore
//! writes its own ID to the pipe between `fork` and `exec`.

use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};

use nix::sys::signal::{SigHandler, Signal, signal};
use nix::unistd::{getpid, write};

/// The helper's shell script. The input line `N` adds a group, `-N` removes it, `+N` sets the group that is
/// starting, and `+` clears it. The optional argument is the directory to delete sockets from.
const SCRIPT: &str = "\
groups=' '
starting=
while read -r line; do
    case $line in
        +*) starting=${line#+} ;;
        -*) groups=\"${groups%% ${line#-} *} ${groups#* ${line#-} }\" ;;
        *) groups=\"$groups$line \" ;;
    esac
done
for group in $groups $starting; do kill -s KILL -- \"-$group\" \"$group\" 2>/dev/null; done
[ -z \"$1\" ] || exec find \"$1\" -xdev -type s -delete";

/// A handle to the helper process that kills the nodes' process groups if the harness dies. Clones share one
/// helper.
#[derive(Clone, Debug)]
pub(crate) struct Guard(Arc<Mutex<Watcher>>);

#[derive(Debug)]
struct Watcher(Child);

impl Guard {
    pub(crate) fn start(socket_directory: Option<&Path>) -> io::Result<Guard> {
        let mut command = Command::new("/bin/sh");
        // Run the helper in its own process group, so that Ctrl-C doesn't kill it.
        command
            .args(["-c", SCRIPT, "guard"])
            .args(socket_directory.map(std::path::absolute).transpose()?)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .process_group(0);
        Ok(Guard(Arc::new(Mutex::new(Watcher(command.spawn()?)))))
    }

    /// Makes the command's process register its group with the helper before `exec`. Only one process may be
    /// starting at a time. Call [`Guard::started`] after the spawn.
    #[expect(unsafe_code, reason = "only code that runs between fork and exec comes before the program")]
    pub(crate) fn announce(&self, command: &mut Command) -> io::Result<()> {
        let watcher = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let pipe = watcher.0.stdin.as_ref().expect("it was piped").as_fd().try_clone_to_owned()?;
        let announce = move || {
            let mut line = io::Cursor::new([0; 16]);
            writeln!(line, "+{}", getpid())?;
            let length = usize::try_from(line.position()).unwrap_or_default();
            // Ignore SIGPIPE during the write, so that the program starts even if the helper has exited.
            // SAFETY: No handler is installed; the signal is ignored, and then treated as before.
            let usual = unsafe { signal(Signal::SIGPIPE, SigHandler::SigIgn) }?;
            let _ = write(&pipe, &line.get_ref()[..length]);
            // SAFETY: This only restores the signal's previous disposition.
            unsafe { signal(Signal::SIGPIPE, usual) }?;
            Ok(())
        };
        // SAFETY: The closure neither allocates nor locks, and its calls getpid, signal and write are
        // async-signal-safe.
        unsafe {
            command.pre_exec(announce);
        }
        Ok(())
    }

    /// Reports that a spawn has finished, and adds the new group if it succeeded.
    pub(crate) fn started(&self, group: Option<u32>) {
        if let Some(group) = group {
            self.watch(group);
        }
        self.send("+\n");
    }

    /// Registers a process group or a single process, which the helper kills if the harness dies.
    pub(crate) fn watch(&self, group: u32) {
        self.send(&format!("{group}\n"));
    }

    /// Unregisters a group that has exited, so that the helper doesn't kill an unrelated group that reuses
    /// its ID.
    pub(crate) fn forget(&self, group: u32) {
        self.send(&format!("-{group}\n"));
    }

    /// Sends a line to the helper. A failure is only logged, because the helper is only needed if the harness
    /// is killed.
    fn send(&self, line: &str) {
        let mut watcher = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let groups = watcher.0.stdin.as_mut().expect("it was piped");
        if let Err(error) = groups.write_all(line.as_bytes()) {
            tracing::warn!(%error, "the helper that kills process groups after a crash has exited");
        }
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        // `wait` closes the helper's standard input, which makes it exit. No node is running by now, because
        // every `Process` holds a clone of the guard.
        let _ = self.0.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Feeds `lines` to the helper script, and returns the IDs of the process groups that it would kill.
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
        assert_eq!(left("+11\n11\n+\n-11\n+12\n+\n+13\n"), "13 ");
    }

    /// Simulates a harness that dies after spawning a program, but before calling `started`.
    #[test]
    fn guard_kills_a_group_that_is_starting() {
        let guard = Guard::start(None).unwrap();
        let mut command = Command::new("sleep");
        command.arg("60").process_group(0);
        guard.announce(&mut command).unwrap();
        let mut child = command.spawn().unwrap();
        drop(command);
        drop(guard);
        assert!(!child.wait().unwrap().success(), "the guard did not kill the process");
    }
}
