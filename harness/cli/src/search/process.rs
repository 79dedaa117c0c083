//! Runs one case in a process of its own, since a private network is one for the whole process.
//!
//! The child is this program under the name [`NAME`], with the flags of `harness run`. It reads its [`Orders`] from its
//! input, and prints how the run has [`Ended`] as JSON. It stops its run when its input is closed, so no cluster outlives
//! a search that was killed.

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
use runner::{Password, Silent};
use serde::{Deserialize, Serialize};

use super::admission::Ticks;
use crate::run::Runs;
use crate::run::case::parse;
use crate::run::finished::Failure;

/// The name under which this program runs a case.
pub(crate) const NAME: &str = "harness-case";
const POLL: Duration = Duration::from_millis(20);

/// How the run of a case has ended.
#[derive(Serialize, Deserialize)]
pub(super) enum Ended {
    Outcome(Box<Outcome>),
    Failure(Failure),
    Interrupted,
    /// The search was over before its turn.
    NotStarted,
}

/// What a child must know beside its flags. Other users could read a password in its command line.
#[derive(Serialize, Deserialize)]
struct Orders {
    password: Option<String>,
    /// Findings whose names contain one of these texts are set aside.
    ignored: Vec<String>,
    repeats_failures: bool,
}

/// Starts the processes of cases.
#[derive(Clone)]
pub(super) struct Launcher {
    password: Option<Password>,
    ignored: Vec<String>,
    /// Whether a run in virtual time that fails is made a second time.
    pub(super) repeats_failures: bool,
}

impl Launcher {
    pub(super) fn new(password: Option<Password>, ignored: &[String]) -> Launcher {
        Launcher { password, ignored: ignored.to_vec(), repeats_failures: true }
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
            let orders =
                Orders { password, ignored: self.ignored.clone(), repeats_failures: self.repeats_failures };
            let orders = serde_json::to_string(&orders)?;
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

/// The child's side.
pub(crate) fn run_case(flags: &[String]) -> Exit {
    let ended =
        carry_out(flags).unwrap_or_else(|error| Ended::Failure(Failure::new(error.why(), error.is_wrong())));
    render::json(&ended).map_or_else(Refusal::tell, |()| Exit::Valid)
}

fn carry_out(flags: &[String]) -> Result<Ended, Refusal> {
    let mut line = String::new();
    io::stdin().read_line(&mut line).map_err(Refusal::broken)?;
    let Orders { password, ignored, repeats_failures } =
        serde_json::from_str(&line).map_err(Refusal::broken)?;
    let (args, argv) = parse(flags)?;
    let (mut runs, plan) = Runs::prepare(args, argv, password.map(Password::from))?;
    runs.repeats_failures = repeats_failures;
    let cancel = runs.cancel.clone();
    thread::spawn(move || {
        drop(io::copy(&mut io::stdin(), &mut io::sink()));
        cancel.cancel();
    });

    let began = Ticks::now();
    let (outcome, findings) = match runs.carry_out(&plan, Arc::new(Silent)) {
        Ok(finished) => {
            finished.check_cleanup()?;
            // An interrupted run counts only if it has found something.
            if runs.cancel.is_cancelled() && finished.verdict() != Verdict::Invalid {
                return Ok(Ended::Interrupted);
            }
            (finished.outcome, finished.findings)
        }
        Err(Failure { finding: Some(finding), .. }) => {
            let mut outcome = Outcome::default();
            outcome.seed = plan.seed;
            (outcome, vec![*finding])
        }
        Err(failure) => return Ok(Ended::Failure(failure)),
    };
    // Virtual time does not pass while a node waits for a core.
    let is_overloaded = !runs.is_virtual() && began.was_overloaded_since();
    Ok(Ended::Outcome(Box::new(with_finding(outcome, findings, &ignored, is_overloaded))))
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
}
