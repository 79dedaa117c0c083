//! Executes a whole run, from the plan to the report.
//!
//! The verdict is *invalid* if any of the following happened, whatever else went wrong:
//!
//! - A checker found a violation, or a response contained data that no client wrote.
//! - At the end, nodes hold different data at the same revision, or they all serve but never converge.
//! - A node doesn't start after a power failure.
//! - A node printed a line that the system file declares to be a finding.
//!
//! The exception is a failure of the harness's own file system or of the nodes' environment, after which
//! nothing counts as a finding. With `fails_on_crash`, a crash, a failed restart or a cluster that doesn't
//! recover also makes the verdict *invalid*.
//!
//! Otherwise the verdict is *valid* only if the run could have found a bug. It is *unknown*, with a reason,
//! unless all of the following hold:
//!
//! - If faults were requested, at least one had an effect. The report names the kinds that had none.
//! - Every kind of op that was invoked at least ten times succeeded at least once.
//! - No node exited unexpectedly, and the cluster recovered after the heal.
//! - Any failover that the system promises took place.
//! - Every final read got a response.
//! - The workload has a checker, and the history [could have shown a violation](checker::proof).

use std::io;
use std::panic::{AssertUnwindSafe, resume_unwind};
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, SystemTime};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use nemesis_net::process::is_in_virtual_time;
use report::run_log::RunKind;
use tokio_util::sync::CancellationToken;

use crate::cluster::cleanup::Cleanup;
use crate::cluster::places::traced::{Inspection, RUN_DIRECTORY, Request};
use crate::cluster::plan::Plan;
use crate::cluster::start::log;
use crate::directory::{PrivacyGuard, RealRunDirectory, protect_files};
use crate::error::Error;
use crate::execution::outcome::ExecutionOutcome;
use crate::execution::phases::Run;
use crate::execution::progress::Progress;
use crate::execution::resources::reserve;
use crate::logs::Growth;
use crate::paths::is_file;
use crate::registry;
use crate::results::{RealRun, commands, conclude, write_for_startup_crash};
use crate::settings::layout::Layout;
use crate::systems::{saved_file, supplied_secrets};

/// Executes a plan that has passed its [check](Plan::check), and returns the record that it has saved.
/// Canceling ends the run early. In any case, no node that it started outlives the call.
///
/// Needs a multi-threaded async runtime with blocking threads.
pub fn execute(
    plan: &Plan,
    progress: Arc<dyn Progress>,
    cancel: CancellationToken,
) -> BoxFuture<'_, Result<RealRun, Error>> {
    // Box the future, because an `async fn` would be compiled again in each crate that awaits it.
    Box::pin(start(plan, progress, cancel))
}

async fn start(
    plan: &Plan,
    progress: Arc<dyn Progress>,
    cancel: CancellationToken,
) -> Result<RealRun, Error> {
    supplied_secrets::learn(plan);

    // Create the run directory and the cleanup list.
    let lasting_path = OnceLock::new();
    let create_directory = |started| {
        let directory = plan.create_directory(started)?;
        lasting_path.get_or_init(|| directory.path().to_owned());
        Ok::<_, Error>(directory)
    };
    let is_in_machine = plan.capabilities.has_own_machine();
    let directory =
        if is_in_machine { begin_in_machine(plan)? } else { create_directory(SystemTime::now())? };
    let cleanup = Cleanup::new(directory.clone(), registry::client, Arc::clone(&plan.layout.secrets));
    let privacy_guard = (!is_in_machine).then(|| PrivacyGuard::start(directory.path())).transpose();
    let privacy_guard =
        privacy_guard.map_err(|source| Error::Machine { what: "a helper process", source })?;
    // In virtual time, the parent process saves the case instead, so that the case file's formatting can't
    // affect the deterministic run.
    if !is_in_machine {
        if let Some(case) = &plan.output.case_file {
            directory.write("case.json", case)?;
        }
        save_system_file(plan, &directory)?;
        progress.begun(plan.seed, directory.path());
    }
    let run = Run::new(plan.clone(), directory.clone(), cleanup.clone(), progress, cancel);
    let whole = async {
        let outcome = Box::pin(run.run_phases()).await;
        let outcome =
            outcome.map_err(|error| error.redacted(&|text| plan.layout.secrets.concealed_message(text)));
        reserve::release(&directory.file("history.jsonl"));
        directory.write_deferred();
        plan.layout.output.finish();
        let output = output_of_nodes(plan, &directory);
        let (outcome, directory) = if is_in_machine {
            let (outcome, lasting) = leave_machine(outcome, &directory, create_directory)?;
            save_system_file(plan, &lasting)?;
            (outcome, lasting)
        } else {
            (outcome?, directory.clone())
        };
        // Add any overtime, such as waits for failovers, to the time limit of the replay commands. The
        // recorded schedule includes those waits.
        let overtime = Duration::from_secs_f64(outcome.recorder.overtime().as_secs_f64().ceil());
        let commands = commands::of_run(plan, plan.load.time_limit + overtime, directory.path());
        let mut case_file = plan.output.case_file.clone();
        // A run in virtual time is deterministic, so its replay makes the same retries anyway.
        if !is_in_machine && let Some(case_file) = &mut case_file {
            outcome.state.played.retries.save_in_case(case_file, &directory);
        }
        conclude(outcome, &output, plan, &directory, case_file.as_deref(), commands)
    };
    let ended = AssertUnwindSafe(whole).catch_unwind().await;
    let ended = ended.map(|result| match result {
        Err(error) if plan.checks.fails_on_crash => write_for_startup_crash(&error, plan).and(Err(error)),
        other => other,
    });

    // Clean up after an error or a panic. A run that ended normally has already done so.
    let had_faults = cleanup.has_faults();
    let left = cleanup.finish().await;
    plan.layout.output.finish();
    if let Some(path) = lasting_path.get() {
        protect_files(path, &|log| plan.layout.output.redact_other_file(log).is_ok());
    }
    if let Some(guard) = privacy_guard {
        guard.dismiss();
    }
    match (ended, left) {
        (Ok(Err(Error::Fault { fault, source })), None) if had_faults => {
            let source = io::Error::other(format!("{source}; a second attempt healed all faults"));
            Err(Error::Fault { fault, source })
        }
        (Ok(Err(error)), Some(left)) => Err(Error::Machine {
            what: "the run failed",
            source: io::Error::other(format!("{error}\n{left}")),
        }),
        (Ok(ended), _) => ended,
        (Err(panic), left) => {
            left.inspect(|left| tracing::warn!("{left}"));
            resume_unwind(panic)
        }
    }
}

