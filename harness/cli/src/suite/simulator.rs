//! Searches for each deliberate bug in the simulator, then runs a control test with no bug enabled to check
//! for false alarms.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use raft::{Bug, Bugs};
use rayon::prelude::*;
use report::Board;
use report::bugs::KnownBug;
use report::signals::stop_on_signal;
use sim::bug_search::{self, Found, SearchResult, Visibility};
use sim::{Plan, ReplayFile, RunOptions, SweepResult};

use super::results::{Detection, Reduction, Results, Row, Search, Undetectable};
use super::{Method, SuiteArgs};
use crate::sim::sentences;

/// The default limit for each Raft bug's search, in virtual time.
const RAFT_BUDGET: Duration = Duration::from_mins(1_000);
/// The default length of Raft's control test, as a multiple of the longest successful search.
const RAFT_CONTROL: u32 = 20;

/// The settings of a suite in the simulator.
pub(super) struct Suite {
    pub(super) visibility: Visibility,
    /// The simulation plans (workload, cluster size and faults) that each bug's search and the control test
    /// use.
    pub(super) plans: Vec<Plan>,
    /// The bugs to search for, each with the set that enables it.
    pub(super) bugs: Vec<(KnownBug, Bugs)>,
    pub(super) undetectable: Vec<Undetectable>,
    /// The limit for each bug's search, in virtual time.
    pub(super) budget: Duration,
    /// The control test's length, as a multiple of the longest successful search.
    pub(super) control_factor: u32,
    pub(super) first_control_seed: u64,
}

impl Suite {
    /// Creates the suite that searches for these Raft bugs.
    pub(super) fn raft(
        bugs: &[Bug],
        visibility: Visibility,
        budget: Option<Duration>,
        args: &SuiteArgs,
    ) -> Suite {
        Suite {
            visibility,
            plans: bug_search::plans(visibility),
            bugs: bugs.iter().map(|bug| (*bug.known(), Bugs::of([*bug]))).collect(),
            undetectable: bug_search::UNDETECTABLE
                .map(|(bug, why)| Undetectable::new(bug.known(), why))
                .into(),
            budget: budget.unwrap_or(RAFT_BUDGET),
            control_factor: args.control.unwrap_or(RAFT_CONTROL),
            first_control_seed: 0,
        }
    }

    /// Searches for the bugs in parallel, and then runs the control test.
    pub(super) fn run(self, args: &SuiteArgs) -> Results {
        let board = Board::new();
        let finished = AtomicUsize::new(0);
        let search = |(bug, enabled): &(KnownBug, Bugs)| {
            let (row, result) = self.search(bug, *enabled, args, &board);
            let position = finished.fetch_add(1, Ordering::Relaxed) + 1;
            board.line(&format!("{position}/{} {}: {}", self.bugs.len(), row.bug, row.search));
            (row, result)
        };
        let (mut rows, searches): (Vec<Row>, Vec<SearchResult>) =
            self.bugs.par_iter().with_max_len(1).map(search).unzip();

        // Reduce one failure at a time, because each reduction uses all threads.
        if args.shrink {
            for (row, result) in rows.iter_mut().zip(&searches) {
                let Some(found) = &result.found else { continue };
                let reduction = reduce(&row.bug, found, &board);
                board.line(&format!("{} reduced: {reduction}", row.bug));
                row.search.shrunk = Some(reduction);
            }
        }

        let successful = searches.iter().filter(|result| result.found.is_some());
        let length = self.control_length(successful.map(SearchResult::virtual_time).max());
        let (control, swept) = self.control(length, args, &board);
        board.end();

        let doubts = self.doubts(&searches, &swept);
        Results { bugs: rows, undetectable: self.undetectable, control, doubts, budget: Some(self.budget) }
    }

    fn search(&self, bug: &KnownBug, enabled: Bugs, args: &SuiteArgs, board: &Board) -> (Row, SearchResult) {
        let started = Instant::now();
        let progress =
            &mut |result: &SearchResult| board.state(|| format!("{}: {} runs", bug.name, result.runs));
        let result = bug_search::search(
            enabled,
            &self.plans,
            self.visibility,
            self.budget,
            progress,
            stop_on_signal(),
        );
        let search = Search {
            found: result.found.as_ref().map(|found| self.detection(found, args)),
            runs: Some(result.runs),
            stopped: result.stopped,
            virtual_seconds: Some(result.virtual_time().as_secs_f64()),
            ..Search::lasting(started.elapsed())
        };
        (Row::new(bug, search), result)
    }

