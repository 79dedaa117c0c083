//! Maintains the table in `docs/learning/bugs-raft.md`, which shows which search method finds which Raft bug,
//! and how fast.
//!
//! Each method's `--json` results are saved next to the Markdown file, for example in `bugs-raft/sim.json`,
//! and the table is built from all of these files. The methods can therefore run at different times or on
//! different machines. A method without a file has an empty column.
//!
//! The table also links to the Raft test scripts that enable each bug.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use frontend::exit::Refusal;
use frontend::flags::count;
use frontend::signals::stop_on_signal;
use raft::Bug;
use serde_json::Value;

/// The directory of the Raft test scripts, relative to the repository root.
const SCRIPTS: &str = "systems/raft/tests/scripts";

/// The table's method columns, as (result file stem, heading).
const METHODS: [(&str, &str); 4] = [
    ("model", "model checker"),
    ("sim", "simulator"),
    ("outside", "black-box simulator"),
    ("real", "processes"),
];

const BEGIN: &str = "<!-- made by harness suite bugs-raft --table: begin -->\n";
const END: &str = "<!-- made by harness suite bugs-raft --table: end -->\n";

/// The JSON fields that aren't saved. They summarize a single invocation of the suite, whereas a saved file
/// merges several invocations.
const UNSAVED_FIELDS: [&str; 4] = ["verdict", "doubts", "median_seconds", "median_virtual_seconds"];

/// A Markdown file that contains the results table. The saved results are in a directory next to it.
pub(super) struct Page {
    path: PathBuf,
    /// Set on Ctrl-C. Nothing is written after that, because partial results would replace complete ones.
    stop: &'static AtomicBool,
}

/// A table cell: the result of one search method for one bug.
enum Cell {
    Found { seconds: f64, after: String },
    NotFound { seconds: f64 },
    Undetectable,
    Unknown,
}

impl Page {
    /// Opens a Markdown file, which must contain the `BEGIN` and `END` markers and be inside the repository.
    pub(super) fn at(path: &Path) -> Result<Page, Refusal> {
        let page = Page { path: path.to_owned(), stop: stop_on_signal() };
        page.parts()?;
        page.scripts()?;
        Ok(page)
    }

    fn wrong(&self, why: impl std::fmt::Display) -> Refusal {
        Refusal::wrong(format_args!("--table {}: {why}", self.path.display()))
    }

    /// The text before and after the table.
    fn parts(&self) -> Result<(String, String), Refusal> {
        let text = fs::read_to_string(&self.path).map_err(|error| self.wrong(error))?;
        let parts = text.split_once(BEGIN).and_then(|(before, rest)| Some((before, rest.split_once(END)?.1)));
        let (before, behind) = parts.ok_or_else(|| self.wrong("the page has no markers for the table"))?;
        Ok((before.to_owned(), behind.to_owned()))
    }

    fn beside(&self, method: &str) -> PathBuf {
        self.path.with_extension("").join(format!("{method}.json"))
    }

    /// Merges a search method's results into its JSON file. Bugs that weren't searched for keep their saved
    /// results. The saved control test (no bug enabled) is replaced only if the new test passes
    /// `is_long_enough`.
    pub(super) fn keep(&self, method: &str, found: &Value, has_control: bool) -> Result<(), Refusal> {
        if self.stop.load(Ordering::Relaxed) {
            return Ok(());
        }
        let path = self.beside(method);
        let before = self.read(method)?.unwrap_or_default();
        let (old, new) = (rows(&before), rows(found));
        let row = |bug: Bug| new.get(bug.name()).or_else(|| old.get(bug.name())).map(|row| (*row).clone());
        let all: Vec<Value> = Bug::ALL.into_iter().filter_map(row).collect();
        let mut whole = found.clone();
        whole["hunted"] = all.len().into();
        whole["killed"] = all.iter().filter(|row| !row["found"].is_null()).count().into();
        (whole["bugs_searched"], whole["bugs_found"]) = (whole["hunted"].clone(), whole["killed"].clone());
        whole["bugs"] = all.into();
        if let Some(control) = before.get("control")
            && (!has_control || !is_long_enough(&found["control"], &whole))
        {
            whole["control"] = control.clone();
        }
        if let Some(whole) = whole.as_object_mut() {
            whole.retain(|field, _| !UNSAVED_FIELDS.contains(&field.as_str()));
        }
        let text = serde_json::to_string_pretty(&whole).map_err(Refusal::broken)? + "\n";
        let folder = path.parent().map_or(Ok(()), fs::create_dir_all);
        folder.and_then(|()| fs::write(&path, text)).map_err(|error| self.wrong(error))
    }

