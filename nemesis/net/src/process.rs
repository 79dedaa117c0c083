//! Processes that never outlive the harness.
//!
//! A forgotten node would keep its port, use a core and disturb the next run. Destructors are not enough,
//! since none runs after SIGKILL. So the kernel is asked to kill each node when its parent dies
//! (`PR_SET_PDEATHSIG`). Three details matter:
//!
//! * *Parent* means the **thread** that forked, not the process. A thread pool that retires an idle thread
//!   would kill a healthy cluster. So all processes are started by one thread of the [`Supervisor`], which
//!   lives as long as any of them.
//! * The parent may die between `fork` and the request. After the request, the child checks that it still has
//!   the same parent.
//! * Each node leads its own process group. Ctrl-C in a terminal thus reaches only the harness, which then
//!   ends the run in an orderly way. And a signal to a node reaches all processes that it has started.
//!
//! SIGKILL and the death of the parent also end a paused process. SIGTERM does not, so a paused process that
//! is asked to stop is also continued.
//!
//! Signals go to a node's whole group, and to descendants that have left it, as the children of `postgres`
//! do. All of them are stopped before they are killed, because an orphan can't be traced back to its node. If
//! the harness itself is killed, its [guard](crate::guard) kills the groups.
//!
//! There are two limitations. If the harness is killed, processes outside the group get no signal unless they
//! are paused. (The children of `postgres` notice that their parent has exited.) Also, a node that is paused
//! while spawning may wait uninterruptibly for its stopped child. It then never appears as stopped, and the
//! pause fails.

use std::ffi::{CStr, OsString};
use std::fs::{self, File};
use std::io;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdin, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::fcntl::{OFlag, open};
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl;
use nix::sys::signal::{Signal, kill, killpg};
use nix::sys::stat::Mode;
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus, waitid};
use nix::unistd::{Pid, getegid, geteuid, getpid, getppid, write};

use crate::cores::Cores;
use crate::group::{children, followers};
use crate::guard::Guard;

/// The interval at which a process is checked while waiting for it.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// How long to wait for a process to stop. A thread finishes any pending disk I/O first.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// How to start a program.
#[derive(Clone, Debug, Default)]
pub struct Launch {
    /// The executable file.
    pub program: PathBuf,
    /// Overrides `argv[0]`.
    pub name: Option<OsString>,
    /// The command-line arguments, without `argv[0]`.
    pub arguments: Vec<OsString>,
    /// The working directory. By default, it is inherited from the harness.
    pub directory: Option<PathBuf>,
    /// Changes to the environment; a variable without a value is removed.
    pub environment: Vec<(OsString, Option<OsString>)>,
    /// The file to which standard output is appended.
    pub stdout: PathBuf,
    /// The file to which standard error is appended.
    pub stderr: PathBuf,
    /// True if the program won't run as root. If the harness is root, the program then runs in a user
    /// namespace that maps root to another user ID.
    pub refuses_root: bool,
}

/// Why a program could not be started.
#[derive(Debug, thiserror::Error)]
pub enum LaunchError {
    /// The file does not exist, or cannot be executed.
    #[error("cannot start {}: {source}", program.display())]
    Program {
        /// The path of the executable.
        program: PathBuf,
        /// The error from spawning the process.
        source: io::Error,
    },
    /// The log file for standard output or standard error cannot be opened.
    #[error("cannot write {}: {source}", path.display())]
    Output {
        /// The path of the log file.
        path: PathBuf,
        /// The error from opening the file.
        source: io::Error,
    },
    /// The processes cannot be restricted to the wanted cores.
    #[error("cannot restrict processes to some cores: {0}")]
    Cores(io::Error),
    /// The thread that starts processes could not be started, or has ended.
    #[error("the thread that starts processes has exited: {0}")]
    Supervisor(io::Error),
}

type Started = Result<Child, LaunchError>;

/// A request to the thread that starts processes.
struct SpawnRequest {
    launch: Launch,
    /// Whether standard input and output are pipes to the harness.
    piped: bool,
    /// The handle to the cleanup helper. It is passed with each request instead of being owned by the thread,
    /// so that dropping the last `Supervisor` or `Process` waits for the cleanup.
    guard: Guard,
    reply: mpsc::SyncSender<Started>,
}

/// Settings for all processes of a [`Supervisor`].
#[derive(Clone, Debug, Default)]
pub struct SupervisorSettings {
    cores: Option<Cores>,
    socket_directory: Option<PathBuf>,
    own_shared_memory: bool,
}

