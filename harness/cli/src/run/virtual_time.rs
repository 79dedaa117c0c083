//! Implements `--virtual-time`: executes a run under a tracer, and checks that the run is repeatable.
//!
//! ```text
//! harness run ─ starts ─▶ harness-machine ─ traces ─▶ harness-traced ─ starts ─▶ nodes and client programs
//! ```
//!
//! The tracer, which the code also calls the *machine*, controls the run's clock and network. Both the tracer
//! and the traced process are copies of this binary. Each takes one argument, which names its role, and reads
//! a [`Request`] from standard input. The traced process prints the result of the run as JSON.
//!
//! A seed should always produce the same history and node logs. To verify this, a run that finds a bug is
//! normally executed a second time, and the files of the two runs are compared.

use std::io::{self, Read as _, Seek as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::{self, Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::Duration;
use std::{env, fs, thread};

use itertools::{EitherOrBoth, Itertools as _};
use report::exit::{CliError, Exit};
use report::render::{self, Lines};
use report::{Board, Finding, Kind, RunDirectory};
use runner::Plan;
use runner::results::VirtualTime;
use runner::virtual_time::{FILES, Machine, programs, start_afresh};
use serde::{Deserialize, Serialize};

use super::{Executor, Finished, RunError, executor};
use crate::args::KeepArg;
use crate::case::{self, Case, Environment, Variables, variables_for_run};
use crate::plan::Job;
use crate::run::live::Screen;

const MACHINE: &str = "harness-machine";
const TRACED: &str = "harness-traced";
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The files that must be identical in two runs of the same seed.
const COMPARED_FILES: [&str; 2] = ["history.jsonl", "nodes.log"];

/// The description of a run, which is sent to the tracer and then to the traced process.
#[derive(Clone, Serialize, Deserialize)]
struct Request {
    machine: Machine,
    job: Job,
}

/// The result of a run, and the programs that it executed. The error explains why the run could not finish
/// under the tracer.
type Ended = Result<(Finished, Vec<PathBuf>), String>;

/// Executes a run in virtual time. To verify that the run is reproducible, executes it a second time in two
/// cases: when `--check` was given, and when the run found a bug and the job has `repeats_failures` set.
pub(super) fn execute(executor: &Executor, plan: &Plan) -> Result<Finished, RunError> {
    reject_hidden_paths(plan)?;
    let case = executor.case_of(plan);
    let job = Job {
        case: case.clone(),
        out: plan.output.directory.clone(),
        argv: plan.output.argv.clone(),
        ..executor.job.clone()
    };
    let request = Request { machine: Machine::new(plan), job };
    let save = |case: &Case, directory: &RunDirectory| {
        case.save(directory).map_err(|error| internal_error(error.why()))
    };

    // A run that can't finish under the tracer says nothing about the system, so its verdict is unknown.
    let (mut finished, programs) = match start_machine(executor, &request, Stdio::inherit())? {
        Ok(ended) => ended,
        Err(mut why) => {
            if let Ok(rescued) = RunDirectory::open(request.machine.rescue_directory())
                && rescued.path().is_dir()
            {
                save(&case, &rescued)?;
                why = format!("{why}; its files so far are in {}", rescued.path().display());
            }
            let doubt = Finding::new(
                Kind::Undecided,
                "no verdict in virtual time",
                format!("no verdict in virtual time: {why}"),
            );
            return Ok(Finished::without_history(executor, plan, doubt));
        }
    };
    let Some(directory) = finished.outcome.directory.as_deref() else { return Ok(finished) };
    let directory = RunDirectory::open(directory).map_err(internal_error)?;
    // A node that crashes at startup leaves no history to compare.
    if !directory.file(COMPARED_FILES[0]).exists() {
        save(&case, &directory)?;
        return Ok(finished);
    }
    finished.outcome.checksum = checksum(directory.path()).map_err(internal_error)?;

    // Verify that the seed really reproduces this run before telling the user so. If the second run is
    // interrupted, ignore its result.
    let mut repetition = None;
    if executor.job.is_trial || !finished.record.findings.is_empty() && executor.job.repeats_failures {
        let repeated = repeat(executor, &request, &directory)?;
        if !executor.cancel.is_cancelled() {
            repetition = Some(repeated);
        }
    }
    let environment = Environment::new(&variables(executor), &programs);
    describe(&mut finished, executor, &directory, repetition.as_ref(), &environment);
    let checksum = Some(format!("{:08x}", finished.outcome.checksum));
    let case = Case { checksum, environment: Some(environment), ..case };
    if let Err(error) = case.save(&directory) {
        Board::new().line(&format!("note: the case was not saved: {}", error.why()));
    }

    // Save the record again, because the traced process didn't know the checksum or the second run's result.
    finished.record.case = case.to_json().parse().map_err(internal_error)?;
    if let Err(error) = finished.record.save(&directory) {
        Board::new().line(&format!("note: the results were not updated: {error}"));
    }
    Ok(finished)
}

/// Rejects paths under [`FILES`]. The tracer replaces that directory with a private one, which hides any
/// files that the user has there.
fn reject_hidden_paths(plan: &Plan) -> Result<(), RunError> {
    let paths = [Path::new("."), &plan.output.directory, Path::new(plan.source())]
        .into_iter()
        .chain(plan.nodes.bin.as_deref());
    match paths.filter_map(|path| path::absolute(path).ok()).find(|path| path.starts_with(FILES)) {
        Some(path) => {
            let why =
                format!("--virtual-time cannot use {}, since it has a {FILES} of its own", path.display());
            Err(RunError::new(why, true))
        }
        None => Ok(()),
    }
}

fn internal_error(why: impl std::fmt::Display) -> RunError {
    RunError::new(format_args!("virtual time: {why}"), false)
}

/// Starts a new tracer process to execute the request, and waits for the result.
fn start_machine(executor: &Executor, request: &Request, progress: Stdio) -> Result<Ended, RunError> {
    let mut output = tempfile::tempfile().map_err(internal_error)?;
    let mut command = Command::new("/proc/self/exe");
    command.arg0("harness").arg(MACHINE).env_clear().envs(variables(executor));
    // The tracer exits when its standard input closes. Give it its own process group, so that Ctrl-C reaches
    // only this process. The loop below then stops the tracer by closing the pipe.
    command
        .stdin(Stdio::piped())
        .stdout(output.try_clone().map_err(internal_error)?)
        .stderr(progress)
        .process_group(0);
    nemesis_net::open_files::restore_limit(&mut command);
    let line = serde_json::to_string(request).map_err(internal_error)?;
    let mut machine = command.spawn().map_err(internal_error)?;
    let mut input = machine.stdin.take();
    if let Some(input) = &mut input {
        // Ignore a failed write. If the child process has already exited, its output explains why.
        let _ = writeln!(input, "{line}");
    }
    while machine.try_wait().map_err(internal_error)?.is_none() {
        input.take_if(|_| executor.cancel.is_cancelled());
        thread::sleep(POLL_INTERVAL);
    }

    let mut text = String::new();
    output.rewind().and_then(|()| output.read_to_string(&mut text)).map_err(internal_error)?;
    // The child process prints its result as JSON. Missing output is an error, unless the user interrupted
    // the run.
    match serde_json::from_str::<Result<Ended, RunError>>(&text) {
        Ok(ended) => ended,
        Err(_) if executor.cancel.is_cancelled() => Ok(Err("it was interrupted".to_owned())),
        Err(_) => Err(internal_error("the run has ended without a result")),
    }
}

fn variables(executor: &Executor) -> Variables {
    variables_for_run(env::vars_os().collect(), executor.job.case.environment.as_ref())
}

fn checksum(directory: &Path) -> io::Result<u32> {
    COMPARED_FILES
        .iter()
        .try_fold(0, |sum, name| Ok(crc32c::crc32c_append(sum, &fs::read(directory.join(name))?)))
}

/// `Ok` if the second run was identical to the first. The error describes the first difference.
type Repetition = Result<(), String>;

/// Runs the request again, and compares the new output files with the first run's files in `directory`. The
/// new files are kept only if they differ.
fn repeat(executor: &Executor, request: &Request, directory: &RunDirectory) -> Result<Repetition, RunError> {
    let out = directory.file("second-run");
    let machine = request.machine.rescuing_to(out.clone());
    let again =
        Request { machine, job: Job { out: out.clone(), keep: KeepArg::Never, ..request.job.clone() } };
    let second = match start_machine(executor, &again, Stdio::null())? {
        Ok((Finished { outcome: report::RunOutcome { directory: Some(directory), .. }, .. }, _)) => directory,
        Ok((second, _)) => return Ok(Err(second.record.reason.unwrap_or_default())),
        Err(why) => return Ok(Err(format!("it did not end: {why}"))),
    };

    // Report the first line that differs, because later differences usually follow from it.
    for name in COMPARED_FILES {
        let [one, other] =
            [directory.path(), &second].map(|directory| fs::read(directory.join(name)).unwrap_or_default());
        let [one, other] = [&one, &other].map(|bytes| String::from_utf8_lossy(bytes));
        let mut pairs = one.lines().zip_longest(other.lines());
        if let Some((position, pair)) =
            pairs.find_position(|pair| !matches!(pair, EitherOrBoth::Both(a, b) if a == b))
        {
            let (one, other) = pair.or("nothing", "nothing");
            let path = second.join(name);
            return Ok(Err(format!(
                "line {} of {} has `{other:.200}` for `{one:.200}`",
                position + 1,
                path.display()
            )));
        }
    }
    fs::remove_dir_all(out).map_err(internal_error)?;
    Ok(Ok(()))
}

/// Adds the checksum and the result of the second run to the text output, the findings and the record.
fn describe(
    finished: &mut Finished,
    executor: &Executor,
    directory: &RunDirectory,
    repetition: Option<&Repetition>,
    environment: &Environment,
) {
    let checksum = format!("{:08x}", finished.outcome.checksum);
    let recorded = executor.job.case.checksum.as_ref();
    let mut result = VirtualTime::default();
    result.checksum.clone_from(&checksum);
    result.repeated = repetition.map(Result::is_ok);
    result.difference = repetition.cloned().and_then(Result::err);
    result.replay =
        executor.job.case.run_command(&executor.job.case.replay_words(&directory.file(case::FILE)));
    result.is_recorded_run = recorded.map(|recorded| *recorded == checksum);
    let sentence = result.repetition();
    let summary = [format!("checksum {checksum}")].into_iter().chain(sentence.clone()).join("; ");

    // With `--check`, print the checksum and whether the second run matched the first. Without `--check`,
    // print only the checksum. When replaying a saved case, also add a note if the checksum differs from the
    // saved one.
    let mut lines = Lines::default();
    if executor.job.is_trial {
        lines.add(format_args!("virtual time: {summary}"));
        finished.record.details.notes.iter().for_each(|note| lines.add(format_args!("note: {note}")));
        finished.can_be_tested &= repetition == Some(&Ok(()));
        finished.text += &lines.to_string();
    } else {
        if let Some(recorded) = recorded.filter(|recorded| **recorded != checksum) {
            let cause = explain_divergence(environment, executor.job.case.environment.as_ref());
            result.notes.push(format!("this is not the recorded run (checksum {recorded}); {cause}"));
        }
        lines.add(format_args!("virtual time: checksum {checksum}"));
        finished.text.insert_str(0, &lines.to_string());
    }

    // Append the result of the second run to the description of each finding.
    let report::RunOutcome { finding, other_findings, .. } = &mut finished.outcome;
    for finding in finding.iter_mut().chain(other_findings) {
        finding.sentence.extend(sentence.iter().map(|sentence| format!("; {sentence}")));
    }
    finished.record.details.virtual_time = Some(result);
}

/// Says why a replay may have differed from the run that its case recorded.
fn explain_divergence(environment: &Environment, recorded: Option<&Environment>) -> String {
    let Some(recorded) = recorded else {
        return "the case is from an earlier release, whose runs have a different timing".to_owned();
    };
    let differences = environment.differences_from(recorded);
    if differences.is_empty() {
        return "the programs are the same, so a flag, a file or the value of a variable differs".to_owned();
    }
    differences.join("; ")
}

/// Runs this process as the tracer (the *machine*) or as the traced process, if the arguments name one of
/// those roles. Otherwise returns `None`.
pub(crate) fn helper(words: &[String]) -> Option<Exit> {
    let ended = match words {
        [_, role] if role == MACHINE => match run_machine() {
            // Print nothing, because the traced process has already printed its result.
            Ok(None) => return Some(Exit::Valid),
            Ok(Some(why)) => Ok(Err(why)),
            Err(failure) => Err(failure),
        },
        [_, role] if role == TRACED => read_request().and_then(|(request, _)| run_traced(request.job)),
        _ => return None,
    };
    Some(render::json(&ended).map_or_else(CliError::print, |()| Exit::Valid))
}

/// Reads the request from standard input. Also returns the raw line, so that the tracer can forward it to the
/// traced process.
fn read_request() -> Result<(Request, String), RunError> {
    let mut line = String::new();
    io::stdin().read_line(&mut line).map_err(internal_error)?;
    Ok((serde_json::from_str(&line).map_err(internal_error)?, line))
}

fn run_machine() -> Result<Option<String>, RunError> {
    let (request, line) = read_request()?;
    request.machine.run(&[TRACED.to_owned()], line.as_bytes()).map_err(internal_error)
}

fn run_traced(job: Job) -> Result<Ended, RunError> {
    let failure = |error: CliError| RunError::new(error.why(), error.is_usage());
    let Executor { runtime, cancel, job } = Executor::prepare(job).map_err(failure)?;
    drop(runtime);
    // Validating a plan runs the commands in `needs`, which use up process IDs. The history records the IDs
    // of the nodes, so the checksums of saved cases depend on three validations before the first node starts.
    job.plan().map_err(failure)?;
    let ended = start_afresh(|| {
        let runtime = executor::runtime().map_err(internal_error)?;
        let executor = Executor { runtime, cancel, job };
        // Resolve the plan on this thread, so that its random values depend only on the seed.
        let plan = executor.job.plan().map_err(failure)?;
        executor.execute_here(&plan, Arc::new(Screen::new(plan.load.time_limit)))
    });
    match ended.map_err(internal_error)? {
        // The tracer may be the reason why the system failed to start, so don't blame the system.
        Err(failure) if failure.is_of_system => Ok(Err(failure.why)),
        Err(failure) => Err(failure),
        Ok(finished) => Ok(Ok((finished, programs().map_err(internal_error)?))),
    }
}
