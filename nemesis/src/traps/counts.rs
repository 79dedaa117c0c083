//! The statistics of one distinct request, and the rule for which faults it must get.
//!
//! A fault can only corrupt data at a request that changes some, so a *valid* verdict requires every
//! requested fault at every write. Each fault that a request still lacks is a [`Gap`]. A gap is only listed,
//! and not required, if the request is a read or is too rare to hit.
//!
//! An empty response doesn't prove that a write did nothing. For example, `SET k v NX GET` returns nil when
//! it succeeds, and a dequeuing `UPDATE` returns no rows when it doesn't. So the empty and the non-empty
//! responses to a write are separate targets. So are its errors, because a fault there doesn't test what
//! happens after a success. Errors are only required if the write never succeeds.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Activity, RequestFault};

/// A request or response that occurred in fewer seconds than this is too rare to be required.
pub(super) const MIN_OCCASIONS: u64 = 5;
/// A request that was sent this many times needs only two occasions. It isn't rare: either the run was short,
/// or the sender was down for most of it.
pub(super) const MANY: u64 = 20;
/// The number of faults of each kind that unnamed traffic needs, because it mixes many different requests.
const UNNAMED_TRIES: u64 = 8;

/// Whether a request changes data.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize, strum::Display,
)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum Access {
    /// The request definitely changes no data.
    Read,
    /// The effect is unknown, as for a script or encrypted traffic. It counts as a write.
    #[default]
    Unknown,
    /// The request is meant to change data.
    Write,
}

impl Access {
    /// True unless the request is known to be a read.
    pub fn may_write(self) -> bool {
        self != Access::Read
    }
}

/// The outcome that a response reports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ResponseKind {
    /// The response has content.
    Content,
    /// The response has no content, such as nil or zero rows. The request may still have had an effect.
    Empty,
    /// A request that may write has failed. A read's error, such as HTTP 404, counts as content.
    WriteError,
}

impl ResponseKind {
    /// Returns the kind of a response that isn't an error.
    pub fn success(is_empty: bool) -> ResponseKind {
        if is_empty { ResponseKind::Empty } else { ResponseKind::Content }
    }

    /// Returns the kind of an error response to a request with this access.
    pub fn error(access: Access) -> ResponseKind {
        if access.may_write() { ResponseKind::WriteError } else { ResponseKind::Content }
    }
}

/// The point in an exchange at which a fault can hit.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Point {
    Request,
    Response,
    EmptyResponse,
    WriteError,
}

impl From<ResponseKind> for Point {
    fn from(kind: ResponseKind) -> Point {
        match kind {
            ResponseKind::Content => Point::Response,
            ResponseKind::Empty => Point::EmptyResponse,
            ResponseKind::WriteError => Point::WriteError,
        }
    }
}

impl Point {
    const ALL: [Point; 4] = [Point::Request, Point::Response, Point::EmptyResponse, Point::WriteError];

    /// True if a schedule's step needs `on.empty` to aim at this point.
    pub(super) fn lacks_content(self) -> bool {
        matches!(self, Point::EmptyResponse | Point::WriteError)
    }

    pub(super) fn activity(self) -> Activity {
        if self == Point::Request { Activity::Request } else { Activity::Response }
    }
}

/// A kind of fault at one point of an exchange.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Target {
    pub(super) fault: RequestFault,
    pub(super) point: Point,
}

/// The number of seconds in which a fault could have hit a request or its responses. Counting seconds instead
/// of messages keeps a single burst from looking like a common request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Occasions {
    /// The seconds with the request.
    pub request: u64,
    /// The seconds with a non-empty response.
    pub response: u64,
    /// The seconds with an empty response.
    pub empty_response: u64,
    /// The seconds in which the write failed.
    #[serde(default)]
    pub error: u64,
}

impl Occasions {
    pub(super) fn at(mut self, point: Point) -> u64 {
        *self.at_mut(point)
    }

    pub(super) fn at_mut(&mut self, point: Point) -> &mut u64 {
        match point {
            Point::Request => &mut self.request,
            Point::Response => &mut self.response,
            Point::EmptyResponse => &mut self.empty_response,
            Point::WriteError => &mut self.error,
        }
    }

