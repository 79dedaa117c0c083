//! Runs one case in a process of its own, since a private network is one for the whole process.
//!
//! The child is this program under the name [`NAME`], with the flags of `harness run`. It reads its [`Orders`] from its
//! input, and prints how the run has [`Ended`] as JSON. It stops its run when its input is closed, so no cluster outlives
//! a search that was killed.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use engine::{Finding, Kind, Outcome, Verdict};
use frontend::exit::{Exit, Refusal};
use frontend::flags::{program, quote};
use frontend::render;
use itertools::Itertools as _;
use runner::{Error, Password, Results, Silent};
use serde::{Deserialize, Serialize};

use super::admission::Ticks;
use super::novelty::is_stable;
use crate::args::{Command as Asked, Harness, RunArgs};
use crate::run::{Runs, refusal, series};

/// The name under which this program runs a case.
pub(crate) const NAME: &str = "harness-case";
const POLL: Duration = Duration::from_millis(20);
/// How many words of a node's last line tell one crash from another.
const SIGNATURE_WORDS: usize = 10;

/// How the run of a case has ended.
#[derive(Serialize, Deserialize)]
pub(super) enum Ended {
    Outcome(Box<Outcome>),
    Failure(Failure),
    Interrupted,
    /// The search was over before its turn.
    NotStarted,
}

/// Why the harness could not carry out a run.
#[derive(Serialize, Deserialize)]
pub(super) struct Failure {
    pub(super) why: String,
    pub(super) is_users: bool,
}

impl Failure {
    fn new(why: impl Display, is_users: bool) -> Failure {
        Failure { why: why.to_string(), is_users }
    }

    pub(super) fn refusal(&self) -> Refusal {
        if self.is_users { Refusal::wrong(&self.why) } else { Refusal::broken(&self.why) }
    }
}

/// What a child must know beside its flags. Other users could read a password in its command line.
#[derive(Serialize, Deserialize)]
struct Orders {
    password: Option<String>,
    /// Findings whose names contain one of these texts are set aside.
    ignored: Vec<String>,
}

/// Starts the processes of cases.
pub(super) struct Launcher {
    password: Option<Password>,
    ignored: Vec<String>,
}

impl Launcher {
    pub(super) fn new(password: Option<Password>, ignored: &[String]) -> Launcher {
        Launcher { password, ignored: ignored.to_vec() }
    }

    /// Makes the run with these flags, which writes below `out`. It is interrupted as soon as it `must_stop`.
    pub(super) fn run(
        &self,
        flags: &[String],
        out: &Path,
        must_stop: &dyn Fn() -> bool,
    ) -> Result<Ended, Refusal> {
        let ended = self.run_child(flags, out, must_stop);
        let mut ended =
            ended.map_err(|error| Refusal::broken(format_args!("the process of a run: {error}")))?;
        if let Ended::Outcome(outcome) = &mut ended {
            outcome.repeat = command(flags);
        }
        Ok(ended)
    }

    fn run_child(&self, flags: &[String], out: &Path, must_stop: &dyn Fn() -> bool) -> io::Result<Ended> {
        // Files never fill up as pipes do, whoever inherits them.
        let (stdout, stderr) = (tempfile::tempfile()?, tempfile::tempfile()?);
        let mut child = Command::new("/proc/self/exe")
            .arg0(NAME)
            .args(flags)
            .arg("--out")
            .arg(out)
            .stdin(Stdio::piped())
            .stdout(stdout.try_clone()?)
            .stderr(stderr.try_clone()?)
            // Ctrl-C reaches only the search, which passes it on.
            .process_group(0)
            .spawn()?;
        let mut input = child.stdin.take();
        if let Some(input) = &mut input {
            let password = self.password.as_ref().map(|password| password.expose().to_owned());
            let orders = serde_json::to_string(&Orders { password, ignored: self.ignored.clone() })?;
            // If the child has ended already, its output says why.
            let _ = writeln!(input, "{orders}");
        }
        let status = loop {
            if let Some(status) = child.try_wait()? {
                break status;
            }
            input.take_if(|_| must_stop());
            thread::sleep(POLL);
        };
        if let Ok(ended) = serde_json::from_str(&content(stdout)?) {
            return Ok(ended);
        }
        let why = format!("the run has ended without a result ({status}): {}", content(stderr)?.trim());
        Ok(Ended::Failure(Failure::new(why, false)))
    }
}