impl SupervisorSettings {
    /// Restricts the processes to `cores`. They inherit the CPU affinity of the spawning thread. `None`
    /// allows all cores.
    pub fn on(cores: Option<Cores>) -> SupervisorSettings {
        SupervisorSettings { cores, ..SupervisorSettings::default() }
    }

    /// Deletes all sockets under this directory after the supervisor and its processes have exited, even if
    /// the harness is killed. Many tools can't copy or archive sockets.
    #[must_use]
    pub fn deleting_sockets_in(self, directory: PathBuf) -> SupervisorSettings {
        SupervisorSettings { socket_directory: Some(directory), ..self }
    }

    /// Isolates each process's shared memory, so that the kernel frees it when the process and its
    /// descendants exit. Has no effect if user namespaces are unavailable.
    #[must_use]
    pub fn with_own_shared_memory(self) -> SupervisorSettings {
        SupervisorSettings { own_shared_memory: true, ..self }
    }
}

/// Starts processes, all from one thread. Clones share that thread.
#[derive(Clone, Debug)]
pub struct Supervisor {
    requests: mpsc::SyncSender<SpawnRequest>,
    guard: Guard,
}

impl Supervisor {
    /// Starts the spawning thread, which runs until all supervisors and processes are dropped.
    pub fn start() -> Result<Supervisor, LaunchError> {
        Supervisor::start_with(SupervisorSettings::default())
    }

    /// Like `start`, but with custom settings.
    pub fn start_with(settings: SupervisorSettings) -> Result<Supervisor, LaunchError> {
        let SupervisorSettings { cores, socket_directory, own_shared_memory } = settings;
        let (requests, received) = mpsc::sync_channel::<SpawnRequest>(0);
        let guard = Guard::start(socket_directory.as_deref()).map_err(LaunchError::Supervisor)?;
        let work = move || {
            let restricted = cores.map_or(Ok(()), Cores::restrict_thread);
            for SpawnRequest { launch, piped, guard, reply } in received {
                let spawned = match &restricted {
                    // Fall back to spawning without isolated shared memory if the first attempt fails. Some
                    // machines allow a user namespace but reject a later setup step.
                    Ok(()) if own_shared_memory => {
                        spawn(&launch, &guard, piped, true).or_else(|_| spawn(&launch, &guard, piped, false))
                    }
                    Ok(()) => spawn(&launch, &guard, piped, false),
                    Err(error) => Err(LaunchError::Cores(error.kind().into())),
                };
                guard.started(spawned.as_ref().ok().map(Child::id));
                // If the requester is gone, `send` hands the child back. Kill it by dropping it as a
                // `Process`.
                if let Err(mpsc::SendError(Ok(child))) = reply.send(spawned) {
                    drop(Process::new(child, None, guard));
                }
            }
        };
        thread::Builder::new().name("supervisor".to_owned()).spawn(work).map_err(LaunchError::Supervisor)?;
        Ok(Supervisor { requests, guard })
    }

    /// Starts a program. It is killed when the returned value is dropped, or when the harness ends.
    pub fn spawn(&self, launch: Launch) -> Result<Process, LaunchError> {
        self.request(launch, false)
    }

    /// Starts a program and returns pipes to its standard input and output. The output is not written to a
    /// file.
    pub fn converse(&self, launch: Launch) -> Result<(Process, ChildStdin, ChildStdout), LaunchError> {
        let mut process = self.request(launch, true)?;
        let (input, output) = (process.child.stdin.take(), process.child.stdout.take());
        Ok((process, input.expect("it was piped"), output.expect("it was piped")))
    }

    fn request(&self, launch: Launch, piped: bool) -> Result<Process, LaunchError> {
        let ended = || LaunchError::Supervisor(io::ErrorKind::BrokenPipe.into());
        let (reply, response) = mpsc::sync_channel(1);
        self.requests
            .send(SpawnRequest { launch, piped, guard: self.guard.clone(), reply })
            .map_err(|_| ended())?;
        let child = response.recv().map_err(|_| ended())??;
        Ok(Process::new(child, Some(self.requests.clone()), self.guard.clone()))
    }
}

