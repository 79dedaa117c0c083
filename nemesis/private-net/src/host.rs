//! Starts a program as if it had its own machine. It runs as an ordinary user, with its own host name,
//! `/etc/hosts`, `/tmp`, shared memory and process IDs.
//!
//! ```text
//! helper          creates the namespaces, and ends as the program did
//! └ init          process 1 of the host; when it ends, the kernel kills all others there
//!   └ program     not process 1, which would ignore the signals that it has no handler for
//! ```
//!
//! All three share a process group, so signals to the group reach the program directly. Init is killed when
//! the helper exits, so no process on the host outlives the helper, not even a daemon.

use std::ffi::{OsStr, OsString};
use std::io::{self, PipeWriter, Read as _, Write as _};
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, ExitStatus};
use std::{env, fs};

use nemesis::NodeId;
use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::waitpid;
use nix::unistd::{ForkResult, Pid, getegid, geteuid, sethostname};

use crate::namespaces::become_user;
use crate::own_files::{SHARED_MEMORY, TMP, needed, replace_directory};
use crate::{cannot, sys};

/// The `argv[0]` that makes this executable [start a program on an isolated host](on_host).
pub const HELPER: &str = "private-net-host";

/// The `argv[0]` that makes this executable start a program with a private `/tmp` and shared memory, but no
/// other isolation. It takes the same arguments and variables as [`HELPER`].
pub const FILES_HELPER: &str = "private-files";

pub(crate) const HOSTS: &str = "/etc/hosts";
const FOR_PROGRAM: &str = "PRIVATE_NET_";

/// The UID and GID that root is mapped to. It belongs to `nobody` on most systems, which matters because some
/// programs need a user name.
const UNPRIVILEGED: u32 = 65_534;

/// The exit code if the program can't be started. This workspace also uses it for usage errors.
const NOT_STARTED: u8 = 254;

/// Returns the arguments that make [`HELPER`] start `program` as `name`. Append the program's own arguments.
/// The host's files are kept in `directory`. Start the helper [within](crate::Network::within) the host's
/// network.
pub fn on_host(host: NodeId, directory: &Path, program: &Path, name: &OsStr) -> Vec<OsString> {
    vec![host.to_string().into(), directory.into(), program.into(), name.into()]
}

/// Returns the name to use when passing an environment variable through [`HELPER`]. Dynamic linker variables
/// get a prefix, so that they don't affect the helper itself.
pub fn variable_on_host(name: OsString) -> OsString {
    if name.as_encoded_bytes().starts_with(b"LD_") { variable_for_program(&name) } else { name }
}

/// Prefixes an environment variable's name, so that it affects the program but not the helper.
pub fn variable_for_program(name: &OsStr) -> OsString {
    [FOR_PROGRAM.as_ref(), name].into_iter().collect()
}

fn command(program: &OsStr, name: &OsStr, arguments: &[OsString]) -> Command {
    let variables = env::vars_os()
        .filter_map(|(name, value)| Some((name.to_str()?.strip_prefix(FOR_PROGRAM)?.to_owned(), value)));
    let mut command = Command::new(program);
    command.arg0(name).args(arguments).envs(variables);
    command
}

/// Replaces this process with the program. Returns only if that fails.
#[expect(clippy::print_stderr, reason = "in place of the program's own output")]
fn exec(program: &mut Command) -> ExitCode {
    let error = program.exec();
    eprintln!("cannot start {}: {error}", program.get_program().display());
    NOT_STARTED.into()
}

/// Runs [`FILES_HELPER`]. It executes the program without forking, because a tracer must be able to find the
/// program by this PID.
pub(crate) fn run_with_own_files(words: &[OsString]) -> io::Result<ExitCode> {
    let [_, directory, program, name, arguments @ ..] = words else {
        return Err(io::Error::other("expected a host, a directory, a program and its name"));
    };
    become_user(geteuid().as_raw(), getegid().as_raw())?;
    unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWIPC)
        .map_err(cannot("create the namespaces of a host"))?;

    // As with `HELPER`, shared memory starts empty each time, and `/tmp` survives a restart.
    let directory = Path::new(directory);
    let needed = needed(directory, program, arguments);
    let shared_memory = Path::new(SHARED_MEMORY).join(FILES_HELPER).join(std::process::id().to_string());
    replace_directory(TMP, &directory.join("tmp"), &needed)
        .and_then(|()| replace_directory(SHARED_MEMORY, &shared_memory, &needed))
        .map_err(cannot("give the host its own files"))?;
    Ok(exec(&mut command(program, name, arguments)))
}

