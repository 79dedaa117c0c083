//! Decides whether `harness clean` can delete a run directory without losing a user's files.
//!
//! The harness's own files are recognized by name. Nodes and user programs can write files with any name, but
//! only in reserved subdirectories. A file there counts as part of the run if it hasn't changed since the run
//! ended. If any file is in doubt, the whole directory is kept.

use std::fs::{self, Metadata};
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::{PastRun, RunKind, file_name, time_in_name};
use crate::RunDirectory;
use crate::recheck::SavedFinding;

/// The files that the engines write. A temporary copy has the suffix `.new`.
const FILES: &str = "case.json certificate.json finding.json history.edn history.jsonl hosts life.json messages.jsonl nodes.log \
    ops.txt replay.json report.html results.edn results.json run.json schedule.toml script.txt small-history.jsonl \
    small-schedule.toml small-trace.txt stderr stdout system.toml trace.txt traffic.pcapng latest .gitignore \
    agree heal setup version";
/// The directories whose contents are written by nodes or user programs.
const FOREIGN_CONTENT: &str =
    "agree data heal node-files node-logs nodes one-shot setup systems tries version";
/// An interrupted run has no recorded end time, so it is assumed to have ended this long after the harness
/// last wrote a file.
const INTERRUPTION_SLACK: Duration = Duration::from_mins(1);

/// The reason why a directory must not be deleted.
#[derive(Debug, thiserror::Error)]
pub enum Protection {
    /// A process is writing to it.
    #[error("it is still running")]
    Running,
    /// A killed run left active faults or test data behind, and `harness heal` needs this directory to remove
    /// them.
    #[error("it has pending cleanup; run `harness heal {}` first", crate::words::quote(&.0.to_string_lossy()))]
    PendingCleanup(PathBuf),
    /// The directory holds the progress of a `--part` command, which may still be resumed or merged.
    #[error("it is a part, which can be resumed or merged")]
    Part,
    /// The user has renamed the directory.
    #[error("it was renamed")]
    Renamed,
    /// It contains this file, which may be the user's.
    #[error("it contains {}, which the harness didn't create", .0.display())]
    ForeignFile(PathBuf),
    /// Its contents can't be checked.
    #[error("{}: {}", .0.display(), .1)]
    Unreadable(PathBuf, io::Error),
}

pub(super) fn protection(run: &PastRun, directory: &Path) -> Option<Protection> {
    if run.is_running || super::activity::is_locked(directory) {
        return Some(Protection::Running);
    }
    if run.kind == RunKind::Part {
        return Some(Protection::Part);
    }
    let entries = match walk(directory) {
        Ok(entries) => entries,
        Err(protection) => return Some(protection),
    };
    if let Some(entry) =
        entries.iter().find(|entry| entry.path.ends_with("cleanup.json") && !entry.is_node_data)
    {
        return Some(Protection::PendingCleanup(entry.path.with_file_name("")));
    }
    if !has_generated_name(directory) {
        return Some(Protection::Renamed);
    }

    // Find the end time of the run that each file belongs to, since a search contains several runs. An
    // interrupted run has no results file, so use the harness's last write.
    let own_files =
        entries.iter().filter(|entry| entry.origin == Origin::Harness && entry.metadata.is_file());
    let last_activity = own_files.map(|entry| changed(&entry.metadata) + INTERRUPTION_SLACK).max();
    let end = |entry: &Entry| {
        let mut runs = entry.path.ancestors().take_while(|ancestor| ancestor.starts_with(directory));
        runs.find_map(end_of_run).or(last_activity)
    };
    let is_foreign = |entry: &&Entry| match entry.origin {
        Origin::Harness => false,
        // Ignore directory timestamps, which change even if the user only deletes a file.
        Origin::Node if entry.metadata.is_dir() => false,
        Origin::Node => end(entry).is_none_or(|end| changed(&entry.metadata) > end),
        Origin::Unknown => true,
    };
    let foreign = entries.iter().find(is_foreign)?;
    Some(Protection::ForeignFile(foreign.path.strip_prefix(directory).unwrap_or(&foreign.path).to_owned()))
}

