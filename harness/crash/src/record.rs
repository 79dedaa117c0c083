//! Runs the setup in an ordinary directory, and then runs the program on a disk that records each op.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, Read as _};
use std::os::unix::ffi::{OsStrExt as _, OsStringExt as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use faulty_disk::model::Op;
use faulty_disk::{Cause, Disk};
use nemesis_net::Launch;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::sys::stat::Mode;
use nix::unistd::mkfifo;
use report::exit::CliError;

use crate::args::{CrashSettings, DATA};
use crate::commands::{Commands, Ending, MAX_OUTPUT, cannot, last_lines, tail};
use crate::recording::Recording;
use crate::steps::{self, Reported};

/// The memory limit for a recording, in bytes.
const MAX_RECORDED: usize = 512 << 20;
/// The memory overhead charged per op and per new file. A file occupies a page during replay.
const OP_COST: usize = 512;
const FILE_COST: usize = 4096;
/// The capacity of the pipe for the program's standard output, in bytes.
const PIPE_SIZE: i32 = 1 << 20;

/// The file operations and output captured from one run of the program under test.
pub(crate) struct Recorded {
    pub(crate) recording: Recording,
    /// Its standard output.
    pub(crate) output: Vec<u8>,
    /// The end of its standard error.
    pub(crate) errors: String,
    /// The reason why the recording was cut short, if it was.
    pub(crate) cut: Option<String>,
    /// True if the program left other processes running when it exited.
    pub(crate) was_outlived: bool,
    /// The reason why the recording is inconclusive, if it is.
    pub(crate) flaw: Option<String>,
}

impl Recorded {
    /// True if there are crash states to check: the recording succeeded, and the program changed a file.
    pub(crate) fn has_states(&self) -> bool {
        let changes_files = |op: &Op| !op.is_sync() && !matches!(op, Op::StartWriteback(..));
        self.flaw.is_none() && self.recording.steps.iter().any(|step| changes_files(&step.op))
    }
}

/// Collects the program's file operations and output. Each op is recorded before its system call returns, so
/// it always precedes any output that acknowledges it.
struct Recorder {
    ops: Vec<Reported>,
    bytes: usize,
    /// The program's standard output. It is a pipe, because `> /dev/stdout` would truncate a regular file.
    stdout: File,
    output: Vec<u8>,
    is_closed: bool,
}

impl Recorder {
    fn add(&mut self, op: &Op, cause: Cause, time: Duration) {
        if self.is_closed {
            return;
        }
        self.bytes += match op {
            Op::Write(_, _, data) | Op::Store(_, _, data) => OP_COST + data.len(),
            Op::Create { .. } => OP_COST + FILE_COST,
            _ => OP_COST,
        };
        if self.is_full() {
            self.close();
            return;
        }
        self.read_output();
        self.ops.push(Reported { op: op.clone(), cause, time, printed: self.output.len() });
    }

    fn is_full(&self) -> bool {
        self.bytes > MAX_RECORDED
    }

    fn has_too_much_output(&self) -> bool {
        self.output.len() as u64 > MAX_OUTPUT
    }

    /// Drains the pipe into `output`, up to just past the output limit.
    fn read_output(&mut self) {
        if !self.is_closed {
            let remaining = (MAX_OUTPUT + 1).saturating_sub(self.output.len() as u64);
            // Ignore the `WouldBlock` error from an empty pipe. The bytes read until then are kept.
            let _ = (&self.stdout).take(remaining).read_to_end(&mut self.output);
        }
    }

    /// Ignores all later ops and output.
    fn close(&mut self) {
        self.read_output();
        self.is_closed = true;
    }
}

/// Creates a named pipe, and opens it for reads that do not block.
fn open_pipe(path: &Path) -> io::Result<File> {
    mkfifo(path, Mode::S_IRUSR | Mode::S_IWUSR)?;
    let pipe = File::options().read(true).custom_flags(OFlag::O_NONBLOCK.bits()).open(path)?;
    // Ignore errors: the default pipe size only slows down a program that prints a lot.
    let _ = fcntl(&pipe, FcntlArg::F_SETPIPE_SZ(PIPE_SIZE));
    Ok(pipe)
}

/// Locks the recorder, ignoring poisoning. A panic in the recorder is already reported as a disk failure.
fn lock(recorder: &Mutex<Recorder>) -> MutexGuard<'_, Recorder> {
    recorder.lock().unwrap_or_else(PoisonError::into_inner)
}

pub(crate) fn record(settings: &CrashSettings, commands: &Commands) -> Result<Recorded, CliError> {
    match record_once(settings, commands, true)? {
        Some(recorded) => Ok(recorded),
        None => Ok(record_once(settings, commands, false)?
            .expect("only `sees_writeback` can require a second recording")),
    }
}

