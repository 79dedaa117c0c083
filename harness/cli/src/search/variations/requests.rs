//! During a recheck, injects a finding's request fault at every other request that the same role sends.
//!
//! A change can move a bug to another request, for example by renaming a table. So no run counts until the
//! fault has been tried at every request that the role was seen to send. If the finding's own request no
//! longer occurs, the request with the most similar name takes its place in the variations.
//!
//! The bug isn't fixed while these runs have left a required [`Gap`]. The recheck then continues with
//! *sweeps*: runs with `--nemesis`, whose planner adapts to the system. For example, it repeats an earlier
//! fault to provoke the request of an error handler.
//!
//! A rare request only seems to be gone. So the rarer it was in the failed run, the more runs must lack it
//! before any run counts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use history::printable;
use history::text::count;
use itertools::Itertools as _;
use nemesis::{Gap, RequestCounts, RequestFault, Roles, Step};
use report::RequestTable;

use crate::conditions::requests::{MAX_REDUCED_STEPS, key, moved, targets_sender, waits_for, was_hit};
use crate::search::candidate::{KILLS_PER_RUN, SMALL_GROUP};

/// The number of runs whose steps may fail to hit a request. After that, only sweeps try it.
const MAX_MISSES: u32 = 3;
/// The time limits of consecutive sweeps that make no progress. The recheck gives up after the last.
const SWEEP_SECONDS: [u64; 3] = [40, 80, 160];
/// The maximum number of untested requests that a message names.
const MAX_NAMED: usize = 5;
/// The number of runs that must lack a request that the failed run sent only once. Measuring a failure rate
/// needs the request in 5 of 40 runs, and 40 runs all lack such a request with a probability below 0.5%.
const ABSENT_RUNS: u64 = 40;

/// A fault, the request to inject it at as `[sender, peer, name]`, and whether it must hit an empty response.
type Pair = (RequestFault, [String; 3], bool);

/// Tracks the requests seen in the passing runs of a recheck, and at which of them the finding's faults have
/// been tried.
pub(super) struct Survey {
    /// The steps of the finding that inject a fault at a request.
    steps: Vec<Step>,
    roles: Roles,
    table: RequestTable,
    /// The number of runs started for each (fault, request) pair. New runs prefer the lowest counts, so that
    /// concurrent runs test different pairs.
    started: BTreeMap<Pair, u32>,
    finished: BTreeMap<Pair, u32>,
    /// The number of passing runs that had the finding's own faults, unlike the runs from `next_run`.
    variations: u64,
    /// True if a supervised sender has exited, presumably because of a fault. One step can then hide the
    /// damage of another, for example because the restart redelivers a job whose write was just lost.
    has_exiting_sender: bool,
    sweeps: u64,
    /// The number of sweeps since the last one that made progress.
    futile_sweeps: usize,
}

/// A run with `--nemesis` that is meant to close gaps.
pub(super) struct Sweep {
    /// The position among the sweeps of this recheck, starting at 1.
    pub(super) number: u64,
    /// Each fault, and the role whose requests get it.
    pub(super) faults: BTreeSet<(RequestFault, String)>,
    pub(super) time_limit: Duration,
    /// The faults that the requests have already had.
    pub(super) earlier: RequestTable,
}

impl Survey {
    pub(super) fn new(steps: &[Step], roles: Roles) -> Survey {
        Survey {
            steps: steps.iter().filter(|step| step.request_fault().is_some()).cloned().collect(),
            roles,
            table: RequestTable::default(),
            started: BTreeMap::new(),
            finished: BTreeMap::new(),
            variations: 0,
            has_exiting_sender: false,
            sweeps: 0,
            futile_sweeps: 0,
        }
    }

    /// Records the requests seen in a passing run, and counts one finished attempt for each (fault, request)
    /// pair that the run targeted.
    pub(super) fn record(&mut self, pairs: Vec<Pair>, requests: &RequestTable) {
        let mut requests = requests.clone();
        if self.has_exiting_sender && pairs.len() > 1 {
            requests.forget_faults();
        }
        self.merge(&requests);
        for pair in pairs {
            *self.finished.entry(pair).or_default() += 1;
        }
    }