fn spawn(launch: &Launch, guard: &Guard, piped: bool, own_shared_memory: bool) -> Started {
    let mut command = Command::new(&launch.program);
    if let Some(name) = &launch.name {
        command.arg0(name);
    }
    command.args(&launch.arguments);
    for (name, value) in &launch.environment {
        match value {
            Some(value) => command.env(name, value),
            None => command.env_remove(name),
        };
    }
    if let Some(directory) = &launch.directory {
        command.current_dir(directory);
    }
    if piped {
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
    } else {
        command.stdin(Stdio::null()).stdout(appending(&launch.stdout)?);
    }
    command.stderr(appending(&launch.stderr)?);
    command.process_group(0);
    let hides_root = launch.refuses_root && geteuid().is_root();
    if hides_root {
        enter_user_namespace(&mut command, UNPRIVILEGED, UNPRIVILEGED);
    } else if own_shared_memory {
        enter_user_namespace(&mut command, geteuid().as_raw(), getegid().as_raw());
    }
    if own_shared_memory {
        separate_shared_memory(&mut command, launch);
    }
    die_with_parent(&mut command);
    guard.announce(&mut command).map_err(LaunchError::Supervisor)?;
    crate::open_files::restore_limit(&mut command);
    command.spawn().map_err(|source| {
        let source = if hides_root && source.kind() != io::ErrorKind::NotFound {
            let why = "it refuses to run as root, and this machine allows no user namespace to hide that";
            io::Error::new(source.kind(), format!("{why} ({source}): run the harness as another user"))
        } else {
            source
        };
        LaunchError::Program { program: launch.program.clone(), source }
    })
}

fn appending(path: &Path) -> Result<File, LaunchError> {
    let open = File::options().append(true).create(true).open(path);
    open.map_err(|source| LaunchError::Output { path: path.to_owned(), source })
}

/// The user and group that a program sees in place of root.
const UNPRIVILEGED: u32 = 1000;

/// Makes the child enter a new user namespace, in which it has this UID and GID. Its identity outside the
/// namespace, which determines file access, is unchanged.
#[expect(unsafe_code, reason = "only code that runs between fork and exec can change the namespace")]
fn enter_user_namespace(command: &mut Command, user: u32, group: u32) {
    let (users, groups) = (format!("{user} {} 1", geteuid()), format!("{group} {} 1", getegid()));
    let enter = move || {
        unshare(CloneFlags::CLONE_NEWUSER)?;
        // The kernel rejects a write to `gid_map` unless `setgroups` is denied first.
        for (file, content) in [
            (c"/proc/self/uid_map", users.as_str()),
            (c"/proc/self/setgroups", "deny"),
            (c"/proc/self/gid_map", groups.as_str()),
        ] {
            write(&open(file, OFlag::O_WRONLY, Mode::empty())?, content.as_bytes())?;
        }
        Ok(())
    };
    // SAFETY: the closure runs between fork and exec, and only makes async-signal-safe system calls: unshare,
    // open, write and close. It neither locks nor allocates.
    unsafe {
        command.pre_exec(enter);
    }
}

/// Gives the child private System V and POSIX shared memory. Call `enter_user_namespace` first.
#[expect(unsafe_code, reason = "only code that runs between fork and exec can change the namespace")]
fn separate_shared_memory(command: &mut Command, launch: &Launch) {
    // Don't mount over `/dev/shm` if the run keeps its files there.
    let mut files = launch.directory.iter().chain([&launch.program]);
    let covers_directory = !files.any(|path| path.starts_with("/dev/shm"));
    let separate = move || {
        unshare(CloneFlags::CLONE_NEWIPC | CloneFlags::CLONE_NEWNS)?;
        if covers_directory {
            mount(Some(c"tmpfs"), c"/dev/shm", Some(c"tmpfs"), MsFlags::empty(), None::<&CStr>)?;
        }
        Ok(())
    };
    // SAFETY: the closure runs between fork and exec, and only makes the system calls unshare and mount. It
    // neither locks nor allocates.
    unsafe {
        command.pre_exec(separate);
    }
}

/// Asks the kernel to kill the child when the spawning thread exits. Call this after changing the user, which
/// clears the setting.
#[expect(unsafe_code, reason = "only code that runs between fork and exec can ask for this")]
fn die_with_parent(command: &mut Command) {
    let parent = getpid();
    let ask = move || {
        prctl::set_pdeathsig(Signal::SIGKILL)?;
        // Fail if the parent died before `set_pdeathsig`, because the kernel would then never send the
        // signal.
        if getppid() == parent { Ok(()) } else { Err(Errno::ESRCH.into()) }
    };
    // SAFETY: after `fork` in a process with several threads, only async-signal-safe calls are allowed. `ask`
    // makes two plain system calls, prctl and getppid. It takes no lock and allocates nothing: an `io::Error`
    // from an errno is a number.
    unsafe {
        command.pre_exec(ask);
    }
}