    /// Returns the control test's length in virtual time, given the longest successful search.
    fn control_length(&self, longest: Option<Duration>) -> Duration {
        match longest {
            Some(longest) => longest.saturating_mul(self.control_factor),
            // `--control-only` searches for no bugs, and always uses the budget.
            None if self.control_factor == 0 && !self.bugs.is_empty() => Duration::ZERO,
            None => self.budget,
        }
    }

    fn control(&self, length: Duration, args: &SuiteArgs, board: &Board) -> (Search, SweepResult) {
        let started = Instant::now();
        let progress = &mut |swept: &SweepResult| {
            let so_far = swept.virtual_time().as_secs_f64();
            board.state(|| {
                format!("control: {} runs, {so_far:.0}/{:.0} s", swept.table.runs, length.as_secs_f64())
            });
        };
        let swept =
            bug_search::control(&self.plans, self.first_control_seed, length, progress, stop_on_signal());
        let search = Search {
            found: bug_search::false_alarm(&swept, &self.plans).map(|found| self.detection(&found, args)),
            runs: Some(swept.table.runs),
            stopped: swept.stopped,
            virtual_seconds: Some(swept.virtual_time().as_secs_f64()),
            digest: Some(format!("{:016x}", swept.digest)),
            ..Search::lasting(started.elapsed())
        };
        (search, swept)
    }

    fn doubts(&self, searches: &[SearchResult], control: &SweepResult) -> Vec<String> {
        let mut doubts = Vec::new();
        if control.stopped || searches.iter().any(|result| result.stopped) {
            let seeds = sentences::seeds_run(self.first_control_seed, control.table.runs);
            doubts.push(format!("stopped early: the control finished {seeds}"));
        }
        doubts.extend(sentences::no_verdicts(control).iter().map(|line| format!("control: {line}")));
        doubts
    }

    fn detection(&self, found: &Found, args: &SuiteArgs) -> Detection {
        let repeat = match (self.visibility, found.plan.bug_names().first()) {
            // Rerun the search, because `harness sim` would also apply the white-box checks.
            (Visibility::BlackBox, Some(bug)) => args.command(Method::BlackBox, bug, "--control 0"),
            _ => sentences::command(&found.plan, None, sentences::only(found.seed)) + &args.out_flag(),
        };
        Detection {
            kind: found.kind.to_string(),
            sentence: found.sentence.clone(),
            seed: Some(found.seed),
            repeat: Some(repeat),
            ..Detection::default()
        }
    }
}

/// Reduces a failure. The reduced run is serialized, parsed and replayed, to check that it still fails.
fn reduce(bug: &str, found: &Found, board: &Board) -> Reduction {
    let progress =
        &mut |ops: usize, faults: usize, _: u64| board.state(|| format!("{bug}: {ops} ops, {faults} faults"));
    let shrunk = match found.plan.shrink(found.seed, progress, stop_on_signal()) {
        Ok(shrunk) => shrunk,
        Err(error) => return Reduction::Failed { why_not: error.to_string() },
    };
    let file = ReplayFile::parse(&shrunk.file.to_json()).expect("a written file can be read");
    let replayed = file.run(RunOptions::none()).expect("a written file can be run");
    let repeats = replayed.result.outcome.kind() == found.kind;
    Reduction::Reduced { ops: shrunk.ops, faults: shrunk.faults, repeats }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suite(control_factor: u32, first_control_seed: u64) -> Suite {
        Suite {
            visibility: Visibility::WhiteBox,
            plans: Vec::new(),
            bugs: vec![(*Bug::VoteTwice.known(), Bugs::none())],
            undetectable: Vec::new(),
            budget: Duration::from_secs(7),
            control_factor,
            first_control_seed,
        }
    }

    #[test]
    fn control_of_zero_applies_when_no_bug_is_found() {
        assert_eq!(suite(0, 0).control_length(None), Duration::ZERO);
        assert_eq!(suite(5, 0).control_length(None), Duration::from_secs(7));
    }

    #[test]
    fn interrupted_control_names_the_seeds_that_it_ran() {
        let mut control = SweepResult { stopped: true, ..SweepResult::default() };
        control.table.runs = 3;
        assert_eq!(
            suite(5, 100).doubts(&[], &control),
            ["stopped early: the control finished seeds 100..103"]
        );
    }
}
