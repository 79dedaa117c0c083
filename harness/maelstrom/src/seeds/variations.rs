//! Generates variations of an invalid run, which `harness recheck` runs to test a fix.
//!
//! Variation 0 replays the saved case. The others generate new operations, because a fixed list reproduces a
//! failure only while the program's timing stays the same. Odd-numbered variations inject the saved faults
//! slightly later. Even-numbered variations run the original test with a different seed.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use report::exit::CliError;
use report::recheck::{SavedCommand, SavedFinding, Variations};
use report::series::Engine as _;
use report::{Board, Coverage, Output, RunDirectory, RunOutcome, RunVerdict, SavedEngine};
use serde::{Deserialize, Serialize};

use super::trials::{Trial, Trials};
use super::{CaseFile, Seeds, save};
use crate::case::NodeCase;
use crate::test::Test;

/// The run and time limits for measuring a failure rate. They are low because the user is waiting for the
/// verdict.
const MAX_MEASURED_RUNS: u64 = 100;
const MEASURING_TIME: Duration = Duration::from_secs(15);

/// The data in `finding.json` that says which of the saved command's runs failed.
#[derive(Serialize, Deserialize)]
struct Setup {
    seed: u64,
    /// The title of the test, because a challenge can have several.
    title: Option<String>,
    is_mixed: bool,
    is_real_time: bool,
}

struct NodeVariations {
    test: Test,
    /// The saved ops and faults from `case.json`: either a reduced case or a recording of a real-time run.
    case: Option<CaseFile>,
    is_real_time: bool,
    threads: usize,
    /// The invalid runs, keyed by variation number. They are kept until `save`, because a real-time run can't
    /// be reproduced.
    invalid: Mutex<BTreeMap<u64, Trial>>,
}

/// Returns the variations of the finding in `directory`. `origin` is its saved case.
pub(crate) fn variations(
    origin: &NodeCase,
    directory: &Path,
    saved: &SavedFinding,
) -> Result<Box<dyn Variations>, CliError> {
    let setup: Setup = saved.setup()?.ok_or_else(|| CliError::usage("finding.json has no `setup`"))?;
    let test = origin.tests()?.into_iter().find(|test| test.title == setup.title);
    let test = test.ok_or_else(|| CliError::usage("the saved case no longer has this test"))?;
    let test = Test { is_mixed: setup.is_mixed, ..test.with_seed(setup.seed) };
    Ok(Box::new(NodeVariations::new(test, directory, setup.is_real_time, saved.threads)?))
}

/// Writes `finding.json` into the directory of an invalid run of `test`. In virtual time with reduction
/// enabled, first measures how often variations of the run fail.
pub(crate) fn save_finding(
    test: &Test,
    signature: &str,
    coverage: &Coverage,
    directory: &RunDirectory,
    is_real_time: bool,
) -> Result<(), CliError> {
    let mut saved = SavedFinding::new(SavedEngine::Maelstrom, signature, coverage);
    saved.command = Some(SavedCommand::new(&test.origin.words()));
    let Test { title, is_mixed, settings, .. } = test.clone();
    saved.set_setup(&Setup { seed: settings.seed, title, is_mixed, is_real_time })?;

    // Measure the failure rate only in virtual time. In real time, even five runs take minutes.
    if !is_real_time && test.seeds.as_ref().is_some_and(|seeds| seeds.shrinks) {
        let board = Board::new();
        board.state(|| "measuring how often it fails".to_owned());
        let variations = NodeVariations::new(test.clone(), directory.path(), false, saved.threads)?;
        let scratch = report::Scratch::create(&test.out, "running-").map_err(CliError::internal)?;
        saved.measure(&variations, scratch.path(), MAX_MEASURED_RUNS, MEASURING_TIME)?;
        board.end();
    }
    saved.write(directory)
}

impl NodeVariations {
    fn new(
        test: Test,
        directory: &Path,
        is_real_time: bool,
        threads: usize,
    ) -> Result<NodeVariations, CliError> {
        let path = directory.join(CaseFile::NAME);
        let case = path.exists().then(|| CaseFile::read(&path, &test.settings)).transpose()?;
        Ok(NodeVariations { test, case, is_real_time, threads, invalid: Mutex::default() })
    }

    /// Builds a single-run test for variation `number`.
    fn test(&self, number: u64, out: &Path) -> Test {
        let seed = self.test.settings.seed.wrapping_add(number);
        let replay = match &self.case {
            Some(case) if number == 0 => Some(case.clone()),
            Some(case) if number % 2 == 1 => Some(case.varied(seed, self.test.settings.time_limit)),
            _ => None,
        };
        // JSON mode suppresses the test's text output, so that only `harness recheck` prints results.
        let output = Output { json: true, ..Output::default() };
        let seeds = Some(Seeds::of_variation(seed, replay, self.is_real_time));
        Test { seeds, output, out: out.to_owned(), ..self.test.with_seed(seed) }
    }
}

impl Variations for NodeVariations {
    fn run(
        &self,
        number: u64,
        out: &Path,
        _: &(dyn Fn() -> bool + Sync),
    ) -> Result<Option<RunOutcome>, CliError> {
        let test = self.test(number, out);
        let trials = Trials::new(&test)?;
        let trial = trials.run(test.settings.seed, out)?;
        let (Some(mut outcome), Some(trial)) = (trials.outcome(test.settings.seed, &trial), trial) else {
            return Ok(None);
        };
        // Omit the repeat command for now. It needs the variation's case file, which `save` writes later.
        if trials.seeds.replay.is_some() {
            outcome.repeat.clear();
        }
        if outcome.finding.as_ref().is_some_and(|finding| finding.verdict() == RunVerdict::Invalid) {
            self.invalid.lock().unwrap_or_else(PoisonError::into_inner).insert(number, trial);
        }
        Ok(Some(outcome))
    }

    fn save(&self, number: u64, out: &Path, outcome: &mut RunOutcome) -> Result<(), CliError> {
        let trial = self.invalid.lock().unwrap_or_else(PoisonError::into_inner).remove(&number);
        let trial = trial.expect("only an invalid run is saved");
        let mut test = self.test(number, out);
        if let Some(case) = test.seeds.as_ref().and_then(|seeds| seeds.replay.as_ref()) {
            let directory = RunDirectory::create(out, "tries")?;
            case.write(&directory)?;
            test.origin.common_mut().seeds.replay = Some(directory.file(CaseFile::NAME));
        }
        let finding = trial.run.finding().cloned();
        let saved = save::save(&Trials::new(&test)?, out, trial, finding.as_ref())?;
        outcome.directory = Some(saved.directory);
        outcome.repeat = test.repeat();
        Ok(())
    }

    fn threads(&self) -> usize {
        self.threads
    }
}
