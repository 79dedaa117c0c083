//! Runs the user's check on crash states, and caches the result for each distinct state.

use std::collections::HashMap;
use std::hash::BuildHasher as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, io};

use faulty_disk::model::Image;
use foldhash::quality::FixedState;
use report::Crash;
use report::exit::CliError;

use crate::args::{CrashSettings, DATA, OUTPUT};
use crate::commands::{Commands, Ending, cannot, end_of, last_lines};
use crate::title;

/// Checking stops after this many checks were killed without a result, because each can cost the whole
/// timeout.
const MAX_UNDECIDED: usize = 4;

/// The maximum length of a failed check's message, in characters.
const MAX_MESSAGE: usize = 4096;

/// A hash of a crash state's files and of how much output the check can see. A collision can only cause a
/// state to go unchecked.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Fingerprint(u64);

/// The result of checking a state.
#[derive(Clone, Debug)]
pub(crate) enum CheckResult {
    Passed,
    Failed(Arc<CheckFailure>),
    /// The state wasn't checked, because the checker [has stopped](Checker::is_stopped).
    Skipped,
}

/// How a check failed.
#[derive(Debug)]
pub(crate) struct CheckFailure {
    pub(crate) ending: Ending,
    /// True if the check was killed before it produced a result.
    pub(crate) is_undecided: bool,
    /// The last lines of the check's output, with temporary paths replaced by `{data}` and `{output}`.
    pub(crate) output: String,
    /// The most informative line of the output.
    pub(crate) message: String,
    /// The key that groups similar failures: the exit status, the message without numbers and paths, and any
    /// crash signature.
    pub(crate) kind: String,
}

pub(crate) struct Checker<'a> {
    settings: &'a CrashSettings,
    commands: &'a Commands,
    /// The program's complete output.
    output: &'a [u8],
    cache: Mutex<HashMap<Fingerprint, CheckResult>>,
    runs: AtomicUsize,
    undecided: AtomicUsize,
    deadline: Mutex<Option<Instant>>,
}

