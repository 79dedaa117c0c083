//! Starts the first traced process, and sets up each program's clocks and random bytes after `exec`.

use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::Command;
use std::{env, fs, io};

use nix::errno::Errno;
use nix::libc;
use nix::sys::ptrace::{self, Options};
use nix::unistd::Pid;
use rand::SeedableRng as _;
use rand_chacha::ChaCha8Rng;

use super::call::Call;
use super::files::FileId;
use super::forks::{self, ForkGuard};
use super::hosts::Hosts;
use super::ids::Ids;
use super::input::Input;
use super::watchdog::Watchdog;
use super::{Tracer, filter};
use crate::cluster::{Cluster, HOST_VARIABLE};
use crate::process::{Program, Record, Stream};
use crate::scheduler::{Scheduler, ThreadId, Time};
use crate::sys;

const SHELL: &str = "/bin/sh";
const WORD: u64 = 8;
/// The open file limit to request. Every node of every concurrent run has a tracer, which needs about ten
/// descriptors.
const OPEN_FILES: libc::rlim_t = 65_536;

impl Tracer {
    pub(crate) fn start(
        program: &Program,
        seed: u64,
        now: Time,
        cluster: Option<&Cluster>,
    ) -> io::Result<Tracer> {
        // Ignore errors, because the current limit may be enough.
        let _ = sys::raise_file_limit(OPEN_FILES);
        let (stdin_reader, stdin) = io::pipe()?;
        let (stdout, stdout_writer) = io::pipe()?;
        let (stderr, stderr_writer) = io::pipe()?;
        let input = Input::new(stdin)?;
        let outputs = [
            (Stream::Stdout, FileId::from_file(&stdout)?, stdout),
            (Stream::Stderr, FileId::from_file(&stderr)?, stderr),
        ];
        let watchdog = Watchdog::start()?;
        let hosts = cluster.map(|cluster| Hosts::new(cluster, seed)).transpose()?;

        // Start with a shell, because the first `exec` must not fail: the filter is already active, but no
        // tracer would handle the calls that report the error.
        fs::metadata(SHELL).map_err(|error| io::Error::other(format!("cannot use {SHELL}: {error}")))?;
        let mut command = Command::new(SHELL);
        // In a cluster, unset `PWD` and `OLDPWD`, so that the run doesn't depend on the working directory's
        // path.
        let unset_directory = if cluster.is_some() { "unset PWD OLDPWD; " } else { "" };
        command
            .args(["-c", &format!(r#"{unset_directory}exec "$0" "$@""#)])
            .arg(&program.path)
            .args(&program.arguments);
        command.current_dir(&program.directory).process_group(0);
        command.stdin(stdin_reader).stdout(stdout_writer).stderr(stderr_writer);
        forbid_lasting_files(&mut command);
        command.envs(hosts.as_ref().map(|hosts| (HOST_VARIABLE, hosts.first().to_string())));
        if let Some(limit) = program.open_files {
            sys::limit_files_of_child(&mut command, limit);
        }
        sys::trace_child(&mut command, filter::program(hosts.is_some()));
        let fork_guard = forks::lock();
        let first = command.spawn().map_err(explain)?.id().cast_signed();

        let mut random = ChaCha8Rng::seed_from_u64(seed);
        random.set_stream(1);
        let mut tracer = Tracer {
            group: if hosts.is_some() { 1 } else { first },
            hosts,
            scheduler: Scheduler::new(seed, now),
            random,
            ids: Ids::default(),
            members: Vec::new(),
            threads: Vec::new(),
            early_threads: Vec::new(),
            zombies: Vec::new(),
            dying: Vec::new(),
            timers: Vec::new(),
            signal_files: Vec::new(),
            inspected: None,
            may_be_ready: true,
            is_clock_stale: true,
            input,
            outputs,
            output_size: 0,
            watchdog,
            record: Record::default(),
        };
        if tracer.hosts.is_some() {
            tracer.scheduler.allow_any_load();
        }
        tracer.add_thread(first, first, 0);
        tracer.attach(first, fork_guard).map_err(|error| explain(error.into()))?;
        Ok(tracer)
    }

    fn attach(&mut self, first: ThreadId, fork_guard: ForkGuard) -> Result<(), Errno> {
        // Hold the fork lock until the child's first ptrace stop. `spawn` can return earlier, while `exec` is
        // still closing inherited descriptors.
        sys::wait(self.group)?;
        drop(fork_guard);

        let options = Options::PTRACE_O_EXITKILL
            | Options::PTRACE_O_TRACESYSGOOD
            | Options::PTRACE_O_TRACESECCOMP
            | Options::PTRACE_O_TRACEEXEC
            | Options::PTRACE_O_TRACECLONE
            | Options::PTRACE_O_TRACEFORK
            | Options::PTRACE_O_TRACEVFORK;
        ptrace::setoptions(Pid::from_raw(first), options)?;
        self.add_member(first, None)?;
        // Check early that `pidfd_getfd` works, because a container may forbid it even though it allows
        // ptrace.
        sys::copy_descriptor(&self.member(first).handle, libc::STDIN_FILENO)?;

        let personality = fs::read_to_string(format!("/proc/{first}/personality")).unwrap_or_default();
        if i32::from_str_radix(personality.trim(), 16).is_ok_and(|flags| flags & libc::ADDR_NO_RANDOMIZE == 0)
        {
            self.count_leak("random addresses");
        }
        self.prepare_program(first)
    }

    /// Edits a new program's auxiliary vector. Hiding the vDSO forces the program to read clocks with system
    /// calls. In a cluster, it gets a [replacement vDSO](super::vdso) instead. The 16 `AT_RANDOM` bytes are
    /// generated from the seed.
    pub(super) fn prepare_program(&mut self, process: ThreadId) -> Result<(), Errno> {
        let stopped = Call::from_thread(process, process)?;
        if self.hosts.is_some() {
            self.thread(process).needs_cpuid_trap = true;
            self.record.programs.extend(fs::read_link(format!("/proc/{process}/exe")));
        }

        // The stack holds `argc`, the null-terminated `argv` and `envp`, and then the auxiliary vector.
        let mut address = stopped.stack_pointer() + WORD;
        for is_environment in [false, true] {
            while let [entry @ (1..)] = stopped.read_words(address)? {
                if is_environment && self.hosts.is_some() {
                    self.read_host(&stopped, entry);
                }
                address += WORD;
            }
            address += WORD;
        }
        let mut vdso = None;
        let mut file_name = 0;
        loop {
            match stopped.read_words(address)? {
                [libc::AT_NULL, _] => break,
                [libc::AT_SYSINFO_EHDR, start] => vdso = Some((address, start)),
                [libc::AT_EXECFN, text] => file_name = text,
                [libc::AT_RANDOM, bytes] => drop(self.write_random(&stopped, bytes, 16)?),
                _ => {}
            }
            address += 2 * WORD;
        }

        self.member_mut(process).clock = None;
        let Some((entry, start)) = vdso else { return Ok(()) };
        // Outside a cluster, hide the vDSO instead of replacing it. Saved test cases only replay correctly if
        // every clock read is a traced call.
        if self.hosts.is_some() && self.replace_vdso(&stopped, start, file_name).is_ok() {
            return Ok(());
        }
        stopped.write_words(entry, &[libc::AT_IGNORE])
    }
}

/// Stops Python and the JVM from leaving files that would affect the next run: bytecode caches, and
/// statistics in `/tmp`.
fn forbid_lasting_files(command: &mut Command) {
    let mut java_options = OsString::from("-XX:-UsePerfData ");
    java_options.push(env::var_os("JAVA_TOOL_OPTIONS").unwrap_or_default());
    command.env("JAVA_TOOL_OPTIONS", java_options).env("PYTHONDONTWRITEBYTECODE", "1");
}

fn explain(error: io::Error) -> io::Error {
    let hint = match error.raw_os_error() {
        Some(libc::EPERM | libc::EACCES) => {
            "set `kernel.yama.ptrace_scope` to 0 or 1, start a container with `--cap-add SYS_PTRACE`, and do not \
             run under a debugger"
        }
        Some(libc::ENOSYS | libc::EINVAL) => "it requires Linux 5.6 or later, with seccomp",
        _ => return error,
    };
    io::Error::new(io::ErrorKind::Unsupported, format!("tracing is not allowed: {error}; {hint}"))
}
