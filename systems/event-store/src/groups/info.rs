//! Describes a group and its consumers to the clients of `KurrentDB`.

use std::time::Duration;

use events::access::Caller;
use events::group::Start;
use tonic::Request;
use wire::event_store::client::groups::SubscriptionInfo;
use wire::event_store::client::groups::subscription_info::{ConnectionInfo, Measurement};

use super::report::{ConsumerReport, GroupReport};
use crate::auth::{Login, caller};
use crate::convert::signed;

/// The response time quantiles to report: each quantile's label in the API, and its rank in thousandths (500
/// is the median).
const QUANTILES: [(&str, usize); 13] = [
    ("Fastest", 0),
    ("Quintile 1", 200),
    ("Quintile 2", 400),
    ("Median", 500),
    ("Quintile 3", 600),
    ("Quintile 4", 800),
    ("90%", 900),
    ("95%", 950),
    ("99%", 990),
    ("99.5%", 995),
    ("99.9%", 999),
    ("Quintile 5", 1000),
    ("Highest", 1000),
];

/// The identity of a consumer. While authentication is off, the user name is unverified.
#[derive(Clone)]
pub(super) struct Client {
    pub(super) caller: Caller,
    pub(super) address: String,
    pub(super) user: String,
    pub(super) name: String,
}

impl Client {
    pub(super) fn from_request<T>(request: &Request<T>) -> Client {
        let header = |name| request.metadata().get(name).and_then(|value| value.to_str().ok());
        let login = header("authorization").and_then(|value| Login::from_header(value.as_bytes()));
        Client {
            caller: caller(request),
            address: request.remote_addr().map_or_default(|address| address.to_string()),
            user: login.map_or_default(|login| login.user),
            name: header("connection-name").unwrap_or_default().to_owned(),
        }
    }
}

/// Converts a report for the gRPC API.
pub(super) fn describe(report: GroupReport) -> SubscriptionInfo {
    let settings = &report.settings;
    let optional = |place: Option<u64>| place.map_or_default(|place| report.place_text(place));
    SubscriptionInfo {
        status: report.status_text().to_owned(),
        average_per_second: signed(report.events_per_second),
        total_items: report.delivered.cast_signed(),
        last_checkpointed_event_position: optional(report.checkpoint),
        last_known_event_position: optional(report.last_event),
        resolve_link_tos: settings.resolves_links,
        start_from: start_text(&report),
        message_timeout_milliseconds: signed(settings.timeout_ms),
        extra_statistics: settings.measures_times,
        max_retry_count: signed(settings.max_retries),
        live_buffer_size: signed(settings.live_buffer_size),
        buffer_size: signed(settings.history_buffer_size),
        read_batch_size: signed(settings.read_batch_size),
        check_point_after_milliseconds: signed(settings.checkpoint_after_ms),
        min_check_point_count: signed(settings.min_checkpoint_count),
        max_check_point_count: signed(settings.max_checkpoint_count),
        read_buffer_count: signed(report.buffered),
        retry_buffer_count: signed(report.retrying),
        total_in_flight_messages: signed(report.in_flight),
        outstanding_messages_count: signed(report.in_flight),
        named_consumer_strategy: report.strategy_name().to_owned(),
        max_subscriber_count: signed(settings.max_consumers),
        parked_message_count: report.parked.cast_signed(),
        connections: report.consumers.into_iter().map(connection).collect(),
        event_source: report.stream,
        group_name: report.group,
    }
}

/// Formats the position or revision at which a group starts. As in `KurrentDB`, -1 means the end of the
/// stream.
pub(super) fn start_text(report: &GroupReport) -> String {
    match report.settings.start {
        Start::At(place) => report.place_text(place),
        Start::End => report.place_text(-1),
    }
}

fn connection(consumer: ConsumerReport) -> ConnectionInfo {
    ConnectionInfo {
        from: consumer.address,
        username: consumer.user,
        average_items_per_second: signed(consumer.events_per_second),
        total_items: consumer.delivered.cast_signed(),
        observed_measurements: measurements(consumer.times),
        available_slots: signed(consumer.available_slots),
        in_flight_messages: signed(consumer.in_flight),
        connection_name: consumer.name,
    }
}

/// The mean and the quantiles of these times, in milliseconds.
fn measurements(mut times: Vec<Duration>) -> Vec<Measurement> {
    let Some(last) = times.len().checked_sub(1) else { return Vec::new() };
    times.sort_unstable();
    let mean = times.iter().sum::<Duration>() / signed(times.len()).cast_unsigned();
    let quantiles = QUANTILES.map(|(key, thousandths)| (key, times[last * thousandths / 1000]));
    let measurement = |(key, time): (&str, Duration)| Measurement {
        key: key.to_owned(),
        value: signed(time.as_millis()).into(),
    };
    [("Mean", mean)].into_iter().chain(quantiles).map(measurement).collect()
}