fn save_system_file(plan: &Plan, directory: &RealRunDirectory) -> Result<(), Error> {
    if !is_file(plan.source()) {
        return Ok(());
    }
    saved_file::save(Path::new(plan.source()), &plan.layout.secrets, directory)
}

/// Begins a run in virtual time, and returns the temporary run directory that is used under the tracer.
fn begin_in_machine(plan: &Plan) -> Result<RealRunDirectory, Error> {
    if !is_in_virtual_time() {
        return Err(Error::Plan("a run in virtual time must be made inside a machine".to_owned()));
    }
    log(RunKind::Virtual, plan)?;
    Request::Begin.send::<()>().map_err(machine_failed)?;
    let [files, group, name] = RUN_DIRECTORY;
    RealRunDirectory::named(Path::new(files), group, name)
}

/// Copies the temporary directory of a virtual-time run to a permanent run directory. Call this only after
/// the deterministic part of the run.
fn leave_machine(
    outcome: Result<ExecutionOutcome, Error>,
    directory: &RealRunDirectory,
    create_directory: impl FnOnce(SystemTime) -> Result<RealRunDirectory, Error>,
) -> Result<(ExecutionOutcome, RealRunDirectory), Error> {
    let inspection: Inspection = Request::Inspect.send().map_err(machine_failed)?;
    let gaps = inspection.note_on_gaps().map_or_default(|note| format!("; {note}"));
    let Inspection { started, obstacle, suspected_hang, .. } = inspection;
    let obstacle = obstacle.or(suspected_hang);
    let lasting = create_directory(started)?.filled_from(directory)?;
    let explain = |error: Error| {
        // Report a startup crash as in real time, unless a feature that the tracer doesn't support may have
        // caused it.
        if obstacle.is_none() && error.is_crash_at_startup() {
            return error.moved(directory.path(), lasting.path());
        }
        let [old, new] = [directory, &lasting].map(|directory| directory.path().display().to_string());
        let is_of_system = obstacle.is_some() || !matches!(error, Error::Plan(_));
        let gaps = if is_of_system { &*gaps } else { "" };
        let explained = Error::Plan(obstacle.unwrap_or_else(|| error.to_string().replace(&old, &new) + gaps));
        if is_of_system { Error::UserSystem(Box::new(explained)) } else { explained }
    };
    Ok((outcome.map_err(explain)?, lasting))
}

fn machine_failed(source: io::Error) -> Error {
    Error::Machine { what: "virtual time", source }
}

/// Returns the standard output and standard error of each node.
fn output_of_nodes(plan: &Plan, directory: &RealRunDirectory) -> Vec<Growth> {
    let Layout { roles, output, .. } = &plan.layout;
    let of_node = |node| directory.output_of(node).map(|path| Growth::new(node, output.transcript(&path)));
    roles.nodes().into_iter().flat_map(of_node).collect()
}
