//! `harness merge`: joins the results of parts, and names those that are missing or do not belong.

use std::cmp::Reverse;
use std::fs;
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};

use clap::Args;
use itertools::Itertools as _;
use terminal::build_server::BuildServer;
use terminal::exit::{Exit, Refusal};
use terminal::flags::{count, writable_file};

use crate::page::page;
use crate::record::{FILE, Record, Search, version};
use crate::summary::Summary;

/// How many levels of folders are searched for parts.
const DEEPEST: usize = 4;

/// Merge the results of a search that was split into parts: one verdict, one HTML report and one JUnit file.
///
/// Parts are produced by `harness sim --part` or `harness run --part`, and may still be running. By default,
/// report.html and junit.xml are written to the first folder.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
           If no run failed, the verdict is unknown when a part is missing, unfinished, duplicated,
           or from a different search.
Example:   harness merge results/"
)]
pub struct MergeArgs {
    /// Folders with the results: the --out folders of the parts, or copies of them
    #[arg(value_name = "FOLDER", required = true)]
    folders: Vec<PathBuf>,

    /// Write the HTML report to this file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,

    #[command(flatten)]
    build_server: BuildServer,

    /// Print the result as one JSON object, with no other text on standard output
    #[arg(long)]
    json: bool,
}

/// Runs `harness merge`.
pub fn merge(args: MergeArgs) -> Result<Exit, Refusal> {
    let MergeArgs { mut folders, html, mut build_server, json } = args;
    // `results/*` also names the files of an earlier merge.
    if folders.iter().any(|folder| folder.is_dir()) {
        folders.retain(|folder| !folder.is_file());
    }
    let (mut summary, mut records) = (Summary::default(), Vec::new());
    for folder in &folders {
        fs::read_dir(folder)
            .map_err(|error| Refusal::wrong(format_args!("{}: {error}", folder.display())))?;
        find(folder, DEEPEST, &mut records, &mut summary.doubts);
    }
    if records.is_empty() {
        let folders = folders.iter().map(|folder| folder.display()).join(", ");
        summary.doubts.push(format!("no results of any part were found in {folders}"));
    } else {
        let records = of_one_search(records, &mut summary);
        add_each_once(records, &mut summary);
    }
    html.iter().try_for_each(|html| writable_file("--html", html))?;
    build_server.check()?;
    // Results that are only readable have a verdict, too.
    let by_default = |flag, name| {
        let file = folders[0].join(name);
        let note = |_| {
            writeln!(
                io::stderr(),
                "note: {} cannot be written; use {flag} to choose another file",
                file.display()
            )
        };
        writable_file(flag, &file).map_err(note).is_ok().then_some(file)
    };
    let html = html.or_else(|| by_default("--html", "report.html"));
    build_server.junit = build_server.junit.or_else(|| by_default("--junit", "junit.xml"));
    let files = [("page", &html), ("junit", &build_server.junit)];
    let files: Vec<_> = files.into_iter().filter_map(|(name, file)| Some((name, file.as_deref()?))).collect();
    summary.doubt_coverage();
    summary.conclude(json, &build_server, &files, |summary| {
        let Some(html) = &html else { return Ok(()) };
        fs::write(html, page(summary, html))
            .map_err(|error| Refusal::wrong(format_args!("--html {}: {error}", html.display())))
    })
}

/// Reads the parts in a folder. It does not look into the folder of a part, which may have one for each seed.
fn find(folder: &Path, depth: usize, records: &mut Vec<(Record, PathBuf)>, doubts: &mut Vec<String>) {
    match Record::read(folder) {
        Ok(record) => records.push((record, folder.to_owned())),
        // Such as `lost+found` on a volume. If it is a part, that is reported as missing.
        Err(_) if fs::read_dir(folder).is_err() => {}
        Err(error) if error.kind() != ErrorKind::NotFound => {
            doubts.push(format!("{} cannot be read: {error}", folder.join(FILE).display()));
        }
        Err(_) => {
            let entries = fs::read_dir(folder).into_iter().flatten().filter_map(io::Result::ok);
            for inner in entries.map(|entry| entry.path()).filter(|path| depth > 0 && path.is_dir()).sorted()
            {
                find(&inner, depth - 1, records, doubts);
            }
        }
    }
}

/// Keeps the search and the version that most parts have; of equally many, that of this program. A failure
/// that another version has found in the same search counts all the same.
fn of_one_search(mut records: Vec<(Record, PathBuf)>, summary: &mut Summary) -> Vec<(Record, PathBuf)> {
    fn identity(record: &Record) -> (&str, &Search, u32) {
        (&record.version, &record.search, record.part.count)
    }
    let (counts, own) = (records.iter().counts_by(|(record, _)| identity(record)), version());
    let usual = records
        .iter()
        .position_min_by_key(|(record, _)| (Reverse(counts[&identity(record)]), record.version != own));
    let mut kept = vec![records.remove(usual.expect("there is a record"))];
    let mut numbers = vec![kept[0].0.part.number];
    for (record, folder) in records {
        // A part that is named here is not named as missing, too.
        numbers.extend((record.part.count == kept[0].0.part.count).then_some(record.part.number));
        if let Some(other) = record.mismatch(&kept[0].0) {
            let (runs, invalid) = (count(record.results.runs, "run"), record.results.invalid());
            summary.doubts.push(format!(
                "part {} in {} belongs to {other}, with {runs}, {invalid} invalid",
                record.part,
                folder.display()
            ));
            if record.search == kept[0].0.search {
                summary.add_failures(record, &folder);
            }
        } else {
            kept.push((record, folder));
        }
    }
    summary.doubts.extend(missing(numbers, kept[0].0.part.count));
    kept
}

/// Names the parts that are not among these.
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

/// Of several copies of a part, the one with the most runs counts. Real runs differ, so the failures of all count.
fn add_each_once(mut records: Vec<(Record, PathBuf)>, summary: &mut Summary) {
    records.sort_by_key(|(record, _)| (record.part.number, Reverse(record.results.runs)));
    for (part, mut copies) in &records.into_iter().chunk_by(|(record, _)| record.part) {
        let (record, counted) = copies.next().expect("a chunk is not empty");
        summary.add(record, &counted);
        for (copy, folder) in copies {
            summary.doubts.push(format!(
                "part {part} is given twice, in {} and in {}",
                counted.display(),
                folder.display()
            ));
            summary.add_failures(copy, &folder);
        }
    }
}
