//! The public API for running a program in virtual time.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::marker::PhantomData;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;
use std::{env, fmt, io, mem};

use crate::cluster::Cluster;
use crate::disks::Disks;
use crate::network::Network;
use crate::scheduler::Time;
use crate::tracer::Tracer;

/// A program to start, with its arguments and working directory.
#[derive(Clone, Debug)]
pub struct Program {
    pub(crate) path: PathBuf,
    pub(crate) arguments: Vec<OsString>,
    pub(crate) directory: PathBuf,
    pub(crate) open_files: Option<u64>,
}

impl Program {
    /// Describes an executable or script to run. A name without a slash is looked up in `PATH`.
    pub fn new(path: impl Into<PathBuf>, arguments: impl IntoIterator<Item: Into<OsString>>) -> Program {
        let arguments = arguments.into_iter().map(Into::into).collect();
        Program { path: path.into(), arguments, directory: env::temp_dir(), open_files: None }
    }

    /// Sets the working directory. The default is the temporary directory.
    #[must_use]
    pub fn in_directory(self, directory: impl Into<PathBuf>) -> Program {
        Program { directory: directory.into(), ..self }
    }

    /// Sets the soft limit on open files. By default, the program inherits the tracer's raised limit.
    #[must_use]
    pub fn with_open_files(self, limit: u64) -> Program {
        Program { open_files: Some(limit), ..self }
    }
}

/// An output stream of a program.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stream {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}

/// The data from one write to the program's stdout or stderr.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Output {
    /// The stream that was written to.
    pub stream: Stream,
    /// The data, which may contain partial lines.
    pub bytes: Vec<u8>,
}

/// Why a program no longer runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// The program exited, or was killed by a signal.
    Exited(ExitStatus),
    /// The tracer killed the program for using several seconds of CPU time without a traced system call.
    Computing,
    /// The tracer killed the program for blocking in the named system call, in a way that it can't emulate.
    Blocked(&'static str),
    /// The tracer killed the program for making too many system calls per second of virtual time.
    Busy,
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            End::Exited(status) => write!(f, "ended with {status}"),
            End::Computing => f.write_str("computed for seconds without waiting"),
            End::Blocked(call) => write!(f, "waited for seconds of real time in {call}"),
            End::Busy => f.write_str("made over half a million system calls with hardly a pause"),
        }
    }
}

/// The tracer's observations of a program.
#[derive(Default)]
pub(crate) struct Record {
    pub(crate) output: Vec<Output>,
    pub(crate) end: Option<End>,
    pub(crate) leaks: BTreeMap<&'static str, u64>,
    pub(crate) obstacle: Option<String>,
    pub(crate) gaps: BTreeMap<&'static str, BTreeSet<String>>,
    pub(crate) programs: BTreeSet<PathBuf>,
    pub(crate) calls: u64,
}

/// A traced program and its descendants. They only run during [`Process::run`], and are paused between calls.
///
/// Times count from an origin that the caller chooses. Processes with the same origin have the same wall
/// clock.
pub struct Process {
    tracer: Tracer,
    /// Makes the type `!Send`, because the kernel only accepts ptrace requests from the thread that attached.
    same_thread: PhantomData<*const ()>,
}

impl Process {
    /// Starts a program, and stops it before its first instruction. If it can't be executed, it exits with a
    /// shell's error code, such as 127.
    ///
    /// Several threads can start and run programs concurrently. While they do, don't spawn child processes by
    /// other means: until its `exec`, such a child keeps the programs' pipes open, so a program can miss the
    /// end of a pipe.
    pub fn start(program: &Program, seed: u64, now: Duration) -> io::Result<Process> {
        Ok(Process {
            tracer: Tracer::start(program, seed, nanoseconds(now), None)?,
            same_thread: PhantomData,
        })
    }

    /// Starts the first program of a cluster that this process has [entered](Cluster::enter), at the time 0.
    pub fn start_cluster(program: &Program, seed: u64, cluster: &Cluster) -> io::Result<Process> {
        Ok(Process { tracer: Tracer::start(program, seed, 0, Some(cluster))?, same_thread: PhantomData })
    }

    /// Returns the simulated network, or `None` unless this was started with [`Process::start_cluster`].
    pub fn network(&mut self) -> Option<&mut Network> {
        self.tracer.network()
    }

