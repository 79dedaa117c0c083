//! Finds the one or two *request faults* that reproduce a finding. A request fault hits one request between
//! roles, for example by dropping the response to a `COMMIT`.
//!
//! A run can have a hundred request faults, and replaying it takes minutes. But each fault is triggered by a
//! named request, so it also works in a short run of its own. This module tries the likeliest faults alone,
//! then in groups, and recurses into the first group that fails. If a run had only timed faults, it first
//! tries request faults with a similar effect.

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use nemesis::{End, RequestFault, Roles, Span, Start, Step, Time, Wait};
use report::exit::CliError;
use report::{Finding, InjectedFault, RunOutcome};
use runner::RealRun;

use crate::case::Case;
use crate::conditions::requests::{MAX_REDUCED_STEPS, can_imitate, injects, key, request_of};
use crate::conditions::{calls_between_roles, target_names};
use crate::search::candidate::{CONFIRMATIONS, Candidate, MAX_GAP, SMALL_GROUP, lasting};
use crate::search::recorded::record_of;
use crate::search::tries::Tries;

/// The number of most suspicious faults that are each tried alone, before groups of faults are tried.
const SINGLES: usize = 4;
const BRIEF_FAULT: Span = Span::millis(100);
/// The time limit of a run that tries faults at requests in place of timed faults.
const SWEEP_TIME: Duration = Duration::from_secs(40);

/// A failing case in which every fault is triggered by a named request. `is_reliable` means that it failed
/// `CONFIRMATIONS` more times in a row.
pub(super) struct NamedCase {
    pub(super) candidate: Candidate,
    pub(super) is_reliable: bool,
}

/// The state of the search for the few request faults that reproduce a finding.
pub(super) struct Narrowing<'a> {
    pub(super) tries: &'a Tries<'a>,
    pub(super) original: &'a Candidate,
    pub(super) deadline: Instant,
}

impl Narrowing<'_> {
    /// Returns the smallest case with only request faults that reproduces the finding, or `None` if none was
    /// found. `run` is the original failed run of `case`.
    pub(super) fn find(&self, case: &Case, run: &RealRun) -> Result<Option<NamedCase>, CliError> {
        if self.original.steps.iter().any(|step| step.request_fault().is_some()) {
            return self.narrow(&self.original.steps, run);
        }
        // Never replace an explicit schedule with request faults. The user or `--known` chose its faults, and
        // others could lead to a different bug.
        let has_time = Instant::now() + 3 * SWEEP_TIME < self.deadline;
        if case.schedule.is_some() || run.details.invariants.is_empty() || !has_time {
            return Ok(None);
        }
        let similar = similar_faults(run, self.finding_in(run));
        if similar.is_empty() {
            return Ok(None);
        }
        let sweep =
            self.original.sweep(similar.iter().map(|(fault, from, _)| (*fault, from.as_str())), SWEEP_TIME);
        let Some((_, failed)) = self.first_failure(std::slice::from_ref(&sweep))? else { return Ok(None) };
        let Some(swept) = record_of(&failed)? else { return Ok(None) };

        // Keep only the request faults whose receiver was affected by the original timed faults. The run that
        // just failed also hit the sender's requests to other roles.
        let mut steps = super::first_candidate(&sweep, &swept)?.0.steps;
        steps.retain(|step| {
            let peer = step.moment.as_ref().and_then(|moment| moment.peer.as_ref());
            similar.iter().any(|(fault, _, to)| step.request_fault() == Some(*fault) && peer == Some(to))
        });
        Ok(self.narrow(&steps, &swept)?.filter(|named| named.candidate.steps.len() <= MAX_REDUCED_STEPS))
    }

    fn narrow(&self, steps: &[Step], run: &RealRun) -> Result<Option<NamedCase>, CliError> {
        let roles = &self.original.roles;
        let mut suspects = ranked(steps, run, self.finding_in(run), roles);
        let mut tried: Vec<Vec<Step>> = Vec::new();
        let mut best: Option<Candidate> = None;
        loop {
            let mut groups = subsets(&suspects);
            groups.retain(|group| {
                !tried
                    .iter()
                    .any(|old| old.len() == group.len() && group.iter().all(|step| old.contains(step)))
            });
            let cases = groups
                .iter()
                .map(|group| self.original.repeating_long_enough(group, run).to_case())
                .collect_vec();
            let Some((index, failed)) = self.first_failure(&cases)? else { break };
            tried.extend_from_slice(&groups[..=index]);
            let group = &groups[index];
            let candidate = self.original.repeating_long_enough(group, run);
            match group.len() {
                0 => return Ok(Some(NamedCase { candidate, is_reliable: false })),
                // Accept a single fault only if it reproduces the bug reliably. One failure may be luck,
                // because any kill can hit a concurrent operation, so another fault may be the real trigger.
                1 => {
                    if let Some(candidate) = self.confirm(group, run)? {
                        return Ok(Some(NamedCase { candidate, is_reliable: true }));
                    }
                }
                _ => {
                    let Some(record) = record_of(&failed)? else { break };
                    suspects = ranked(group, &record, failed.finding.as_ref(), roles);
                }
            }
            if best.as_ref().is_none_or(|best| group.len() < best.steps.len()) {
                best = Some(candidate);
            }
        }

        let Some(mut candidate) = best else { return Ok(None) };
        if candidate.steps.len() == MAX_REDUCED_STEPS
            && let Some(candidate) = self.confirm(&candidate.steps, run)?
        {
            return Ok(Some(NamedCase { candidate, is_reliable: true }));
        }
        // The case is unreliable, so double its length to repeat the faults more often.
        candidate.time_limit *= 2;
        Ok(Some(NamedCase { candidate, is_reliable: false }))
    }

    /// Returns a case with these steps if it fails `CONFIRMATIONS` times in a row. Tries brief faults first,
    /// because they make a recheck faster.
    fn confirm(&self, steps: &[Step], run: &RealRun) -> Result<Option<Candidate>, CliError> {
        let mut brief = steps.to_vec();
        for step in brief.iter_mut().filter(|step| lasting(step) > MAX_GAP) {
            step.end = End::Lasting(Wait::Exactly(BRIEF_FAULT));
        }
        for steps in [brief.as_slice(), steps].into_iter().dedup() {
            let candidate = self.original.repeating_long_enough(steps, run);
            let mut failures = 0;
            let cases = vec![candidate.to_case(); CONFIRMATIONS];
            self.tries.probe(&cases, self.deadline, &mut |_, failed| {
                failures += usize::from(failed.is_some());
                if failed.is_some() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            })?;
            if failures == CONFIRMATIONS {
                return Ok(Some(candidate));
            }
        }
        Ok(None)
    }

    fn first_failure(&self, cases: &[Case]) -> Result<Option<(usize, RunOutcome)>, CliError> {
        let mut first = None;
        self.tries.probe(cases, self.deadline, &mut |index, failed| {
            first = failed.map(|outcome| (index, outcome));
            if first.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(first)
    }

    fn finding_in<'r>(&self, run: &'r RealRun) -> Option<&'r Finding> {
        run.findings.iter().find(|finding| Some(finding.signature.as_str()) == self.tries.name())
    }
}

