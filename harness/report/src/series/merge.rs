//! `harness merge`: combines the results of `--part` runs, and reports parts that are missing or from a
//! different series.

use std::cmp::Reverse;
use std::fs;
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use clap::Args;
use history::text::count;
use itertools::Itertools as _;

use super::doubts::Gap;
use super::page::page;
use super::record::{Definition, FILE, Record, version};
use super::summary::Summary;
use crate::exit::{CliError, Exit};
use crate::flags::writable_file;
use crate::{Output, RunDirectory};

/// The maximum directory depth at which to search for parts.
const MAX_DEPTH: usize = 4;

/// Merge the parts of a series into one verdict, one HTML report and one JUnit file.
///
/// To create parts, pass --part to `run`, `search`, `sim` or `maelstrom test`. They may still be running when
/// you merge them. By default, report.html and junit.xml are written to the first directory.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
           If no run failed, the verdict is unknown when a part is missing, unfinished, duplicated,
           or from a different series.
Example:   harness merge results/"
)]
pub struct MergeArgs {
    /// The --out directories of the parts, or copies of them
    #[arg(id = "folders", value_name = "DIR", required = true)]
    directories: Vec<PathBuf>,

    /// Write the HTML report to this file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,

    #[command(flatten)]
    output: Output,
}

/// Runs `harness merge`.
pub fn merge(args: MergeArgs) -> Result<Exit, CliError> {
    let MergeArgs { mut directories, html, mut output } = args;
    // Ignore plain files, because a glob such as `results/*` also matches the reports of an earlier merge.
    if directories.iter().any(|directory| directory.is_dir()) {
        directories.retain(|directory| !directory.is_file());
    }
    let mut summary = summarize(&directories)?;
    html.iter().try_for_each(|html| writable_file("--html", html))?;
    output.reports.check()?;

    let html = html.or_else(|| default_file("--html", directories[0].join(RunDirectory::PAGE)));
    if !output.reports.files().any(|(flag, _)| flag == "junit")
        && let Some(junit) = default_file("--junit", directories[0].join("junit.xml"))
    {
        output.reports.request("junit", junit);
    }
    if let Some(html) = html {
        let written = fs::write(&html, page(&summary, &html));
        let written =
            written.map_err(|error| CliError::usage(format_args!("--html {}: {error}", html.display())));
        summary.note_written("page", &html, written);
    }
    summary.conclude(&output)
}

/// Finds all parts in these directories, and combines them into one summary.
pub(super) fn summarize(directories: &[PathBuf]) -> Result<Summary, CliError> {
    let mut summary = Summary::default();
    let mut records = Vec::new();
    for directory in directories {
        fs::read_dir(directory)
            .map_err(|error| CliError::usage(format_args!("{}: {error}", directory.display())))?;
        find(directory, MAX_DEPTH, &mut records, &mut summary);
    }
    if records.is_empty() {
        let directories = directories.iter().map(|directory| directory.display()).join(", ");
        summary.add_gap(Gap::NoParts, format!("no parts were found in {directories}"));
    } else {
        let records = keep_most_common_series(records, &mut summary);
        add_each_once(records, &mut summary);
    }
    summary.apply_rule(true);
    Ok(summary)
}

/// Returns the default path `file` for an omitted flag. If it isn't writable, prints a note and returns
/// `None`, so that read-only results can still be merged.
fn default_file(flag: &str, file: PathBuf) -> Option<PathBuf> {
    if writable_file(flag, &file).is_ok() {
        return Some(file);
    }
    let file = file.display();
    let _ = writeln!(io::stderr(), "note: {file} cannot be written; use {flag} to choose a different file");
    None
}