    /// Records the roles whose supervised nodes exited in a run. Call this before recording its requests.
    pub(super) fn record_exits(&mut self, restarts: &BTreeMap<String, u64>) {
        for (role, _) in restarts.iter().filter(|(_, times)| **times > 0) {
            let row = RequestCounts { from: role.clone(), ..RequestCounts::default() };
            self.has_exiting_sender |= self.steps.iter().any(|step| targets_sender(step, &row, &self.roles));
        }
    }

    /// Records the requests seen in a passing variation of the finding.
    pub(super) fn record_variation(&mut self, requests: &RequestTable) {
        self.merge(requests);
        self.variations += 1;
    }

    /// Records the requests seen in a passing sweep.
    pub(super) fn record_sweep(&mut self, requests: &RequestTable) {
        let before = self.missing_tries();
        self.merge(requests);
        let after = self.missing_tries();
        let has_progress = before.iter().any(|(pair, tries)| after.get(pair).is_none_or(|left| left < tries));
        self.futile_sweeps = if has_progress { 0 } else { self.futile_sweeps + 1 };
        self.sweeps += 1;
    }

    /// Adds the rows of a run, and marks the finding's faults as requested for the requests of their senders.
    fn merge(&mut self, requests: &RequestTable) {
        let mut rows = requests.rows().iter().filter(|row| !row.is_placeholder()).cloned().collect_vec();
        for row in &mut rows {
            for step in &self.steps {
                if let Some(fault) = step.request_fault()
                    && targets_sender(step, row, &self.roles)
                {
                    row.request(fault);
                }
            }
        }
        self.table.merge(&rows);
    }

    /// True if a request of the finding hasn't occurred yet, but too few variations have run to assume that
    /// it is gone. For example, a request that `failed_run` has seen 4 times must be absent from 10 runs.
    pub(super) fn awaits_rare_request(&self, failed_run: &RequestTable) -> bool {
        self.steps.iter().filter(|step| !self.has_occurred(step)).any(|step| {
            let rows = failed_run.rows().iter().filter(|row| waits_for(step, row, &self.roles));
            // The bug doesn't need a request that the failed run never sent.
            let seen = rows.map(|row| occurrences(step, row)).max().unwrap_or_default();
            seen > 0 && self.variations < ABSENT_RUNS.div_ceil(seen)
        })
    }

    /// Returns the steps of the next run and the pairs that they test, or `None` if nothing is left to try.
    pub(super) fn next_run(&mut self) -> Option<(Vec<Step>, Vec<Pair>)> {
        let (steps, pairs) = self.steps.iter().find_map(|step| self.plan(step))?;
        for pair in &pairs {
            *self.started.entry(pair.clone()).or_default() += 1;
        }
        Some((steps, pairs))
    }

    fn plan(&self, step: &Step) -> Option<(Vec<Step>, Vec<Pair>)> {
        let misses = |gap: &Gap<'_>| self.finished.get(&pair(gap)).copied().unwrap_or_default();
        let mut gaps = self.gaps_of(step);
        gaps.retain(|gap| misses(gap) < MAX_MISSES);
        // Leave a sender that exits to the sweeps, whose planner spaces the faults. Only look for a
        // replacement if the step's request is gone.
        let has_target = self.has_occurred(step) || self.successor(step).is_some();
        if gaps.is_empty() || (self.has_exiting_sender && has_target) {
            return None;
        }
        gaps.sort_by_key(|gap| (self.started.get(&pair(gap)).copied(), !gap.is_required));
        gaps.truncate(match step.request_fault() {
            _ if self.has_exiting_sender => 1,
            Some(RequestFault::Kill) => KILLS_PER_RUN,
            _ => SMALL_GROUP,
        });

        let mut steps = gaps.iter().map(|gap| aimed_at(step, gap)).collect_vec();
        // Keep the finding's other fault, because the requests of an error handler only occur after that
        // fault. After a miss, keep this step too, because a request may be part of the recovery from it.
        if self.steps.len() <= MAX_REDUCED_STEPS {
            let has_missed = gaps.iter().any(|gap| misses(gap) > 0);
            for other in self.steps.iter().filter(|other| has_missed || *other != step) {
                let other = self.updated(other);
                if !steps.contains(&other) {
                    steps.push(other);
                }
            }
        }
        Some((steps, gaps.iter().map(pair).collect()))
    }

