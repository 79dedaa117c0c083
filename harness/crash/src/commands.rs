//! Runs the user's setup, program and check commands. Limits their running time and output size, and kills
//! the processes that they leave behind.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{env, fmt, thread};

use nemesis_net::process::describe;
use nemesis_net::{Launch, Process, Supervisor};
use report::Scratch;
use report::exit::CliError;
use report::signals::stop_on_signal;
use report::words::quote;

use crate::orphans::Orphans;

/// The maximum size of a command's output, in bytes.
pub(crate) const MAX_OUTPUT: u64 = 64 << 20;
/// The number of bytes to read from the end of a command's output. The limit is large, because the stacks of
/// all threads may follow a panic message.
const END_BYTES: u64 = 256 << 10;
/// The limits for an output excerpt in a message, in bytes and in lines.
const TAIL_BYTES: usize = 4096;
const TAIL_LINES: usize = 20;

/// The bounds of the polling interval for a running command.
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(3);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Starts commands, and owns a temporary directory for their files.
pub(crate) struct Commands {
    supervisor: Supervisor,
    scratch: Scratch,
    orphans: Mutex<Orphans>,
    interrupt: &'static AtomicBool,
}

/// The reason why waiting for a command ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Ending {
    Exited(ExitStatus),
    TimedOut(Duration),
    TooMuchOutput,
    /// Stopped by Ctrl-C or by the caller's condition.
    Stopped,
}

/// A command that has been started. Dropping it kills all its processes.
pub(crate) struct Running<'a> {
    process: Process,
    outputs: [PathBuf; 2],
    /// Dropped after `process`, because killing the process can leave orphans.
    guard: OrphanGuard<'a>,
}

/// A guard that keeps a command's orphans from being killed until it is dropped.
struct OrphanGuard<'a> {
    number: u64,
    commands: &'a Commands,
}

impl Drop for OrphanGuard<'_> {
    fn drop(&mut self) {
        self.commands.orphans().end_command(self.number);
    }
}

impl Commands {
    pub(crate) fn start() -> Result<Commands, CliError> {
        Ok(Commands {
            interrupt: stop_on_signal(),
            supervisor: Supervisor::start().map_err(CliError::internal)?,
            scratch: create_scratch().map_err(cannot("create a temporary directory"))?,
            orphans: Mutex::new(Orphans::adopt().map_err(cannot("adopt the daemons of commands"))?),
        })
    }

    fn orphans(&self) -> MutexGuard<'_, Orphans> {
        self.orphans.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a path in the temporary directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.scratch.path().join(name)
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.interrupt.load(Ordering::Relaxed)
    }

    pub(crate) fn spawn(&self, launch: Launch) -> Result<Running<'_>, CliError> {
        let outputs = [launch.stdout.clone(), launch.stderr.clone()];
        let guard = OrphanGuard { number: self.orphans().begin_command(), commands: self };
        let process = self.supervisor.spawn(launch).map_err(CliError::internal)?;
        Ok(Running { process, outputs, guard })
    }

    /// Runs a shell command, and writes its stdout and stderr to `log`.
    pub(crate) fn shell(&self, command: &str, log: &Path, timeout: Duration) -> Result<Ending, CliError> {
        let launch = Launch {
            program: "/bin/sh".into(),
            arguments: vec!["-c".into(), command.into()],
            stdout: log.to_owned(),
            stderr: log.to_owned(),
            ..Launch::default()
        };
        self.spawn(launch)?.wait(timeout, || false)
    }
}

impl Running<'_> {
    /// True if the command left processes running when it exited. No other command may be running during this
    /// call.
    pub(crate) fn was_outlived(&self) -> bool {
        self.guard.commands.orphans().reap()
    }

    /// Waits until the command exits, exceeds a limit or should stop. This doesn't kill the command.
    pub(crate) fn wait(
        &mut self,
        timeout: Duration,
        should_stop: impl Fn() -> bool,
    ) -> Result<Ending, CliError> {
        let began = Instant::now();
        let is_too_long = |path: &PathBuf| fs::metadata(path).is_ok_and(|file| file.len() > MAX_OUTPUT);
        loop {
            // Poll often at first, to notice a quick exit. Then back off, so that a long command causes few
            // wakeups.
            thread::sleep((began.elapsed() / 8).clamp(MIN_POLL_INTERVAL, MAX_POLL_INTERVAL));
            if let Some(status) = self.process.ended().map_err(cannot("wait for a command"))? {
                return Ok(Ending::Exited(status));
            }
            if self.guard.commands.is_interrupted() || should_stop() {
                return Ok(Ending::Stopped);
            }
            if began.elapsed() >= timeout {
                return Ok(Ending::TimedOut(timeout));
            }
            if began.elapsed() >= MAX_POLL_INTERVAL {
                self.guard.commands.orphans().reap();
                if self.outputs.iter().any(is_too_long) {
                    return Ok(Ending::TooMuchOutput);
                }
            }
        }
    }
}

impl fmt::Display for Ending {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Ending::Exited(status) => f.write_str(&describe(*status)),
            Ending::TimedOut(timeout) => write!(f, "still running after {} s", timeout.as_secs_f64()),
            Ending::TooMuchOutput => write!(f, "more than {} MiB of output", MAX_OUTPUT >> 20),
            Ending::Stopped => f.write_str("interrupted"),
        }
    }
}

/// Returns the last [`END_BYTES`] of a file. A read error gives an empty string, since the text is only used
/// in messages.
pub(crate) fn end_of(path: &Path) -> String {
    let read = || -> io::Result<Vec<u8>> {
        let mut file = File::open(path)?;
        let start = file.metadata()?.len().saturating_sub(END_BYTES);
        file.seek(SeekFrom::Start(start))?;
        let mut bytes = Vec::new();
        file.take(END_BYTES).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    String::from_utf8_lossy(&read().unwrap_or_default()).into_owned()
}

/// The last lines of a file.
pub(crate) fn tail(path: &Path) -> String {
    last_lines(end_of(path).as_bytes())
}

/// The last lines of an output.
pub(crate) fn last_lines(output: &[u8]) -> String {
    let start = output.len().saturating_sub(TAIL_BYTES);
    let text = String::from_utf8_lossy(&output[start..]);
    let lines: Vec<&str> = text.trim_end().lines().collect();
    lines[lines.len().saturating_sub(TAIL_LINES)..].join("\n")
}

/// Returns a `map_err` adapter that reports an I/O error as `cannot WHAT: ERROR`.
pub(crate) fn cannot(what: &str) -> impl FnOnce(io::Error) -> CliError {
    move |error| CliError::internal(format_args!("cannot {what}: {error}"))
}

/// Creates a temporary directory whose path needs no shell quoting, so that placeholders work both inside and
/// outside quotes.
fn create_scratch() -> io::Result<Scratch> {
    let is_plain = |path: &PathBuf| path.to_str().is_some_and(|text| quote(text) == text);
    let parent = env::temp_dir().canonicalize().ok().filter(is_plain).unwrap_or_else(|| "/tmp".into());
    Scratch::create(&parent, "harness-crash-")
}
