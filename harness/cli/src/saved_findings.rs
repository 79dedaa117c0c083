//! Finds the saved findings and failed runs under the paths given to `harness recheck` or
//! `harness search --known`.
//!
//! An unrecognized directory is an error. If it were skipped, CI could pass without testing the finding in
//! it.

use std::fs;
use std::path::{Path, PathBuf};

use itertools::Itertools as _;
use report::exit::CliError;
use report::recheck::SavedFinding;
use report::{Coverage, RunDirectory, RunRecord, RunVerdict, SavedEngine};
use runner::Observed;

use crate::conditions;

/// The maximum directory depth to search for findings. This also stops symlink loops.
const MAX_DEPTH: usize = 4;

/// A finding, and the directory with its case.
pub(crate) struct Located {
    pub(crate) directory: PathBuf,
    pub(crate) saved: SavedFinding,
}

/// Returns the findings under these paths, without duplicates. For a file, its parent directory is searched.
pub(crate) fn find_all(paths: &[PathBuf]) -> Result<Vec<Located>, CliError> {
    let mut found = Vec::new();
    for path in paths {
        let metadata = fs::metadata(path).map_err(|error| usage_error(path, &error))?;
        let directory = match path.parent() {
            _ if metadata.is_dir() => path,
            Some(parent) if parent != Path::new("") => parent,
            _ => Path::new("."),
        };
        collect(directory, 0, &mut found)?;
    }
    Ok(found.into_iter().unique_by(|located| located.directory.canonicalize().ok()).collect())
}

/// True if the directory itself is a saved finding or a failed run. Subdirectories are not searched.
pub(crate) fn is_finding(directory: &Path) -> bool {
    let is_run =
        || directory.join("run.json").exists() && without_file(directory).is_ok_and(|saved| saved.is_some());
    directory.join(SavedFinding::FILE).exists() || is_run()
}

fn usage_error(path: &Path, why: &dyn std::fmt::Display) -> CliError {
    CliError::usage(format_args!("{}: {why}", path.display()))
}

fn collect(directory: &Path, depth: usize, found: &mut Vec<Located>) -> Result<(), CliError> {
    // If `harness reduce` has reduced this run, use the reduced case. It is faster and has a measured failure
    // rate.
    let reduced = directory.join("reduced");
    let directory = if reduced.join(SavedFinding::FILE).exists() { &reduced } else { directory };
    if let Some(saved) = SavedFinding::read(directory)? {
        // Reject nested findings, because the inner one would be skipped. This happens if a user runs
        // `mv FINDING fixed/` twice without creating `fixed` first.
        let mut children = fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path());
        if let Some(inner) = children.find(|child| child.join(SavedFinding::FILE).exists()) {
            return Err(usage_error(
                &inner,
                &"this finding is inside another one; give each its own directory",
            ));
        }
        found.push(Located { directory: directory.to_owned(), saved });
        return Ok(());
    }
    let has = |name: &str| directory.join(name).exists();
    if has("run.json") || has("case.json") || has("replay.json") || has("ops.txt") || has("messages.jsonl") {
        match without_file(directory)? {
            Some(saved) => found.push(Located { directory: directory.to_owned(), saved }),
            None if depth == 0 => return Err(usage_error(directory, &"this run has not found a bug")),
            None => {}
        }
        return Ok(());
    }

    let entries = fs::read_dir(directory).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    let entries = entries.map_err(|error| usage_error(directory, &error))?;
    let visible = entries.iter().filter(|entry| !entry.file_name().as_encoded_bytes().starts_with(b"."));
    let (children, files): (Vec<PathBuf>, Vec<PathBuf>) =
        visible.map(fs::DirEntry::path).sorted().partition(|path| path.is_dir());
    let has_results = RunDirectory::results_metadata(directory).is_some();
    let is_search =
        (has_results || has("part.json")) && children.iter().any(|child| is_numbered(child, "seed-"));
    // Accept a directory that has only a summary and no runs, as left by a series or by a search that found
    // nothing.
    let is_summary = has_results && has(RunDirectory::PAGE) && children.is_empty() && !has("history.jsonl");
    if is_search || is_summary {
        return collect_search(&children, found);
    }
    if depth >= MAX_DEPTH || (depth > 0 && children.is_empty() && !files.is_empty()) {
        return Err(usage_error(
            directory,
            &"this is neither a finding nor a failed run: it has no finding.json or case.json",
        ));
    }
    children.iter().try_for_each(|child| collect(child, depth + 1, found))
}

/// Adds the bug reports of a search, and one run for each finding that has no report.
fn collect_search(children: &[PathBuf], found: &mut Vec<Located>) -> Result<(), CliError> {
    let mut of_search = Vec::new();
    for report in children.iter().filter(|child| is_numbered(child, "finding-")) {
        collect(report, 1, &mut of_search)?;
    }
    for seed in children.iter().filter(|child| is_numbered(child, "seed-")) {
        let directory = seed.join(RunDirectory::LATEST);
        // Skip a run without results, which was interrupted when the search stopped.
        if RunDirectory::results_metadata(&directory).is_none() {
            continue;
        }
        let is_new = |saved: &SavedFinding| of_search.iter().all(|known| known.saved.name != saved.name);
        if let Some(saved) = without_file(&directory)?.filter(is_new) {
            of_search.push(Located { directory, saved });
        }
    }
    found.extend(of_search);
    Ok(())
}

