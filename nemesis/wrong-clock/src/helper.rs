//! The helper process: has itself traced, and becomes the program.
//!
//! So the program has the helper's process id, parent and group, and its exit status needs no forwarding.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::fd::AsRawFd as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, ExitCode};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{SystemTime, UNIX_EPOCH};

use nix::sys::memfd::{MFdFlags, memfd_create};

use crate::Clock;
#[cfg(target_arch = "x86_64")]
use crate::tracer::trace_this_process;

/// The name under which this program [starts another one with a wrong clock](Clock::helper_arguments).
pub const HELPER: &str = "wrong-clock";

/// The name under which it tries that on itself, and the name under which it then reads the time.
const TRIAL: &str = "wrong-clock-trial";
const TRIAL_READER: &str = "wrong-clock-reader";

const THIS_PROGRAM: &str = "/proc/self/exe";

/// The exit code if the program cannot be started: that of wrong arguments in this workspace.
const NOT_STARTED: u8 = 254;

/// Whether `main` has called [`helper`]. Any other program would run its own `main` in place of a helper.
static HAS_HELPER: AtomicBool = AtomicBool::new(false);

/// Which of the programs that a helper starts, directly or through scripts, get the wrong clock.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Scope {
    /// All programs.
    All,
    /// Only those that [bypass libc](crate::bypasses_libc), since a library changes the clock of the others.
    BypassingLibc,
}

impl Scope {
    pub(crate) fn word(self) -> &'static str {
        match self {
            Scope::All => "all",
            Scope::BypassingLibc => "bypassing-libc",
        }
    }

    fn parse(word: &OsStr) -> io::Result<Scope> {
        let found = [Scope::All, Scope::BypassingLibc].into_iter().find(|scope| word == scope.word());
        found.ok_or_else(|| io::Error::other(format!("unknown scope `{}`", word.display())))
    }
}

/// Does the work of a helper process if these arguments of `main` are those of one, and returns its exit code.
#[expect(clippy::print_stderr, reason = "the parent of a helper reads its standard error")]
pub fn helper(arguments: &[OsString]) -> Option<ExitCode> {
    HAS_HELPER.store(true, Ordering::Relaxed);
    let done = match arguments {
        [name] if name == TRIAL => trial(),
        [name] if name == TRIAL_READER => read_in_trial(),
        [name, scope, clock, program, program_name, arguments @ ..] if name == HELPER => {
            let traced = Scope::parse(scope).and_then(|scope| trace_this_process(clock.as_ref(), scope));
            traced.map(|()| {
                let error = Command::new(program).arg0(program_name).args(arguments).exec();
                eprintln!("cannot start {}: {error}", program.display());
                ExitCode::from(NOT_STARTED)
            })
        }
        _ => return None,
    };
    Some(done.unwrap_or_else(|error| {
        eprintln!("{error}");
        ExitCode::from(u8::MAX)
    }))
}

/// Tries whether a program gets a wrong clock on this machine. The error is one sentence.
pub fn check_machine() -> io::Result<()> {
    let unsupported = |why: String| Err(io::Error::new(io::ErrorKind::Unsupported, why));
    if !HAS_HELPER.load(Ordering::Relaxed) {
        return unsupported("this program's `main` does not call `wrong_clock::helper`".to_owned());
    }
    let trial = Command::new(THIS_PROGRAM).arg0(TRIAL).output()?;
    if trial.status.success() {
        return Ok(());
    }
    let said = String::from_utf8_lossy(&trial.stderr);
    unsupported(
        said.lines()
            .next()
            .map_or_else(|| format!("a test process exited with {}", trial.status), str::to_owned),
    )
}

/// Starts this program again, with a clock that stands at 1970.
fn trial() -> io::Result<ExitCode> {
    // This file stays open across `exec`, and leaves nothing behind.
    let file = memfd_create(c"wrong-clock", MFdFlags::empty())?;
    let path = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
    Clock::open(&path)?.set_offset(i64::MIN);
    trace_this_process(&path, Scope::All)?;
    Err(Command::new(THIS_PROGRAM).arg0(TRIAL_READER).exec())
}

fn read_in_trial() -> io::Result<ExitCode> {
    if SystemTime::now() == UNIX_EPOCH {
        return Ok(ExitCode::SUCCESS);
    }
    Err(io::Error::other("programs on this machine do not read the time through the vDSO"))
}

#[cfg(not(target_arch = "x86_64"))]
fn trace_this_process(_clock: &std::path::Path, _scope: Scope) -> io::Result<()> {
    Err(io::Error::other("the vDSO can be patched only on x86-64"))
}