    /// Returns the next sweep, or `None` if the latest sweeps have made no progress.
    pub(super) fn next_sweep(&self) -> Option<Sweep> {
        let time_limit = Duration::from_secs(*SWEEP_SECONDS.get(self.futile_sweeps)?);
        // Include the faults that have no gaps, because a request may only occur after one of them.
        let mut faults = BTreeSet::new();
        for step in &self.steps {
            let fault = step.request_fault()?;
            faults.extend(self.sent_by_role(step).iter().map(|row| (fault, row.from.clone())));
        }
        Some(Sweep { number: self.sweeps + 1, faults, time_limit, earlier: self.table.clone() })
    }

    /// Returns a phrase that names the required gaps, or `None` if there are none.
    pub(super) fn describe_gaps(&self) -> Option<String> {
        self.table.describe_gaps().map(|gaps| format!("the fault has not hit every write, and {gaps}"))
    }

    /// Returns the number of injections that each required gap still needs.
    fn missing_tries(&self) -> BTreeMap<Pair, u64> {
        self.table.required_gaps().iter().map(|gap| (pair(gap), gap.missing_tries)).collect()
    }

    /// Returns the gaps of the step's fault, whether or not they are required.
    fn gaps_of(&self, step: &Step) -> Vec<Gap<'_>> {
        let gaps = self.sent_by_role(step).into_iter().flat_map(RequestCounts::gaps);
        gaps.filter(|gap| step.request_fault() == Some(gap.fault)).collect()
    }

    /// Returns a copy of the step. If its request no longer occurs, the copy targets the most similar request
    /// instead.
    pub(super) fn updated(&self, step: &Step) -> Step {
        let Some(row) = self.successor(step) else { return step.clone() };
        let mut step = moved(step, row);
        if let Some(moment) = &mut step.moment {
            moment.is_empty &= row.occasions.without_content() > 0;
        }
        step
    }

    /// Returns the steps of the finding whose own requests have occurred in some run.
    pub(super) fn required_steps(&self) -> Vec<Step> {
        self.steps.iter().filter(|step| self.has_occurred(step)).cloned().collect()
    }

    fn has_occurred(&self, step: &Step) -> bool {
        self.table.rows().iter().any(|row| waits_for(step, row, &self.roles) && occurrences(step, row) > 0)
    }

    fn successor(&self, step: &Step) -> Option<&RequestCounts> {
        step.request_fault()?;
        let peer = step.moment.as_ref()?.peer.as_ref();
        let rows = self.table.rows();
        // Don't pick a replacement if the peer receives no recognizable request at all. The application may
        // be broken, or TLS may hide the request.
        let is_peer_in_use = rows
            .iter()
            .any(|row| peer.is_none_or(|peer| *peer == row.to) && row.name != RequestCounts::UNNAMED);
        if !is_peer_in_use || self.has_occurred(step) {
            return None;
        }
        self.sent_by_role(step).into_iter().find(|row| was_hit(step, row))
    }

    /// Returns the requests that the step's role sends and that its fault can hit, ordered by similarity to
    /// the request that the step targets.
    fn sent_by_role(&self, step: &Step) -> Vec<&RequestCounts> {
        let Some(moment) = &step.moment else { return Vec::new() };
        let similarity = |row: &&RequestCounts| {
            let starts = row.name.bytes().zip(moment.pattern.bytes());
            let ends = row.name.bytes().rev().zip(moment.pattern.bytes().rev());
            let is_equal = |(one, other): &(u8, u8)| one == other;
            let shared = starts.take_while(is_equal).count() + ends.take_while(is_equal).count();
            (moment.peer.as_ref() == Some(&row.to), shared, row.seen)
        };
        let rows = self.table.rows().iter().filter(|row| row.faults.contains_key(step.aim.name()));
        let rows = rows.filter(|row| targets_sender(step, row, &self.roles));
        rows.sorted_by_key(similarity).rev().collect()
    }

    /// Returns notes on the targeted requests that no longer occur, and on how many requests each fault was
    /// tried at.
    pub(super) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for step in &self.steps {
            if let (Some(moment), Some(row)) = (&step.moment, self.successor(step)) {
                let name = moment.pattern.replace(r"\*", "*");
                let what = if moment.is_empty { "empty response to" } else { "request" };
                notes.push(format!("The {what} `{name}` from {} no longer occurs.", row.from));
                notes.push(format!(
                    "It was absent from {}. If it has only become rare, the bug may remain.",
                    count(self.variations, "run")
                ));
            }
            let rows = self.sent_by_role(step);
            let missed = rows.iter().filter(|row| !was_hit(step, row)).collect_vec();
            notes.push(format!(
                "The fault {} was tried at {} of {} from {}.",
                step.aim.name(),
                rows.len() - missed.len(),
                count(rows.len(), "distinct request"),
                rows.iter().map(|row| &row.from).unique().join(" and ")
            ));
            if !missed.is_empty() {
                let names = missed.iter().take(MAX_NAMED).map(|row| format!("`{}`", row.name)).join(", ");
                let more = if missed.len() > MAX_NAMED { ", …" } else { "" };
                notes.push(format!("The rest are reads, or too rare to hit: {names}{more}."));
            }
        }
        notes.iter().unique().map(|note| printable(note).into_owned()).collect()
    }
}

