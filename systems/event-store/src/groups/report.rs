//! The state of a group, combined from the store, the group's task and its backlog meter.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::sync::{MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use events::View;
use events::access::Caller;
use events::cursor::Source;
use events::group::{Backlog, BacklogMeter, Group, GroupId, GroupSettings, MAX_GROUPS, Statistics};
use raft::Term;
use serde::{Deserialize, Serialize};
use tonic::Status;

use super::requests::STRATEGIES;
use super::task::Activity;
use super::{Groups, failed};

/// The time that one request may spend scanning `$all` for the lag of its groups. The next request continues
/// the scan.
const SCAN_TIME: Duration = Duration::from_secs(1);

/// The state of a group. `event-store group list --json` prints these fields, so scripts rely on their names.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct GroupReport {
    pub(crate) stream: String,
    pub(crate) group: String,
    pub(crate) status: GroupStatus,
    /// The number of events that consumers still have to process. `None` if the group's events can't be read.
    pub(crate) lag: Option<u64>,
    /// False if the lag is only an upper bound.
    pub(crate) lag_is_exact: bool,
    pub(crate) in_flight: u64,
    /// The number of events that were read and wait for their first delivery.
    pub(crate) buffered: u64,
    pub(crate) retrying: u64,
    pub(crate) parked: u64,
    pub(crate) replaying: u64,
    pub(crate) oldest_parked_seconds: Option<u64>,
    pub(crate) oldest_parked_reason: Option<String>,
    pub(crate) checkpoint: Option<u64>,
    pub(crate) last_event: Option<u64>,
    pub(crate) events_per_second: u64,
    /// The number of events sent to consumers. This counter and the next two restart at 0 after a failover or
    /// an update of the group.
    pub(crate) delivered: u64,
    pub(crate) parked_by_nack: u64,
    pub(crate) parked_after_retries: u64,
    pub(crate) filter: Option<String>,
    pub(crate) settings: GroupSettings,
    pub(crate) consumers: Vec<ConsumerReport>,
    pub(crate) access_denied: Option<Denial>,
}

/// Records that a consumer was disconnected because its user may not read a stream.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Denial {
    pub(crate) user: String,
    /// The stream that the user may not read. `None` if the recipient of the report may not read it either.
    pub(crate) stream: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum GroupStatus {
    /// Consumers get new events as they are appended.
    Live,
    /// Events are waiting for consumers.
    Behind,
    /// The group's events cannot be read.
    Unreadable,
}

/// The state of a connected consumer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ConsumerReport {
    pub(crate) name: String,
    pub(crate) user: String,
    pub(crate) address: String,
    pub(crate) in_flight: u64,
    pub(crate) available_slots: u64,
    pub(crate) delivered: u64,
    pub(crate) events_per_second: u64,
    /// How long the consumer took to ack or nack its most recent events. Only the gRPC API reports these
    /// times.
    #[serde(skip)]
    pub(super) times: Vec<Duration>,
}

impl GroupReport {
    /// Removes the name of a stream that the recipient of this report may not read. Names can contain private
    /// data.
    pub(super) fn redact(&mut self, view: &View, recipient: &Caller) {
        let Some(denial) = &mut self.access_denied else { return };
        denial.stream.take_if(|stream| {
            let source = Source::Stream(stream.clone().into());
            *stream != self.stream && view.authorize_read(recipient, &source).is_err()
        });
    }

    pub(crate) fn strategy_name(&self) -> &'static str {
        let known = STRATEGIES.iter().find(|(strategy, _)| *strategy == self.settings.strategy);
        known.map_or("", |(_, name)| name)
    }

    pub(crate) fn is_of_all(&self) -> bool {
        GroupId::new(&self.stream, &self.group).source() == Source::All
    }

    /// Formats the status as `KurrentDB` does: a comma-separated list of flags.
    pub(super) fn status_text(&self) -> &'static str {
        match (self.status, self.replaying > 0) {
            (GroupStatus::Live, false) => "Live",
            (GroupStatus::Live, true) => "ReplayingParkedMessages, Live",
            (GroupStatus::Behind, false) => "Behind",
            (GroupStatus::Behind, true) => "Behind, ReplayingParkedMessages",
            (GroupStatus::Unreadable, _) => "NotReady",
        }
    }

    /// A position or revision in the format of `KurrentDB`.
    pub(super) fn place_text(&self, place: impl Display) -> String {
        if self.is_of_all() { format!("C:{place}/P:{place}") } else { place.to_string() }
    }
}

/// Returns the deadline for the scans of `$all` that one request makes to compute the lag of groups.
pub(super) fn scan_deadline() -> Instant {
    Instant::now() + SCAN_TIME
}