fn content(mut file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The command that makes the run with these flags.
pub(super) fn command(flags: &[String]) -> String {
    format!("{} run {}", program(), flags.iter().map(|word| quote(word)).join(" "))
}

/// Parses flags of `harness run`. Returns them with the whole command line.
pub(super) fn parse(flags: &[String]) -> Result<(RunArgs, Vec<String>), Refusal> {
    let argv = [&["harness".to_owned(), "run".to_owned()], flags].concat();
    match Harness::parse_from_words(argv.iter().map(Into::into).collect()) {
        Ok(Harness { command: Asked::Run(args) }) => Ok((*args, argv)),
        Ok(_) => unreachable!("the command is `run`"),
        Err(error) => {
            let message = error.to_string();
            Err(Refusal::wrong(message.lines().next().unwrap_or_default().trim_start_matches("error: ")))
        }
    }
}

/// The child's side.
pub(crate) fn run_case(flags: &[String]) -> Exit {
    let ended =
        carry_out(flags).unwrap_or_else(|error| Ended::Failure(Failure::new(error.why(), error.is_wrong())));
    render::json(&ended).map_or_else(Refusal::tell, |()| Exit::Valid)
}

fn carry_out(flags: &[String]) -> Result<Ended, Refusal> {
    let mut line = String::new();
    io::stdin().read_line(&mut line).map_err(Refusal::broken)?;
    let Orders { password, ignored } = serde_json::from_str(&line).map_err(Refusal::broken)?;
    let (args, argv) = parse(flags)?;
    let (runs, plan) = Runs::prepare(args, argv, password.map(Password::from))?;
    let cancel = runs.cancel.clone();
    thread::spawn(move || {
        drop(io::copy(&mut io::stdin(), &mut io::sink()));
        cancel.cancel();
    });

    let began = Ticks::now();
    let (outcome, findings) = match runs.carry_out(plan.clone(), Arc::new(Silent)) {
        Ok(Results { left: Some(left), .. }) => return Err(Refusal::broken(left)),
        // An interrupted run counts only if it has found something.
        Ok(results) if runs.cancel.is_cancelled() && results.report.typed_verdict() != Verdict::Invalid => {
            return Ok(Ended::Interrupted);
        }
        Ok(results) => (series::outcome(&runs, &plan, &results), findings(&results)),
        Err(error) => {
            let mut outcome = Outcome::default();
            outcome.seed = plan.seed;
            (outcome, vec![finding_at_start(&error).ok_or_else(|| refusal(&error))?])
        }
    };
    Ok(Ended::Outcome(Box::new(with_finding(outcome, findings, &ignored, began.was_overloaded_since()))))
}

/// Gives an outcome the first of these findings that counts. Those before it become notes.
fn with_finding(
    mut outcome: Outcome,
    findings: Vec<Finding>,
    ignored: &[String],
    is_overloaded: bool,
) -> Outcome {
    outcome.finding = None;
    for mut finding in findings {
        let is_ignored = ignored.iter().any(|text| finding.signature.contains(text));
        let excuse = match finding.kind {
            Kind::Liveness if is_overloaded => "not counted, since the machine was overloaded",
            _ if is_ignored && finding.verdict() == Verdict::Invalid => "set aside",
            _ => {
                outcome.finding = Some(finding);
                break;
            }
        };
        outcome.notes.insert(finding.signature.clone(), format!("{excuse}: {}", finding.signature));
        finding.kind = Kind::Inconclusive;
        outcome.finding = Some(finding);
    }
    outcome
}

/// All that a run has found, the most serious first. A single run calls a node that ends or hangs a doubt, since it
/// contradicts no history. A search looks for that, too.
fn findings(results: &Results) -> Vec<Finding> {
    let Some(mut first) = series::finding(results) else { return Vec::new() };
    if let Some(why) = results.harness_failure.as_ref().filter(|_| first.verdict() != Verdict::Invalid) {
        return vec![Finding::new(Kind::Undecided, "the harness has failed", why)];
    }
    let report = &results.report;
    let crashes =
        report.failings.ended.iter().map(|exit| Finding::new(Kind::Crash, crash_signature(exit), exit));
    let mut of_nodes = crashes.collect_vec();
    // A node that has ended explains an outage.
    let outage = results.outage.as_ref().filter(|_| of_nodes.is_empty());
    of_nodes
        .extend(outage.map(|sentence| Finding::new(Kind::Liveness, "the cluster did not recover", sentence)));

    if first.verdict() == Verdict::Invalid {
        return [vec![first], of_nodes].concat();
    }
    if !of_nodes.is_empty() {
        return of_nodes;
    }
    let is_undecided = report.checks.iter().any(|check| Verdict::from(&check.verdict) == Verdict::Unknown);
    first.kind = if is_undecided { Kind::Undecided } else { Kind::Inconclusive };
    vec![first]
}

/// The servers of this program start without any help, so it is their fault if they do not.
fn finding_at_start(error: &Error) -> Option<Finding> {
    let (kind, signature) = match error {
        _ if error.is_users() => return None,
        Error::Start { .. } => (Kind::Crash, "a node ended during the start"),
        Error::NotReady { .. } => (Kind::Liveness, "the cluster did not start"),
        _ => return None,
    };
    Some(Finding::new(kind, signature, error.to_string()))
}

/// The last words of the report of an exit, without those that differ between runs.
fn crash_signature(report: &str) -> String {
    let words = report.split_whitespace().filter(|word| is_stable(word)).tail(SIGNATURE_WORDS).join(" ");
    format!("a node ended: {words:.120}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finding_that_does_not_count_hides_no_other() {
        let decide = |ignored: &[&str], is_overloaded| {
            let findings = vec![
                Finding::new(Kind::History, "lost write", ""),
                Finding::new(Kind::Liveness, "stuck", ""),
            ];
            let ignored = ignored.iter().map(ToString::to_string).collect_vec();
            let outcome = with_finding(Outcome::default(), findings, &ignored, is_overloaded);
            (outcome.finding.unwrap().kind, outcome.notes.len())
        };
        assert_eq!(decide(&[], true), (Kind::History, 0));
        assert_eq!(decide(&["lost"], false), (Kind::Liveness, 1));
        assert_eq!(decide(&["lost"], true), (Kind::Inconclusive, 2));
    }

    #[test]
    fn crashes_are_grouped_without_their_numbers() {
        let signature = |node, what| {
            crash_signature(&format!(
                "n{node} ended by itself (exit 1); last line of its output: 12:0{node} {what}"
            ))
        };
        assert_eq!(signature(1, "entry 17 is missing"), signature(2, "entry 9 is missing"));
        assert_ne!(signature(1, "entry 17 is missing"), signature(1, "entry 17 is corrupt"));
    }
}
