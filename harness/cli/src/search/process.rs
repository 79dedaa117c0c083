//! Runs each case of a search in a child process, because entering a private network (a network namespace)
//! affects the whole process.
//!
//! The child is this program under the name [`NAME`]. It reads a [`Request`] from its input, and prints a
//! [`Response`] as JSON. It stops its run when its input is closed, so no cluster outlives a search that was
//! killed.

use std::fs::File;
use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use nemesis_net::open_files::restore_limit;
use report::exit::{CliError, Exit};
use report::{Finding, RunOutcome, RunVerdict, Severity, render};
use runner::{Password, Silent};
use serde::{Deserialize, Serialize};

use super::cpu::Sample;
use crate::plan::Job;
use crate::run::{Executor, RunError};

/// The `argv[0]` that makes this program act as the child process for one case.
pub(crate) const NAME: &str = "harness-case";
const POLL: Duration = Duration::from_millis(20);

/// How the run of a case has ended.
#[derive(Serialize, Deserialize)]
pub(super) enum Ended {
    Outcome(Box<RunOutcome>),
    Failure(RunError),
    Interrupted,
    /// The search ended before this run could start.
    NotStarted,
}

/// The result that a child process reports for its case.
#[derive(Serialize, Deserialize)]
pub(super) struct Response {
    pub(super) ended: Ended,
    /// True if the run has a finding that is based on a timeout, and the machine was overloaded in the
    /// meantime.
    pub(super) may_be_overload: bool,
}

impl From<Ended> for Response {
    fn from(ended: Ended) -> Response {
        Response { ended, may_be_overload: false }
    }
}

/// The input of a child process. It is sent on stdin, because other users could read a password on the
/// command line.
#[derive(Serialize, Deserialize)]
struct Request {
    job: Job,
    password: Option<String>,
}

/// Runs each case in a child process.
#[derive(Clone)]
pub(super) struct Launcher {
    pub(super) password: Option<Password>,
}

impl Launcher {
    pub(super) fn new(password: Option<Password>) -> Launcher {
        Launcher { password }
    }

    /// Executes a job in a child process. If the machine was overloaded, timeout findings are turned into
    /// notes. The run is interrupted when `must_stop` returns true.
    pub(super) fn run(&self, job: Job, must_stop: &dyn Fn() -> bool) -> Result<Ended, CliError> {
        let Response { mut ended, may_be_overload } = self.run_unfiltered(job, must_stop)?;
        if may_be_overload && let Ended::Outcome(outcome) = &mut ended {
            discount(outcome, "not counted, because the machine was overloaded", |finding| {
                finding.is_timeout
            });
        }
        Ok(ended)
    }

    /// Like [`Launcher::run`], but keeps all findings.
    pub(super) fn run_unfiltered(
        &self,
        mut job: Job,
        must_stop: &dyn Fn() -> bool,
    ) -> Result<Response, CliError> {
        if runner::systems::is_file(job.case.flags().common.system())
            && let Err(error) = job.prepare_system()
        {
            return Ok(Ended::Failure(RunError::new(error.why(), error.is_usage())).into());
        }
        let response = self.run_child(job, must_stop);
        response.map_err(|error| CliError::internal(format_args!("the process of a run: {error}")))
    }

    fn run_child(&self, job: Job, must_stop: &dyn Fn() -> bool) -> io::Result<Response> {
        let password = self.password.as_ref().map(|password| password.expose().to_owned());
        let request = serde_json::to_string(&Request { job, password })?;
        // Capture the output in files, because a full pipe would block the child or any process that inherits
        // it.
        let stdout = tempfile::tempfile()?;
        let stderr = tempfile::tempfile()?;
        let mut child = restore_limit(&mut Command::new("/proc/self/exe"))
            .arg0(NAME)
            .stdin(Stdio::piped())
            .stdout(stdout.try_clone()?)
            .stderr(stderr.try_clone()?)
            // Use a new process group, so that Ctrl-C reaches only the parent, which then closes stdin.
            .process_group(0)
            .spawn()?;
        let mut input = child.stdin.take();
        if let Some(input) = &mut input {
            // Ignore a failed write. If the child has already exited, its output explains why.
            let _ = writeln!(input, "{request}");
        }
        let status = loop {
            if let Some(status) = child.try_wait()? {
                break status;
            }
            input.take_if(|_| must_stop());
            thread::sleep(POLL);
        };
        if let Ok(response) = serde_json::from_str(&content(stdout)?) {
            return Ok(response);
        }
        let why = format!("the run exited without a result ({status}): {}", content(stderr)?.trim());
        Ok(Ended::Failure(RunError::new(why, false)).into())
    }
}