/// Returns when the run or bug report in `directory` was completed. Returns `None` if it is unfinished, or
/// for any other directory.
fn end_of_run(directory: &Path) -> Option<Duration> {
    let last_file = if is_bug_report(file_name(directory)) {
        fs::symlink_metadata(directory.join(SavedFinding::FILE)).ok()
    } else if has_generated_name(directory) {
        RunDirectory::results_metadata(directory)
    } else {
        return None;
    };
    last_file.as_ref().map(changed)
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Origin {
    Harness,
    /// Inside a directory that nodes or user programs write to.
    Node,
    Unknown,
}

struct Entry {
    path: PathBuf,
    metadata: Metadata,
    origin: Origin,
    /// True inside a node's data directory, where a file named `cleanup.json` isn't the harness's.
    is_node_data: bool,
}

/// Lists everything below a directory, without following links or entering other filesystems.
fn walk(root: &Path) -> Result<Vec<Entry>, Protection> {
    let unreadable = |path: &Path| {
        let path = path.to_owned();
        move |error| Protection::Unreadable(path, error)
    };
    let device = fs::symlink_metadata(root).map_err(unreadable(root))?.dev();
    let mut entries = Vec::new();
    let mut pending = vec![(root.to_owned(), Origin::Harness, false)];
    while let Some((directory, inside, is_node_data)) = pending.pop() {
        for entry in fs::read_dir(&directory).map_err(unreadable(&directory))? {
            let path = entry.map_err(unreadable(&directory))?.path();
            let metadata = fs::symlink_metadata(&path).map_err(unreadable(&path))?;
            let name = file_name(&path);
            let origin =
                if metadata.dev() == device { origin(&path, &metadata, inside) } else { Origin::Unknown };
            if metadata.is_dir() && origin != Origin::Unknown {
                // A bug report holds copies of the user's files with arbitrary names, so treat its contents
                // like node output.
                let has_copies = is_bug_report(name) && path.join(SavedFinding::FILE).exists();
                let contents =
                    if has_copies || contains(FOREIGN_CONTENT, name) { Origin::Node } else { origin };
                pending.push((path.clone(), contents, is_node_data || name == "data"));
            }
            entries.push(Entry { path, metadata, origin, is_node_data });
        }
    }
    entries.sort_by(|a, b| a.path.cmp(&b.path));
    Ok(entries)
}

fn origin(path: &Path, metadata: &Metadata, inside: Origin) -> Origin {
    let name = file_name(path);
    if inside == Origin::Node {
        // Accept `stdout` and `stderr` whatever their timestamps, because a node can still write after the
        // results are saved.
        return if matches!(name, "stdout" | "stderr") && metadata.is_file() {
            Origin::Harness
        } else {
            Origin::Node
        };
    }
    let parent = path.parent().map_or("", file_name);
    let is_known = if metadata.is_dir() { is_own_directory(path, parent) } else { is_own_file(name, parent) };
    if is_known { Origin::Harness } else { Origin::Unknown }
}

fn is_own_file(name: &str, parent: &str) -> bool {
    let name = name.strip_suffix(".new").unwrap_or(name);
    let output_of = name.strip_suffix(".stdout").or(name.strip_suffix(".stderr"));
    match name {
        "README.md" => is_bug_report(parent),
        "output" => is_numbered(parent, "failure-"),
        _ => {
            contains(FILES, name)
                || output_of
                    .is_some_and(|name| is_numbered(name, "invariant-") || contains(FOREIGN_CONTENT, name))
        }
    }
}

fn is_own_directory(path: &Path, parent: &str) -> bool {
    let name = file_name(path);
    // Searches and reruns contain nested output directories, whose subdirectories (such as `raft-set-kill`)
    // can have any name.
    let is_group = is_numbered(parent, "seed-")
        || is_numbered(parent, "try-")
        || matches!(parent, "second-run" | "without-known-faults");
    contains(FOREIGN_CONTENT, name)
        || matches!(name, "series" | "second-run")
        || is_bug_report(name.strip_suffix("-runs").unwrap_or(name))
        || ["seed-", "try-", "failure-"].iter().any(|prefix| is_numbered(name, prefix))
        || has_generated_name(path)
        || is_group
}

fn is_bug_report(name: &str) -> bool {
    is_numbered(name, "finding-") || name == "reduced" || is_numbered(name, "reduced.")
}

/// True for `TIME`, `TIME-SEED` and `TIME-FIRST-END`, and for the bare seed of a simulated run. Each can have
/// a suffix such as `.2`.
fn has_generated_name(directory: &Path) -> bool {
    let name = file_name(directory);
    match time_in_name(directory) {
        Some(time) => name[time.len()..].bytes().all(|byte| byte.is_ascii_digit() || b"-.".contains(&byte)),
        None => {
            directory.parent().is_some_and(|group| file_name(group).starts_with("sim-"))
                && is_numbered(name, "")
        }
    }
}

fn is_numbered(name: &str, prefix: &str) -> bool {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    name.strip_prefix(prefix).is_some_and(|rest| rest.splitn(2, '.').all(is_number))
}

fn contains(names: &str, name: &str) -> bool {
    names.split(' ').any(|known| known == name)
}

/// Returns a file's `ctime`. Unlike the modification time, it also changes when a file is moved or copied
/// into a run directory.
fn changed(metadata: &Metadata) -> Duration {
    let seconds = u64::try_from(metadata.ctime()).unwrap_or_default();
    Duration::new(seconds, u32::try_from(metadata.ctime_nsec()).unwrap_or_default())
}
