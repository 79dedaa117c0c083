//! Executes a case with one or more seeds, either in this process or under the virtual-time tracer.

use std::collections::BTreeMap;
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use report::exit::Refusal;
use report::signals::on_signal;
use runner::{Overrides, Password, Plan, Progress};
use serde::{Deserialize, Serialize};
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;

use super::{Failure, Finished, refusal, trial, virtual_time};
use crate::args::KeepArg;
use crate::case::Case;
use crate::logging::log_warnings;
use crate::plan::{self, Settings};
use crate::run::live::Screen;

/// A test case, together with options for running it and storing its results. It is serializable, so that a
/// child process can execute it.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) case: Case,
    /// The output directory, in which each run gets a subdirectory.
    pub(crate) out: PathBuf,
    pub(crate) keep: KeepArg,
    /// True if the run is only a smoke test of the system (`--check`).
    pub(crate) is_trial: bool,
    /// True to execute a failed run in virtual time a second time, to verify that it is deterministic.
    pub(crate) repeats_failures: bool,
    /// The container image ID of each Compose service, as [built](Job::prepare_system) by the parent process.
    pub(crate) images: BTreeMap<String, String>,
    /// The command line that the run records.
    pub(crate) argv: Vec<String>,
}

impl Job {
    pub(crate) fn new(case: Case, out: PathBuf, keep: KeepArg) -> Job {
        let argv = argv_of(&case);
        Job { case, out, keep, is_trial: false, repeats_failures: true, images: BTreeMap::new(), argv }
    }

    /// Builds the system's container images, unless this process already has, and stores their IDs in the
    /// job. All child processes then test the same build.
    pub(crate) fn prepare_system(&mut self) -> Result<(), Refusal> {
        let (plan, settings) = plan::resolve(&self.case)?;
        let system = plan.check(&settings.overrides).map_err(Refusal::wrong)?;
        self.images = system.prepare(&plan).map_err(|error| refusal(&error))?;
        Ok(())
    }
}

/// Returns the command line that runs this case.
fn argv_of(case: &Case) -> Vec<String> {
    ["harness", "run"].map(str::to_owned).into_iter().chain(case.words()).collect()
}

/// Executes the runs of one job.
pub(crate) struct Executor {
    pub(super) runtime: Runtime,
    pub(crate) cancel: CancellationToken,
    pub(crate) settings: Settings,
    pub(super) job: Job,
}

pub(super) fn runtime() -> io::Result<Runtime> {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()
}

impl Executor {
    /// Prepares this process for a job, and returns the plan of its run. The process must have no other
    /// thread yet, because it may have to enter a private network.
    pub(crate) fn prepare(job: Job, password: Option<Password>) -> Result<(Executor, Plan), Refusal> {
        let (plan, mut settings) = plan::resolve(&job.case)?;
        let mut plan = Plan { out: job.out.clone(), keep: job.keep.into(), argv: job.argv.clone(), ..plan };
        settings.overrides.password = password;
        settings.overrides.images.clone_from(&job.images);
        if let Some(note) = plan.enter_network(&settings.overrides).map_err(|error| refusal(&error))? {
            let _ = writeln!(io::stderr(), "note: {note}");
        }

        let runtime = runtime().map_err(Refusal::broken)?;
        log_warnings();
        let cancel = CancellationToken::new();
        let stop = cancel.clone();
        runtime.spawn(on_signal(move || stop.cancel()));
        if job.is_trial {
            plan = trial::plan(plan, &mut settings.overrides);
        }
        Ok((Executor { runtime, cancel, settings, job }, plan))
    }

    /// Returns the case to save for one run: the job's case with the seed from `plan`.
    pub(super) fn case_of(&self, plan: &Plan) -> Case {
        let mut case = self.job.case.clone();
        if case.flags().seed != Some(plan.seed) {
            case = case.with_seed(plan.seed);
        }
        // Save the rate explicitly if it is the default of a special mode such as virtual time. Otherwise, a
        // replay in real time would use a different rate.
        if self.settings.place.default_rate().is_some() && case.flags().common.rate.is_none() {
            case.generated.common.rate = Some(plan.rate);
        }
        if self.job.is_trial {
            case.clear_faults();
            case.generated.common.time_limit = Some(plan.time_limit.as_secs_f64());
        }
        Case { checksum: None, environment: None, ..case }
    }

    /// Executes one run.
    pub(crate) fn execute(&self, plan: &Plan, progress: Arc<dyn Progress>) -> Result<Finished, Failure> {
        if self.settings.place.has_own_machine() {
            return virtual_time::execute(self, plan);
        }
        self.execute_here(plan, progress)
    }

    pub(super) fn execute_here(&self, plan: &Plan, progress: Arc<dyn Progress>) -> Result<Finished, Failure> {
        let run = runner::execute(plan.clone(), self.overrides_for(plan), progress, self.cancel.clone());
        match self.runtime.block_on(run) {
            Ok(record) => Ok(Finished::from_record(self, plan, record)),
            Err(error) => match error.finding(&self.settings.layout) {
                Some(finding) if self.settings.overrides.fails_on_crash && !self.job.is_trial => {
                    let mut finished = Finished::without_history(self, plan, finding);
                    error.run_folder().map(|folder| finished.save_in(folder)).transpose()?;
                    Ok(finished)
                }
                _ => Err(Failure::from_error(&error)),
            },
        }
    }

    fn overrides_for(&self, plan: &Plan) -> Overrides {
        let mut overrides = self.settings.overrides.clone();
        let mut case = self.case_of(plan).with_absolute_paths();
        overrides.case_file = Some(case.to_json());

        let mut out_flag = Vec::new();
        if self.job.out != Plan::default().out {
            let out = std::path::absolute(&self.job.out).unwrap_or_else(|_| self.job.out.clone());
            out_flag = vec!["--out".to_owned(), out.to_string_lossy().into_owned()];
        }
        overrides.repeat_flags = [case.words(), out_flag.clone()].concat();
        // Omit the faults and the time limit, because the runner adds its own `--schedule` and `--time-limit`
        // to these flags.
        case.clear_faults();
        overrides.flags_without_faults = [case.flags().words(), out_flag].concat();
        overrides
    }

    /// Executes one run, and shows its progress on the screen.
    pub(super) fn execute_with_progress(&self, plan: &Plan) -> Result<Finished, Refusal> {
        let began = Instant::now();
        let screen = Arc::new(Screen::new(plan.time_limit));
        let result = self.execute(plan, screen.clone());
        screen.end();
        let mut finished = result.map_err(|failure| failure.refusal())?;
        finished.took = began.elapsed();
        Ok(finished)
    }
}
