//! Maintains the table in `docs/learning/bugs-raft.md`, which shows which search method finds which Raft bug,
//! and how fast.
//!
//! Each method's results are saved next to the Markdown file, for example in `bugs-raft/simulator.json`, and
//! the table is built from all of these files. The methods can therefore run at different times or on
//! different machines. A method without a file has an empty column.
//!
//! The table also links to the Raft test scripts that enable each bug.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use history::text::count;
use raft::Bug;
use report::exit::CliError;
use report::signals::stop_on_signal;

use super::results::{Reduction, Results, Search};
use super::{Method, stored};

/// The directory of the Raft test scripts, relative to the repository root.
const SCRIPTS: &str = "systems/raft/tests/scripts";

/// The table's method columns, with their headings.
const METHODS: [(Method, &str); 4] = [
    (Method::ModelChecker, "model checker"),
    (Method::Simulator, "simulator"),
    (Method::BlackBox, "black-box simulator"),
    (Method::Processes, "processes"),
];

const BEGIN: &str = "<!-- made by harness suite bugs-raft --table: begin -->\n";
const END: &str = "<!-- made by harness suite bugs-raft --table: end -->\n";

/// A Markdown file that contains the results table. The saved results are in a directory next to it.
pub(super) struct Page {
    path: PathBuf,
    /// Set on Ctrl-C. Nothing is written after that, because partial results would replace complete ones.
    stop: &'static AtomicBool,
}

impl Page {
    /// Opens a Markdown file, which must contain the `BEGIN` and `END` markers and be inside the repository.
    pub(super) fn open(path: &Path) -> Result<Page, CliError> {
        let page = Page { path: path.to_owned(), stop: stop_on_signal() };
        page.parts()?;
        page.scripts()?;
        Ok(page)
    }

    fn usage_error(&self, why: impl std::fmt::Display) -> CliError {
        CliError::usage(format_args!("--table {}: {why}", self.path.display()))
    }

    /// The text before and after the table.
    fn parts(&self) -> Result<(String, String), CliError> {
        let text = fs::read_to_string(&self.path).map_err(|error| self.usage_error(error))?;
        let parts = text.split_once(BEGIN).and_then(|(before, rest)| Some((before, rest.split_once(END)?.1)));
        let (before, behind) =
            parts.ok_or_else(|| self.usage_error("the page has no markers for the table"))?;
        Ok((before.to_owned(), behind.to_owned()))
    }

    fn results_file(&self, method: Method) -> PathBuf {
        self.path.with_extension("").join(format!("{method}.json"))
    }

    /// Merges a search method's results into its JSON file. Bugs that weren't searched for keep their saved
    /// results.
    pub(super) fn save(&self, method: Method, mut results: Results) -> Result<(), CliError> {
        if self.stop.load(Ordering::Relaxed) {
            return Ok(());
        }
        if let Some(saved) = self.read(method)? {
            let row = |bug: Bug| results.row(bug.name()).or_else(|| saved.row(bug.name())).cloned();
            results.bugs = Bug::ALL.into_iter().filter_map(row).collect();
            if !has_sufficient_control(&results) {
                results.control = saved.control;
            }
        }
        let text = serde_json::to_string_pretty(&results).map_err(CliError::internal)? + "\n";
        fs::create_dir_all(self.path.with_extension("")).map_err(|error| self.usage_error(error))?;
        fs::write(self.results_file(method), text).map_err(|error| self.usage_error(error))
    }

    fn read(&self, method: Method) -> Result<Option<Results>, CliError> {
        let path = self.results_file(method);
        match self.read_file(&path, |text| serde_json::from_str(text))? {
            Some(results) => Ok(Some(results)),
            None => self.read_file(&path.with_file_name(stored::file_name(method)), stored::parse),
        }
    }

    /// Parses a result file. Returns `None` if the file doesn't exist.
    fn read_file(
        &self,
        path: &Path,
        parse: fn(&str) -> serde_json::Result<Results>,
    ) -> Result<Option<Results>, CliError> {
        match fs::read_to_string(path) {
            Ok(text) => {
                let wrong = |error| self.usage_error(format_args!("{}: {error}", path.display()));
                parse(&text).map(Some).map_err(wrong)
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.usage_error(error)),
        }
    }

    /// Returns the scripts directory relative to the page, which can be anywhere in the repository.
    fn scripts_directory(&self) -> Result<String, CliError> {
        let page = self.path.canonicalize().map_err(|error| self.usage_error(error))?;
        let depth = page.ancestors().skip(1).position(|directory| directory.join(SCRIPTS).is_dir());
        let depth =
            depth.ok_or_else(|| self.usage_error(format_args!("no parent directory contains {SCRIPTS}")))?;
        Ok("../".repeat(depth) + SCRIPTS)
    }