/// A process started by a [`Supervisor`]. Dropping it kills it.
#[derive(Debug)]
pub struct Process {
    child: Child,
    /// Keeps the spawning thread alive, because the kernel kills this process when that thread exits.
    requests: Option<mpsc::SyncSender<SpawnRequest>>,
    guard: Guard,
    ended: Option<ExitStatus>,
    /// The PIDs of descendants that have left the process group, and that must be signaled individually.
    outside: Vec<u32>,
    /// True if the process was sent SIGSTOP and no SIGCONT since.
    has_stop_signal: AtomicBool,
}

/// How a process ended.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Ending {
    /// The wait status.
    pub status: ExitStatus,
    /// True if the process had already exited before it was signaled.
    pub earlier: bool,
}

impl Ending {
    /// True if the process was still running when signaled, and died of SIGKILL.
    pub fn killed(&self) -> bool {
        !self.earlier && self.status.signal() == Some(Signal::SIGKILL as i32)
    }

    /// True if the process exited on request, without needing SIGKILL.
    pub fn stopped(&self) -> bool {
        !self.earlier && self.status.signal() != Some(Signal::SIGKILL as i32)
    }
}

/// A wait status as text: `signal 9`, `exit 3`.
pub fn describe(status: ExitStatus) -> String {
    match (status.signal(), status.code()) {
        (Some(signal), _) => format!("signal {signal}"),
        (None, Some(code)) => format!("exit {code}"),
        (None, None) => status.to_string(),
    }
}

impl Process {
    fn new(child: Child, requests: Option<mpsc::SyncSender<SpawnRequest>>, guard: Guard) -> Process {
        Process {
            child,
            requests,
            guard,
            ended: None,
            outside: Vec::new(),
            has_stop_signal: AtomicBool::new(false),
        }
    }

    /// The process id.
    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Returns the process group ID, which equals the PID because the process leads its own group.
    fn group(&self) -> io::Result<Pid> {
        i32::try_from(self.pid()).map(Pid::from_raw).map_err(io::Error::other)
    }

    /// Returns the wait status if the process has exited. In that case, first kills any processes that remain
    /// in its group.
    pub fn ended(&mut self) -> io::Result<Option<ExitStatus>> {
        if self.ended.is_none() && self.has_ended(WaitPidFlag::WNOHANG)? {
            if self.outside.is_empty() {
                self.finish_group()?;
            } else {
                self.finish(Instant::now())?;
            }
        }
        Ok(self.ended)
    }

    /// Like [`Process::ended`], but leaves the descendants running, even after the harness exits. Use this
    /// for a command that starts an external server.
    pub fn ended_alone(&mut self) -> io::Result<Option<ExitStatus>> {
        if self.ended.is_none() && self.has_ended(WaitPidFlag::WNOHANG)? {
            self.guard.forget(self.pid());
            self.ended = Some(self.child.wait()?);
        }
        Ok(self.ended)
    }

    /// Kills the rest of the process group and reaps its leader. This is a faster [`Process::finish`], for
    /// when no descendant is known to have left the group. It skips the costly scan of `/proc` if the group
    /// is empty.
    fn finish_group(&mut self) -> io::Result<()> {
        let group = self.group()?;
        let _ = self.signal(Signal::SIGKILL); // the group may be empty
        let status = self.child.wait()?;
        self.guard.forget(self.pid());
        self.ended = Some(status);

        // Only poll for the remaining members, without signaling them again. The leader has been reaped, so
        // the group ID may be reused.
        let has_members =
            || killpg(group, None).is_ok() && !followers(Path::new(PROC), self.pid()).is_empty();
        let deadline = Instant::now() + STOP_TIMEOUT;
        while has_members() && Instant::now() < deadline {
            thread::sleep(POLL_INTERVAL);
        }
        Ok(())
    }

