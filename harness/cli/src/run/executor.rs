//! Executes a case with one or more seeds, either in this process or under the virtual-time tracer.

use std::io::{self, Write as _};
use std::sync::Arc;
use std::time::Instant;

use report::exit::CliError;
use report::signals::on_signal;
use runner::{Plan, Progress};
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use super::{Finished, RunError, to_cli_error, virtual_time};
use crate::case::Case;
use crate::logging::log_warnings;
use crate::plan::{Job, resolve};
use crate::run::live::Screen;

impl Job {
    /// Builds the system's container images, unless this process already has, and stores their IDs in the
    /// job. All child processes then test the same build.
    pub(crate) fn prepare_system(&mut self) -> Result<(), CliError> {
        self.images = resolve(&self.case)?.prepare_images().map_err(|error| to_cli_error(&error))?;
        Ok(())
    }
}

/// Executes the runs of one job. Each run needs a [plan](Job::plan) of its own.
pub(crate) struct Executor {
    pub(super) runtime: Runtime,
    pub(crate) cancel: CancellationToken,
    pub(crate) job: Job,
}

pub(super) fn runtime() -> io::Result<Runtime> {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()
}

impl Executor {
    /// Validates a job, and prepares this process for it. The process must have no other thread yet, because
    /// it may have to enter a private network.
    pub(crate) fn prepare(job: Job) -> Result<Executor, CliError> {
        // A smoke test has no faults, but must use the network that the real run would use. Saved cases in
        // virtual time depend on this extra plan: see `run_traced` before you remove it.
        let real_run = Job { is_trial: false, ..job.clone() }.plan()?;
        let network = real_run.enter_network().map_err(|error| to_cli_error(&error))?;
        if let Some(note) = network.note {
            let _ = writeln!(io::stderr(), "note: {note}");
        }

        let runtime = runtime().map_err(CliError::internal)?;
        log_warnings();
        let cancel = CancellationToken::new();
        let stop = cancel.clone();
        runtime.spawn(on_signal(move || stop.cancel()));
        Ok(Executor { runtime, cancel, job: Job { network: network.kind, ..job } })
    }

    /// Returns the case to save for the run with this plan.
    pub(super) fn case_of(&self, plan: &Plan) -> Case {
        self.job.saved_case(plan.seed, &plan.load, plan.capabilities)
    }

    /// Executes one run.
    pub(crate) fn execute(&self, plan: &Plan, progress: Arc<dyn Progress>) -> Result<Finished, RunError> {
        if plan.capabilities.has_own_machine() {
            return virtual_time::execute(self, plan);
        }
        self.execute_here(plan, progress)
    }

    pub(super) fn execute_here(
        &self,
        plan: &Plan,
        progress: Arc<dyn Progress>,
    ) -> Result<Finished, RunError> {
        let run = runner::execute(plan, progress, self.cancel.clone());
        match self.runtime.block_on(run) {
            Ok(record) => Ok(Finished::from_record(self, plan, record)),
            Err(error) => match error.finding(&plan.layout) {
                Some(finding) if plan.checks.fails_on_crash && !self.job.is_trial => {
                    let mut finished = Finished::without_history(self, plan, finding);
                    error.run_directory().map(|directory| finished.save_in(directory)).transpose()?;
                    Ok(finished)
                }
                _ => Err(RunError::from_error(&error)),
            },
        }
    }

    /// Executes one run, and shows its progress on the screen.
    pub(super) fn execute_with_progress(&self, plan: &Plan) -> Result<Finished, CliError> {
        let began = Instant::now();
        let screen = Arc::new(Screen::new(plan.load.time_limit));
        let result = self.execute(plan, screen.clone());
        screen.end();
        let mut finished = result.map_err(|failure| failure.to_cli_error())?;
        finished.took = began.elapsed();
        Ok(finished)
    }
}
