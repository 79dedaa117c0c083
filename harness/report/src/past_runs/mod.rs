//! The runs, searches and series that an output directory contains.
//!
//! There is no database. Each directory is recognized by its path and by files such as `results.json`, so
//! runs of earlier releases and interrupted runs are found too, and a user can move or delete directories
//! freely. Histories are never read, and symbolic links such as `latest` aren't listed.

mod activity;
mod index;
mod ownership;
mod stored;

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};

use itertools::Itertools as _;

use self::activity::Activity;
pub use self::index::index;
pub use self::ownership::Protection;
use crate::{RecordError, RunDirectory, RunRecord, RunVerdict, SavedEngine, stamp};

/// The length of a time in a directory's name, such as `20261122T235803`.
const STAMP_LENGTH: usize = 15;
/// Files that identify a run directory, even if the run never finished.
const RUN_FILES: [&str; 4] = ["run.json", "case.json", "replay.json", "life.json"];

/// The command that has created a directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RunKind {
    /// A single run of any engine.
    Run,
    /// `harness search`.
    Search,
    /// The summary of a command with `--seeds`.
    Series,
    /// A resumable part of a series or a search.
    Part,
}

impl RunKind {
    /// The name in JSON output.
    pub fn name(self) -> &'static str {
        match self {
            RunKind::Run => "run",
            RunKind::Search => "search",
            RunKind::Series => "series",
            RunKind::Part => "part",
        }
    }
}

/// A run, search, series or part that was found in the output directory.
#[derive(Clone, Debug)]
pub struct PastRun {
    /// The path relative to the output directory. Commands accept it in place of a run directory.
    pub name: PathBuf,
    /// The command that has created it.
    pub kind: RunKind,
    /// The start in UTC, such as `2026-11-22T23:58:03Z`.
    pub started: String,
    /// The verdict, or `None` if the results are missing or unreadable.
    pub verdict: Option<RunVerdict>,
    /// True if a process is still writing to the directory.
    pub is_running: bool,
    /// True if the run has results that can't be read. The summary says why.
    pub is_damaged: bool,
    /// The findings, or the reason for the verdict. It can contain any text from the system under test.
    pub summary: String,
    /// The HTML report, relative to the output directory.
    pub report: Option<PathBuf>,
    /// The disk space that the directory uses.
    pub bytes: u64,
}

impl PastRun {
    /// The verdict, or `running`, `damaged` or `interrupted`.
    pub fn status(&self) -> &'static str {
        match self.verdict {
            _ if self.is_running => "running",
            Some(verdict) => verdict.word(),
            None if self.is_damaged => "damaged",
            None => "interrupted",
        }
    }

    /// The start, for a table: `2026-11-22 23:58`.
    pub fn started_minute(&self) -> String {
        self.started[.."2026-11-22T23:58".len()].replace('T', " ")
    }

    /// True if the run started before this time.
    pub fn started_before(&self, time: SystemTime) -> bool {
        self.started < iso_time(&stamp(time))
    }

    /// Returns the reason why the directory must not be deleted, if there is one.
    pub fn protection(&self, out: &Path) -> Option<Protection> {
        ownership::protection(self, &out.join(&self.name))
    }
}

/// Lists everything in an output directory, oldest first. A directory that doesn't exist has no runs.
pub fn scan(out: &Path) -> io::Result<Vec<PastRun>> {
    let groups = match subdirectories(out) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        groups => groups?,
    };
    let activity = Activity::default();
    let mut runs = Vec::new();
    for group in groups {
        if is_part(&group) {
            runs.extend(read(out, &group, RunKind::Part, &activity));
            continue;
        }
        let kind = match file_name(&group) {
            "searches" => RunKind::Search,
            "series" => RunKind::Series,
            _ => RunKind::Run,
        };
        // Skip a subdirectory that is unreadable or that `harness clean` has just removed, and list the rest.
        for directory in subdirectories(&group).unwrap_or_default() {
            runs.extend(read(out, &directory, kind, &activity));
        }
    }
    // Break ties by modification time, because start times only have a resolution of one second.
    runs.sort_by_cached_key(|run| (run.started.clone(), modified(&out.join(&run.name)), run.name.clone()));
    Ok(runs)
}

/// Returns the HTML report of a run, a series or a search, if it has one.
pub fn report_of(directory: &Path) -> Option<PathBuf> {
    Some(stored::results_directory(directory).join(RunDirectory::PAGE)).filter(|report| report.is_file())
}