    /// True if the process has exited. This doesn't reap the process, so its PID can't be reused yet.
    fn has_ended(&self, how: WaitPidFlag) -> io::Result<bool> {
        let leader = self.group()?;
        loop {
            match waitid(Id::Pid(leader), WaitPidFlag::WEXITED | WaitPidFlag::WNOWAIT | how) {
                Ok(WaitStatus::StillAlive) => return Ok(false),
                Ok(_) => return Ok(true),
                Err(Errno::EINTR) => {}
                Err(error) => return Err(error.into()),
            }
        }
    }

    /// Sends SIGKILL and waits for the process to exit. To kill several processes at the same time, call
    /// [`Process::strike`] for each of them first.
    pub fn kill(&mut self) -> io::Result<Ending> {
        let earlier = self.strike()?;
        self.wait(earlier)
    }

    /// Sends SIGSTOP to the node immediately, as the first step of a kill or a pause.
    ///
    /// Finding all of a node's processes takes a scan of `/proc`, during which a running node could finish
    /// many requests. SIGKILL can't be sent before the scan, because orphans outside the group could no
    /// longer be traced to the node.
    pub fn halt(&mut self) -> io::Result<()> {
        // Do nothing under the virtual-time tracer. The `/proc` scan takes almost no virtual time, and extra
        // system calls would change how saved seeds replay.
        if is_in_virtual_time() || self.ended()?.is_some() {
            return Ok(());
        }
        self.signal(Signal::SIGSTOP)?;
        let mut parents = vec![self.pid()];
        while let Some(parent) = parents.pop() {
            for child in children(Path::new(PROC), parent) {
                if child.group != self.pid() && !self.outside.contains(&child.pid) {
                    self.stop_outside(child.pid);
                }
                parents.push(child.pid);
            }
        }
        Ok(())
    }

    /// Sends SIGKILL. Returns whether the process had already ended.
    pub fn strike(&mut self) -> io::Result<bool> {
        let earlier = self.ended()?.is_some();
        if !earlier {
            self.halt()?;
            if self.outside().next().is_some() {
                self.freeze()?;
            }
            self.signal(Signal::SIGKILL)?;
        }
        Ok(earlier)
    }

    /// Sends SIGSTOP to the group and to all descendants outside it, without waiting. A process that is
    /// blocked in a FUSE call only stops once the call returns.
    pub fn suspend(&mut self) -> io::Result<()> {
        if self.ended()?.is_none() {
            self.signal(Signal::SIGSTOP)?;
            while self.stop_more_outside() {}
        }
        Ok(())
    }

    /// Sends SIGKILL like [`Process::strike`], but doesn't wait for the processes to stop first, because they
    /// may be blocked in a FUSE call.
    pub fn strike_immediately(&mut self) -> io::Result<bool> {
        let earlier = self.ended()?.is_some();
        self.suspend()?;
        if self.ended.is_none() {
            self.signal(Signal::SIGKILL)?;
        }
        Ok(earlier)
    }

    /// Waits for the process to exit. `earlier` is the result of [`Process::strike`].
    pub fn wait(&mut self, earlier: bool) -> io::Result<Ending> {
        let status = if let Some(status) = self.ended {
            status
        } else {
            self.has_ended(WaitPidFlag::empty())?;
            self.finish(Instant::now())?
        };
        Ok(Ending { status, earlier })
    }

    /// Cleans up after the group leader has exited, and returns the leader's status.
    ///
    /// Waits for the remaining processes, which may still hold a port, and kills them after `deadline`. The
    /// leader is reaped last, so that the group ID can't be reused in the meantime.
    fn finish(&mut self, deadline: Instant) -> io::Result<ExitStatus> {
        let last = deadline + STOP_TIMEOUT;
        while Instant::now() < last {
            // Forget exited processes, because their IDs may be reused.
            self.outside.extract_if(.., |pid| !is_running(*pid)).for_each(|pid| self.guard.forget(pid));
            if self.outside.is_empty() && !self.has_followers()? {
                break;
            }
            if Instant::now() >= deadline {
                let _ = self.signal(Signal::SIGKILL); // the group may have become empty
            }
            thread::sleep(POLL_INTERVAL);
        }
        let status = self.child.wait()?;
        self.guard.forget(self.pid());
        self.release();
        self.ended = Some(status);
        Ok(status)
    }

    /// True if a descendant is still running. Under the virtual-time tracer, this includes descendants that
    /// have become daemons.
    fn has_followers(&self) -> io::Result<bool> {
        let has_daemons = is_in_virtual_time() && killpg(self.group()?, None).is_ok();
        Ok(has_daemons || !followers(Path::new(PROC), self.pid()).is_empty())
    }