    pub(super) fn has_success(self) -> bool {
        self.response > 0 || self.empty_response > 0
    }

    /// True if a missing fault at this point is a [`Gap`].
    pub(super) fn matters(self, point: Point) -> bool {
        point != Point::WriteError || !self.has_success()
    }

    /// Returns the occasions for a schedule's step with `on.empty`, which also matches errors.
    pub fn without_content(self) -> u64 {
        self.empty_response + self.error
    }

    /// Adds the occasions of another run. A run's first sighting counts even if no fault could hit it, so
    /// first sightings don't add up.
    pub(super) fn add(&mut self, other: Occasions) {
        for point in Point::ALL {
            let own = self.at_mut(point);
            *own += other.at(point).saturating_sub((*own).min(1));
        }
    }

    /// Returns the points at which this fault should hit. There are none for a fault at the response to a
    /// one-way message.
    pub(super) fn targets(self, fault: RequestFault, access: Access) -> impl Iterator<Item = Target> {
        let is_useful = move |point: &Point| match point {
            Point::Request => true,
            Point::Response => self.response > 0,
            // A read that found nothing is usually an idle poll, which tests little.
            Point::EmptyResponse => self.empty_response > 0 && (access.may_write() || self.response == 0),
            Point::WriteError => self.error > 0,
        };
        Point::ALL
            .into_iter()
            .filter(move |point| point.activity() == fault.activity())
            .filter(is_useful)
            .map(move |point| Target { fault, point })
    }
}

/// Statistics for all requests with the same sender role, peer role and name, including the faults injected
/// into them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct RequestCounts {
    /// The sender's role.
    pub from: String,
    /// The peer's role.
    pub to: String,
    /// The request's name, with IDs and other values removed, such as `GET /users/*`.
    pub name: String,
    /// The number of times the request was sent.
    pub seen: u64,
    /// How often each fault was injected. A fault that was requested but never injected has the count 0.
    pub faults: BTreeMap<String, u64>,
    /// Whether the request changes data.
    #[serde(default)]
    pub access: Access,
    /// True if the request was also sent before the clients started, like a poll or a heartbeat.
    #[serde(default, rename = "background")]
    pub is_background: bool,
    /// The chances that faults had to hit.
    #[serde(default)]
    pub occasions: Occasions,
    /// How many of the `faults` hit an empty response.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub faults_at_empty: BTreeMap<String, u64>,
    /// How many of the `faults` hit a write's error.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub faults_at_error: BTreeMap<String, u64>,
}

/// A requested fault that a request hasn't had yet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Gap<'a> {
    /// The request.
    pub request: &'a RequestCounts,
    /// The missing fault.
    pub fault: RequestFault,
    /// True if the fault is missing at an empty response, or at an error.
    pub is_at_empty: bool,
    /// True if the gap rules out a *valid* verdict.
    pub is_required: bool,
    /// The number of injections that would close the gap.
    pub missing_tries: u64,
}

impl Gap<'_> {
    /// Returns a key that sorts the most important gap first: writes come before reads, the clients' work
    /// before background work, and frequent requests before rare ones.
    pub fn priority(&self) -> impl Ord + use<> {
        let RequestCounts { access, is_background, seen, .. } = *self.request;
        (!self.is_required, !access.may_write(), is_background || self.is_at_empty, u64::MAX - seen)
    }

    /// Estimates the time that a run needs to close this gap, including the wait for the system to recover.
    pub fn cost(&self) -> Duration {
        let seconds = match self.fault {
            RequestFault::LoseRequest | RequestFault::LoseResponse => 2,
            RequestFault::DelayRequest | RequestFault::Kill => 4,
        };
        Duration::from_secs(seconds * self.missing_tries)
    }
}

impl RequestCounts {
    /// The name of all requests that use TLS or an unknown protocol.
    pub const UNNAMED: &str = "(unnamed)";
    /// The name of the row for a link that carried data, but only logins, pings or startup requests.
    pub const PLACEHOLDER: &str = "(no request after startup)";

