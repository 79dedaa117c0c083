//! The tracer process, which patches each program that a helper starts, directly or through scripts.
//!
//! It attaches only to the helper, and the kernel attaches the descendants. It detaches from a process that
//! starts a second thread, and exits when no tracees remain. A typical server therefore runs untraced.
//!
//! Detaching also keeps pauses exact. The tracer is in the program's process group, so both are stopped and
//! killed together. A traced thread that receives SIGSTOP waits for the tracer before stopping its process,
//! so the other threads would keep running.
//!
//! As a result, a program sees the real time if its parent became multithreaded before starting it.

mod patch;
mod vdso;

use std::collections::BTreeMap;
use std::io::{self, Read as _, Write as _};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::{env, process};

use nix::errno::Errno;
use nix::libc;
use nix::sys::ptrace::{self, Options};
use nix::sys::signal::SigSet;
use nix::sys::wait::waitpid;
use nix::unistd::{ForkResult, Pid};

use self::patch::Patch;
use crate::{Scope, bypasses_libc, cannot, sys};

/// Starts a tracer, and returns when it has attached to this process.
pub(crate) fn trace_this_process(clock: &Path, scope: Scope) -> io::Result<()> {
    let helper = Pid::this();
    let (mut to_tracer, to_helper) = UnixStream::pair()?;
    let ForkResult::Parent { child } = sys::fork()? else {
        drop(to_tracer);
        let tracer = Tracer { clock: clock.to_owned(), scope, unfinished: BTreeMap::new() };
        // On failure, the helper sees the socket close and reports the error.
        process::exit(i32::from(tracer.run_as_orphan(helper, to_helper).is_err()));
    };
    drop(to_helper);
    waitpid(child, None)?;

    // The tracer sends its PID, waits for permission to attach, and responds with an errno.
    sys::allow_tracer(Pid::from_raw(receive(&mut to_tracer)?));
    send(&mut to_tracer, 0)?;
    match receive(&mut to_tracer)? {
        0 => Ok(()),
        error => Err(io::Error::other(format!(
            "ptrace is not allowed ({}); set `kernel.yama.ptrace_scope` to 0 or 1, start a container with \
             `--cap-add SYS_PTRACE`, and do not run under a debugger",
            Errno::from_raw(error).desc()
        ))),
    }
}

fn send(socket: &mut UnixStream, number: i32) -> io::Result<()> {
    socket.write_all(&number.to_ne_bytes())
}

fn receive(socket: &mut UnixStream) -> io::Result<i32> {
    let mut bytes = [0; 4];
    socket.read_exact(&mut bytes).map_err(cannot("start the tracer"))?;
    Ok(i32::from_ne_bytes(bytes))
}

struct Tracer {
    clock: PathBuf,
    scope: Scope,
    /// The processes that are between `Patch::begin` and `Patch::finish`.
    unfinished: BTreeMap<Pid, Patch>,
}

impl Tracer {
    /// Forks again and runs the tracer in the orphaned grandchild. As a direct child, the tracer would hang a
    /// program that waits for all of its children.
    fn run_as_orphan(mut self, helper: Pid, mut to_helper: UnixStream) -> io::Result<()> {
        // Block all signals, because those sent to the shared process group are meant for the program.
        SigSet::all().thread_block()?;
        env::set_current_dir("/")?;
        if sys::fork()?.is_parent() {
            return Ok(());
        }

        send(&mut to_helper, Pid::this().as_raw())?;
        receive(&mut to_helper)?;
        let options = Options::PTRACE_O_TRACEEXEC
            | Options::PTRACE_O_TRACEFORK
            | Options::PTRACE_O_TRACEVFORK
            | Options::PTRACE_O_TRACECLONE
            | Options::PTRACE_O_EXITKILL;
        let attached = ptrace::seize(helper, options);
        send(&mut to_helper, attached.err().map_or(0, |error| error as i32))?;
        drop(to_helper);

        loop {
            match sys::wait() {
                // Ignore errors. They only occur if the thread was just killed, and a later wait reports its
                // exit.
                Ok((thread, status)) => self.handle(thread, status).unwrap_or_default(),
                Err(Errno::EINTR) => {}
                Err(Errno::ECHILD) => return Ok(()),
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Handles a wait status, and lets the thread do what it would have done without a tracer.
    fn handle(&mut self, thread: Pid, status: i32) -> Result<(), Errno> {
        const NO_EVENT: i32 = 0;
        if !libc::WIFSTOPPED(status) {
            self.unfinished.remove(&thread);
            return Ok(());
        }
        match (status >> 16, libc::WSTOPSIG(status)) {
            (libc::PTRACE_EVENT_EXEC, _) => report(self.begin_patch(thread)),
            // This trap means that the injected code has mapped the clock file. It can't come from the
            // program, which hasn't started yet.
            (NO_EVENT, libc::SIGTRAP) if let Some(patch) = self.unfinished.remove(&thread) => {
                report(patch.finish());
            }
            (NO_EVENT, signal) => return sys::deliver(thread, signal),
            _ if sys::threads(thread).is_ok_and(|threads| threads > 1) => {
                return ptrace::detach(thread, None);
            }
            (libc::PTRACE_EVENT_STOP, signal) if signal != libc::SIGTRAP => {
                return sys::leave_stopped(thread);
            }
            _ => {}
        }
        ptrace::cont(thread, None)
    }

    fn begin_patch(&mut self, process: Pid) -> io::Result<()> {
        if self.scope == Scope::All || bypasses_libc(format!("/proc/{process}/exe").as_ref())? {
            self.unfinished.insert(process, Patch::begin(process, &self.clock)?);
        }
        Ok(())
    }
}

/// Reports a failed patch. The program then sees the real time, and its reads aren't counted.
fn report(patched: io::Result<()>) {
    if let Err(error) = patched {
        // Ignore write errors, because panicking on a full disk would kill all tracees.
        let _ = writeln!(io::stderr(), "a program still sees the real time: {error}");
    }
}