    /// Sends SIGTERM, and kills any process that is still running after `grace_period`. The status is SIGKILL
    /// even if only a descendant had to be killed, because this process may just be a wrapper for the server.
    pub fn stop(&mut self, grace_period: Duration) -> io::Result<Ending> {
        self.stop_with(Signal::SIGTERM, grace_period)
    }

    /// Like `stop`, but sends `signal` instead of SIGTERM.
    pub fn stop_with(&mut self, signal: Signal, grace_period: Duration) -> io::Result<Ending> {
        let earlier = self.ended()?.is_some();
        if earlier {
            return self.wait(earlier);
        }
        let mut outside: Vec<u32> = self.outside().collect();
        self.signal(signal)?;
        self.signal(Signal::SIGCONT)?; // a stopped process does not handle other signals
        self.release();
        let deadline = Instant::now() + grace_period;
        while !self.has_ended(WaitPidFlag::WNOHANG)? {
            if Instant::now() >= deadline {
                return self.kill();
            }
            thread::sleep(POLL_INTERVAL);
            outside.retain(|pid| is_running(*pid));
        }

        // Signal processes outside the group last, because the leader may stop them in a specific order, as
        // `postgres` does.
        for pid in outside {
            self.guard.watch(pid);
            self.outside.push(pid);
            signal_one(pid, signal);
        }
        self.finish(deadline)?;
        if Instant::now() >= deadline {
            self.ended = Some(ExitStatus::from_raw(Signal::SIGKILL as i32));
        }
        self.wait(earlier)
    }

    /// Sends SIGSTOP, unless the process has ended. To stop several processes at the same time, call this for
    /// each of them before the first [`Process::await_standstill`].
    pub fn pause(&mut self) -> io::Result<()> {
        if self.ended()?.is_some() {
            return Ok(());
        }
        if self.outside().next().is_some() { self.freeze() } else { self.signal(Signal::SIGSTOP) }
    }

    /// The running descendants that have left the group.
    fn outside(&self) -> impl Iterator<Item = u32> {
        let leader = self.pid();
        followers(Path::new(PROC), leader)
            .into_iter()
            .filter(move |one| one.group != leader)
            .map(|one| one.pid)
    }

    /// Stops the group and all descendants outside it. Repeats the scan, because they can fork until they
    /// have stopped.
    fn freeze(&mut self) -> io::Result<()> {
        self.signal(Signal::SIGSTOP)?;
        let deadline = Instant::now() + STOP_TIMEOUT;
        loop {
            let all_stand = self.states()?.iter().all(|state| *state == STOPPED || ENDED.contains(state));
            let found_more = self.stop_more_outside();
            if (all_stand && !found_more) || Instant::now() >= deadline {
                return Ok(());
            }
            thread::sleep(Duration::from_millis(1));
        }
    }

    /// Sends SIGSTOP to the descendants outside the group that are not known yet. Returns whether there were
    /// any.
    fn stop_more_outside(&mut self) -> bool {
        let more: Vec<u32> = self.outside().filter(|pid| !self.outside.contains(pid)).collect();
        for pid in &more {
            self.stop_outside(*pid);
        }
        !more.is_empty()
    }

    fn stop_outside(&mut self, pid: u32) {
        self.guard.watch(pid);
        self.outside.push(pid);
        signal_one(pid, Signal::SIGSTOP);
    }

    /// Stops tracking the descendants outside the group, because they may now exit and have their PIDs
    /// reused.
    fn release(&mut self) {
        self.outside.drain(..).for_each(|pid| self.guard.forget(pid));
    }

    /// Waits until all threads are stopped. Returns their state letter from `/proc` (`T`), or `None` if the
    /// process has exited.
    pub fn await_standstill(&mut self) -> io::Result<Option<char>> {
        self.await_states("stopped", |state| state == STOPPED)
    }

    /// Returns the state letter from `/proc`, or `None` if the process has exited. The letter is [`STOPPED`]
    /// only if all threads are stopped.
    pub fn state(&mut self) -> io::Result<Option<char>> {
        if self.ended()?.is_some() {
            return Ok(None);
        }
        let states = self.states()?;
        let awake = states.iter().find(|state| **state != STOPPED && !ENDED.contains(state));
        Ok(awake.or(states.first()).copied())
    }

