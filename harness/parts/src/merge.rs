//! `harness merge`: joins the results of parts, and names those that are missing or do not belong.

use std::cmp::Reverse;
use std::fs;
use std::io::{self, ErrorKind};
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

/// Join the results of all parts of a search into one verdict, one page and one JUnit file.
///
/// The parts are those of `harness sim --part` or `harness run --part`. They may still be running. Unless flags name
/// other files, report.html and junit.xml are written to the first folder.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 valid, 1 invalid, 2 unknown, 254 wrong arguments, 255 the harness itself failed.
           Without a failure, it is unknown if a part is missing, unfinished, given twice, or of another search.
Example:   harness merge results/"
)]
pub struct MergeArgs {
    /// Folders in which the results are: the --out of the parts, or copies of it
    #[arg(value_name = "FOLDER", required = true)]
    folders: Vec<PathBuf>,

    /// Write the page for a browser to this file
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,

    #[command(flatten)]
    build_server: BuildServer,

    /// Print one JSON object on standard output, and nothing else there
    #[arg(long)]
    json: bool,
}

/// Runs `harness merge`.
pub fn merge(args: MergeArgs) -> Result<Exit, Refusal> {
    let MergeArgs { folders, html, mut build_server, json } = args;
    let (mut summary, mut records) = (Summary::default(), Vec::new());
    for folder in &folders {
        fs::read_dir(folder)
            .map_err(|error| Refusal::wrong(format_args!("{}: {error}", folder.display())))?;
        find(folder, DEEPEST, &mut records, &mut summary.doubts);
    }
    if records.is_empty() {
        let folders = folders.iter().map(|folder| folder.display()).join(", ");
        summary.doubts.push(format!("no part has results in {folders}"));
    } else {
        let records = of_one_search(records, &mut summary.doubts);
        add_each_once(records, &mut summary);
    }
    let html = html.unwrap_or_else(|| folders[0].join("report.html"));
    let junit = build_server.junit.get_or_insert_with(|| folders[0].join("junit.xml")).clone();
    writable_file("--html", &html)?;
    build_server.check()?;
    summary.conclude(json, &build_server, &[("page", &html), ("junit", &junit)], |summary| {
        fs::write(&html, page(summary, &html))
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

/// Keeps the search and the version that most parts have; of equally many, that of this program.
fn of_one_search(mut records: Vec<(Record, PathBuf)>, doubts: &mut Vec<String>) -> Vec<(Record, PathBuf)> {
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
            doubts.push(format!(
                "part {} in {} is of {other}, so it is left out with its {runs}, {invalid} invalid",
                record.part,
                folder.display()
            ));
        } else {
            kept.push((record, folder));
        }
    }
    doubts.extend(missing(numbers, kept[0].0.part.count));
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
            summary.add_results(
                crate::Results { failures: copy.results.failures, ..Default::default() },
                &folder,
            );
        }
    }
}