/// Recursively collects the parts under a directory. It doesn't descend into a part, which may have a
/// subdirectory for every seed.
fn find(directory: &Path, depth: usize, records: &mut Vec<(Record, PathBuf)>, summary: &mut Summary) {
    match Record::read(directory) {
        Ok(record) => records.push((record, directory.to_owned())),
        // Skip an unreadable directory, such as `lost+found`. If it held a part, that part is later reported
        // as missing.
        Err(_) if fs::read_dir(directory).is_err() => {}
        Err(error) if error.kind() != ErrorKind::NotFound => {
            summary.add_gap(
                Gap::MissingPart,
                format!("{} cannot be read: {error}", directory.join(FILE).display()),
            );
        }
        Err(_) => {
            let entries = fs::read_dir(directory).into_iter().flatten().filter_map(io::Result::ok);
            for inner in entries.map(|entry| entry.path()).filter(|path| depth > 0 && path.is_dir()).sorted()
            {
                find(&inner, depth - 1, records, summary);
            }
        }
    }
}

/// Returns the largest group of parts that share a harness version, series definition and part count. On a
/// tie, prefers the running harness's version.
///
/// Other parts are reported as gaps in `summary`. If such a part's definition describes the same runs, its
/// failures are still added to `summary`.
fn keep_most_common_series(
    mut records: Vec<(Record, PathBuf)>,
    summary: &mut Summary,
) -> Vec<(Record, PathBuf)> {
    fn identity(record: &Record) -> (&str, &Definition, u32) {
        (&record.version, &record.definition, record.part.count)
    }
    let counts = records.iter().counts_by(|(record, _)| identity(record));
    let own = version();
    let usual = records
        .iter()
        .position_min_by_key(|(record, _)| (Reverse(counts[&identity(record)]), record.version != own));
    let mut kept = vec![records.remove(usual.expect("there is a record"))];
    let mut numbers = vec![kept[0].0.part.number];
    for (record, directory) in records {
        // Count a mismatched part as present, so that it isn't also reported as missing.
        if record.part.count == kept[0].0.part.count {
            numbers.push(record.part.number);
        }
        if let Some(other) = record.mismatch(&kept[0].0) {
            let runs = count(record.totals.runs, "run");
            let invalid = record.totals.invalid_runs();
            summary.add_gap(
                Gap::ForeignPart,
                format!(
                    "part {} in {} belongs to {other}, with {runs}, {invalid} invalid",
                    record.part,
                    directory.display()
                ),
            );
            if record.definition.has_same_runs(&kept[0].0.definition) {
                summary.add_failures(record, &directory);
            }
        } else {
            kept.push((record, directory));
        }
    }
    if let Some(sentence) = missing(numbers, kept[0].0.part.count) {
        summary.add_gap(Gap::MissingPart, sentence);
    }
    kept
}

/// Returns a message that lists the parts in `1..=count` that aren't in `numbers`, if there are any.
fn missing(numbers: Vec<u32>, count: u32) -> Option<String> {
    let bounds = numbers.into_iter().map(u64::from).chain([0, u64::from(count) + 1]).sorted().tuple_windows();
    let gaps: Vec<(u64, u64)> =
        bounds.map(|(before, after)| (before + 1, after - 1)).filter(|(first, last)| first <= last).collect();
    let range = |(first, last): &(u64, u64)| {
        if first == last { first.to_string() } else { format!("{first}-{last}") }
    };
    match gaps[..] {
        [] => None,
        [(first, last)] if first == last => Some(format!("part {first}/{count} has no results")),
        _ => Some(format!("parts {} of {count} have no results", gaps.iter().map(range).join(","))),
    }
}

/// Adds each part to the summary once, using its copy with the most runs. Failures from all copies count,
/// because real runs aren't deterministic.
fn add_each_once(mut records: Vec<(Record, PathBuf)>, summary: &mut Summary) {
    records.sort_by_key(|(record, _)| (record.part.number, Reverse(record.totals.runs)));
    for (part, mut copies) in &records.into_iter().chunk_by(|(record, _)| record.part) {
        let (record, counted) = copies.next().expect("a chunk is not empty");
        summary.add_part(record, &counted);
        for (copy, directory) in copies {
            summary.add_gap(
                Gap::DuplicatePart,
                format!(
                    "part {part} is given twice, in {} and in {}",
                    counted.display(),
                    directory.display()
                ),
            );
            summary.add_failures(copy, &directory);
        }
    }
}
