//! Searches for each deliberate bug in the simulator, then runs a control test with no bug enabled to check
//! for false alarms.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use engine::Verdict;
use frontend::Board;
use frontend::flags::quote;
use frontend::formats::TestCase;
use frontend::signals::stop_on_signal;
use raft::Bugs;
use rayon::prelude::*;
use sim::bug_search::{self, Found, SearchResult, Visibility};
use sim::{NotShrunk, Plan, SweepResult};

use super::shrunk::{self, ShrunkCase};
use super::simulated::{no_verdicts, seeds_run};
use super::{Method, SuiteArgs, case_of_bug, case_of_control, report, verdict_of};

/// A bug that a suite searches for.
#[derive(Clone, Copy)]
pub(super) struct Mutant {
    pub(super) name: &'static str,
    /// The bug's number in `harness list bugs`, if it has one.
    pub(super) number: Option<&'static str>,
    /// A description of the faulty behavior.
    pub(super) description: &'static str,
    /// The expected symptom.
    pub(super) expected: &'static str,
    /// A bug set that contains only this bug.
    pub(super) bugs: Bugs,
}

/// The settings of the suite.
pub(super) struct Search {
    /// The name of the suite.
    pub(super) suite: &'static str,
    pub(super) visibility: Visibility,
    /// The simulation plans (workload, cluster size and faults) that each bug's search and the control test
    /// use.
    pub(super) plans: Vec<Plan>,
    pub(super) bugs: Vec<Mutant>,
    /// The bugs that these plans can't detect, each with the reason.
    pub(super) undetectable: Vec<(Mutant, &'static str)>,
    /// True if the suite searches for every detectable bug, rather than a selection.
    pub(super) all: bool,
    /// The limit for each bug's search, in virtual time.
    pub(super) budget: Duration,
    /// The control test's length, as a multiple of the longest successful search, and its first seed.
    pub(super) control: (u32, u64),
}

impl Search {
    /// Returns the control test's length in virtual time, given the longest successful search.
    fn control_length(&self, longest: Option<Duration>) -> Duration {
        let (times, _) = self.control;
        match longest {
            Some(longest) => longest.saturating_mul(times),
            // `--control-only` searches for no bugs, and always uses the budget.
            None if times == 0 && !self.bugs.is_empty() => Duration::ZERO,
            None => self.budget,
        }
    }
}

/// The result of the search for a bug.
pub(super) struct Row {
    pub(super) bug: Mutant,
    pub(super) result: SearchResult,
    /// How long the search took on one core.
    pub(super) took: Duration,
    /// The reduced failure, or `None` if reducing wasn't requested or nothing was found.
    pub(super) shrunk: Option<Result<ShrunkCase, NotShrunk>>,
}

/// The result of the control test, which runs with no bug enabled to check for false alarms.
pub(super) struct Control {
    pub(super) swept: SweepResult,
    pub(super) false_alarm: Option<Found>,
    pub(super) took: Duration,
}

/// The results of a suite in the simulator.
pub(super) struct Outcome {
    pub(super) search: Search,
    pub(super) rows: Vec<Row>,
    pub(super) control: Control,
    /// The ` --out DIR` suffix for printed commands, or an empty string.
    pub(super) out: String,
}

/// Searches for the bugs in parallel, and then runs the control test with no bug enabled.
pub(super) fn run(search: Search, args: &SuiteArgs) -> Outcome {
    let Search { visibility, budget, bugs, plans, control: (_, first), .. } = &search;
    let board = Board::new();
    let stop = stop_on_signal();
    let over = Mutex::new(0);
    let result = |bug: &Mutant| {
        let started = Instant::now();
        let name = bug.name;
        let progress = &mut |result: &SearchResult| board.state(|| format!("{name}: {} runs", result.runs));
        let result = bug_search::search(bug.bugs, plans, *visibility, *budget, progress, stop);
        let mut over = over.lock().unwrap_or_else(PoisonError::into_inner);
        *over += 1;
        board.line(&format!("{over}/{} {name}: {}", bugs.len(), report::describe_result(&result)));
        Row { bug: *bug, result, took: started.elapsed(), shrunk: None }
    };
    let mut rows: Vec<Row> = bugs.par_iter().with_max_len(1).map(result).collect();
    if args.shrink {
        shrunk::shrink_all(&mut rows, &board, stop);
    }
    let longest =
        rows.iter().filter(|row| row.result.found.is_some()).map(|row| row.result.virtual_time()).max();
    let length = search.control_length(longest);
    let started = Instant::now();
    let progress = &mut |swept: &SweepResult| {
        let so_far = swept.virtual_time().as_secs_f64();
        board.state(|| {
            format!("control: {} runs, {so_far:.0}/{:.0} s", swept.table.runs, length.as_secs_f64())
        });
    };
    let swept = bug_search::control_by(plans, *first, length, progress, stop);
    board.end();
    let false_alarm = bug_search::false_alarm_in(&swept, plans);
    let out =
        args.out.as_ref().map_or_else(String::new, |out| format!(" --out {}", quote(&out.to_string_lossy())));
    Outcome { rows, control: Control { swept, false_alarm, took: started.elapsed() }, search, out }
}

impl Outcome {
    pub(super) fn found(&self) -> impl Iterator<Item = (&Row, &Found)> {
        self.rows.iter().filter_map(|row| Some((row, row.result.found.as_ref()?)))
    }

