//! Continues a search past its default budget if that can turn *unknown* into *valid*.
//!
//! A search of an application must inject each requested fault at each write, and kill each role. If gaps are
//! left when the time is up, further runs aim at them, one at a time, for as long as they make progress.

use std::fmt;
use std::time::Duration;

use history::text::count;
use report::{Rule, Totals};

/// The maximum time that all extra runs may take.
const MAX_OVERTIME: Duration = Duration::from_mins(20);
/// The search ends after this many consecutive extra runs that closed no gap.
const MAX_STALLED_RUNS: u32 = 2;
/// The limits on the length of an extra sweep. Its first seconds have no faults.
const MIN_SWEEP: Duration = Duration::from_mins(1);
const MAX_SWEEP: Duration = Duration::from_mins(5);

/// A run that aims at the gaps of a search.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ExtraRun {
    /// A run of this length with faults at every request, for this number of gaps.
    Sweep { length: Duration, gaps: usize },
    /// A run that kills these roles.
    Kills(Vec<String>),
}

/// Decides which extra run comes next.
#[derive(Default)]
pub(super) struct Overtime {
    /// The progress at writes and the number of unkilled roles before the last extra run.
    before: Option<(u64, usize)>,
    stalled_runs: u32,
}

impl Overtime {
    /// Returns the next run, or `None` if the search should end. `elapsed` is the overtime so far.
    pub(super) fn next(&mut self, totals: &Totals, rule: Rule, elapsed: Duration) -> Option<ExtraRun> {
        // More runs can't change the verdict if one has failed or is undecided.
        if !totals.failures.is_empty() || !totals.unknown.is_empty() {
            return None;
        }
        let requests = totals.coverage.requests();
        let unkilled = totals.coverage.unkilled_roles();
        let now = (requests.progress(), unkilled.len());
        let has_stalled = self.before.replace(now) == Some(now);
        self.stalled_runs = if has_stalled { self.stalled_runs + 1 } else { 0 };
        let time_left = MAX_OVERTIME.saturating_sub(elapsed);
        if self.stalled_runs >= MAX_STALLED_RUNS || time_left < MIN_SWEEP {
            return None;
        }

        if rule.requires_kills && !unkilled.is_empty() {
            return Some(ExtraRun::Kills(unkilled));
        }
        let gaps = requests.required_gaps().len();
        let length = requests.time_for_gaps().clamp(MIN_SWEEP, MAX_SWEEP.min(time_left));
        (rule.requires_requests && gaps > 0).then_some(ExtraRun::Sweep { length, gaps })
    }
}

impl ExtraRun {
    /// Estimates the length of the run.
    pub(super) fn length(&self) -> Duration {
        match self {
            ExtraRun::Sweep { length, .. } => *length,
            ExtraRun::Kills(_) => MIN_SWEEP,
        }
    }
}

impl fmt::Display for ExtraRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ExtraRun::Sweep { length, gaps } => {
                let faults = count(*gaps, "fault");
                write!(f, "a run of {} s, to try {faults} that writes haven't had", length.as_secs())
            }
            ExtraRun::Kills(roles) => write!(f, "a run that kills {}", roles.join(" and ")),
        }
    }
}

#[cfg(test)]
mod tests {
    use report::{Finding, Kind, RunOutcome, RunVerdict};
    use serde_json::json;

    use super::*;

    fn rule() -> Rule {
        Rule { requires_requests: true, requires_kills: true, ..Rule::default() }
    }

    /// Returns the totals of a search that has tested the first `tested` of three writes, and has killed its
    /// database `kills` times.
    fn totals(tested: u64, kills: u64, finding: Option<Kind>) -> Totals {
        let row = |number: u64| {
            json!({
                "from": "api", "to": "db", "name": format!("SET {number}"), "seen": 50,
                "faults": { "kill": u64::from(number < tested) },
                "occasions": { "request": 50, "response": 50, "empty_response": 0 },
            })
        };
        let coverage = json!({
            "requests": [row(0), row(1), row(2)],
            "faults_by_role": { "kill": { "api": 1, "db": kills } },
        });
        let mut outcome =
            RunOutcome { coverage: serde_json::from_value(coverage).unwrap(), ..RunOutcome::default() };
        outcome.set_findings(finding.map(|kind| Finding::new(kind, "finding", "something happened")));
        rule().count(outcome)
    }

    #[test]
    fn extra_runs_close_the_gaps_that_make_the_search_unknown() {
        let sweep = |gaps| Some(ExtraRun::Sweep { length: MIN_SWEEP, gaps });
        let mut overtime = Overtime::default();
        for (tested, kills, expected) in [
            (3, 0, Some(ExtraRun::Kills(vec!["db".to_owned()]))),
            (1, 1, sweep(2)),
            (2, 1, sweep(1)),
            (3, 1, None),
        ] {
            let totals = totals(tested, kills, None);
            let verdict = Rule::verdict(&totals, &rule().doubts(&totals, true));
            assert_eq!(verdict == RunVerdict::Valid, expected.is_none());
            assert_eq!(overtime.next(&totals, rule(), Duration::ZERO), expected);
        }
    }

    #[test]
    fn overtime_ends_when_more_runs_are_futile() {
        let next = |totals, elapsed| Overtime::default().next(&totals, rule(), elapsed);
        assert_eq!(next(totals(1, 1, Some(Kind::Invariant)), Duration::ZERO), None);
        assert_eq!(next(totals(1, 1, Some(Kind::Undecided)), Duration::ZERO), None);
        assert_eq!(next(totals(1, 1, None), MAX_OVERTIME), None);

        let mut overtime = Overtime::default();
        let runs = (0..10).map_while(|_| overtime.next(&totals(1, 1, None), rule(), Duration::ZERO));
        assert_eq!(runs.count(), 2);
    }
}