fn is_numbered(directory: &Path, prefix: &str) -> bool {
    let number = directory.file_name().and_then(|name| name.to_str()?.strip_prefix(prefix));
    number.is_some_and(|number| number.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.'))
}

/// Builds a `SavedFinding` for a directory without `finding.json`: a real run, or a finding from an earlier
/// release. Returns `None` for a run that found no bug.
fn without_file(directory: &Path) -> Result<Option<SavedFinding>, CliError> {
    let has = |name: &str| directory.join(name).exists();
    let unnamed = |engine| SavedFinding::new(engine, "", &Coverage::default());
    if has("replay.json") {
        return Ok(Some(unnamed(SavedEngine::Sim)));
    }
    if RunDirectory::results_metadata(directory).is_none() {
        // Without results, this is either an interrupted run (which has `run.json`) or a bug report from an
        // earlier release. Only the bug report is usable.
        if has("run.json") || !has("case.json") {
            return Err(usage_error(
                directory,
                &"this run has no results.json, so it is not known what it found",
            ));
        }
        return Ok(Some(with_any_threads(unnamed(SavedEngine::Run))));
    }

    let RunRecord { verdict, findings, engine, .. } = RunRecord::read(directory)?;
    if verdict != RunVerdict::Invalid && findings.is_empty() {
        return Ok(None);
    }
    if matches!(engine, Some(SavedEngine::Crash | SavedEngine::Maelstrom)) {
        return Err(usage_error(
            directory,
            &"this run is from an earlier release; repeat it, and recheck the new run",
        ));
    }
    let name = findings.first().map_or("", |finding| &finding.signature);
    Ok(Some(with_any_threads(conditions::finding_of(name, &Observed::read(directory)?))))
}

/// Allows the maximum number of concurrent runs when this finding is rechecked. Real runs mostly wait, so
/// there can be more of them than cores.
fn with_any_threads(mut saved: SavedFinding) -> SavedFinding {
    saved.threads = report::threads::MAX_THREADS;
    saved
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOST_WRITE: &str = r#"{"verdict": "invalid",
        "findings": [{"name": "history: lost write", "kind": "history", "sentence": "lost"}],
        "coverage": {"faults": {"kill": 2, "pause": 0}, "facts": {}}}"#;

    /// Creates these files in a temporary directory, and returns the findings in it or the error, as a
    /// string.
    fn found(files: &[(&str, &str)]) -> String {
        let root = tempfile::tempdir().unwrap();
        for (name, content) in files {
            let path = root.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        let describe = |Located { directory, saved }| {
            format!("{} `{}` {:?}", directory.display(), saved.name, saved.faults)
        };
        let text = match find_all(&[root.path().to_owned()]) {
            Ok(found) => found.into_iter().map(describe).join("; "),
            Err(error) => error.why().to_owned(),
        };
        text.replace(root.path().to_str().unwrap(), ".")
    }

    #[test]
    fn failed_runs_and_old_reports_are_found_in_groups() {
        let files = [
            ("README.md", ""),
            (".git/config", ""),
            ("db/run/run.json", ""),
            ("db/run/results.json", LOST_WRITE),
            ("db/passed/run.json", ""),
            ("db/passed/results.json", r#"{"verdict": "valid"}"#),
            ("old/case.json", ""),
        ];
        assert_eq!(found(&files), r#"./db/run `history: lost write` ["kill"]; ./old `` []"#);
    }

    #[test]
    fn search_directory_yields_bug_reports_and_unreported_findings() {
        let report =
            r#"{"format": 1, "engine": "run", "name": "history: lost write", "faults": [], "threads": 1}"#;
        let crash = LOST_WRITE.replace("history: lost write", "crash");
        let files = [
            ("results.json", ""),
            ("finding-1/finding.json", report),
            ("finding-1-runs/try-1/results.json", LOST_WRITE),
            ("seed-1/latest/results.json", LOST_WRITE),
            ("seed-2/latest/results.json", &crash),
            ("seed-3/latest/run.json", ""),
        ];
        assert_eq!(
            found(&files),
            r#"./finding-1 `history: lost write` []; ./seed-2/latest `crash` ["kill"]"#
        );
    }

    #[test]
    fn directory_that_is_not_understood_is_an_error() {
        assert!(found(&[("lost-write/README.md", "")]).starts_with("./lost-write: this is neither"));
        assert!(found(&[("lost-write/finding.json", "{")]).starts_with("./lost-write/finding.json: EOF"));
        assert!(found(&[("cut/run.json", "")]).starts_with("./cut: this run has no results.json"));
        let report = r#"{"format": 1, "engine": "run", "name": "", "faults": [], "threads": 1}"#;
        let nested = [("finding.json", report), ("second/finding.json", report)];
        assert!(found(&nested).starts_with("./second: this finding is inside another one"));
        let valid = [("run.json", ""), ("results.json", r#"{"verdict": "valid"}"#)];
        assert_eq!(found(&valid), ".: this run has not found a bug");
    }
}
