//! The README of a bug report, for a maintainer who has never seen the harness.
//!
//! Text from the system and from the user stands in code blocks, or is escaped, so that none of it becomes markup.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::BufReader;
use std::path::{Path, PathBuf};

use engine::Kind;
use engine::words::truncate;
use faulty_disk::model::Sector;
use frontend::flags::{count, quote};
use history::printable;
use itertools::Itertools as _;
use runner::Disk;
use runner::folder::RunSetup;

use super::files::SystemFiles;
use super::redactions::Redactions;
use super::secrets::Secrets;
use super::{BugReport, HISTORY, LOG, logs, requests};
use crate::case::Case;
use crate::case::report::ReportFiles;
use crate::fault_sentences::and_list;

/// How long after the failure the quoted logs end, in seconds.
const LOG_MARGIN: f64 = 0.1;
const MAX_LINE_LENGTH: usize = 400;
/// Only this many lines of a script or a configuration file are quoted.
const MAX_FILE_LINES: usize = 60;
/// These programs run the system's own, so their name says nothing about it.
const INTERPRETERS: [&str; 9] = ["bash", "dash", "env", "harness", "java", "node", "python", "ruby", "sh"];

pub(super) struct Readme<'a> {
    pub(super) report: &'a BugReport<'a>,
    /// The case as the report stores it.
    pub(super) case: &'a Case,
    pub(super) files: &'a SystemFiles,
    pub(super) manifest: &'a ReportFiles,
    pub(super) secrets: &'a Secrets,
}

struct Markdown<'a> {
    text: String,
    redactions: &'a Redactions<'a>,
}

impl Markdown<'_> {
    /// Adds text of our own.
    fn paragraph(&mut self, text: &str) {
        let _ = writeln!(self.text, "\n{text}");
    }

    /// Adds a sentence of our own and a code block, unless the block would be empty.
    fn block(&mut self, introduction: &str, lines: &[String]) {
        if lines.iter().all(String::is_empty) {
            return;
        }
        self.paragraph(&format!("{introduction}\n"));
        for line in lines.iter().flat_map(|lines| lines.lines()) {
            // Cutting comes last, so that it can't leave half of a secret.
            let line = printable(&self.redactions.apply(line).replace('\t', "    ")).into_owned();
            let _ = writeln!(self.text, "    {}", truncate(&line, MAX_LINE_LENGTH));
        }
    }

    /// Returns foreign text in a form that is safe in a heading or a sentence.
    fn escaped(&self, text: &str) -> String {
        let mut escaped = String::new();
        for letter in printable(&self.redactions.apply(text)).chars() {
            if "\\`*_[]<>#&!|~".contains(letter) {
                escaped.push('\\');
            }
            escaped.push(letter);
        }
        escaped
    }
}

