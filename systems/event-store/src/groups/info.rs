//! Describes a group and its consumers to clients.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use events::View;
use events::cursor::Source;
use events::group::{ConsumerStatistics, Group, Start};
use tokio::time::Instant;
use tonic::Request;
use wire::event_store::client::groups::SubscriptionInfo;
use wire::event_store::client::groups::subscription_info::{ConnectionInfo, Measurement};

use super::requests::STRATEGIES;
use super::task::Report;
use crate::convert::signed;

/// The names that clients know for quantiles, and each quantile in thousandths.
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

/// What a consumer has said about itself. Nothing of it is verified.
#[derive(Clone)]
pub(super) struct Client {
    address: String,
    user: String,
    name: String,
    connected: Instant,
}

impl Client {
    pub(super) fn of<T>(request: &Request<T>) -> Client {
        let header = |name| request.metadata().get(name).and_then(|value| value.to_str().ok());
        let login =
            header("authorization").and_then(|value| STANDARD.decode(value.strip_prefix("Basic ")?).ok());
        let login = String::from_utf8_lossy(login.as_deref().unwrap_or_default());
        Client {
            address: request.remote_addr().map(|address| address.to_string()).unwrap_or_default(),
            user: login.split_once(':').map_or("", |(user, _password)| user).to_owned(),
            name: header("connection-name").unwrap_or_default().to_owned(),
            connected: Instant::now(),
        }
    }
}

/// Describes a group whose source ends at the position or revision `last`.
pub(super) fn describe(view: &View, group: &Group, last: Option<u64>, report: &Report) -> SubscriptionInfo {
    let (id, settings, statistics) =
        (&group.definition().id, &group.definition().settings, &report.statistics);
    let text = |place: i128| match id.source() {
        Source::All => format!("C:{place}/P:{place}"),
        Source::Stream(_) => place.to_string(),
    };
    let optional = |place: Option<u64>| place.map(|place| text(place.into())).unwrap_or_default();
    let start = if let Start::At(place) = settings.start { place.into() } else { -1 };
    let strategy = STRATEGIES.iter().find(|(strategy, _)| *strategy == settings.strategy);
    let in_flight = signed(statistics.consumers.values().map(|consumer| consumer.in_flight).sum::<usize>());
    let connections = statistics.consumers.values().zip(report.clients.values());
    let parked = group.parked(view);
    SubscriptionInfo {
        event_source: id.source.clone(),
        group_name: id.name.clone(),
        status: "Live".to_owned(),
        connections: connections.map(|(consumer, client)| connection(consumer, client)).collect(),
        average_per_second: rate(statistics.delivered, report.age),
        total_items: statistics.delivered.cast_signed(),
        last_checkpointed_event_position: optional(group.checkpoint()),
        last_known_event_position: optional(last),
        resolve_link_tos: settings.resolves_links,
        start_from: text(start),
        message_timeout_milliseconds: signed(settings.timeout_ms),
        extra_statistics: settings.measures_times,
        max_retry_count: signed(settings.max_retries),
        live_buffer_size: signed(settings.live_buffer_size),
        buffer_size: signed(settings.history_buffer_size),
        read_batch_size: signed(settings.read_batch_size),
        check_point_after_milliseconds: signed(settings.checkpoint_after_ms),
        min_check_point_count: signed(settings.min_checkpoint_count),
        max_check_point_count: signed(settings.max_checkpoint_count),
        read_buffer_count: signed(statistics.waiting),
        retry_buffer_count: signed(statistics.retrying),
        total_in_flight_messages: in_flight,
        outstanding_messages_count: in_flight,
        named_consumer_strategy: strategy.map_or("", |(_, name)| name).to_owned(),
        max_subscriber_count: signed(settings.max_consumers),
        parked_message_count: (parked.end - parked.start).cast_signed(),
    }
}

fn connection(consumer: &ConsumerStatistics, client: &Client) -> ConnectionInfo {
    ConnectionInfo {
        from: client.address.clone(),
        username: client.user.clone(),
        average_items_per_second: rate(consumer.delivered, client.connected.elapsed()),
        total_items: consumer.delivered.cast_signed(),
        observed_measurements: measurements(consumer.times.clone()),
        available_slots: signed(consumer.available_slots),
        in_flight_messages: signed(consumer.in_flight),
        connection_name: client.name.clone(),
    }
}

/// Events per second.
fn rate(events: u64, time: Duration) -> i32 {
    signed(events / time.as_secs().max(1))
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