    /// True if this row stands for a link without requests.
    pub fn is_placeholder(&self) -> bool {
        self.name == RequestCounts::PLACEHOLDER
    }

    /// True if the request may write, and this point is common enough to be hit.
    fn is_required_at(&self, point: Point) -> bool {
        let occasions = self.occasions.at(point);
        let is_usual = 2 * occasions >= self.occasions.request;
        let is_common = occasions >= MIN_OCCASIONS || (occasions >= 2 && is_usual && self.seen >= MANY);
        self.access.may_write() && is_common
    }

    /// Returns the requested faults that this request still lacks.
    pub fn gaps(&self) -> impl Iterator<Item = Gap<'_>> {
        let requested = RequestFault::ALL.into_iter().filter(|fault| self.faults.contains_key(fault.name()));
        requested.flat_map(|fault| self.targets(fault)).filter_map(|target| {
            let missing_tries = needed_tries(&self.name).saturating_sub(self.tries(target));
            (missing_tries > 0).then(|| Gap {
                request: self,
                fault: target.fault,
                is_at_empty: target.point.lacks_content(),
                is_required: self.is_required_at(target.point),
                missing_tries,
            })
        })
    }

    /// Counts the injections that have helped to close a gap at a write. It grows with progress.
    pub fn progress(&self) -> u64 {
        if !self.access.may_write() {
            return 0;
        }
        let targets = RequestFault::ALL.into_iter().flat_map(|fault| self.targets(fault));
        targets.map(|target| self.tries(target).min(needed_tries(&self.name))).sum()
    }

    /// True if the fault can hit this request. For example, a one-way message has no response to lose.
    pub fn can_get(&self, fault: RequestFault) -> bool {
        !self.is_placeholder() && self.occasions.targets(fault, self.access).next().is_some()
    }

    /// Marks a fault as requested, unless it can't hit this request.
    pub fn request(&mut self, fault: RequestFault) {
        if self.can_get(fault) {
            self.faults.entry(fault.name().to_owned()).or_default();
        }
    }

    /// Takes back all injected faults, because their run couldn't have shown a violation.
    pub fn forget_faults(&mut self) {
        self.faults.values_mut().for_each(|times| *times = 0);
        self.faults_at_empty.clear();
        self.faults_at_error.clear();
    }

    /// Adds the counts of the same request from another run.
    pub fn add(&mut self, other: &RequestCounts) {
        self.seen += other.seen;
        self.access = self.access.max(other.access);
        self.is_background |= other.is_background;
        self.occasions.add(other.occasions);
        for (own, others) in [
            (&mut self.faults, &other.faults),
            (&mut self.faults_at_empty, &other.faults_at_empty),
            (&mut self.faults_at_error, &other.faults_at_error),
        ] {
            for (fault, times) in others {
                *own.entry(fault.clone()).or_default() += times;
            }
        }
    }

    pub(super) fn tries(&self, Target { fault, point }: Target) -> u64 {
        let [all, at_empty, at_error] = [&self.faults, &self.faults_at_empty, &self.faults_at_error]
            .map(|counts| counts.get(fault.name()).copied().unwrap_or_default());
        match point {
            Point::Request | Point::Response => all.saturating_sub(at_empty + at_error),
            Point::EmptyResponse => at_empty,
            Point::WriteError => at_error,
        }
    }

    /// Returns the targets of a fault that is listed in `faults`. Such a fault has a target even if no
    /// occasions were recorded.
    fn targets(&self, fault: RequestFault) -> impl Iterator<Item = Target> {
        let mut occasions = self.occasions;
        if occasions.without_content() == 0 {
            occasions.response = occasions.response.max(1);
        }
        occasions.targets(fault, self.access).filter(move |target| occasions.matters(target.point))
    }
}

/// Returns how often the request with this name must get a fault for that fault to count as tested.
pub(super) fn needed_tries(name: &str) -> u64 {
    if name == RequestCounts::UNNAMED { UNNAMED_TRIES } else { 1 }
}