impl Groups {
    /// Builds the status report of a group. This node must be the leader in `term`. Scanning events to
    /// compute the lag stops at `deadline`.
    pub(super) async fn report(
        &self,
        view: &View,
        group: &Group,
        term: Term,
        deadline: Instant,
    ) -> Result<GroupReport, Status> {
        let activity = match self.task(group, term) {
            Some(task) => task.activity().await,
            None => None,
        };
        let statistics = activity.as_ref().map(|activity| activity.statistics.clone());
        let backlog = self.measure(view, group, statistics, deadline).await?;
        let activity = activity.unwrap_or_default();

        let definition = group.definition();
        let consumers = consumers(&activity);
        let in_flight = consumers.iter().map(|consumer| consumer.in_flight).sum();
        let status = backlog.as_ref().map_or(GroupStatus::Unreadable, |backlog| {
            let waiting = backlog.lag.saturating_sub(in_flight);
            status(waiting, &consumers, &definition.settings)
        });
        let parked = group.parked(view);
        let oldest_parked = backlog.as_ref().and_then(|backlog| backlog.oldest_parked.as_ref());
        let now = self.node.streams.reader.now();
        let age = |parked_at: u64| Duration::from_nanos(now.0.saturating_sub(parked_at));
        Ok(GroupReport {
            stream: definition.id.source.clone(),
            group: definition.id.name.clone(),
            status,
            lag: backlog.as_ref().map(|backlog| backlog.lag),
            lag_is_exact: backlog.as_ref().is_some_and(|backlog| backlog.is_exact),
            in_flight,
            buffered: activity.statistics.waiting as u64,
            retrying: activity.statistics.retrying as u64,
            parked: parked.end - parked.start,
            replaying: backlog.as_ref().map_or(0, |backlog| backlog.replaying),
            oldest_parked_seconds: oldest_parked.map(|(parked_at, _)| age(parked_at.0).as_secs()),
            oldest_parked_reason: oldest_parked.map(|(_, reason)| reason.clone()),
            checkpoint: group.checkpoint(),
            last_event: backlog.as_ref().and_then(|backlog| backlog.last),
            events_per_second: activity.rate,
            delivered: activity.statistics.delivered,
            parked_by_nack: activity.statistics.parked_by_nack,
            parked_after_retries: activity.statistics.parked_after_retries,
            filter: definition.filter.as_ref().map(ToString::to_string),
            settings: definition.settings.clone(),
            consumers,
            access_denied: activity.denial,
        })
    }

    /// Measures a group's backlog. Returns `None` instead of an error if its events can't be read, so that
    /// the other groups can still be listed.
    async fn measure(
        &self,
        view: &View,
        group: &Group,
        statistics: Option<Statistics>,
        deadline: Instant,
    ) -> Result<Option<Backlog>, Status> {
        // Take the meter out of the cache instead of holding the lock. A concurrent request then creates its
        // own meter and doesn't have to wait.
        let id = &group.definition().id;
        let known = self.meters().remove(id);
        let mut meter = match known {
            Some(meter) if meter.version() == group.version() => meter,
            _ => BacklogMeter::new(group).map_err(|why| failed(id, &why))?,
        };

        let (owned_view, owned_group) = (view.clone(), group.clone());
        let measured = self.node.streams.reader.event_files().on_thread(meter.uses_index(), move |archive| {
            let keep_going = || Instant::now() < deadline;
            let backlog =
                meter.measure((&owned_view, archive), &owned_group, statistics.as_ref(), keep_going);
            (meter, backlog)
        });
        let (meter, backlog) = measured.await?;
        self.keep_meter(id, meter);
        Ok(backlog.ok())
    }

    fn keep_meter(&self, id: &GroupId, meter: BacklogMeter) {
        let mut meters = self.meters();
        // Clear an oversized cache, so that the meters of deleted groups don't accumulate.
        if meters.len() >= 2 * MAX_GROUPS {
            meters.clear();
        }
        // This may overwrite a meter that a concurrent request has cached, which is fine because both meters
        // are valid.
        meters.insert(id.clone(), meter);
    }

    fn meters(&self) -> MutexGuard<'_, BTreeMap<GroupId, BacklogMeter>> {
        self.meters.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Decides whether a group is live or behind. `waiting` is the number of unfinished events that aren't in
/// flight.
fn status(waiting: u64, consumers: &[ConsumerReport], settings: &GroupSettings) -> GroupStatus {
    // Tolerate a small backlog while a consumer has free slots, because under load a few events are always
    // waiting to be sent.
    let has_room = consumers.iter().any(|consumer| consumer.available_slots > 0);
    let tolerated = if has_room { settings.live_buffer_size.into() } else { 0 };
    if waiting > tolerated { GroupStatus::Behind } else { GroupStatus::Live }
}

fn consumers(activity: &Activity) -> Vec<ConsumerReport> {
    let mut reports = Vec::new();
    for (id, (client, rate)) in &activity.clients {
        let statistics = &activity.statistics.consumers[id];
        reports.push(ConsumerReport {
            name: client.name.clone(),
            user: client.user.clone(),
            address: client.address.clone(),
            in_flight: statistics.in_flight as u64,
            available_slots: statistics.available_slots as u64,
            delivered: statistics.delivered,
            events_per_second: *rate,
            times: statistics.times.clone(),
        });
    }
    reports
}
