//! Extends a run to try a [required fault](RequiredFault) again if it hasn't taken effect.
//!
//! A fault can miss by chance. For example, a power failure may find all data synced. So unless the user has
//! limited the run's time, the clients keep running while a required fault is untested and has retries left.
//!
//! Retries begin when the schedule is done, so they don't change its faults, and they run one at a time. A
//! retry never makes a fault last longer than planned. An `on` step that is still waiting at the time limit
//! just gets more time, so that it keeps its count of events.

use std::collections::BTreeMap;
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{End, Start, Step, Time};
use serde_json::{Value, json};

use super::{Played, Player};
use crate::cluster::plan::Plan;
use crate::directory::RealRunDirectory;
use crate::execution::required_faults::RequiredFault;
use crate::execution::schedule::spare_steps;

/// The maximum number of retries for each required fault.
const MAX_RETRIES: usize = 3;
/// How long each retry of an `on` step waits for its event.
const EVENT_WAIT: Duration = Duration::from_secs(10);
/// How late a retry may begin without being cut short, for example because it waits for a leader.
const SLACK: Duration = Duration::from_secs(2);
/// The time is considered up this long before the schedule's end, at which the nemesis would skip the steps
/// that are still waiting.
const LEAD: Duration = Duration::from_millis(100);

/// The faults that a run may retry. The default retries nothing.
#[derive(Default)]
pub(crate) struct Retries {
    candidates: Vec<Candidate>,
    /// The fault-free period before a kind of fault is retried.
    gap: Duration,
    /// The run's time limit without any extension.
    limit: Time,
}

struct Candidate {
    required: RequiredFault,
    /// The steps that inject the fault. The retries use them in turn.
    steps: Vec<Step>,
    is_tested: bool,
    retries: usize,
    /// The number of retries in the run that is being replayed. A replay repeats them even if the fault has
    /// already taken effect.
    saved_retries: usize,
}

impl Candidate {
    fn needs_retry(&self) -> bool {
        self.retries < MAX_RETRIES && (!self.is_tested || self.retries < self.saved_retries)
    }

    fn next_step(&self) -> &Step {
        &self.steps[self.retries % self.steps.len()]
    }
}

impl Retries {
    /// Prepares the retries of a run that is planned to end at `limit`.
    pub(in crate::execution) fn new(plan: &Plan, limit: Time) -> Retries {
        let schedule = plan.faults.schedule();
        let has_end = schedule.is_some_and(|schedule| schedule.until.is_some());
        let all = RequiredFault::all(plan);
        if !plan.injection.may_extend_run || has_end || all.is_empty() {
            return Retries::default();
        }

        let steps = schedule.map_or_else(|| spare_steps(plan, MAX_RETRIES), |own| own.steps.clone());
        let mut candidates = Vec::new();
        for required in all {
            let own = steps
                .iter()
                .enumerate()
                .filter(|(position, step)| required.is_injected_by(step, *position, &plan.layout.roles));
            let steps = own.map(|(_, step)| step.clone()).collect_vec();
            let saved = required.name().and_then(|name| plan.injection.retries.get(&name).copied());
            let saved_retries = saved.unwrap_or_default();
            // Faults at every request have no steps, and are injected throughout the run anyway.
            if !steps.is_empty() {
                candidates.push(Candidate { required, steps, is_tested: false, retries: 0, saved_retries });
            }
        }
        Retries { candidates, gap: plan.injection.rhythm.off, limit }
    }

    /// Returns the position of the next candidate to retry, or `None` if the run may end.
    pub(super) fn next(&self) -> Option<usize> {
        self.candidates.iter().position(Candidate::needs_retry)
    }

    /// Adds the number of retries for each kind of fault to the `text` of the run's case and saves it, so
    /// that a replay injects the same faults.
    pub(crate) fn save_in_case(&self, text: &mut String, directory: &RealRunDirectory) {
        let mut counts = BTreeMap::new();
        for candidate in self.candidates.iter().filter(|candidate| candidate.retries > 0) {
            if let Some(name) = candidate.required.name() {
                counts.insert(name, candidate.retries);
            }
        }
        if !counts.is_empty()
            && let Ok(Value::Object(mut case)) = text.parse()
        {
            case.insert("retries".to_owned(), json!(counts));
            *text = format!("{:#}\n", Value::Object(case));
            // The verdict doesn't depend on this file.
            if let Err(error) = directory.write("case.json", &*text) {
                tracing::warn!("{error}");
            }
        }
    }
}

impl Player {
    /// Keeps the clients running while a retry may be needed. When the time is up, either gives a waiting
    /// `on` step more time, or ends the schedule so that the retries can begin.
    pub(super) fn follow_required_faults(&mut self, played: &mut Played) {
        let mut candidates = std::mem::take(&mut played.retries.candidates);
        for candidate in candidates.iter_mut().filter(|candidate| !candidate.is_tested) {
            candidate.is_tested = candidate.required.is_tested(played);
        }
        played.retries.candidates = candidates;

        let may_retry = played.retries.next().is_some();
        self.recorder.set_open_ended(may_retry);
        if !may_retry || self.recorder.schedule_time().after(LEAD) < self.nemesis.horizon() {
            return;
        }
        let is_waiting = |candidate: &Candidate| match candidate.required {
            RequiredFault::Step { index, .. } => candidate.needs_retry() && self.nemesis.is_waiting(index),
            RequiredFault::Kind(_) | RequiredFault::Entry { .. } => false,
        };
        let waiting = played.retries.candidates.iter().positions(is_waiting).collect_vec();
        if waiting.is_empty() {
            self.skip_waiting_steps(played);
            self.nemesis.abandon_waiting_steps();
        }
        for position in waiting {
            self.retry(position, played);
        }
    }

    /// Schedules a retry of the candidate at this position, and extends the run to make room for it.
    pub(super) fn retry(&mut self, position: usize, played: &mut Played) {
        let Retries { candidates, gap, limit } = &mut played.retries;
        let candidate = &mut candidates[position];
        let now = self.recorder.schedule_time();
        let length = planned_length(candidate.next_step());
        let latest_start = match candidate.required {
            RequiredFault::Kind(_) | RequiredFault::Entry { .. } => {
                self.nemesis.add_step(candidate.next_step(), now.after(*gap), length);
                now.after(*gap).after(SLACK)
            }
            RequiredFault::Step { index, .. } => {
                if !self.nemesis.is_waiting(index) {
                    self.nemesis.restart_step(index, now, length);
                }
                now.after(EVENT_WAIT)
            }
        };
        let end = latest_start.after(length);
        self.nemesis.extend_to(end);
        self.recorder.add_overtime(end.since(limit.after(self.recorder.overtime())));

        candidate.retries += 1;
        let Candidate { required, retries, .. } = candidate;
        self.report(&format!("trying {required} again (retry {retries} of at most {MAX_RETRIES})"));
    }
}

/// Returns the duration of the step's fault, or its mean if it is random.
fn planned_length(step: &Step) -> Duration {
    match (step.start, step.end) {
        (_, End::Lasting(wait)) => wait.mean().duration(),
        (Start::At(at), End::Until(until)) => until.since(at),
        (_, End::Until(until)) => until.since(Time::default()),
    }
}