fn content(mut file: File) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind()?;
    file.read_to_end(&mut bytes)?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// The entry point of the child process. Reads a job from stdin, runs it, and prints the result as JSON.
pub(crate) fn run_case() -> Exit {
    let failure = |error: CliError| Ended::Failure(RunError::new(error.why(), error.is_usage())).into();
    render::json(&execute().unwrap_or_else(failure)).map_or_else(CliError::print, |()| Exit::Valid)
}

fn execute() -> Result<Response, CliError> {
    let mut line = String::new();
    io::stdin().read_line(&mut line).map_err(CliError::internal)?;
    let Request { job, password } = serde_json::from_str(&line).map_err(CliError::internal)?;
    let executor = Executor::prepare(Job { password: password.map(Password::from), ..job })?;
    let plan = executor.job.plan()?;
    let cancel = executor.cancel.clone();
    thread::spawn(move || {
        drop(io::copy(&mut io::stdin(), &mut io::sink()));
        cancel.cancel();
    });

    let began = Sample::now();
    let finished = match executor.execute(&plan, Arc::new(Silent)) {
        Ok(finished) => finished,
        Err(failure) => return Ok(Ended::Failure(failure).into()),
    };
    finished.check_cleanup()?;
    // Discard the result of an interrupted run, unless it is invalid.
    if executor.cancel.is_cancelled() && finished.verdict() != RunVerdict::Invalid {
        return Ok(Ended::Interrupted.into());
    }
    let outcome = finished.outcome;
    let has_timeout =
        outcome.findings().any(|finding| finding.is_timeout && finding.verdict() == RunVerdict::Invalid);
    let was_overloaded = !plan.capabilities.has_own_clock() && Sample::now().was_overloaded_since(&began);
    Ok(Response { ended: Ended::Outcome(Box::new(outcome)), may_be_overload: has_timeout && was_overloaded })
}

/// Downgrades each finding that `is_discounted` selects from invalid to inconclusive, and adds a note that
/// starts with `why`.
pub(super) fn discount(outcome: &mut RunOutcome, why: &str, is_discounted: impl Fn(&Finding) -> bool) {
    let mut findings = outcome.take_findings();
    for finding in findings
        .iter_mut()
        .filter(|finding| finding.verdict() == RunVerdict::Invalid && is_discounted(finding))
    {
        outcome.notes.insert(finding.signature.clone(), format!("{why}: {}", finding.signature));
        finding.downgraded_to = Some(Severity::Inconclusive);
        finding.synopsis = None;
        finding.sentence = format!("it had only findings that don't count ({why}: {})", finding.signature);
    }
    outcome.set_findings(findings);
}

#[cfg(test)]
mod tests {
    use report::Kind;

    use super::*;

    #[test]
    fn discounted_finding_hides_neither_another_nor_a_suspicion() {
        let kinds_after = |patterns: &[&str]| {
            let mut outcome = RunOutcome::default();
            outcome.set_findings([
                Finding::new(Kind::History, "lost write", ""),
                Finding::new(Kind::Invariant, "log: corrupt", ""),
                Finding::new(Kind::Undecided, "no agreement", ""),
            ]);
            discount(&mut outcome, "ignored", |finding| {
                patterns.iter().any(|pattern| finding.matches(pattern))
            });
            (outcome.finding.unwrap().kind, outcome.notes.len())
        };
        assert_eq!(kinds_after(&[]), (Kind::History, 0));
        assert_eq!(kinds_after(&["lost"]), (Kind::Invariant, 1));
        assert_eq!(kinds_after(&["lost", "log", "agreement"]), (Kind::Undecided, 2));
    }
}