/// Runs `HELPER`: creates the host's namespaces, starts the program under an init process, and exits with the
/// program's status.
pub(crate) fn run(words: &[OsString]) -> io::Result<ExitCode> {
    let [host, directory, program, name, arguments @ ..] = words else {
        return Err(io::Error::other("expected a host, a directory, a program and its name"));
    };
    create_namespaces()?;
    sethostname(host).map_err(cannot("set the host name"))?;
    let directory = Path::new(directory);
    mount_own_files(directory, &needed(directory, program, arguments))
        .map_err(cannot("give the host its own files"))?;

    SigSet::all().thread_block()?;
    let (mut reports, report) = io::pipe()?;
    if sys::fork()?.is_child() {
        drop(reports);
        return init(&mut command(program, name, arguments), report);
    }
    drop(report);
    let (_, of_init) = sys::wait()?;
    let mut reported = [0; 5];
    let is_reported = reports.read_exact(&mut reported).is_ok();
    let [_started, of_program @ ..] = reported;
    end_like(ExitStatus::from_raw(if is_reported { i32::from_ne_bytes(of_program) } else { of_init }))
}

/// Tries the steps of [`run`] that a machine may not permit.
pub(crate) fn trial() -> io::Result<()> {
    create_namespaces()?;
    if sys::fork()?.is_child() {
        return mount_proc();
    }
    if sys::wait()?.1 == 0 { Ok(()) } else { Err(io::Error::other("cannot start a host")) }
}

fn create_namespaces() -> io::Result<()> {
    let ordinary = |id: u32| if id == 0 { UNPRIVILEGED } else { id };
    become_user(ordinary(geteuid().as_raw()), ordinary(getegid().as_raw()))?;
    unshare(
        CloneFlags::CLONE_NEWNS
            | CloneFlags::CLONE_NEWPID
            | CloneFlags::CLONE_NEWUTS
            | CloneFlags::CLONE_NEWIPC,
    )
    .map_err(cannot("create the namespaces of a host"))
}

/// Runs as the host's init process (PID 1), and starts the program. Writes one byte to `report` at startup,
/// and the program's wait status when it exits.
fn init(program: &mut Command, mut report: PipeWriter) -> io::Result<ExitCode> {
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    // Check that the parent is still alive by writing to its pipe. If it died before `set_pdeathsig`, the
    // kernel would never send the signal.
    report.write_all(&[0])?;
    mount_proc()?;
    let ForkResult::Parent { child } = sys::fork()? else {
        SigSet::all().thread_unblock()?;
        return Ok(exec(program));
    };
    let status = loop {
        // Keep reaping until the program itself exits, because init also inherits orphaned processes.
        if let (pid, status) = sys::wait()?
            && pid == child.as_raw()
        {
            break status;
        }
    };
    report.write_all(&status.to_ne_bytes())?;
    // On SIGTERM, a shell exits while its servers are still shutting down, so wait for the group. Don't wait
    // for daemons, which weren't signaled.
    if SignalFd::with_flags(&Signal::SIGTERM.into(), SfdFlags::SFD_NONBLOCK)?.read_signal()?.is_some() {
        let own_group = Pid::from_raw(0);
        while waitpid(own_group, None).is_ok() {}
    }
    Ok(ExitCode::SUCCESS)
}

fn end_like(status: ExitStatus) -> io::Result<ExitCode> {
    if let Some(Ok(signal)) = status.signal().map(Signal::try_from) {
        // Disable core dumps, so that the helper's core file can't overwrite the program's.
        prctl::set_dumpable(false)?;
        SigSet::from(signal).thread_unblock()?;
        sys::end_by(signal as i32);
    }
    Ok(status.code().and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX).into())
}

fn mount_own_files(directory: &Path, needed: &[PathBuf]) -> io::Result<()> {
    let hosts = directory.join("hosts");
    if Path::new(HOSTS).exists() {
        if !hosts.exists() {
            fs::copy(HOSTS, &hosts)?;
        }
        bind(&hosts, HOSTS.as_ref())?;
    }
    if Path::new(SHARED_MEMORY).exists() && !needed.iter().any(|path| path.starts_with(SHARED_MEMORY)) {
        mount(Some("tmpfs"), SHARED_MEMORY, Some("tmpfs"), MsFlags::empty(), None::<&str>)?;
    }
    replace_directory(TMP, &directory.join("tmp"), needed)
}

/// Bind-mounts `shown` over `place`.
pub(crate) fn bind(shown: &Path, place: &Path) -> io::Result<()> {
    Ok(mount(Some(shown), place, None::<&str>, MsFlags::MS_BIND | MsFlags::MS_REC, None::<&str>)?)
}

fn mount_proc() -> io::Result<()> {
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), flags, None::<&str>).map_err(cannot("mount /proc"))
}