    fn read(&self, method: &str) -> Result<Option<Value>, Refusal> {
        let path = self.beside(method);
        match fs::read_to_string(&path) {
            Ok(text) => {
                let wrong = |error| self.wrong(format_args!("{}: {error}", path.display()));
                serde_json::from_str(&text).map(Some).map_err(wrong)
            }
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.wrong(error)),
        }
    }

    /// Returns the scripts directory relative to the page, which can be anywhere in the repository.
    fn scripts_directory(&self) -> Result<String, Refusal> {
        let page = self.path.canonicalize().map_err(|error| self.wrong(error))?;
        let depth = page.ancestors().skip(1).position(|folder| folder.join(SCRIPTS).is_dir());
        let depth =
            depth.ok_or_else(|| self.wrong(format_args!("no parent directory contains {SCRIPTS}")))?;
        Ok("../".repeat(depth) + SCRIPTS)
    }

    /// Returns, for each bug, the names of the Raft test scripts that enable it.
    fn scripts(&self) -> Result<BTreeMap<Bug, Vec<String>>, Refusal> {
        let page = self.path.canonicalize().map_err(|error| self.wrong(error))?;
        let folder = page.with_file_name(self.scripts_directory()?);
        let wrong = |error| self.wrong(format_args!("{}: {error}", folder.display()));
        let mut scripts_of: BTreeMap<Bug, Vec<String>> = BTreeMap::new();
        for entry in fs::read_dir(&folder).map_err(wrong)? {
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
    pub(super) fn write(&self) -> Result<(), Refusal> {
        if self.stop.load(Ordering::Relaxed) {
            return Ok(());
        }
        let (before, behind) = self.parts()?;
        let text = format!("{before}{BEGIN}{}{END}{behind}", self.table()?);
        fs::write(&self.path, text).map_err(|error| self.wrong(error))
    }

    fn table(&self) -> Result<String, Refusal> {
        let scripts = self.scripts()?;
        let scripts_directory = self.scripts_directory()?;
        let methods = METHODS.iter().map(|(method, _)| self.read(method)).collect::<Result<Vec<_>, _>>()?;
        let mut out = "| | bug | crate | script".to_owned();
        for (_, heading) in METHODS {
            let _ = write!(out, " | {heading}");
        }
        out.push_str(" |\n|---|---|---|---|---|---|---|---|\n");
        let (mut by_method, mut found_count) = ([0; METHODS.len()], 0);
        for bug in Bug::ALL {
            let number = bug.number().unwrap_or("");
            let _ = write!(out, "| {number} | `{bug}` | {} | ", bug.crate_name());
            let scripts_of = scripts.get(&bug).map_or(&[][..], Vec::as_slice);
            for (place, name) in scripts_of.iter().enumerate() {
                let gap = if place == 0 { "" } else { ", " };
                let _ = write!(out, "{gap}[{}]({scripts_directory}/{name}.txt)", place + 1);
            }
            let mut found = !scripts_of.is_empty();
            for (count, method) in by_method.iter_mut().zip(&methods) {
                let cell = cell(method.as_ref(), bug);
                if let Cell::Found { .. } = cell {
                    *count += 1;
                    found = true;
                }
                let _ = write!(out, " | {}", cell.text());
            }
            found_count += usize::from(found);
            out.push_str(" |\n");
        }
        let all = Bug::ALL.len();
        let _ = write!(
            out,
            "\n{found_count} of {all} bugs were found by at least one method. The counts per method overlap: scripts {}",
            scripts.len()
        );
        for ((_, heading), count) in METHODS.iter().zip(by_method) {
            let _ = write!(out, ", {heading} {count}");
        }
        out.push_str(".\n");
        Ok(out)
    }
}

/// True if the control test covered at least as much virtual time as the longest successful search in
/// `whole`. The length check is skipped for methods without virtual time.
fn is_long_enough(control: &Value, whole: &Value) -> bool {
    let lasted = |row: &Value| row["virtual_seconds"].as_f64();
    let found = rows(whole).into_values().filter(|row| !row["found"].is_null());
    let longest = found.filter_map(lasted).fold(0.0, f64::max);
    lasted(control).is_none_or(|lasted| lasted >= longest)
}

fn rows(method: &Value) -> BTreeMap<&str, &Value> {
    let rows = method["bugs"].as_array().into_iter().flatten();
    rows.filter_map(|row| Some((row["bug"].as_str()?, row))).collect()
}

fn cell(method: Option<&Value>, bug: Bug) -> Cell {
    let Some(method) = method else { return Cell::Unknown };
    let undetectable = method["not_in_this_world"].as_array().into_iter().flatten();
    let Some(row) = rows(method).get(bug.name()).copied() else {
        let is_undetectable = undetectable.into_iter().any(|row| row["bug"] == bug.name());
        return if is_undetectable { Cell::Undetectable } else { Cell::Unknown };
    };
    let seconds = row["seconds"].as_f64().unwrap_or_default();
    if row["found"].is_null() {
        return Cell::NotFound { seconds };
    }
    let number = |what: &str| row[what].as_u64();
    // Earlier releases stored the number of simulated runs as `lives`.
    let after = match (number("runs").or(number("lives")), row["found"]["profile"].as_str()) {
        (Some(runs), _) => format!(", {}", count(runs, "run")),
        (_, Some(profile)) => format!(", {profile}"),
        _ => String::new(),
    };
    let small = row["small"]["ops"].as_u64().zip(row["small"]["faults"].as_u64());
    let small = small.map(|(ops, faults)| format!(": {}, {}", count(ops, "op"), count(faults, "fault")));
    let after = after + &small.unwrap_or_default();
    Cell::Found { seconds, after }
}

impl Cell {
    fn text(&self) -> String {
        match self {
            Cell::Found { seconds, after } => format!("{seconds:.1} s{after}"),
            Cell::NotFound { seconds } => format!("not in {seconds:.0} s"),
            Cell::Undetectable => "–".to_owned(),
            Cell::Unknown => String::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn interrupted_run_writes_nothing() {
        static STOP: AtomicBool = AtomicBool::new(true);
        let directory = tempfile::tempdir().unwrap();
        let page = Page { path: directory.path().join("bugs.md"), stop: &STOP };

        assert!(page.keep("model", &json!({ "bugs": [] }), true).is_ok());
        assert!(page.write().is_ok());

        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0);
    }
}
