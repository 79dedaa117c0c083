//! Writes the bug report of a reduced run: a directory to send to the maintainers of the system.
//!
//! All text of the system and of the user stands in code blocks, so that none becomes markup. Paths of this machine and the
//! values of secret settings are replaced in every file.

use std::collections::VecDeque;
use std::fmt::Write as _;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, BufWriter, Write as _};
use std::path::{Path, PathBuf};

use engine::{Finding, Folder, Kind};
use faulty_disk::model::Sector;
use frontend::exit::Refusal;
use frontend::flags::quote;
use history::printable;
use itertools::Itertools as _;
use runner::{Disk, Overrides, Plan};

use super::recorded::RecordedRun;
use crate::plan::Settings;

pub(super) const FILE: &str = "README.md";
/// The files of the failed run that are copied.
const ATTACHED: [&str; 2] = ["history.jsonl", "nodes.log"];
/// How many lines of the logs are quoted, and how long after the contradiction they end, in seconds.
const LOG_LINES: usize = 40;
const LOG_MARGIN: f64 = 0.1;
/// A setting is secret if its name has one of these words.
const SECRET_NAMES: [&str; 7] = ["pass", "pwd", "secret", "token", "key", "credential", "auth"];
/// Shorter values, numbers and switches also occur in other places of the history and the logs.
const MIN_SECRET_LENGTH: usize = 6;

/// A reduced case, and one run in which it has failed.
pub(super) struct BugReport<'a> {
    pub(super) plan: &'a Plan,
    pub(super) settings: &'a Settings,
    pub(super) flags: &'a [String],
    pub(super) steps: &'a [String],
    pub(super) finding: &'a Finding,
    /// Such as `4 of 5 runs`.
    pub(super) frequency: &'a str,
    /// The folder of that run, and its `results.json`.
    pub(super) run: &'a Path,
    pub(super) results: &'a RecordedRun,
}

/// Texts that must not leave this machine, the longest first, each with its replacement.
struct Redactions(Vec<(String, String)>);