    /// Returns, for each bug, the names of the Raft test scripts that enable it.
    fn scripts(&self) -> Result<BTreeMap<Bug, Vec<String>>, CliError> {
        let page = self.path.canonicalize().map_err(|error| self.usage_error(error))?;
        let directory = page.with_file_name(self.scripts_directory()?);
        let wrong = |error| self.usage_error(format_args!("{}: {error}", directory.display()));
        let mut scripts_of: BTreeMap<Bug, Vec<String>> = BTreeMap::new();
        for entry in fs::read_dir(&directory).map_err(wrong)? {
            let path = entry.map_err(wrong)?.path();
            let text = fs::read_to_string(&path).map_err(wrong)?;
            let cluster = text.lines().find(|line| line.starts_with("cluster ")).unwrap_or_default();
            let bugs = cluster.split_whitespace().find_map(|word| word.strip_prefix("bugs="));
            let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            for bug in bugs.into_iter().flat_map(|bugs| bugs.split(',')).filter_map(|bug| bug.parse().ok()) {
                scripts_of.entry(bug).or_default().push(name.clone());
            }
        }
        for names in scripts_of.values_mut() {
            names.sort();
        }
        Ok(scripts_of)
    }

    /// Updates the table in the page.
    pub(super) fn write(&self) -> Result<(), CliError> {
        if self.stop.load(Ordering::Relaxed) {
            return Ok(());
        }
        let (before, behind) = self.parts()?;
        let text = format!("{before}{BEGIN}{}{END}{behind}", self.table()?);
        fs::write(&self.path, text).map_err(|error| self.usage_error(error))
    }

    fn table(&self) -> Result<String, CliError> {
        let scripts = self.scripts()?;
        let directory = self.scripts_directory()?;
        let mut columns = Vec::new();
        for (method, heading) in METHODS {
            columns.push((heading, self.read(method)?.unwrap_or_default()));
        }

        let headings = METHODS.map(|(_, heading)| heading).join(" | ");
        let mut out = format!("| | bug | crate | script | {headings} |\n|---|---|---|---|---|---|---|---|\n");
        for bug in Bug::ALL {
            let names = (1..).zip(scripts.get(&bug).into_iter().flatten());
            let links: Vec<String> =
                names.map(|(number, name)| format!("[{number}]({directory}/{name}.txt)")).collect();
            let cells: Vec<String> = columns.iter().map(|(_, results)| cell(results, bug)).collect();
            let number = bug.number().unwrap_or("");
            let _ = writeln!(
                out,
                "| {number} | `{bug}` | {} | {} | {} |",
                bug.crate_name(),
                links.join(", "),
                cells.join(" | ")
            );
        }

        let is_found = |bug: &Bug| {
            let mut found = columns.iter().flat_map(|(_, results)| results.found());
            scripts.contains_key(bug) || found.any(|row| row.bug == bug.name())
        };
        let _ = write!(
            out,
            "\n{} of {} bugs were found by at least one method. The counts per method overlap: scripts {}",
            Bug::ALL.into_iter().filter(is_found).count(),
            Bug::ALL.len(),
            scripts.len()
        );
        for (heading, results) in &columns {
            let _ = write!(out, ", {heading} {}", results.found().count());
        }
        Ok(out + ".\n")
    }
}

/// True if the control test may replace the saved one: it wasn't skipped, and in the simulator it covered at
/// least as much virtual time as the longest successful search.
fn has_sufficient_control(results: &Results) -> bool {
    let control = &results.control;
    let has_run = control.size().is_some() || control.found.is_some();
    let longest = results.found().filter_map(|row| row.search.virtual_seconds).fold(0.0, f64::max);
    has_run && control.virtual_seconds.is_none_or(|lasted| lasted >= longest)
}

/// Formats the result of one search method for one bug.
fn cell(results: &Results, bug: Bug) -> String {
    let Some(row) = results.row(bug.name()) else {
        let is_undetectable = results.undetectable.iter().any(|other| other.bug == bug.name());
        return if is_undetectable { "–".to_owned() } else { String::new() };
    };
    let Search { found, seconds, runs, shrunk, .. } = &row.search;
    let Some(found) = found else { return format!("not in {seconds:.0} s") };
    let place = found.profile.clone().unwrap_or_else(|| count(runs.unwrap_or_default(), "run"));
    match shrunk {
        Some(reduction @ Reduction::Reduced { .. }) => format!("{seconds:.1} s, {place}: {reduction}"),
        _ => format!("{seconds:.1} s, {place}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_run_writes_nothing() {
        static STOP: AtomicBool = AtomicBool::new(true);
        let directory = tempfile::tempdir().unwrap();
        let page = Page { path: directory.path().join("bugs.md"), stop: &STOP };

        assert!(page.save(Method::ModelChecker, Results::default()).is_ok());
        assert!(page.write().is_ok());

        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }
}
