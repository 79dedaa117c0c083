//! The state of one distinct request during a run.

use std::collections::BTreeMap;
use std::time::Duration;

use super::counts::{Access, MANY, MIN_OCCASIONS, Occasions, Point, RequestCounts, Target};
use super::planner::Causes;
use crate::{RequestFault, Time};

/// The minimum time between two occasions.
const OCCASION: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Row {
    pub(super) seen: u64,
    /// The requests and responses of a worker that caught up after the faults had ended.
    backlog: BTreeMap<Point, u64>,
    pub(super) access: Access,
    pub(super) is_background: bool,
    /// True if a fault at this request has made a node exit.
    pub(super) has_crashed_node: bool,
    pub(super) occasions: Occasions,
    sightings: BTreeMap<Point, Sighting>,
    /// The faults that the planner should inject.
    wanted: Vec<RequestFault>,
    /// The counts of earlier runs.
    earlier: RequestCounts,
    injected: BTreeMap<Target, u64>,
    /// How often the planner has chosen each target. The runner may be unable to inject the fault.
    pub(super) attempts: BTreeMap<Target, u64>,
    pub(super) causes: Causes,
}

/// The most recent occurrence of a request, or of one kind of response to it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sighting {
    pub(super) time: Time,
    /// The time on the sender's [work clock](super::planner).
    pub(super) work_time: Duration,
    last_occasion: Time,
}

impl Row {
    pub(super) fn new(wanted: Vec<RequestFault>, earlier: RequestCounts) -> Row {
        Row {
            seen: 0,
            backlog: BTreeMap::new(),
            access: Access::Read,
            is_background: false,
            has_crashed_node: false,
            occasions: Occasions::default(),
            sightings: BTreeMap::new(),
            wanted,
            earlier,
            injected: BTreeMap::new(),
            attempts: BTreeMap::new(),
            causes: Causes::default(),
        }
    }

    pub(super) fn count_request(&mut self, access: Access, is_background: bool) {
        self.seen += 1;
        self.access = self.access.max(access);
        self.is_background |= is_background;
    }

    /// Records a request or response that no fault can hit. It still shows which faults are possible.
    pub(super) fn count_sheltered(&mut self, point: Point) {
        let occasions = self.occasions.at_mut(point);
        *occasions = (*occasions).max(1);
    }

    /// Records a request or response of a worker that is catching up.
    pub(super) fn count_backlog(&mut self, point: Point) {
        *self.backlog.entry(point).or_default() += 1;
    }

    /// Records a request or response that a fault may hit.
    pub(super) fn count_sighting(&mut self, point: Point, time: Time, work_time: Duration) {
        let mut last_occasion = self.sighting(point).map(|sighting| sighting.last_occasion);
        if last_occasion.is_none_or(|last| time.since(last) >= OCCASION) {
            *self.occasions.at_mut(point) += 1;
            last_occasion = None;
        }
        self.sightings
            .insert(point, Sighting { time, work_time, last_occasion: last_occasion.unwrap_or(time) });
    }

    pub(super) fn sighting(&self, point: Point) -> Option<Sighting> {
        self.sightings.get(&point).copied()
    }

    /// Returns the time of the latest request.
    pub(super) fn last_seen(&self) -> Time {
        self.sighting(Point::Request).map_or_default(|sighting| sighting.time)
    }

    pub(super) fn has_response(&self) -> bool {
        self.occasions.has_success() || self.occasions.error > 0
    }

    /// True if this request has had a non-empty response.
    pub(super) fn has_content(&self) -> bool {
        self.occasions.response > 0
    }

    /// True if this write may be a repetition that changes nothing, because its sender restarted at the given
    /// time. A worker first gets the jobs that it had already done, but not yet acknowledged.
    pub(super) fn may_repeat_work(&self, restarted: Time) -> bool {
        let last_time = |point| self.sighting(point).map(|sighting| sighting.time);
        let last_content = last_time(Point::Response);
        let is_new_work = last_content >= Some(restarted) && last_content >= last_time(Point::EmptyResponse);
        self.access.may_write() && self.causes.is_spontaneous && self.has_content() && !is_new_work
    }

    pub(super) fn count_fault(&mut self, target: Target) {
        *self.injected.entry(target).or_default() += 1;
    }

    /// Takes back a fault whose consequences were hidden, so that it is tried again.
    pub(super) fn discount_fault(&mut self, target: Target) {
        if let Some(times) = self.injected.get_mut(&target) {
            *times = times.saturating_sub(1);
        }
    }

    /// Returns each target that the planner should hit, with its total count in this run and earlier runs.
    pub(super) fn tries(&self) -> impl Iterator<Item = (Target, u64)> {
        let targets = self.wanted.iter().flat_map(|fault| self.occasions.targets(*fault, self.access));
        targets.map(|target| (target, self.earlier.tries(target) + self.injected.get(&target).unwrap_or(&0)))
    }

    pub(super) fn absorb(&mut self, other: Row) {
        self.seen += other.seen;
        for (point, times) in other.backlog {
            *self.backlog.entry(point).or_default() += times;
        }
        self.access = self.access.max(other.access);
        self.is_background |= other.is_background;
        self.occasions.add(other.occasions);
        self.sightings.extend(other.sightings);
        for (target, times) in other.injected {
            *self.injected.entry(target).or_default() += times;
        }
    }

    /// Returns the occasions, including those that a worker has missed because it was down.
    ///
    /// A worker that restarts slowly may do most of its work in one burst after the faults. Those requests
    /// aren't rare: a fault could have hit them if the worker had kept up.
    fn occasions_with_backlog(&self) -> Occasions {
        let mut occasions = self.occasions;
        let late_requests = self.backlog.get(&Point::Request).copied().unwrap_or_default();
        if 2 * late_requests > self.seen {
            for (point, _) in self.backlog.iter().filter(|(_, times)| **times >= MANY) {
                *occasions.at_mut(*point) = occasions.at(*point).max(MIN_OCCASIONS);
            }
        }
        occasions
    }

    /// Returns this run's counts, without the roles and the name.
    pub(super) fn counts(&self) -> RequestCounts {
        let Row { seen, access, is_background, .. } = *self;
        let occasions = self.occasions_with_backlog();
        let mut counts = RequestCounts { seen, access, is_background, occasions, ..RequestCounts::default() };
        for fault in &self.wanted {
            counts.request(*fault);
        }
        for (Target { fault, point }, times) in &self.injected {
            *counts.faults.entry(fault.name().to_owned()).or_default() += times;
            let subtotals = match point {
                Point::Request | Point::Response => continue,
                Point::EmptyResponse => &mut counts.faults_at_empty,
                Point::WriteError => &mut counts.faults_at_error,
            };
            subtotals.insert(fault.name().to_owned(), *times);
        }
        counts
    }
}
