//! Reruns a failed `harness crash` run for `harness recheck`. Each rerun (*variation*) records the program
//! again, and samples crash states with a different seed.

use std::path::Path;

use rayon::{ThreadPool, ThreadPoolBuilder};
use report::exit::CliError;
use report::recheck::{SavedCommand, SavedFinding, Variations};
use report::{Board, Coverage, Output, RunDirectory, RunOutcome, SavedEngine};
use serde::{Deserialize, Serialize};

use crate::args::CrashSettings;
use crate::case::CrashCase;
use crate::examine;
use crate::explore::Purpose;
use crate::output::Report;
use crate::work::Work;

/// The signature that all `harness crash` findings share. A check's message can't serve as one, because its
/// details usually differ in each state.
pub(crate) const SIGNATURE: &str = "the check fails after a power failure";
const MAX_MEASURED_RUNS: u64 = 20;

#[derive(Serialize, Deserialize)]
struct Setup {
    seed: u64,
    /// How much the failed run wrote and acknowledged. `None` if its program was stopped early, or if release
    /// 0.1.5 saved the finding.
    work: Option<Work>,
}

struct Recordings {
    settings: CrashSettings,
    /// Runs the checks.
    pool: ThreadPool,
}

impl CrashCase {
    /// Returns the variations of a saved finding. Their repeat commands use the output directory `out`.
    pub fn variations(self, out: &Path, saved: &SavedFinding) -> Result<Box<dyn Variations>, CliError> {
        let mut settings = CrashSettings::new(self, out.to_owned(), Output::default())?;
        faulty_disk::check_machine().map_err(CliError::internal)?;
        if let Some(Setup { seed, work }) = saved.setup()? {
            settings.seed = seed;
            settings.expected_work = work;
        }
        Ok(Box::new(Recordings::new(settings, saved.threads)?))
    }
}

/// Writes `finding.json` for a failed run. Its failure rate is measured unless the user has turned off
/// reducing.
pub(crate) fn save_finding(settings: &CrashSettings, report: &Report, board: &Board) -> Result<(), CliError> {
    let settings = CrashSettings { expected_work: report.work.clone(), ..settings.clone() };
    let mut saved = unmeasured_finding(&settings)?;
    let directory = RunDirectory::open(report.directory())?.in_use();
    saved.write(&directory)?;
    let Some(budget) = settings.reduce_for else { return Ok(()) };

    board.phase("measuring how often it fails");
    let scratch = tempfile::tempdir().map_err(CliError::internal)?;
    let recordings = Recordings::new(settings, saved.threads)?;
    // A failed measurement only gets a note, because the original failure is already confirmed.
    match saved.measure(&recordings, scratch.path(), MAX_MEASURED_RUNS, budget) {
        Ok(()) => saved.write(&directory),
        Err(error) => {
            board.line(&format!("note: the failure rate was not measured: {}", error.why()));
            Ok(())
        }
    }
}

fn unmeasured_finding(settings: &CrashSettings) -> Result<SavedFinding, CliError> {
    let mut saved = SavedFinding::new(SavedEngine::Crash, SIGNATURE, &Coverage::default());
    saved.command = Some(SavedCommand::new(&settings.words()));
    saved.set_setup(&Setup { seed: settings.seed, work: settings.expected_work.clone() })?;
    Ok(saved)
}

impl Recordings {
    fn new(settings: CrashSettings, threads: usize) -> Result<Recordings, CliError> {
        let pool = ThreadPoolBuilder::new().num_threads(threads).build().map_err(CliError::internal)?;
        Ok(Recordings { settings: CrashSettings { reduce_for: None, ..settings }, pool })
    }
}

impl Variations for Recordings {
    fn run(
        &self,
        number: u64,
        out: &Path,
        _: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<RunOutcome>, CliError> {
        let seed = self.settings.seed.wrapping_add(number);
        let settings = self.settings.with_seed(seed);
        let report = self.pool.install(|| examine(&settings, out, &Board::hidden(), Purpose::Recheck))?;
        Ok((!report::signals::is_interrupted()).then(|| report.outcome()))
    }

    fn save(&self, number: u64, _: &Path, outcome: &mut RunOutcome) -> Result<(), CliError> {
        let seed = self.settings.seed.wrapping_add(number);
        let Some(directory) = &outcome.directory else { return Ok(()) };
        unmeasured_finding(&self.settings.with_seed(seed))?.write(&RunDirectory::open(directory)?)
    }

    /// Runs one variation at a time, because each already uses all threads for its checks.
    fn threads(&self) -> usize {
        1
    }
}
