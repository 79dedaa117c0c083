//! A corpus of recorded histories: a directory with an `INDEX.tsv`.
//!
//! The first line of the index names the columns. Each other line is one history: file, format, data type,
//! number of ops, and the expected verdict (`linearizable` or `not-linearizable`; anything else is not
//! compared). More columns may follow. The files in each directory form one row of the benchmark results.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;

use history::printable;
use history::text::count;
use report::RunVerdict;
use report::exit::CliError;
use runner::results::figures::median;

use super::measure::{Options, TimedCheck, add_engines, float};
use super::output::{RowReport, maximum};
use super::typed_history::TypedHistory;

/// A function that reads a history file. It returns `None` if the data type has no benchmark.
pub type ReadHistory = fn(&Path) -> Result<Option<TypedHistory>, CliError>;

/// The histories in one directory.
#[derive(Debug)]
pub(super) struct HistoryDir {
    pub(crate) name: String,
    pub(crate) files: Vec<RecordedHistory>,
    /// The number of files that were skipped because their data type has no benchmark.
    skipped: usize,
}

/// A history and its expected verdict.
#[derive(Debug)]
pub(super) struct RecordedHistory {
    /// The history's path, relative to the directory of `INDEX.tsv`.
    pub(crate) file: String,
    pub(crate) history: TypedHistory,
    pub(crate) expected: Option<RunVerdict>,
}

impl RecordedHistory {
    /// True if `verdict` contradicts the expected verdict. An unknown verdict never does.
    pub(super) fn contradicts(&self, verdict: RunVerdict) -> bool {
        self.expected.is_some_and(|expected| verdict != RunVerdict::Unknown && verdict != expected)
    }
}

/// Reads `INDEX.tsv` in `root` and loads the histories that it lists, grouped by directory.
pub(super) fn read(root: &Path, read_history: ReadHistory) -> Result<Vec<HistoryDir>, CliError> {
    let index = root.join("INDEX.tsv");
    let usage_error = |why: &dyn Display| CliError::usage(printable(&format!("{}: {why}", index.display())));
    let text = history::read_text(&index).map_err(|error| usage_error(&error))?;
    let mut dirs: BTreeMap<String, HistoryDir> = BTreeMap::new();
    for (number, line) in text.lines().enumerate().skip(1) {
        let columns: Vec<&str> = line.split('\t').collect();
        let [file, _format, _model, _ops, verdict, ..] = columns[..] else {
            let why = format_args!("line {}: expected at least five columns, separated by tabs", number + 1);
            return Err(usage_error(&why));
        };
        let name = file.rsplit_once('/').map_or(".", |(dir, _)| dir);
        let dir = dirs.entry(name.to_owned()).or_insert_with(|| HistoryDir {
            name: name.to_owned(),
            files: Vec::new(),
            skipped: 0,
        });
        let Some(history) = read_history(&root.join(file))? else {
            dir.skipped += 1;
            continue;
        };
        let expected = match verdict {
            "linearizable" => Some(RunVerdict::Valid),
            "not-linearizable" => Some(RunVerdict::Invalid),
            _ => None,
        };
        dir.files.push(RecordedHistory { file: file.to_owned(), history, expected });
    }
    Ok(dirs.into_values().collect())
}

/// Time targets in milliseconds: for a whole directory, for its slowest history, and for individual files.
struct Target {
    dir: &'static str,
    sum: Option<f64>,
    worst: Option<f64>,
    files: &'static [(&'static str, f64)],
}

const TARGETS: [Target; 2] = [
    Target { dir: "porcupine-etcd", sum: Some(5.0), worst: Some(1.0), files: &[] },
    Target { dir: "porcupine-kv", sum: None, worst: None, files: &[("c50-bad", 0.5), ("c10-ok", 0.2)] },
];

/// Times the checker on every history in a directory, and compares the verdicts with the expected verdicts.
pub(super) fn measure(dir: &HistoryDir, options: &Options) -> RowReport {
    let mut report = RowReport::new(&dir.name, "recorded histories with expected verdicts");
    let mut times = Vec::new();
    let mut with_evidence = 0.0;
    let mut agree = 0_usize;
    for known in &dir.files {
        let checked = TimedCheck::measure(&known.history, &options.bare());
        let verdict = RunVerdict::from(&checked.verdict);
        report.add(known.history.ops(), &checked.words());
        add_engines(&checked.verdict, &mut report.by);
        agree += usize::from(known.expected == Some(verdict));
        if known.contradicts(verdict) {
            report.wrong.push(format!("{}: verdict {verdict}", known.file));
        }
        times.push(checked.ms);
        if !options.brief {
            with_evidence += TimedCheck::measure(&known.history, options).ms;
        }
    }
    if dir.skipped > 0 {
        let left = count(dir.skipped, "file");
        report.notes.push(format!("{left} skipped: their ops are not measured"));
    }
    if times.is_empty() {
        return report;
    }
    let target = TARGETS.iter().find(|target| dir.name.ends_with(target.dir));
    report.figure("verdicts that agree", float(agree as u64), "files", None);
    report.figure("check, sum", times.iter().sum(), "ms", target.and_then(|target| target.sum));
    report.figure("check, median file", median(times.clone()).unwrap_or(f64::NAN), "ms", None);
    let worst = maximum(&times).unwrap_or(f64::NAN);
    report.figure("check, worst file", worst, "ms", target.and_then(|target| target.worst));
    if let Some(place) = times.iter().position(|time| *time >= worst) {
        report.notes.push(format!("the worst file is {}", dir.files[place].file));
    }
    for (stem, target_ms) in target.map_or(&[][..], |target| target.files) {
        if let Some(place) = dir.files.iter().position(|known| known.file.contains(stem)) {
            report.figure(&format!("check, {stem}"), times[place], "ms", Some(*target_ms));
        }
    }
    if !options.brief {
        report.figure("with evidence, sum", with_evidence, "ms", None);
    }
    report
}
