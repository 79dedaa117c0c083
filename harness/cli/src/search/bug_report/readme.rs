//! The README of a bug report, for a maintainer who has never seen the harness.
//!
//! Text from the system or the user is escaped or put in code blocks, so that it isn't interpreted as
//! Markdown.

mod setup;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs::File;
use std::io::BufReader;

use history::printable;
use history::text::count;
use itertools::Itertools as _;
use report::Kind;
use report::words::{quote, truncate};
use runner::directory::RunSetup;

use super::files::SystemFiles;
use super::redactions::Redactions;
use super::secrets::Secrets;
use super::{ATTACHMENTS, BugReport, HISTORY, LOG, logs, requests};
use crate::case::Case;
use crate::case::bug_report::ReportFiles;
use crate::fault_sentences::and_list;

/// The number of seconds of node logs to quote after the time of the failure.
const LOG_MARGIN: f64 = 0.1;
const MAX_LINE_LENGTH: usize = 400;
/// Interpreters and launchers. Their names don't identify the system under test, so the report doesn't use
/// them.
const INTERPRETERS: [&str; 9] = ["bash", "dash", "env", "harness", "java", "node", "python", "ruby", "sh"];

pub(super) struct Readme<'a> {
    pub(super) report: &'a BugReport<'a>,
    /// The case as it is saved in the bug report, with portable paths.
    pub(super) case: &'a Case,
    pub(super) files: &'a SystemFiles,
    pub(super) manifest: &'a ReportFiles,
    pub(super) secrets: &'a Secrets,
}

pub(super) struct Markdown<'a> {
    pub(super) text: String,
    /// The files that the text refers to, by their paths in the report.
    pub(super) attachments: BTreeMap<String, String>,
    redactions: &'a Redactions<'a>,
}