impl Readme<'_> {
    pub(super) fn text(&self, redactions: &Redactions<'_>) -> String {
        let BugReport { finding, saved, run, .. } = self.report;
        let started = RunSetup::read(run).unwrap_or_default();
        let synopsis = finding.synopsis();
        let mut out = Markdown { text: String::new(), redactions };

        let faults = match saved.faults.len() {
            0 => "without any fault".to_owned(),
            1 => format!("with the fault {}", saved.faults[0]),
            _ => format!("with the faults {}", and_list(saved.faults.clone())),
        };
        // The headline of an exit quotes a shortened message, in which a part of a secret would not be recognized.
        let is_exit = matches!(finding.kind, Kind::Crash | Kind::Restart);
        let problem = if is_exit { &finding.signature } else { &synopsis.headline };
        let title = format!("{}: {problem}, {faults}", self.program(&started));
        out.text = format!("# {}\n", out.escaped(&title));
        out.paragraph(&format!("An automated test with concurrent clients found this. {}", self.frequency()));

        out.block(
            "## The offending ID",
            &finding.story.as_ref().map(|story| story.lines()).unwrap_or_default(),
        );
        out.block("## Expected", &[self.expectation()]);
        // The figure of the synopsis shows the same operations as its sentences.
        let evidence = if synopsis.figure.is_empty() { &finding.evidence } else { &synopsis.figure };
        let observed = [synopsis.sentences.clone(), vec![format!("\n{evidence}")]].concat();
        out.block("## Observed", &observed);
        out.block("## Steps", &self.numbered_steps());
        self.add_requests(&mut out);
        self.add_configuration(&mut out, &started);
        out.block("## Logs before the failure", &self.logs());
        self.add_reproduction(&mut out);
        out.text
    }

    /// The name and the version of the program under test, such as `valkey-server 9.1.0`.
    fn program(&self, started: &RunSetup) -> String {
        let BugReport { plan, results, .. } = self.report;
        let program = &results.details.program;
        let system = if program.system.is_empty() { &plan.system } else { &program.system };
        // A system without a `name` is named after its directory. The file name is more informative.
        let stem =
            self.files.system.file_stem().and_then(|stem| stem.to_str()).filter(|stem| *stem != "system");
        let is_named =
            self.files.root.join(&self.files.system).parent().is_none_or(|home| !home.ends_with(system));
        let system = if is_named { system } else { stem.unwrap_or(system) };
        let Some(version) = &program.version else { return system.to_owned() };
        let binary = started.binary.as_ref().and_then(|binary| binary.path.file_name()?.to_str());
        let is_interpreter = |name: &str| {
            INTERPRETERS
                .contains(&name.trim_end_matches(|letter: char| letter.is_ascii_digit() || letter == '.'))
        };
        match binary {
            Some(binary) if self.manifest.system.is_some() && !is_interpreter(binary) => {
                format!("{binary} {version}")
            }
            _ => format!("{system} {version}"),
        }
    }

    fn frequency(&self) -> String {
        match self.report.saved.rate {
            Some(rate) if rate.failed > 0 => {
                format!("With other seeds and timing, the steps below fail in {rate}.")
            }
            Some(rate) if rate.runs > 0 => format!(
                "The failure depends on exact timing: it didn't occur in {} with other seeds.",
                count(rate.runs, "run")
            ),
            _ => "How often it fails was not measured.".to_owned(),
        }
    }

    fn expectation(&self) -> String {
        let BugReport { finding, plan, settings, .. } = self.report;
        match finding.kind {
            Kind::Crash => "No node crashes.".to_owned(),
            Kind::Liveness => "The cluster serves requests again after all faults are healed. If it elects its leaders, a connected \
                 majority replaces a failed leader.".to_owned(),
            Kind::Restart => "A node starts again after a fault.".to_owned(),
            Kind::Invariant => {
                "All invariants hold, the nodes agree on their data, and none logs a violation.".to_owned()
            }
            _ => {
                let level = plan.expect.map(|level| format!(" ({level})")).unwrap_or_default();
                format!(
                    "The history passes the check of this workload{level}: {}.",
                    settings.workload.entry().description()
                )
            }
        }
    }

    fn numbered_steps(&self) -> Vec<String> {
        let BugReport { plan, settings, steps, .. } = self.report;
        let rate = if plan.rate > 0.0 {
            format!("{} operations per second", plan.rate)
        } else {
            "full speed".to_owned()
        };
        let clients = count(plan.concurrency() as u64, "client");
        let load = if settings.overrides.script.is_none() {
            format!("Run the workload {} with {clients} at {rate}.", settings.workload)
        } else {
            format!("Connect {clients}, which execute only the operations in case.json.")
        };
        let start = format!("Start {}.", count(settings.layout.roles().nodes().len() as u64, "node"));
        let steps = [start, load].into_iter().chain(steps.iter().cloned());
        (1..).zip(steps).map(|(number, step)| format!("{number}. {step}")).collect()
    }

    fn failure_time(&self) -> f64 {
        let BugReport { finding, results, .. } = self.report;
        let noticed = finding.at_millis.map(|millis| std::time::Duration::from_millis(millis).as_secs_f64());
        // Only the main anomaly of a history has a time. Without any, use the last heal.
        let main = results.findings.iter().find_map(|finding| finding.at_millis);
        let main = main.map(|millis| std::time::Duration::from_millis(millis).as_secs_f64());
        noticed.or(main).unwrap_or(results.details.figures.seconds)
    }

    fn add_requests(&self, out: &mut Markdown<'_>) {
        let BugReport { finding, plan, settings, run, .. } = self.report;
        let Ok(history) = File::open(run.join(HISTORY)) else { return };
        let lines = requests::list(
            BufReader::new(history),
            &finding.ops,
            self.failure_time(),
            plan.concurrency() as u64,
        );
        let which = if finding.ops.is_empty() {
            "The last requests before the failure"
        } else {
            "The requests that show it"
        };
        out.block(&format!("## Requests\n\n{which}; `{HISTORY}` has all others:"), &lines);

        let system = runner::system::find(&plan.system).ok();
        let on_wire = system.and_then(|system| system.protocol().requests(settings.workload.entry()));
        match (on_wire, &self.manifest.system) {
            (Some(requests), _) => {
                out.block("Each operation is sent once, like this:", &[requests.to_owned()]);
            }
            (None, Some(file)) => {
                let file = out.escaped(file);
                out.paragraph(&format!(
                    "{file} defines these operations, or names the client that sends them."
                ));
            }
            (None, None) => {}
        }
    }

    fn add_configuration(&self, out: &mut Markdown<'_>, started: &RunSetup) {
        let BugReport { plan, settings, run, results, .. } = self.report;
        let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        let unknown =
            if results.details.program.version.is_none() { " (it doesn't report its version)" } else { "" };
        let versions = [
            format!("{}{unknown}", self.program(started)),
            format!("harness {}, Linux {}", env!("CARGO_PKG_VERSION"), kernel.trim()),
        ];
        out.block("## Versions", &versions);

        let mut lines = vec![format!("nodes: {}", plan.nodes)];
        let stored = self.case.clone().without_secrets().flags().settings;
        lines.extend(stored.iter().map(|setting| format!("--set {}={}", setting.name, setting.value)));
        lines.extend(plan.bugs.iter().map(|bug| format!("enabled bug: {bug}")));
        if plan.disk == Disk::Lossy {
            lines.push("a killed node loses all writes that it has not synced".to_owned());
        }
        if settings.overrides.disks.rules.sector == Sector::Small {
            lines.push("a power failure can tear a write at any multiple of 512 bytes".to_owned());
        }
        if !plan.link_delay.is_zero() {
            lines.push(format!("latency between nodes: {:?} in each direction", plan.link_delay));
        }
        out.block("## Configuration", &lines);

        let containers = started.nodes.iter().flatten().filter_map(|(name, node)| {
            let container = node.container.as_ref()?;
            Some(format!(
                "{name}: {}, image {} ({:.19})",
                container.service, container.image, container.image_id
            ))
        });
        out.block("The nodes are these Compose services:", &containers.collect_vec());

        // The other nodes of a role differ only in their names and addresses.
        let nodes = started.nodes.iter().flatten().filter(|(_, node)| node.program != Path::new(""));
        for (name, node) in nodes.unique_by(|(_, node)| &node.role) {
            let file_name = node.program.file_name().unwrap_or_default().to_string_lossy().into_owned();
            let program = node.program_name.clone().unwrap_or(file_name);
            // Quoting must not hide a secret from the redaction.
            let words =
                [&program].into_iter().chain(&node.arguments).map(|word| quote(&out.redactions.apply(word)));
            let command = words.collect_vec().chunks(8).map(|words| words.join(" ")).join(" \\\n    ");
            let name_in_text = out.escaped(name);
            out.block(&format!("The command that starts {name_in_text}:"), &[command]);

            // The scripts of a catalog system are unpacked into the run's directory.
            let entries = |directory: PathBuf| {
                fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| entry.path())
            };
            let scripts = entries(run.join("systems")).cartesian_product(&node.arguments);
            let scripts = scripts
                .map(|(directory, word)| directory.join(word))
                .filter(|path| path.starts_with(run.join("systems")));
            for path in scripts.chain(entries(run.join("nodes").join(name).join("config")).sorted()) {
                let file = path.file_name().unwrap_or_default();
                if self.files.omitted.keys().any(|omitted| omitted.file_name() == Some(file)) {
                    continue;
                }
                let text = history::read_text(&path).unwrap_or_default();
                let file = out.escaped(&file.to_string_lossy());
                let mut lines = text.lines().map(str::to_owned).collect_vec();
                if lines.len() > MAX_FILE_LINES {
                    lines.splice(MAX_FILE_LINES.., ["…".to_owned()]);
                }
                out.block(&format!("Its {file}:"), &lines);
            }
        }
    }

    fn logs(&self) -> Vec<String> {
        let BugReport { finding, run, .. } = self.report;
        // The story has the relevant lines. An invariant may be evaluated long after them.
        if finding.story.is_some() {
            return Vec::new();
        }
        let Ok(log) = File::open(run.join(LOG)) else { return Vec::new() };
        let has_exited = matches!(finding.kind, Kind::Crash | Kind::Restart);
        let crashed = finding.nodes.first().filter(|_| has_exited);
        logs::excerpt(BufReader::new(log), self.failure_time() + LOG_MARGIN, crashed.map(String::as_str))
    }

    fn add_reproduction(&self, out: &mut Markdown<'_>) {
        out.paragraph("## How to reproduce it");
        let variables: BTreeSet<&String> = self.secrets.required.union(&self.manifest.variables).collect();
        out.block(
            "Secrets were removed from this report. Set these environment variables first. If the test starts the server \
             that checks a secret, any value will do:",
            &variables.into_iter().cloned().collect_vec(),
        );
        let omitted = self.files.omitted.iter().map(|(path, why)| format!("{}: {why}", path.display()));
        out.block("These files were left out. Add your own if the test needs them:", &omitted.collect_vec());
        out.block(
            "The case names these programs and files. If yours are elsewhere, pass `--bin` or `--set`:",
            &self.manifest.paths.iter().cloned().collect_vec(),
        );

        let system =
            self.manifest.system.as_ref().map(|file| format!(" --system {}", quote(&format!("./{file}"))));
        let system = system.unwrap_or_default();
        let can_show_fix = self.report.saved.rate.is_none_or(|rate| rate.failed > 0);
        let on_fixed_system = if can_show_fix { ". On a fixed system, it exits with 0" } else { "" };
        out.block(
            &format!("In this directory, this command repeats the test until it fails, and then exits with 1{on_fixed_system}:"),
            &[format!("harness recheck .{system}")],
        );
        let virtual_time = if self.case.flags().virtual_time { " --virtual-time" } else { "" };
        out.block(
            "This command makes a single run:",
            &[format!("harness run{virtual_time} --replay .{system}")],
        );
    }
}