impl BugReport<'_> {
    pub(super) fn write(&self, folder: &Folder) -> Result<(), Refusal> {
        let redactions = self.redactions(folder.path());
        for name in ATTACHED {
            // A cluster that did not start has left neither.
            let Ok(source) = File::open(self.run.join(name)) else { continue };
            let copied = redactions.copy(source, folder.create_file(name)?);
            copied
                .map_err(|error| Refusal::broken(format_args!("{}: {error}", folder.file(name).display())))?;
        }
        Ok(folder.write(FILE, self.text(&redactions))?)
    }

    fn text(&self, redactions: &Redactions) -> String {
        let mut text = format!(
            "# Bug report\n\nA test with injected faults fails in {}. `history.jsonl` has every request and response of one \
             such run, and `nodes.log` the output of all nodes, on the same clock.\n",
            self.frequency
        );
        let mut section = |heading: &str, lines: Vec<String>| {
            let _ = write!(text, "\n## {heading}\n\n");
            for line in lines.iter().flat_map(|lines| lines.lines()) {
                let _ = writeln!(text, "    {}", printable(&redactions.apply(line)));
            }
        };
        let Finding { signature, sentence, evidence, .. } = self.finding;
        section("Expected", vec![self.expectation()]);
        // The evidence for a contradiction begins with its sentence, but a stack trace doesn't.
        let is_trace = matches!(self.finding.kind, Kind::Crash | Kind::Restart);
        let sentence = if evidence.is_empty() || is_trace { sentence.as_str() } else { "" };
        section("Observed", vec![signature.clone(), sentence.to_owned(), evidence.clone()]);
        section("Versions", self.versions());
        section("Configuration", self.configuration());
        section("Steps", self.numbered_steps());
        let logs = self.logs(redactions);
        if !logs.is_empty() {
            section("Logs before the failure", logs);
        }
        let flags = self.flags.iter().map(|word| quote(&redactions.apply(word))).join(" ");
        section("To repeat it, in this directory", vec![format!("harness run {flags}")]);
        text
    }

    fn expectation(&self) -> String {
        match self.finding.kind {
            Kind::Crash => "No node crashes.".to_owned(),
            Kind::Liveness => "The cluster serves requests again after all faults are healed.".to_owned(),
            Kind::Restart => "A node starts again after a fault.".to_owned(),
            Kind::Invariant => {
                "All invariants hold, the nodes agree on their data, and none logs a violation.".to_owned()
            }
            _ => {
                let level = self.plan.expect.map(|level| format!(" ({level})")).unwrap_or_default();
                format!("{}{level}", self.settings.workload.entry().description())
            }
        }
    }

    fn versions(&self) -> Vec<String> {
        let program = &self.results.program;
        let system = program.system.as_deref().unwrap_or(&self.plan.system);
        let version = program.version.as_deref().unwrap_or("(its version is not known)");
        let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        vec![
            format!("{system} {version}"),
            format!("harness {}, Linux {}", env!("CARGO_PKG_VERSION"), kernel.trim()),
        ]
    }

    fn configuration(&self) -> Vec<String> {
        let Plan { nodes, settings, bugs, link_delay, disk, .. } = self.plan;
        let mut lines = vec![format!("nodes: {nodes}")];
        lines.extend(settings.iter().map(|(name, value)| format!("{name}={value}")));
        lines.extend(bugs.iter().map(|bug| format!("enabled bug: {bug}")));
        if *disk == Disk::Lossy {
            lines.push("a killed node loses all writes that it has not synced".to_owned());
        }
        if self.settings.overrides.disks.rules.sector == Sector::Small {
            lines.push("a power failure can tear a write at any multiple of 512 bytes".to_owned());
        }
        if !link_delay.is_zero() {
            lines.push(format!("latency between nodes: {link_delay:?} in each direction"));
        }
        lines
    }

    fn numbered_steps(&self) -> Vec<String> {
        let rate = if self.plan.rate > 0.0 {
            format!("{} operations per second", self.plan.rate)
        } else {
            "full speed".to_owned()
        };
        let clients = self.plan.concurrency();
        let load = if self.settings.overrides.script.is_none() {
            format!("Run the workload {} with {clients} clients at {rate}.", self.settings.workload)
        } else {
            format!("Connect {clients} clients, which execute only the operations in case.json.")
        };
        let steps = ["Start the nodes.".to_owned(), load].into_iter().chain(self.steps.iter().cloned());
        (1..).zip(steps).map(|(number, step)| format!("{number}. {step}")).collect()
    }

    /// The last lines of `nodes.log` up to the contradiction, or else up to the last heal.
    fn logs(&self, redactions: &Redactions) -> Vec<String> {
        let Ok(file) = File::open(self.run.join("nodes.log")) else { return Vec::new() };
        let end = self.results.failure_time() + LOG_MARGIN;
        let mut lines = VecDeque::new();
        for line in BufReader::new(file).lines().map_while(Result::ok) {
            let seconds = line.split_whitespace().next().and_then(|time| time.parse::<f64>().ok());
            if seconds.is_some_and(|seconds| seconds > end) {
                break;
            }
            if lines.len() == LOG_LINES {
                lines.pop_front();
            }
            lines.push_back(format!("{:.300}", redactions.apply(&line)));
        }
        lines.into()
    }

    fn redactions(&self, report: &Path) -> Redactions {
        let mut all = Vec::new();
        let mut add_folder = |folder: &Path, replacement: &str| {
            let spellings = [std::path::absolute(folder), folder.canonicalize()].into_iter().flatten();
            for folder in spellings.filter(|folder| folder.parent().is_some()) {
                all.push((format!("{}/", folder.display()), replacement.to_owned()));
            }
        };
        add_folder(report, "");
        add_folder(self.run, "run/");
        add_folder(Path::new("."), "./");
        for folder in std::env::home_dir().into_iter().chain([std::env::temp_dir()]) {
            add_folder(&folder, "…/");
        }
        // The reader has the system file and the programs in folders of their own.
        let Overrides { role_programs, upgrade_to, .. } = &self.settings.overrides;
        let programs =
            self.plan.bin.iter().chain(role_programs.values()).chain(upgrade_to).map(PathBuf::as_path);
        let named_files = self.plan.settings.values().chain([&self.plan.system]).map(Path::new);
        for path in programs.chain(named_files).filter(|path| path.is_file()) {
            let path = std::path::absolute(path).unwrap_or_default();
            add_folder(path.parent().unwrap_or(report), "./");
        }

        for (name, value) in &self.plan.settings {
            let has_secret_name = SECRET_NAMES.iter().any(|word| name.to_lowercase().contains(word));
            if let Some(password) = password_in_url(value) {
                all.push((format!(":{password}@"), ":SECRET@".to_owned()));
            } else if has_secret_name && value.len() >= MIN_SECRET_LENGTH {
                all.push((value.clone(), "SECRET".to_owned()));
            } else if has_secret_name && !value.is_empty() && !is_switch_or_number(value) {
                all.push((format!("{name}={value}"), format!("{name}=SECRET")));
            }
        }
        all.sort_by_key(|(text, _)| std::cmp::Reverse(text.len()));
        Redactions(all)
    }
}

/// The password in `scheme://user:password@host`.
fn password_in_url(value: &str) -> Option<&str> {
    let (_, rest) = value.split_once("://")?;
    let (login, _) = rest.rsplit_once('@')?;
    Some(login.split_once(':')?.1)
}

fn is_switch_or_number(value: &str) -> bool {
    ["on", "off", "yes", "no", "true", "false"].contains(&value) || value.parse::<u32>().is_ok()
}

impl Redactions {
    fn apply(&self, text: &str) -> String {
        self.0.iter().fold(text.to_owned(), |text, (private, replacement)| text.replace(private, replacement))
    }

    fn copy(&self, from: File, to: File) -> io::Result<()> {
        let mut to = BufWriter::new(to);
        for line in BufReader::new(from).lines() {
            writeln!(to, "{}", self.apply(&line?))?;
        }
        to.flush()
    }
}