    pub(super) fn method(&self) -> Method {
        match self.search.visibility {
            Visibility::WhiteBox => Method::Simulator,
            Visibility::BlackBox => Method::BlackBox,
        }
    }

    /// Why the verdict is unknown.
    pub(super) fn unknown_reasons(&self) -> Vec<String> {
        let mut unknown_reasons = Vec::new();
        let missed: Vec<&str> =
            self.rows.iter().filter(|row| row.result.found.is_none()).map(|row| row.bug.name).collect();
        if !missed.is_empty() {
            unknown_reasons.push(format!("not found: {}", missed.join(", ")));
        }
        if self.control.swept.stopped || self.rows.iter().any(|row| row.result.stopped) {
            let (_, first_seed) = self.search.control;
            unknown_reasons.push(format!(
                "stopped early: the control finished {}",
                seeds_run(first_seed, self.control.swept.table.runs)
            ));
        }
        unknown_reasons
            .extend(no_verdicts(&self.control.swept).into_iter().map(|line| format!("control: {line}")));
        unknown_reasons
    }

    pub(super) fn verdict(&self) -> Verdict {
        verdict_of(self.control.false_alarm.is_some(), !self.unknown_reasons().is_empty())
    }

    pub(super) fn cases(&self) -> Vec<TestCase> {
        let mut cases = Vec::new();
        for Row { bug, result, took, .. } in &self.rows {
            let sentence = result.found.as_ref().map(|found| format!(": {}", found.sentence));
            let said = report::describe_result(result) + &sentence.unwrap_or_default();
            cases.push(case_of_bug(bug.name, result.found.is_some(), &said, *took));
        }
        let false_alarm = self.control.false_alarm.as_ref();
        let false_alarm = false_alarm.map(|found| format!("seed {}: {}", found.seed, found.sentence));
        cases.push(case_of_control(false_alarm.as_deref(), self.control.took));
        cases
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(times: u32, first_seed: u64) -> Search {
        let bug = Mutant { name: "bug", number: None, description: "", expected: "", bugs: Bugs::none() };
        Search {
            suite: "bugs-cache",
            visibility: Visibility::WhiteBox,
            plans: Vec::new(),
            bugs: vec![bug],
            undetectable: Vec::new(),
            all: false,
            budget: Duration::from_secs(7),
            control: (times, first_seed),
        }
    }

    #[test]
    fn control_of_zero_applies_when_no_bug_is_found() {
        assert_eq!(search(0, 0).control_length(None), Duration::ZERO);
        assert_eq!(search(5, 0).control_length(None), Duration::from_secs(7));
    }

    #[test]
    fn interrupted_control_names_the_seeds_that_it_ran() {
        let mut control = Control { swept: SweepResult::default(), false_alarm: None, took: Duration::ZERO };
        control.swept.stopped = true;
        control.swept.table.runs = 3;
        let outcome = Outcome { search: search(5, 100), rows: Vec::new(), control, out: String::new() };
        assert_eq!(outcome.unknown_reasons(), ["stopped early: the control finished seeds 100..103"]);
    }
}