impl Markdown<'_> {
    /// Adds a paragraph of trusted Markdown, without escaping or redaction.
    fn paragraph(&mut self, text: &str) {
        let _ = writeln!(self.text, "\n{text}");
    }

    /// Adds a trusted `introduction`, followed by the redacted `lines` as a code block. Adds nothing if all
    /// lines are empty.
    fn block(&mut self, introduction: &str, lines: &[String]) {
        self.block_within(introduction, lines, MAX_LINE_LENGTH);
    }

    /// Adds a block whose lines are cut at `max_length`.
    fn block_within(&mut self, introduction: &str, lines: &[String], max_length: usize) {
        if lines.iter().all(String::is_empty) {
            return;
        }
        self.paragraph(&format!("{introduction}\n"));
        for line in lines.iter().flat_map(|lines| lines.lines()) {
            // Redact before truncating, because a truncated secret would no longer be recognized.
            let line = printable(&self.redactions.apply(line).replace('\t', "    ")).into_owned();
            let _ = writeln!(self.text, "    {}", truncate(&line, max_length));
        }
    }

    /// Adds a file to the report. Returns its path, which needs no escaping in a link.
    fn attach(&mut self, name: &str, content: &str) -> String {
        let is_unsafe = |letter: char| !letter.is_ascii_alphanumeric() && !"._".contains(letter);
        let mut path = format!("{ATTACHMENTS}/{}", self.redactions.apply(name).replace(is_unsafe, "-"));
        while self.attachments.contains_key(&path) {
            path.push('_');
        }
        self.attachments.insert(path.clone(), self.redactions.apply(content));
        path
    }

    /// Redacts untrusted text, and escapes its Markdown characters.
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
    pub(super) fn render<'r>(&self, redactions: &'r Redactions<'r>) -> Markdown<'r> {
        let BugReport { finding, results, run, .. } = self.report;
        let started = RunSetup::read(run).unwrap_or_default();
        let mut synopsis = finding.synopsis();
        let mut out = Markdown { text: String::new(), attachments: BTreeMap::new(), redactions };
        self.attach_power_losses(&mut out, &mut synopsis.sentences);

        // List all injected faults in the title, because even a fault without a visible effect may be the
        // cause.
        let kinds = results.faults.iter().map(|fault| fault.name().to_owned()).sorted().dedup().collect_vec();
        let faults = match kinds.len() {
            0 => "without any fault".to_owned(),
            1 => format!("with the fault {}", kinds[0]),
            _ => format!("with the faults {}", and_list(kinds)),
        };
        // For a crash or failed restart, use the signature. The headline quotes a truncated message, which
        // may contain part of a secret that redaction would miss.
        let is_exit = matches!(finding.kind, Kind::Crash | Kind::Restart);
        let problem = if is_exit { &finding.signature } else { &synopsis.headline };
        let title = format!("{}: {problem}, {faults}", self.program(&started));
        out.text = format!("# {}\n", out.escaped(&title));
        out.paragraph(&format!("An automated test with concurrent clients found this. {}", self.frequency()));

        out.block("## The offending ID", &finding.story.as_ref().map_or_default(|story| story.lines()));
        // Never truncate the expectation, because it may contain a SQL query that the reader needs to run.
        out.block_within("## Expected", &[self.expectation()], usize::MAX);
        // Prefer the synopsis's figure to the raw evidence, because it shows the operations that the
        // sentences mention.
        let evidence = if synopsis.figure.is_empty() { &finding.evidence } else { &synopsis.figure };
        let observed = [synopsis.sentences.clone(), vec![format!("\n{evidence}")]].concat();
        out.block("## Observed", &observed);
        out.block("## Steps", &self.numbered_steps());
        self.add_requests(&mut out);
        self.add_configuration(&mut out, &started);
        out.block("## Logs before the failure", &self.logs());
        self.add_reproduction(&mut out);
        out
    }

    /// The name and the version of the program under test, such as `valkey-server 9.1.0`.
    fn program(&self, started: &RunSetup) -> String {
        let BugReport { plan, results, .. } = self.report;
        let program = &results.details.program;
        let system = if program.system.is_empty() { plan.source() } else { &program.system };
        // A system without a `name` key is named after its directory. Use the system file's name instead,
        // unless that is just `system.toml`.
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
                "The failure may depend on exact timing: it didn't occur in {} with other seeds.",
                count(rate.runs, "run")
            ),
            _ => "How often it fails was not measured.".to_owned(),
        }
    }

    fn expectation(&self) -> String {
        let BugReport { finding, plan, results, .. } = self.report;
        match finding.kind {
            Kind::Crash => "No node crashes.".to_owned(),
            Kind::Liveness => "The cluster serves requests again after all faults are healed. If it elects its leaders, a connected \
                 majority replaces a failed leader.".to_owned(),
            Kind::Restart => "A node starts again after a fault.".to_owned(),
            Kind::Invariant => {
                let invariant = results.details.invariant_of(finding);
                let requirement = invariant.and_then(|invariant| plan.layout.requirement(&invariant.name));
                requirement.unwrap_or("The nodes agree on their data, and none logs a violation.").to_owned()
            }
            _ => {
                let level = plan.checks.expect.map_or_default(|level| format!(" ({level})"));
                format!(
                    "The history passes the check of this workload{level}: {}.",
                    plan.workload.entry().description()
                )
            }
        }
    }

    fn numbered_steps(&self) -> Vec<String> {
        let BugReport { plan, steps, .. } = self.report;
        let rate = if plan.load.rate > 0.0 {
            format!("{} operations per second", plan.load.rate)
        } else {
            "full speed".to_owned()
        };
        let clients = count(plan.concurrency(), "client");
        let load = if plan.load.script.is_none() {
            format!("Run the workload {} with {clients} at {rate}.", plan.workload)
        } else {
            format!("Connect {clients}, which execute only the operations in case.json.")
        };
        let steps = [self.first_step(), load].into_iter().chain(steps.iter().cloned());
        (1..).zip(steps).map(|(number, step)| format!("{number}. {step}")).collect()
    }

    fn failure_time(&self) -> f64 {
        let BugReport { finding, results, .. } = self.report;
        let noticed = finding.at_millis.map(|millis| std::time::Duration::from_millis(millis).as_secs_f64());
        // If this finding has no time, use the time of the first finding that has one, or else the end of the
        // workload.
        let main = results.findings.iter().find_map(|finding| finding.at_millis);
        let main = main.map(|millis| std::time::Duration::from_millis(millis).as_secs_f64());
        noticed.or(main).unwrap_or(results.details.figures.seconds)
    }

    fn add_requests(&self, out: &mut Markdown<'_>) {
        let BugReport { finding, plan, run, .. } = self.report;
        let Ok(history) = File::open(run.join(HISTORY)) else { return };
        let lines = requests::list(
            BufReader::new(history),
            &finding.ops,
            self.failure_time(),
            plan.concurrency() as u64,
        );
        let which = if finding.ops.is_empty() {
            "These were the last requests before the failure"
        } else {
            "These requests were involved in the failure"
        };
        out.block(&format!("## Requests\n\n{which}. The complete history is in `{HISTORY}`."), &lines);

        let on_wire = plan.system.protocol().spec().requests_of(plan.workload.entry());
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

    fn logs(&self) -> Vec<String> {
        let BugReport { finding, run, .. } = self.report;
        // Omit the logs if the offending ID's timeline already quotes log lines. Those are more relevant,
        // because the invariant may have been evaluated much later.
        let mut events = finding.story.iter().flat_map(|story| &story.events);
        if events.any(|event| event.op.is_none() && event.fault_id.is_none()) {
            return Vec::new();
        }
        let Ok(log) = File::open(run.join(LOG)) else { return Vec::new() };
        let has_exited = matches!(finding.kind, Kind::Crash | Kind::Restart);
        let crashed = if has_exited { finding.nodes.first() } else { None };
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
        let can_show_fix = self.report.saved.rate.is_some_and(|rate| rate.failed > 0);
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