impl<'a> Checker<'a> {
    pub(crate) fn new(settings: &'a CrashSettings, commands: &'a Commands, output: &'a [u8]) -> Checker<'a> {
        let runs = AtomicUsize::new(0);
        let undecided = AtomicUsize::new(0);
        Checker {
            settings,
            commands,
            output,
            cache: Mutex::default(),
            runs,
            undecided,
            deadline: Mutex::default(),
        }
    }

    /// Whether the check can see what the program has printed.
    pub(crate) fn reads_output(&self) -> bool {
        self.settings.case.check.contains(OUTPUT)
    }

    /// Returns how many times the check command has been run.
    pub(crate) fn runs(&self) -> usize {
        self.runs.load(Ordering::Relaxed)
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.commands.is_interrupted()
    }

    /// Sets a time budget, or removes it if `budget` is `None`. Once it expires, `check` skips states that
    /// aren't cached.
    pub(crate) fn set_budget(&self, budget: Option<Duration>) {
        *lock(&self.deadline) = budget.map(|budget| Instant::now() + budget);
    }

    pub(crate) fn is_out_of_time(&self) -> bool {
        lock(&self.deadline).is_some_and(|deadline| Instant::now() >= deadline)
    }

    /// True if checking should stop: the user interrupted it, the budget expired, or too many checks were
    /// killed.
    pub(crate) fn is_stopped(&self) -> bool {
        self.is_interrupted()
            || self.is_out_of_time()
            || self.undecided.load(Ordering::Relaxed) >= MAX_UNDECIDED
    }

    /// Hashes a crash state. The output length `printed` is included only if the check reads the program's
    /// output.
    pub(crate) fn fingerprint(&self, image: &Image, printed: usize) -> Fingerprint {
        let visible = if self.reads_output() { printed } else { 0 };
        Fingerprint(FixedState::default().hash_one((image, visible)))
    }

    /// Checks these files with the first `printed` bytes of output, or returns the cached result.
    pub(crate) fn check(&self, image: &Image, printed: usize) -> Result<CheckResult, CliError> {
        let fingerprint = self.fingerprint(image, printed);
        if let Some(known) = lock(&self.cache).get(&fingerprint) {
            return Ok(known.clone());
        }
        if self.is_stopped() {
            return Ok(CheckResult::Skipped);
        }
        let answer = self.check_again(image, printed)?;
        lock(&self.cache).insert(fingerprint, answer.clone());
        Ok(answer)
    }

    /// Runs the check, ignoring the cache, the time budget and the limit on killed checks.
    pub(crate) fn check_again(&self, image: &Image, printed: usize) -> Result<CheckResult, CliError> {
        self.run(printed, |data| image.save(data))
    }

    /// Runs the check after overwriting every file of `image` with garbage.
    pub(crate) fn check_corrupted(&self, image: &Image, printed: usize) -> Result<CheckResult, CliError> {
        self.run(printed, |data| image.save(data).and_then(|()| corrupt_directory(data)))
    }

    /// True if the check fails when these files of a state are overwritten, or when they are deleted.
    pub(crate) fn needs_files(
        &self,
        image: &Image,
        printed: usize,
        files: &[PathBuf],
    ) -> Result<bool, CliError> {
        let damages: [fn(&Path) -> io::Result<()>; 2] = [corrupt_file, |path| fs::remove_file(path)];
        for damage in damages {
            let save = |data: &Path| {
                image.save(data)?;
                let mut paths = files.iter().map(|file| data.join(file)).filter(|path| !path.is_dir());
                paths.try_for_each(|path| damage(&path))
            };
            if matches!(self.run(printed, save)?, CheckResult::Failed(_)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Runs the check on the directory that `save` creates.
    fn run(
        &self,
        printed: usize,
        save: impl FnOnce(&Path) -> io::Result<()>,
    ) -> Result<CheckResult, CliError> {
        if self.is_interrupted() {
            return Ok(CheckResult::Skipped);
        }
        // Give each check its own copy of the files, because the check may run recovery code that modifies
        // them.
        let number = self.runs.fetch_add(1, Ordering::Relaxed);
        let [data, output, log] =
            ["data", "output", "log"].map(|name| self.commands.path(&format!("{number}-{name}")));
        save(&data).map_err(cannot("write a state to the temporary directory"))?;
        if self.reads_output() {
            fs::write(&output, &self.output[..printed])
                .map_err(cannot("write to the temporary directory"))?;
        }

        let data_path = data.to_string_lossy();
        let output_path = output.to_string_lossy();
        let command = self.settings.case.check.replace(DATA, &data_path).replace(OUTPUT, &output_path);
        let answer = match self.commands.shell(&command, &log, self.settings.check_timeout)? {
            Ending::Exited(status) if status.success() => CheckResult::Passed,
            Ending::Stopped => CheckResult::Skipped,
            ending => {
                let excerpt = end_of(&log).replace(&*data_path, DATA).replace(&*output_path, OUTPUT);
                let check_failure = CheckFailure::new(ending, &excerpt);
                self.undecided.fetch_add(usize::from(check_failure.is_undecided), Ordering::Relaxed);
                CheckResult::Failed(Arc::new(check_failure))
            }
        };

        // Ignore errors, because anything left over is deleted with the temporary directory.
        let _ = (fs::remove_dir_all(&data), fs::remove_file(&output), fs::remove_file(&log));
        Ok(answer)
    }
}

/// Recursively replaces the contents of each file in a directory with garbage. Symlinks are not followed.
fn corrupt_directory(directory: &Path) -> io::Result<()> {
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        if kind.is_dir() {
            corrupt_directory(&entry.path())?;
        } else if kind.is_file() {
            corrupt_file(&entry.path())?;
        }
    }
    Ok(())
}

fn corrupt_file(path: &Path) -> io::Result<()> {
    // Remove the file first, because it may be read-only.
    fs::remove_file(path)?;
    fs::write(path, [0xa5; 512])
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl CheckFailure {
    fn new(ending: Ending, output: &str) -> CheckFailure {
        let is_undecided = !matches!(ending, Ending::Exited(_));
        let message = title::from_output(output).chars().take(MAX_MESSAGE).collect::<String>();

        // Ignore numbers and paths when grouping failures, because they only say where the damage is.
        let is_general =
            |word: &&str| !word.contains(|letter: char| letter.is_ascii_digit() || letter == '/');
        let words: Vec<&str> = message.split_whitespace().filter(is_general).collect();
        // Group by crash site too, because different bugs can panic with the same message, such as
        // `index out of range`.
        let site = Crash::find_all(output).last().map_or_default(Crash::signature);
        let kind =
            if is_undecided { ending.to_string() } else { format!("{ending}: {} {site}", words.join(" ")) };
        CheckFailure { ending, is_undecided, output: last_lines(output.as_bytes()), message, kind }
    }

    /// Returns the check's message and how it exited.
    pub(crate) fn summary(&self) -> String {
        let excerpt = if self.message.is_empty() { "the check printed nothing" } else { &self.message };
        format!("{excerpt} ({})", self.ending)
    }
}
