//! The read-only routes under `/subscriptions`, with the JSON keys of `KurrentDB`'s HTTP API and a few of our
//! own.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Extension, Json, Router};
use events::access::Caller;
use events::group::Start;
use serde_json::{Value, json};
use tonic::Code;

use super::admin::WithCaller;
use super::info::start_text;
use super::report::ConsumerReport;
use super::{GroupReport, Groups, ListGroups};

type Response = Result<Json<Value>, (StatusCode, Json<Value>)>;

/// The caller that the authentication layer attached to the request, or `None` for an anonymous request.
type Login = Option<Extension<Caller>>;

pub(super) fn routes(groups: Arc<Groups>) -> Router {
    Router::new()
        .route("/subscriptions", get(all_groups))
        .route("/subscriptions/{stream}", get(groups_of_stream))
        .route("/subscriptions/{stream}/{group}/info", get(one_group))
        .with_state(groups)
}

async fn all_groups(State(groups): State<Arc<Groups>>, login: Login) -> Response {
    let reports = list(&groups, login, ListGroups::default()).await?;
    Ok(Json(reports.iter().map(summary).collect()))
}

async fn groups_of_stream(
    State(groups): State<Arc<Groups>>,
    login: Login,
    Path(stream): Path<String>,
) -> Response {
    let reports = list(&groups, login, ListGroups { stream: Some(stream), ..ListGroups::default() }).await?;
    if reports.is_empty() {
        return Err(error(StatusCode::NOT_FOUND, "this stream has no groups"));
    }
    Ok(Json(reports.iter().map(summary).collect()))
}

async fn one_group(
    State(groups): State<Arc<Groups>>,
    login: Login,
    Path((stream, group)): Path<(String, String)>,
) -> Response {
    let reports =
        list(&groups, login, ListGroups { stream: Some(stream), group: Some(group), after: None }).await?;
    let report = reports.first().ok_or_else(|| error(StatusCode::NOT_FOUND, "this group does not exist"))?;
    Ok(Json(details(report)))
}

async fn list(
    groups: &Groups,
    login: Login,
    call: ListGroups,
) -> Result<Vec<GroupReport>, (StatusCode, Json<Value>)> {
    let caller = login.map_or_default(|Extension(caller)| caller);
    let reports = call.collect(|call| groups.list_groups(WithCaller { call, caller: caller.clone() })).await;
    reports.map_err(|status| match status.code() {
        Code::Unauthenticated | Code::PermissionDenied => error(StatusCode::FORBIDDEN, status.message()),
        _ => error(StatusCode::SERVICE_UNAVAILABLE, status.message()),
    })
}

fn error(code: StatusCode, message: &str) -> (StatusCode, Json<Value>) {
    (code, Json(json!({ "error": message })))
}

fn summary(report: &GroupReport) -> Value {
    // Older tools read the `…EventNumber` keys, which hold stream revisions. Report -1 for a group on `$all`,
    // or if there is no revision yet.
    let number = |place: Option<u64>| match place {
        Some(revision) if !report.is_of_all() => revision.cast_signed(),
        _ => -1,
    };
    json!({
        "eventStreamId": report.stream,
        "groupName": report.group,
        "status": report.status_text(),
        "averageItemsPerSecond": report.events_per_second,
        "totalItemsProcessed": report.delivered,
        "lastProcessedEventNumber": number(report.checkpoint),
        "lastKnownEventNumber": number(report.last_event),
        "lastCheckpointedEventPosition": report.checkpoint.map(|place| report.place_text(place)),
        "lastKnownEventPosition": report.last_event.map(|place| report.place_text(place)),
        "connectionCount": report.consumers.len(),
        "totalInFlightMessages": report.in_flight,
        "parkedMessageCount": report.parked,
        "lag": report.lag,
    })
}

fn details(report: &GroupReport) -> Value {
    let settings = &report.settings;
    let start = if let Start::At(place) = settings.start { place.cast_signed() } else { -1 };
    let mut details = summary(report);
    details["readBufferCount"] = report.buffered.into();
    details["retryBufferCount"] = report.retrying.into();
    details["outstandingMessagesCount"] = report.in_flight.into();
    details["connections"] = report.consumers.iter().map(connection).collect();
    details["config"] = json!({
        "resolveLinktos": settings.resolves_links,
        "startFrom": start,
        "startPosition": start_text(report),
        "messageTimeoutMilliseconds": settings.timeout_ms,
        "extraStatistics": settings.measures_times,
        "maxRetryCount": settings.max_retries,
        "liveBufferSize": settings.live_buffer_size,
        "bufferSize": settings.history_buffer_size,
        "readBatchSize": settings.read_batch_size,
        "checkPointAfterMilliseconds": settings.checkpoint_after_ms,
        "minCheckPointCount": settings.min_checkpoint_count,
        "maxCheckPointCount": settings.max_checkpoint_count,
        "maxSubscriberCount": settings.max_consumers,
        "namedConsumerStrategy": report.strategy_name(),
    });
    details
}

fn connection(consumer: &ConsumerReport) -> Value {
    json!({
        "from": consumer.address,
        "username": consumer.user,
        "connectionName": consumer.name,
        "averageItemsPerSecond": consumer.events_per_second,
        "totalItems": consumer.delivered,
        "availableSlots": consumer.available_slots,
        "inFlightMessages": consumer.in_flight,
    })
}