/// Returns the faults that a finding lists as likely causes, the likeliest first.
fn cited_faults<'r>(run: &'r RealRun, finding: Option<&Finding>) -> Vec<&'r InjectedFault> {
    let Some(story) = finding.and_then(|finding| finding.story.as_ref()) else { return Vec::new() };
    story.fault_ids.iter().filter_map(|id| run.faults.get(*id)).collect()
}

/// Returns the request faults that could have the same effect as the run's timed faults, as (fault, sender,
/// peer).
fn similar_faults(run: &RealRun, finding: Option<&Finding>) -> Vec<(RequestFault, String, String)> {
    let mut suspects = cited_faults(run, finding);
    if suspects.is_empty() {
        suspects.extend(&run.faults);
    }
    let mut similar = Vec::new();
    for (from, to) in calls_between_roles(run) {
        // Skip calls from the harness's clients, which are not a role.
        if run.nodes.iter().all(|node| node.role != from) {
            continue;
        }
        for fault in [RequestFault::LoseResponse, RequestFault::LoseRequest, RequestFault::Kill] {
            let is_similar = suspects.iter().any(|timed| {
                let targets = target_names(&timed.targets, run);
                targets.iter().any(|target| can_imitate(timed.name(), target, fault.name(), &from, &to))
            });
            if is_similar {
                similar.push((fault, from.clone(), to.clone()));
            }
        }
    }
    similar
}