fn pair(gap: &Gap<'_>) -> Pair {
    (gap.fault, key(gap.request), gap.is_at_empty)
}

/// Returns how often the request in `row` occurred, or its empty response if the step waits for that.
fn occurrences(step: &Step, row: &RequestCounts) -> u64 {
    let is_at_empty = step.moment.as_ref().is_some_and(|moment| moment.is_empty);
    if is_at_empty { row.occasions.without_content() } else { row.seen }
}

fn aimed_at(step: &Step, gap: &Gap<'_>) -> Step {
    let mut step = moved(step, gap.request);
    if let Some(moment) = &mut step.moment {
        moment.is_empty = gap.is_at_empty;
    }
    step
}

#[cfg(test)]
mod tests {
    use nemesis::Access;

    use super::*;
    use crate::conditions::requests::tests::{kill_at, roles, run_with};

    #[test]
    fn fault_follows_a_renamed_request_and_visits_the_others() {
        let step = kill_at("UPDATE orders");
        let mut survey = Survey::new(std::slice::from_ref(&step), roles());
        assert_eq!(survey.updated(&step), step, "a silent application has no replacement");

        let table = |kills| run_with("kill", &[("BEGIN", kills), ("UPDATE sales", kills)]).details.requests;
        survey.record(Vec::new(), &table(0));
        let (steps, pairs) = survey.next_run().unwrap();
        assert_eq!(steps, ["UPDATE sales", "BEGIN"].map(kill_at));

        survey.record(pairs, &table(1));
        assert!(survey.next_run().is_none());
        assert_eq!(survey.updated(&step), kill_at("UPDATE sales"));
        assert_eq!(survey.notes()[0], "The request `UPDATE orders` from api no longer occurs.");
    }

    #[test]
    fn request_that_is_never_hit_is_reported_but_not_replaced() {
        let mut survey = Survey::new(&[kill_at("COMMIT")], roles());
        survey.record(Vec::new(), &run_with("kill", &[("BEGIN", 1), ("COMMIT", 0)]).details.requests);
        for _ in 0..MAX_MISSES {
            let (_, pairs) = survey.next_run().unwrap();
            survey.record(pairs, &RequestTable::default());
        }
        assert!(survey.next_run().is_none());
        assert_eq!(survey.updated(&kill_at("COMMIT")), kill_at("COMMIT"));
        assert_eq!(survey.notes()[0], "The fault kill was tried at 1 of 2 distinct requests from api.");
    }

    /// Returns a table with one request that was never hit, after applying `change` to its row.
    fn untested(name: &str, change: impl FnOnce(&mut RequestCounts)) -> RequestTable {
        let mut row = run_with("kill", &[(name, 0)]).details.requests.rows()[0].clone();
        row.faults.clear();
        change(&mut row);
        let mut table = RequestTable::default();
        table.merge(&[row]);
        table
    }

    #[test]
    fn only_common_writes_of_the_sender_are_required() {
        let is_required = |name, change: fn(&mut RequestCounts)| {
            let mut survey = Survey::new(&[kill_at("COMMIT")], roles());
            survey.record_variation(&run_with("kill", &[("COMMIT", 1)]).details.requests);
            survey.record_variation(&untested(name, change));
            survey.describe_gaps().is_some_and(|gaps| gaps.contains(name))
        };
        assert!(is_required("SET a", |_| {}));
        assert!(!is_required("GET a", |row| row.access = Access::Read));
        assert!(!is_required("SET a", |row| row.occasions.response = 1), "it is rare");
        assert!(!is_required("SET a", |row| row.occasions.response = 0), "it has no response");
        assert!(!is_required("SET a", |row| row.from = "db".to_owned()));
        assert!(!is_required(RequestCounts::PLACEHOLDER, |_| {}));
    }