/// Formats a size with two or three digits, such as `1.5 MB` or `265 MB`.
pub fn format_size(bytes: u64) -> String {
    let units = [("GB", 1_000_000_000), ("MB", 1_000_000)];
    let (unit, size) = units.into_iter().find(|(_, size)| bytes >= *size).unwrap_or(("kB", 1000));
    match bytes / size {
        whole @ 1..10 => format!("{whole}.{} {unit}", bytes % size * 10 / size),
        whole => format!("{whole} {unit}"),
    }
}

/// Reads a run directory's status and summary. Returns `None` if the harness didn't create the directory.
fn read(out: &Path, directory: &Path, kind: RunKind, activity: &Activity) -> Option<PastRun> {
    let time = time_in_name(directory);
    let record = RunRecord::read(&stored::results_directory(directory));
    let has_results = !matches!(record, Err(RecordError::Missing(_) | RecordError::Foreign(_)));
    let has_run_file = RUN_FILES.iter().any(|name| directory.join(name).is_file());
    // Also recognize a directory by the timestamp in its name, because a run that was killed during startup
    // has nothing but `nodes/`.
    let was_started = time.is_some() && (kind != RunKind::Run || directory.join("nodes").is_dir());
    if !has_results && !has_run_file && !was_started && kind != RunKind::Part {
        return None;
    }

    let relative = |path: &Path| path.strip_prefix(out).unwrap_or(path).to_owned();
    let is_running =
        activity::is_locked(directory) || (record.is_err() && activity.has_open_file_in(directory));
    let (summary, is_damaged) = match &record {
        Ok(record) => (summary_of(record), false),
        Err(RecordError::Missing(_)) => (String::new(), false),
        Err(RecordError::Unreadable(_, error)) => (format!("results.json: {error}"), true),
        Err(_) => ("results.json has no verdict".to_owned(), true),
    };
    Some(PastRun {
        name: relative(directory),
        kind,
        started: iso_time(&time.map_or_else(|| stamp(modified(directory)), str::to_owned)),
        verdict: record.ok().map(|record| record.verdict),
        is_running,
        is_damaged,
        summary,
        report: report_of(directory).as_deref().map(relative),
        bytes: disk_usage(directory),
    })
}

/// Returns the signatures of a real run's findings. Falls back to the verdict's reason for other engines, and
/// if there are no findings.
fn summary_of(record: &RunRecord) -> String {
    if record.findings.is_empty() || record.engine != Some(SavedEngine::Run) {
        return record.reason.clone().unwrap_or_default();
    }
    record.findings.iter().map(|finding| &finding.signature).unique().join("; ")
}

fn is_part(directory: &Path) -> bool {
    file_name(directory).starts_with("part-") && directory.join("part.json").is_file()
}

/// The time at the start of a directory's name.
fn time_in_name(directory: &Path) -> Option<&str> {
    let time = file_name(directory).get(..STAMP_LENGTH)?;
    let fits = |(index, byte): (usize, u8)| if index == 8 { byte == b'T' } else { byte.is_ascii_digit() };
    time.bytes().enumerate().all(fits).then_some(time)
}

/// Turns `20261122T235803` into `2026-11-22T23:58:03Z`.
fn iso_time(stamp: &str) -> String {
    format!("{}-{}-{}:{}:{}Z", &stamp[..4], &stamp[4..6], &stamp[6..11], &stamp[11..13], &stamp[13..])
}

fn file_name(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

fn modified(path: &Path) -> SystemTime {
    fs::symlink_metadata(path).and_then(|metadata| metadata.modified()).unwrap_or(UNIX_EPOCH)
}

fn subdirectories(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = fs::read_dir(directory)?.flatten();
    Ok(entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()))
        .map(|entry| entry.path())
        .collect())
}

/// Returns the bytes that a directory uses on disk. Unreadable files are skipped, since the size is only
/// informational.
fn disk_usage(directory: &Path) -> u64 {
    let device = fs::symlink_metadata(directory).map(|metadata| metadata.dev()).ok();
    let mut bytes = 0;
    let mut pending = vec![directory.to_owned()];
    while let Some(path) = pending.pop() {
        let Ok(metadata) = fs::symlink_metadata(&path) else { continue };
        // Don't enter other filesystems, because reading an active run's faulty disk would disturb that run.
        if Some(metadata.dev()) != device {
            continue;
        }
        bytes += metadata.blocks() * 512;
        if metadata.is_dir() {
            pending.extend(fs::read_dir(&path).into_iter().flatten().flatten().map(|entry| entry.path()));
        }
    }
    bytes
}
