//! During a recheck, injects a finding's request fault at every other request that the same role sends.
//!
//! A change can move a bug to another request, for example by renaming a table. So no run counts until the
//! fault has been tried at every request that the role was seen to send. If the finding's own request no
//! longer occurs, the request with the most similar name takes its place in the variations.
//!
//! A rare request only seems to be gone. So the rarer it was in the failed run, the more runs must lack it
//! before any run counts.

use std::collections::BTreeMap;

use history::printable;
use history::text::count;
use itertools::Itertools as _;
use nemesis::{RequestCounts, RequestFault, Roles, Step};
use report::RequestTable;

use crate::conditions::requests::{MAX_REDUCED_STEPS, key, targets_sender, waits_for};
use crate::search::candidate::SMALL_GROUP;

/// The number of runs that may fail to hit a request before it is skipped and reported as untested.
const MAX_MISSES: u32 = 3;
const KILLS_PER_RUN: usize = 4;
/// The number of runs that must lack a request that the failed run sent only once. Measuring a failure rate
/// needs the request in 5 of 40 runs, and 40 runs all lack such a request with a probability below 0.5%.
const ABSENT_RUNS: u64 = 40;

/// A fault's name, and the request to inject it at, as `[sender, peer, name]`.
type Pair = (String, [String; 3]);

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
        }
    }

    /// Records the requests seen in a passing run, and counts one finished attempt for each (fault, request)
    /// pair that the run targeted.
    pub(super) fn record(&mut self, pairs: Vec<Pair>, requests: &RequestTable) {
        self.table.merge(requests.rows());
        for pair in pairs {
            *self.finished.entry(pair).or_default() += 1;
        }
    }

    /// Records the requests seen in a passing variation of the finding.
    pub(super) fn record_variation(&mut self, requests: &RequestTable) {
        self.table.merge(requests.rows());
        self.variations += 1;
    }

    /// True if a request of the finding hasn't occurred yet, but too few variations have run to assume that
    /// it is gone. For example, a request that `failed_run` has seen 4 times must be absent from 10 runs.
    pub(super) fn awaits_rare_request(&self, failed_run: &RequestTable) -> bool {
        self.steps.iter().filter(|step| !self.has_occurred(step)).any(|step| {
            let rows = failed_run.rows().iter().filter(|row| waits_for(step, row, &self.roles));
            // The bug doesn't need a request that the failed run never sent.
            let seen = rows.map(|row| row.seen).max().unwrap_or_default();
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
        let pair = |row: &RequestCounts| (step.aim.name().to_owned(), key(row));
        let mut rows = self.sent_by_role(step);
        rows.retain(|row| {
            !was_hit(step, row) && self.finished.get(&pair(row)).is_none_or(|runs| *runs < MAX_MISSES)
        });
        if rows.is_empty() {
            return None;
        }
        rows.sort_by_key(|row| self.started.get(&pair(row)).copied());
        rows.truncate(if step.request_fault() == Some(RequestFault::Kill) {
            KILLS_PER_RUN
        } else {
            SMALL_GROUP
        });

        let mut steps = rows.iter().map(|row| moved(step, row)).collect_vec();
        // Keep the finding's other fault, because the requests of an error handler only occur after that
        // fault.
        if self.steps.len() <= MAX_REDUCED_STEPS {
            steps.extend(self.steps.iter().filter(|other| *other != step).map(|other| self.updated(other)));
        }
        Some((steps, rows.into_iter().map(pair).collect()))
    }

    /// Returns a copy of the step. If its request no longer occurs, the copy targets the most similar request
    /// instead.
    pub(super) fn updated(&self, step: &Step) -> Step {
        self.successor(step).map_or_else(|| step.clone(), |row| moved(step, row))
    }

    /// Returns the steps of the finding whose own requests have occurred in some run.
    pub(super) fn required_steps(&self) -> Vec<Step> {
        self.steps.iter().filter(|step| self.has_occurred(step)).cloned().collect()
    }

    fn has_occurred(&self, step: &Step) -> bool {
        self.table.rows().iter().any(|row| waits_for(step, row, &self.roles))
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

    /// Returns the requests that the step's role sends, ordered by similarity to the request that the step
    /// targets.
    fn sent_by_role(&self, step: &Step) -> Vec<&RequestCounts> {
        let Some(moment) = &step.moment else { return Vec::new() };
        let similarity = |row: &&RequestCounts| {
            let starts = row.name.bytes().zip(moment.pattern.bytes());
            let ends = row.name.bytes().rev().zip(moment.pattern.bytes().rev());
            let is_equal = |(one, other): &(u8, u8)| one == other;
            let shared = starts.take_while(is_equal).count() + ends.take_while(is_equal).count();
            (moment.peer.as_ref() == Some(&row.to), shared, row.seen)
        };
        let rows = self.table.rows().iter().filter(|row| targets_sender(step, row, &self.roles));
        rows.sorted_by_key(similarity).rev().collect()
    }

    /// Returns notes on the targeted requests that no longer occur, and on how many requests each fault was
    /// tried at.
    pub(super) fn notes(&self) -> Vec<String> {
        let mut notes = Vec::new();
        for step in &self.steps {
            if let (Some(moment), Some(row)) = (&step.moment, self.successor(step)) {
                let name = moment.pattern.replace(r"\*", "*");
                notes.push(format!("The request `{name}` from {} no longer occurs.", row.from));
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
            if let Some(row) = missed.first() {
                notes.push(format!("No run could hit the rest, such as `{}`.", row.name));
            }
        }
        notes.iter().unique().map(|note| printable(note).into_owned()).collect()
    }
}

fn was_hit(step: &Step, row: &RequestCounts) -> bool {
    row.faults.get(step.aim.name()).is_some_and(|times| *times > 0)
}

fn moved(step: &Step, row: &RequestCounts) -> Step {
    let mut step = step.clone();
    if let Some(moment) = &mut step.moment {
        // Don't escape `*`, because the row may cover a group of requests such as `GET /users/*`.
        moment.pattern.clone_from(&row.name);
        moment.peer = Some(row.to.clone());
    }
    step
}

#[cfg(test)]
mod tests {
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