    #[test]
    fn writes_are_tried_first_and_at_both_kinds_of_response() {
        let mut survey = Survey::new(&[kill_at("GET b")], roles());
        survey.record_variation(&untested("GET a", |row| row.access = Access::Read));
        survey.record_variation(&untested("SET a", |row| row.occasions.empty_response = 9));
        let mut at_empty = kill_at("SET a");
        at_empty.moment.as_mut().unwrap().is_empty = true;
        assert_eq!(survey.next_run().unwrap().0, [kill_at("SET a"), at_empty, kill_at("GET a")]);
    }

    #[test]
    fn step_follows_a_response_that_is_no_longer_empty() {
        let mut step = kill_at("SET a");
        step.moment.as_mut().unwrap().is_empty = true;
        let mut survey = Survey::new(std::slice::from_ref(&step), roles());
        survey.record(Vec::new(), &run_with("kill", &[("SET a", 1)]).details.requests);
        assert_eq!(survey.updated(&step), kill_at("SET a"));

        survey.record(Vec::new(), &untested("SET a", |row| row.occasions.empty_response = 1));
        assert_eq!(survey.updated(&step), step);
    }

    #[test]
    fn concurrent_steps_close_no_gap_if_the_sender_exits() {
        for (exited, has_gaps) in [("api", true), ("db", false)] {
            let table = |hits| run_with("kill", &[("COMMIT", 1), ("SET a", hits), ("SET b", hits)]);
            let mut survey = Survey::new(&[kill_at("COMMIT")], roles());
            survey.record_variation(&table(0).details.requests);
            let (_, pairs) = survey.next_run().unwrap();

            survey.record_exits(&[(exited.to_owned(), 1)].into());
            survey.record(pairs, &table(1).details.requests);
            assert_eq!(survey.describe_gaps().is_some(), has_gaps);
            assert!(survey.next_run().is_none());

            survey.record_sweep(&table(1).details.requests);
            assert_eq!(survey.describe_gaps(), None);
        }
    }

    #[test]
    fn sweeps_continue_while_they_close_gaps() {
        let table = |a, b| run_with("kill", &[("COMMIT", 1), ("SET a", a), ("SET b", b)]).details.requests;
        let mut survey = Survey::new(&[kill_at("COMMIT")], roles());
        survey.record_variation(&table(0, 0));
        assert_eq!(survey.next_sweep().unwrap().faults, [(RequestFault::Kill, "api".to_owned())].into());

        for (hits, seconds) in [(0, 40), (1, 80), (0, 40), (0, 80), (0, 160)] {
            assert_eq!(survey.next_sweep().unwrap().time_limit.as_secs(), seconds);
            survey.record_sweep(&table(hits, 0));
        }
        assert!(survey.next_sweep().is_none());
        assert!(survey.describe_gaps().unwrap().contains("`SET b`"));
    }

    #[test]
    fn rare_request_is_required_once_it_has_occurred() {
        let mut survey = Survey::new(&[kill_at("ROLLBACK")], roles());
        survey.record(Vec::new(), &run_with("kill", &[("BEGIN", 1)]).details.requests);
        assert!(survey.required_steps().is_empty());
        survey.record(Vec::new(), &run_with("kill", &[("ROLLBACK", 0)]).details.requests);
        assert_eq!(survey.required_steps(), [kill_at("ROLLBACK")]);
    }

    #[test]
    fn rare_request_is_gone_only_after_several_runs_without_it() {
        // Each of these tables has seen its request 9 times.
        let failed_run = run_with("kill", &[("ROLLBACK", 1)]).details.requests;
        let other_run = run_with("kill", &[("BEGIN", 1)]).details.requests;

        let mut survey = Survey::new(&[kill_at("ROLLBACK")], roles());
        for _ in 0..5 {
            assert!(survey.awaits_rare_request(&failed_run));
            survey.record_variation(&other_run);
        }
        assert!(!survey.awaits_rare_request(&failed_run), "a fix may remove the request");
        assert!(survey.notes()[1].starts_with("It was absent from 5 runs."));

        let mut survey = Survey::new(&[kill_at("ROLLBACK")], roles());
        survey.record_variation(&failed_run);
        assert!(!survey.awaits_rare_request(&failed_run), "the request has occurred");
    }
}