    /// Sends SIGCONT, and waits until all threads are running again. Returns the state letter from `/proc`,
    /// or `None` if the process has exited.
    pub fn resume(&mut self) -> io::Result<Option<char>> {
        if self.ended()?.is_some() {
            return Ok(None);
        }
        self.signal(Signal::SIGCONT)?;
        self.release();
        self.await_states("running again", |state| state != STOPPED && !ENDED.contains(&state))
    }

    /// Waits until all threads are in a matching state.
    fn await_states(&mut self, wanted: &str, fits: impl Fn(char) -> bool) -> io::Result<Option<char>> {
        let deadline = Instant::now() + STOP_TIMEOUT;
        loop {
            if self.ended()?.is_some() {
                return Ok(None);
            }
            let states = self.states()?;
            if let Some(state) = states.first()
                && states.iter().all(|state| fits(*state))
            {
                return Ok(Some(*state));
            }
            if Instant::now() >= deadline {
                let message = format!("process {} is not {wanted}: its threads are {states:?}", self.pid());
                return Err(io::Error::new(io::ErrorKind::TimedOut, message));
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Returns the `/proc` state letter of every thread in the process group and its descendants.
    fn states(&self) -> io::Result<Vec<char>> {
        let mut all = states(self.pid())?;
        // Skips processes that have ended meanwhile.
        all.extend(
            followers(Path::new(PROC), self.pid())
                .into_iter()
                .filter_map(|one| states(one.pid).ok())
                .flatten(),
        );

        // In virtual time, the tracer keeps all but one thread stopped even if the node isn't paused. Report
        // those threads as sleeping, unless we have sent SIGSTOP.
        if is_in_virtual_time() && !self.has_stop_signal.load(Ordering::Relaxed) {
            all.iter_mut().filter(|state| **state == STOPPED).for_each(|state| *state = SLEEPING);
        }
        Ok(all)
    }

    /// Signals the process group, and the tracked descendants outside it. Don't call this after the leader is
    /// reaped, because the group ID may be reused.
    fn signal(&self, signal: Signal) -> io::Result<()> {
        killpg(self.group()?, signal)?;
        if matches!(signal, Signal::SIGSTOP | Signal::SIGCONT) {
            self.has_stop_signal.store(signal == Signal::SIGSTOP, Ordering::Relaxed);
        }
        self.outside.iter().for_each(|pid| signal_one(*pid, signal));
        Ok(())
    }
}

/// The environment variable that holds the address of a program's host in a virtual-time cluster.
pub const VIRTUAL_HOST: &str = "VIRTUAL_TIME_HOST";

/// True if this process runs under the virtual-time tracer, which is detected by the `VIRTUAL_HOST` variable.
pub fn is_in_virtual_time() -> bool {
    std::env::var_os(VIRTUAL_HOST).is_some()
}

/// Signals a process that may have ended.
fn signal_one(pid: u32, signal: Signal) {
    if let Ok(pid) = i32::try_from(pid) {
        let _ = kill(Pid::from_raw(pid), signal);
    }
}

fn is_running(pid: u32) -> bool {
    states(pid).is_ok_and(|all| all.iter().any(|state| !ENDED.contains(state)))
}

/// The mount point of procfs.
const PROC: &str = "/proc";
/// The state of a thread that was stopped by a signal.
const STOPPED: char = 'T';
const SLEEPING: char = 'S';
/// The stopped state of a traced thread, such as a start script that runs with a skewed clock.
const STOPPED_WHILE_TRACED: char = 't';
/// The states of a thread that has ended and was not reaped.
const ENDED: [char; 2] = ['Z', 'X'];

/// The states of all threads of a process. Skips threads that have ended meanwhile.
fn states(pid: u32) -> io::Result<Vec<char>> {
    let mut states = Vec::new();
    for thread in fs::read_dir(format!("/proc/{pid}/task"))? {
        let stat = fs::read_to_string(thread?.path().join("stat")).unwrap_or_default();
        // The state follows the last `) `. The parenthesized program name before it may contain any
        // character.
        let state = stat.rsplit(") ").next().and_then(|rest| rest.chars().next());
        states.extend(state.map(|state| if state == STOPPED_WHILE_TRACED { STOPPED } else { state }));
    }
    Ok(states)
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.kill() {
            tracing::warn!(pid = self.pid(), %error, "a process could not be killed");
        }
        drop(self.requests.take()); // the thread must not end before the process
    }
}
