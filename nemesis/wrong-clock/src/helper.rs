//! The helper process, which attaches a tracer to itself and then execs the program.
//!
//! The program keeps the helper's process ID, parent and group, so its exit status needs no forwarding.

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

/// The `argv[0]` that makes this executable [start a program with a skewed clock](Clock::helper_arguments).
pub const HELPER: &str = "wrong-clock";

/// The `argv[0]` values for the two stages of the self-test: skewing the clock, and reading it.
const TRIAL: &str = "wrong-clock-trial";
const TRIAL_READER: &str = "wrong-clock-reader";

const THIS_PROGRAM: &str = "/proc/self/exe";

/// The exit code if the program can't be started. This workspace uses the same code for usage errors.
const NOT_STARTED: u8 = 254;

/// True once `main` has called [`helper`]. Without that call, re-executing this program would run its normal
/// `main` instead of the helper.
static HAS_HELPER: AtomicBool = AtomicBool::new(false);

/// Selects the programs that get the skewed clock, among those that a helper starts directly or through
/// scripts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Scope {
    /// All programs.
    All,
    /// Only programs that [bypass libc](crate::bypasses_libc). Use this when a preloaded library skews the
    /// other programs.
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

/// Runs the helper that starts a program with a skewed clock, if `arguments` request it, and returns its exit
/// code. Returns `None` for any other command line. Call this at the start of `main`.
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

/// Checks that clock skew works on this machine. The error message is one sentence.
pub fn check_machine() -> io::Result<()> {
    let unsupported = |why: String| Err(io::Error::new(io::ErrorKind::Unsupported, why));
    if !HAS_HELPER.load(Ordering::Relaxed) {
        return unsupported("this program's `main` does not call `wrong_clock::helper`".to_owned());
    }
    let trial = Command::new(THIS_PROGRAM).arg0(TRIAL).output()?;
    if trial.status.success() {
        return Ok(());
    }
    let message = String::from_utf8_lossy(&trial.stderr);
    unsupported(
        message
            .lines()
            .next()
            .map_or_else(|| format!("a test process exited with {}", trial.status), str::to_owned),
    )
}

/// Re-executes this program with its clock fixed at the Unix epoch.
fn trial() -> io::Result<ExitCode> {
    // Keep the clock in a memfd, which stays open across `exec` and leaves no file to clean up.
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