/// Records one run. If `sees_writeback` is set, the disk also intercepts `sync_file_range`.
///
/// In that mode, a call that a signal interrupts could be either `sync_file_range` or `sync`, and fails with
/// an error that the real call never returns. This function then returns `None`, and the caller must record
/// again without `sees_writeback`.
fn record_once(
    settings: &CrashSettings,
    commands: &Commands,
    sees_writeback: bool,
) -> Result<Option<Recorded>, CliError> {
    let suffix = if sees_writeback { "" } else { "-again" };
    let [data, stdout, stderr, socket] =
        ["data", "stdout", "stderr", "disk"].map(|name| commands.path(&format!("{name}{suffix}")));
    fs::create_dir(&data).map_err(cannot("create the data directory"))?;
    set_up(settings, commands, &data)?;

    let disk_settings = faulty_disk::DiskSettings {
        rules: settings.rules,
        sync_delay: Duration::ZERO,
        writes_back: false,
        sees_writeback,
        ..faulty_disk::DiskSettings::default()
    };
    let disk = Disk::open(&data, &socket, disk_settings).map_err(cannot("load the data directory"))?;

    let pipe = open_pipe(&stdout).map_err(cannot("create a pipe for the output"))?;
    let recorder = Arc::new(Mutex::new(Recorder {
        ops: Vec::new(),
        bytes: 0,
        stdout: pipe,
        output: Vec::new(),
        is_closed: false,
    }));
    let observer = Arc::clone(&recorder);
    let start = disk.trace(move |_, op, cause, time| lock(&observer).add(op, cause, time));

    // Run the program. Close the recording before killing the program, so that ops caused by the kill aren't
    // recorded.
    let launch = Launch { stdout, stderr: stderr.clone(), ..on_disk(settings, &disk, &data) };
    let mut program = commands.spawn(launch)?;
    let ending = program.wait(settings.time_limit, || {
        let mut recorder = lock(&recorder);
        recorder.read_output();
        recorder.is_full() || recorder.has_too_much_output()
    })?;
    lock(&recorder).close();
    let was_outlived = matches!(ending, Ending::Exited(_)) && program.was_outlived();
    let overflow = disk.has_overflowed().then(|| format!("{DATA} has outgrown the in-memory disk"));
    let flaw = disk.failure().map(|why| format!("the harness's file system failed: {why}")).or(overflow);
    let mapped_files = disk.mapped_files();
    drop(program);

    let errors = tail(&stderr);
    let mut recorder = lock(&recorder);
    if sees_writeback && recorder.ops.iter().any(|reported| reported.op == Op::LateSyncAll) {
        return Ok(None);
    }
    let cut = match ending {
        _ if recorder.is_full() => Some(format!("its recording exceeds {} MiB", MAX_RECORDED >> 20)),
        _ if recorder.has_too_much_output() => Some(Ending::TooMuchOutput.to_string()),
        Ending::Exited(status) if status.success() || flaw.is_some() => None,
        Ending::Exited(_) => {
            let excerpt = if errors.is_empty() { last_lines(&recorder.output) } else { errors };
            let program = with_data_directory(&settings.case.program[0], &data);
            let is_shell_command = program.as_bytes().contains(&b' ') && !Path::new(&program).exists();
            let why = if is_shell_command {
                format!(
                    "the program is not run by a shell: pass each argument as its own word, or use `-- sh -c COMMAND`\n{excerpt}"
                )
            } else {
                format!("the program failed without any power failure ({ending})\n{excerpt}")
            };
            return Err(CliError::usage(why.trim_end()));
        }
        Ending::TimedOut(_) => Some(format!("{ending}; see --time-limit")),
        Ending::TooMuchOutput | Ending::Stopped => Some(ending.to_string()),
    };

    // Delete the original data directory, so that a check can't reach the setup's files through an absolute
    // path that the program stored.
    let _ = fs::remove_dir_all(&data);
    let output = std::mem::take(&mut recorder.output);
    let steps = steps::of(&start, &std::mem::take(&mut recorder.ops));
    let recording = Recording { start, steps, printed: output.len(), mapped_files };
    Ok(Some(Recorded { recording, output, errors, cut, was_outlived, flaw }))
}

fn set_up(settings: &CrashSettings, commands: &Commands, data: &Path) -> Result<(), CliError> {
    let Some(setup) = &settings.case.setup else { return Ok(()) };
    let log = commands.path("setup.log");
    match commands.shell(&setup.replace(DATA, &data.to_string_lossy()), &log, settings.time_limit)? {
        Ending::Exited(status) if status.success() => Ok(()),
        // Ctrl-C isn't a setup failure. It will also stop the program, and is reported then.
        Ending::Stopped => Ok(()),
        ending => Err(CliError::usage(format!("--setup failed ({ending})\n{}", tail(&log)).trim_end())),
    }
}

/// Returns the launch settings that make the program see the disk in place of the data directory.
fn on_disk(settings: &CrashSettings, disk: &Disk, data: &Path) -> Launch {
    let mut words = settings.case.program.iter().map(|word| with_data_directory(word, data));
    let program = words.next().expect("the parser requires a program");
    let mut arguments = disk.helper_arguments(Path::new(&program), &program);
    arguments.extend(words);
    Launch {
        program: "/proc/self/exe".into(),
        name: Some(faulty_disk::HELPER.into()),
        arguments,
        // Disable Python's output buffering, because late acknowledgements would hide lost writes.
        environment: vec![("PYTHONUNBUFFERED".into(), Some("1".into()))],
        ..Launch::default()
    }
}

/// Replaces the data directory placeholder in an argument, which need not be UTF-8.
fn with_data_directory(word: &OsStr, data: &Path) -> OsString {
    let mut replaced = Vec::new();
    for chunk in word.as_bytes().utf8_chunks() {
        replaced.extend(chunk.valid().replace(DATA, &data.to_string_lossy()).bytes());
        replaced.extend(chunk.invalid());
    }
    OsString::from_vec(replaced)
}