/// Returns the distinct steps that fired in a run, likeliest cause first. The finding's suspected faults come
/// first, followed by the faults nearest in time, because two faults that act together are usually close.
fn ranked(steps: &[Step], run: &RealRun, finding: Option<&Finding>, roles: &Roles) -> Vec<Step> {
    let cited = cited_faults(run, finding);
    let noticed = finding.and_then(|finding| finding.at_millis).map_or(u64::MAX, |at| Span::millis(at).0);
    let anchor = cited.first().map_or(noticed, |fault| fault.began.0);
    let nearest =
        run.faults.iter().sorted_by_key(|fault| (fault.began.0 > noticed, fault.began.0.abs_diff(anchor)));

    let mut distinct = Vec::new();
    for fault in cited.into_iter().chain(nearest) {
        let length = fault.heal_requested.since(fault.began);
        let matching = steps.iter().filter(|step| injects(step, fault, roles));
        // The record doesn't say whether the fault hit an empty response, so keep a step for each case.
        let closest = matching.sorted_by_key(|step| lasting(step).abs_diff(length));
        for step in closest.unique_by(|step| step.moment.as_ref().map(|moment| moment.is_empty)) {
            let mut step = step.clone();
            step.start = Start::At(Time::default());
            if !distinct.contains(&step) {
                distinct.push(step);
            }
        }
    }
    distinct
}

/// Returns the subsets to try, in order: the empty set, each of the first items alone, the first few
/// together, each half, and everything but one quarter.
fn subsets<T: Clone>(items: &[T]) -> Vec<Vec<T>> {
    let count = items.len();
    let mut groups: Vec<Vec<usize>> = vec![Vec::new()];
    groups.extend((0..count.min(SINGLES)).map(|index| vec![index]));
    for range in [0..SMALL_GROUP.min(count / 2), 0..count / 2, count / 2..count] {
        groups.push(range.collect());
    }
    // Also leave out each quarter, in case two required steps are in different halves.
    for quarter in (0..4).rev() {
        groups.push((0..count).filter(|index| index * 4 / count != quarter).collect());
    }
    groups.sort_by_key(|group| group.len() == count);
    groups
        .into_iter()
        .unique()
        .map(|group| group.into_iter().map(|index| items[index].clone()).collect())
        .collect()
}

/// Adds a sentence about the request faults of a reduced run to the finding, unless it already describes
/// them.
pub(super) fn describe_faults(finding: &mut Finding, run: &RealRun) {
    let distinct = run.faults.iter().unique_by(|fault| (fault.name(), request_of(fault).as_ref().map(key)));
    let clauses: Option<Vec<&str>> =
        distinct.map(|fault| Some(fault.request.as_ref()?.sentence.as_str())).collect();
    let Some(clauses) = clauses else { return };
    let mut synopsis = finding.synopsis();
    let text = synopsis.sentences.concat().to_lowercase();
    let mut parts = clauses.clone();
    // With a single fault, compare only the text around the request's name, because the finding may have
    // truncated the name.
    if let [clause] = clauses[..]
        && let Some(request) = request_of(&run.faults[0])
    {
        parts = clause.split(&request.name).collect();
    }
    if clauses.len() <= MAX_REDUCED_STEPS && parts.iter().any(|part| !text.contains(&part.to_lowercase())) {
        synopsis.sentences.insert(0, format!("In this run, {}.", clauses.join("; and ")));
        finding.synopsis = Some(synopsis);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::conditions::requests::tests::{kill_at, roles, run_with};

    #[test]
    fn subsets_lead_to_any_one_or_two_steps() {
        for needed in (1..=2).flat_map(|size| (0..20).combinations(size)) {
            let mut left: Vec<u32> = (0..20).collect();
            let fails = |group: &Vec<u32>| needed.iter().all(|step| group.contains(step));
            while left != needed {
                let smaller = subsets(&left).into_iter().find(fails).unwrap();
                assert!(smaller.len() < left.len(), "{needed:?} in {left:?}");
                left = smaller;
            }
        }
    }

    #[test]
    fn cited_step_is_first_and_each_fired_step_appears_once() {
        let run = run_with("kill", &[("BEGIN", 2), ("COMMIT", 1)]);
        let mut finding = Finding::new(report::Kind::Invariant, "", "");
        finding.story.get_or_insert_default().fault_ids = vec![2];
        let steps = ["BEGIN", "BEGIN", "ROLLBACK", "COMMIT"].map(kill_at);
        let ranked = ranked(&steps, &run, Some(&finding), &roles());
        assert_eq!(
            ranked.into_iter().map(|step| step.moment.unwrap().pattern).collect_vec(),
            ["COMMIT", "BEGIN"]
        );
    }

    #[test]
    fn steps_at_empty_and_other_responses_are_both_suspects() {
        let mut steps = ["SET a", "SET a"].map(kill_at);
        steps[1].moment.as_mut().unwrap().is_empty = true;
        assert_eq!(ranked(&steps, &run_with("kill", &[("SET a", 2)]), None, &roles()).len(), 2);
    }
}