    /// Returns the hosts' data directories, or `None` unless this was started with
    /// [`Process::start_cluster`].
    pub fn disks(&mut self) -> Option<&mut Disks> {
        self.tracer.disks()
    }

    /// Sets the wall clock of a cluster's host this many nanoseconds ahead of the true time. Returns how
    /// often the host has read a wrong time since the last call.
    pub fn shift_clock(&mut self, host: Ipv4Addr, offset: i64) -> u64 {
        self.tracer.shift_clock(host, offset)
    }

    /// Advances the clock to the next multiple of `period` and reseeds the scheduler and the hosts' random
    /// number generators. The rest of the run is then independent of how many calls the program has made so
    /// far.
    pub fn reseed(&mut self, seed: u64, period: Duration) {
        let now = self.tracer.now().next_multiple_of(nanoseconds(period));
        self.tracer.reseed(seed, now);
    }

    /// A limitation of virtual time that may explain a failure in a cluster, such as a program listening on
    /// UDP.
    pub fn obstacle(&self) -> Option<&str> {
        self.tracer.record().obstacle.as_deref()
    }

    /// Describes a host that may be hanging, because it stopped sending right after it requested an
    /// [unsupported feature](Self::gaps).
    pub fn suspected_hang(&self) -> Option<String> {
        self.tracer.suspected_hang()
    }

    /// Maps each unsupported feature, such as IPv6, to the names of the hosts whose programs tried to use it.
    pub fn gaps(&self) -> &BTreeMap<&'static str, BTreeSet<String>> {
        &self.tracer.record().gaps
    }

    /// The executables that a cluster has run.
    pub fn programs(&self) -> &BTreeSet<PathBuf> {
        &self.tracer.record().programs
    }

    /// Adds bytes to the standard input. They are kept until the program reads them.
    pub fn write(&mut self, bytes: &[u8]) {
        self.tracer.write(bytes);
    }

    /// The number of queued input bytes that aren't in the program's pipe yet.
    pub fn backlog(&self) -> usize {
        self.tracer.backlog()
    }

    /// Closes standard input once the queued bytes have been delivered.
    pub fn close_input(&mut self) {
        self.tracer.close_input();
    }

    /// The program's current time. System calls take time, so this is slightly later than the time passed to
    /// the last [`run`](Self::run).
    pub fn now(&self) -> Duration {
        Duration::from_nanos(self.tracer.now())
    }

    /// Advances the virtual clock to `now`, and runs the program until all its threads are blocked or 1 ms of
    /// virtual time has passed.
    pub fn run(&mut self, now: Duration) -> io::Result<()> {
        self.tracer.run(nanoseconds(now))
    }

    /// The next time that the program must run, or `None` if it is only waiting for input or has exited.
    pub fn next_wakeup(&self) -> Option<Duration> {
        self.tracer.next_wakeup().map(Duration::from_nanos)
    }

    /// Returns the program's output since the last call, in write order.
    pub fn take_output(&mut self) -> Vec<Output> {
        mem::take(&mut self.tracer.record_mut().output)
    }

    /// Why the program has ended, if it has.
    pub fn end(&self) -> Option<End> {
        self.tracer.record().end
    }

    /// Counts of possible sources of nondeterminism, by name.
    pub fn leaks(&self) -> &BTreeMap<&'static str, u64> {
        &self.tracer.record().leaks
    }

    /// Returns the number of system calls that the tracer has intercepted.
    pub fn calls(&self) -> u64 {
        self.tracer.record().calls
    }
}

fn nanoseconds(time: Duration) -> Time {
    Time::try_from(time.as_nanos()).unwrap_or(Time::MAX)
}

/// Checks that programs can run in virtual time on this machine. The error message is one sentence.
pub fn check_machine() -> io::Result<()> {
    let mut shell = Process::start(&Program::new("/bin/sh", ["-c", "echo"]), 0, Duration::ZERO)?;
    while let Some(time) = shell.next_wakeup() {
        shell.run(time)?;
    }
    match shell.end() {
        Some(End::Exited(status)) if status.success() && !shell.take_output().is_empty() => Ok(()),
        _ => Err(io::Error::other("a traced shell does not work on this machine")),
    }
}
