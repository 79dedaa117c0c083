//! A client for the API of `KurrentDB` (`EventStoreDB`), which `event-store` speaks too.
//!
//! Appends use `BatchAppend`, which reports errors inside the response, so they definitely come from the
//! server. With the other calls, a lost connection can look like a rejection.

mod audit;
mod login;
mod probe;
mod queue;
mod read_models;
mod system;
mod topic;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use checker::events::{ALL, Expected, Op, Ret, Seen};
use checker::projection;
use futures_util::FutureExt as _;
use futures_util::future::{BoxFuture, ready};
use history::{Key, Operation};
use login::{AuthorizedChannel, Credentials, LoggedIn};
use nemesis::NodeId;
use prost::Message as _;
use read_models::ReadModels;
pub(crate) use system::EventStore;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};
use wire::event_store::client::streams::batch_append_req::options::ExpectedStreamPosition;
use wire::event_store::client::streams::batch_append_resp::{self, success};
use wire::event_store::client::streams::read_req::{self, filter_options, options, stream_options};
use wire::event_store::client::streams::read_resp::{Content, RecordedEvent};
use wire::event_store::client::streams::streams_client::StreamsClient;
use wire::event_store::client::streams::{BatchAppendReq, Pair, ProposedMessage, ReadReq, batch_append_req};
use wire::event_store::client::wrong_expected_version::CurrentStreamRevisionOption;
use wire::event_store::client::{
    AllStreamPosition, Empty, StreamIdentifier, Uuid, WrongExpectedVersion, uuid,
};
use workload::registry::Entry;
use workload::store::InvalidResponse;

use crate::clients::etcd::membership::Members;
use crate::clients::etcd::{channel, root, was_sent};
use crate::cluster::addresses::Endpoints;
use crate::cluster::interface::client_entry::ClientEntry;
use crate::cluster::interface::pending_op::PendingOp;
use crate::cluster::interface::protocol::{self, ClientError, Protocol};
use crate::cluster::interface::protocol_spec::ProtocolSpec;
use crate::cluster::membership::Membership;
use crate::settings::layout::Ports;
use crate::settings::options::Reads;

/// The time allowed for reading all events in the store.
const READ_ALL_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(20);
/// How long a `follow` op may keep its subscription open.
const SUBSCRIPTION_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(500);
const MAX_SUBSCRIPTION_EVENTS: usize = 2000;
/// The maximum size of a gRPC response message, in bytes.
const MAX_MESSAGE_SIZE: usize = 64 << 20;

/// The `KurrentDB` gRPC protocol, with the workloads that a particular server supports.
pub(crate) struct Kurrent {
    can_execute: fn(&Entry) -> bool,
    /// Whether the server can check its own data, as only `event-store` does.
    has_audit: bool,
}

impl Kurrent {
    /// The protocol of `event-store`, including its own projections API.
    pub(crate) const EVENT_STORE: Kurrent = Kurrent {
        can_execute: |workload| uses_kurrent_api(workload) || workload.name() == "projection",
        has_audit: true,
    };
    /// The protocol for third-party servers, which excludes `event-store`'s projections API and data
    /// verification.
    pub(crate) const KURRENT: Kurrent = Kurrent { can_execute: uses_kurrent_api, has_audit: false };
}

fn uses_kurrent_api(workload: &Entry) -> bool {
    matches!(workload.name(), "events" | "subscription" | "topic" | "queue")
}

pub(crate) const CLIENT: ClientEntry = ClientEntry {
    name: "kurrent",
    description: "the KurrentDB (EventStoreDB) streams API",
    login: None,
    create: |login| {
        if login.password.is_empty() { Box::new(Kurrent::KURRENT) } else { Box::new(LoggedIn::new(&login)) }
    },
    identify: |_, address| probe::identify(address).boxed(),
    marker: None,
    compose_probe: None,
    for_running: None,
    for_sql: None,
};

impl Protocol for Kurrent {
    fn spec(&self) -> ProtocolSpec {
        let ports = Ports { peer: 1112, ..Ports::starting_at(2113) };
        ProtocolSpec {
            preferred_workload: Some("events"),
            workload_flags: &[workload::GROUP_REDELIVERY],
            elects_leaders: true,
            ..ProtocolSpec::new(ports, self.can_execute)
        }
    }

    fn client(&self, _: NodeId, endpoints: &Endpoints, reads: Reads) -> Box<dyn protocol::Client> {
        Box::new(Client::new(endpoints.client, &Credentials::default(), reads))
    }

    fn probe(&self, _: NodeId, endpoints: &Endpoints) -> Arc<dyn protocol::Probe> {
        Arc::new(probe::Probe::new(endpoints.client, Credentials::default()))
    }

    fn disagreement<'a>(
        &'a self,
        addresses: &'a BTreeMap<NodeId, SocketAddr>,
    ) -> BoxFuture<'a, Option<String>> {
        if self.has_audit { audit::disagreement(addresses).boxed() } else { ready(None).boxed() }
    }

    fn reports_damage(&self, address: SocketAddr) -> BoxFuture<'_, bool> {
        if self.has_audit { audit::reports_damage(address).boxed() } else { ready(false).boxed() }
    }

    fn membership(&self) -> Option<&dyn Membership> {
        Some(&Members)
    }
}

/// A `KurrentDB` client that executes ops against one node.
struct Client {
    streams: StreamsClient<AuthorizedChannel>,
    reads: Reads,
    read_models: ReadModels,
    positions: topic::Positions,
    queue: queue::Queue,
}

/// The outcome of an op.
enum OpOutcome<R = Ret> {
    Answer(R),
    /// The op definitely did not happen.
    Failed(String),
    /// The op may have happened.
    Indeterminate(String),
}

impl protocol::Client for Client {
    fn perform<'a>(&'a mut self, pending: &'a mut PendingOp) -> BoxFuture<'a, Result<(), ClientError>> {
        self.execute(pending).boxed()
    }
}

impl Client {
    fn new(address: SocketAddr, credentials: &Credentials, reads: Reads) -> Client {
        let channel = channel(address);
        let authorized = credentials.authorize(channel.clone());
        Client {
            streams: StreamsClient::new(authorized.clone()).max_decoding_message_size(MAX_MESSAGE_SIZE),
            reads,
            // Projection calls need no credentials. They go only to the bundled `event-store`, which has no
            // authentication.
            read_models: ReadModels::new(channel, reads),
            positions: topic::Positions::new(),
            queue: queue::Queue::new(authorized),
        }
    }

    async fn execute(&mut self, pending: &mut PendingOp) -> Result<(), ClientError> {
        let limit = pending.timeout;
        let (key, invocation) = pending.invocation();
        if matches!(invocation.f.as_str(), "enqueue" | "dequeue" | "ack") {
            return self.execute_queue_op(&invocation, pending).await;
        }
        let stream = key.cloned().ok_or_else(|| ClientError::Program("an op without a stream".to_owned()))?;
        if matches!(invocation.f.as_str(), "send" | "poll" | "assign") {
            return self.execute_topic_op(&stream, &invocation, pending).await;
        }
        if let Ok(op) = projection::Op::read_invocation(&invocation) {
            let heard = self.transfer_or_query(&stream, &op, limit).await?;
            return record(&op, heard, pending);
        }
        let op = Op::read_invocation(&invocation).map_err(|why| ClientError::Program(why.to_string()))?;
        let heard = match &op {
            Op::Follow { after, prefix } => match self.follow(&stream, *after, prefix.as_deref()).await {
                Ok(ret) => OpOutcome::Answer(ret?),
                Err(status) => OpOutcome::Failed(error_message(&status)),
            },
            Op::Append { expected, events } => {
                let request = append(&stream, *expected, events);
                match timeout(limit, self.append(request)).await {
                    Ok(heard) => heard?,
                    Err(_elapsed) => OpOutcome::Indeterminate(format!("no response within {limit:?}")),
                }
            }
            Op::Delete { .. } | Op::SetMetadata { .. } => {
                return Err(ClientError::Program("only simulated clients delete streams".to_owned()));
            }
            Op::Read { last } => {
                let time_limit = if stream.as_str() == ALL { READ_ALL_TIMEOUT.max(limit) } else { limit };
                match timeout(time_limit, self.read(&stream, read(&stream, *last))).await {
                    Ok(Ok(events)) => OpOutcome::Answer(Ret::Events(Arc::new(events?))),
                    // A read changes nothing, so any error is a definite failure.
                    Ok(Err(status)) => OpOutcome::Failed(error_message(&status)),
                    Err(_elapsed) => OpOutcome::Failed(format!("no response within {time_limit:?}")),
                }
            }
        };
        record(&op, heard, pending)
    }

    async fn append(&mut self, request: BatchAppendReq) -> Result<OpOutcome, InvalidResponse> {
        let sent = futures_util::stream::iter([request]);
        let response = async { self.streams.batch_append(sent).await?.into_inner().message().await };
        let response = match response.await {
            Ok(Some(response)) => response,
            Ok(None) => return Ok(OpOutcome::Indeterminate("the call ended without a response".to_owned())),
            Err(status) if !was_sent(&status) => return Ok(OpOutcome::Failed(error_message(&status))),
            // Treat a rejected call as a definite failure. It carried only this append, so nothing was
            // written.
            Err(status) if is_rejection(&status) => return Ok(OpOutcome::Failed(error_message(&status))),
            Err(status) => return Ok(OpOutcome::Indeterminate(error_message(&status))),
        };
        match response.result {
            Some(batch_append_resp::Result::Success(done)) => {
                let (Some(success::CurrentRevisionOption::CurrentRevision(revision)), Some(position)) =
                    (done.current_revision_option, done.position_option)
                else {
                    return Err(InvalidResponse("an append without revision or position".to_owned()));
                };
                let success::PositionOption::Position(position) = position else {
                    return Err(InvalidResponse("an append without a position".to_owned()));
                };
                Ok(OpOutcome::Answer(Ret::Appended { revision, position: position.commit_position }))
            }
            Some(batch_append_resp::Result::Error(error)) => {
                let code = Code::from(error.code);
                let details = error.details.unwrap_or_default();
                Ok(match code {
                    Code::AlreadyExists if details.type_url.ends_with("WrongExpectedVersion") => {
                        let details = WrongExpectedVersion::decode(details.value);
                        let details = details.map_err(|why| InvalidResponse(why.to_string()))?;
                        let last = match details.current_stream_revision_option {
                            Some(CurrentStreamRevisionOption::CurrentStreamRevision(last)) => Some(last),
                            _ => None,
                        };
                        OpOutcome::Answer(Ret::Refused { last })
                    }
                    Code::InvalidArgument | Code::NotFound | Code::PermissionDenied | Code::Unavailable => {
                        OpOutcome::Failed(error.message)
                    }
                    _ => OpOutcome::Indeterminate(format!("{code:?}: {}", error.message)),
                })
            }
            None => Err(InvalidResponse("a response to an append without a result".to_owned())),
        }
    }

    async fn read(
        &mut self,
        stream: &Key,
        request: ReadReq,
    ) -> Result<Result<Vec<Seen>, InvalidResponse>, Status> {
        let is_of_all = stream.as_str() == ALL;
        let mut request = Request::new(request);
        if self.reads == Reads::Local {
            request.metadata_mut().insert("requires-leader", MetadataValue::from_static("false"));
        }
        let mut messages = self.streams.read(request).await?.into_inner();
        let mut events = Vec::new();
        while let Some(message) = messages.message().await? {
            if let Some(Content::Event(event)) = message.content {
                match event.event.and_then(|event| seen(event, is_of_all)) {
                    Some(event) => events.push(event),
                    None => {
                        return Ok(Err(InvalidResponse(format!(
                            "{stream} has an event that no client appended"
                        ))));
                    }
                }
            }
        }
        Ok(Ok(events))
    }
}

impl Client {
    /// Reads from a new subscription until it catches up, reaches the event limit or times out.
    async fn follow(
        &mut self,
        stream: &Key,
        after: Option<u64>,
        prefix: Option<&str>,
    ) -> Result<Result<Ret, InvalidResponse>, Status> {
        let is_of_all = stream.as_str() == ALL;
        let deadline = Instant::now() + SUBSCRIPTION_TIMEOUT;
        let request = follow(stream, after, prefix);
        let response = timeout_at(deadline, self.streams.read(request)).await;
        let late = |_| Status::deadline_exceeded("no response to the subscription");
        let mut messages = response.map_err(late)??.into_inner();
        let mut events = Vec::new();
        let mut upto = after;
        let mut caught_up = false;
        while events.len() < MAX_SUBSCRIPTION_EVENTS
            && let Ok(message) = timeout_at(deadline, messages.message()).await
            && let Some(message) = message?
        {
            match message.content {
                Some(Content::Event(event)) => {
                    let Some(event) = event.event.and_then(|event| seen(event, is_of_all)) else {
                        return Ok(Err(InvalidResponse(format!(
                            "{stream} has an event that no client appended"
                        ))));
                    };
                    upto = Some(if is_of_all { event.position } else { event.revision });
                    events.push(event);
                }
                Some(Content::Checkpoint(checkpoint)) => upto = upto.max(Some(checkpoint.commit_position)),
                Some(Content::CaughtUp(at)) => {
                    let revision = at.stream_revision.and_then(|revision| u64::try_from(revision).ok());
                    upto = at.position.map(|position| position.commit_position).or(revision).or(upto);
                    caught_up = true;
                    break;
                }
                _ => {}
            }
        }
        Ok(Ok(Ret::Followed { events: Arc::new(events), upto, caught_up }))
    }
}

/// Records the outcome of an op.
fn record<O: Operation>(
    op: &O,
    heard: OpOutcome<O::Ret>,
    pending: &mut PendingOp,
) -> Result<(), ClientError> {
    match heard {
        OpOutcome::Answer(ret) => pending.record_completion(&op.completion(&ret))?,
        OpOutcome::Failed(why) => pending.failed(why),
        OpOutcome::Indeterminate(why) => pending.unknown(why),
    }
    Ok(())
}

/// True if the node rejected the call without executing it, because it isn't the leader or knows no leader.
fn is_rejection(status: &Status) -> bool {
    let names_leader = status.metadata().get("exception").is_some_and(|name| name == "not-leader");
    names_leader || (status.code() == Code::Unavailable && status.message() == "no leader")
}

fn error_message(status: &Status) -> String {
    if status.metadata().get("exception").is_some_and(|name| name == "not-leader") {
        "the node is not the leader".to_owned()
    } else if was_sent(status) {
        format!("{:?}: {}", status.code(), status.message())
    } else {
        format!("not sent: {}", root(status))
    }
}

/// Converts a number to a UUID, for use as an event ID or a correlation ID.
fn id(number: u64) -> Uuid {
    let least_significant_bits = number.cast_signed();
    Uuid {
        value: Some(uuid::Value::Structured(uuid::Structured {
            most_significant_bits: 0,
            least_significant_bits,
        })),
    }
}

fn name(stream: &Key) -> StreamIdentifier {
    StreamIdentifier { stream_name: stream.as_str().to_owned().into() }
}

fn append(stream: &Key, expected: Expected, events: &[u64]) -> BatchAppendReq {
    let events: Vec<(u64, String)> = events.iter().map(|event| (*event, event.to_string())).collect();
    append_of("event", stream, expected, events)
}

/// Builds a request that appends events of type `kind`, given as pairs of ID and data.
fn append_of(kind: &str, stream: &Key, expected: Expected, events: Vec<(u64, String)>) -> BatchAppendReq {
    let metadata = [("type", kind), ("content-type", "application/json")];
    let metadata = metadata.map(|(key, value)| Pair { key: key.into(), value: value.to_owned().into() });
    let correlation_id = events.first().map(|(event, _)| id(*event));
    let proposed = events.into_iter().map(|(event, data)| ProposedMessage {
        id: Some(id(event)),
        metadata: metadata.clone().into(),
        custom_metadata: bytes::Bytes::new(),
        data: data.into(),
    });
    BatchAppendReq {
        correlation_id,
        options: Some(batch_append_req::Options {
            stream_identifier: Some(name(stream)),
            expected_stream_position: Some(match expected {
                Expected::Any => ExpectedStreamPosition::Any(Empty {}),
                Expected::NoStream => ExpectedStreamPosition::NoStream(Empty {}),
                Expected::Exists => ExpectedStreamPosition::StreamExists(Empty {}),
                Expected::Exactly(revision) => ExpectedStreamPosition::StreamPosition(revision),
            }),
            absolute_deadline: None,
            deadline: None,
        }),
        proposed_messages: proposed.collect(),
        is_final: true,
    }
}

/// Builds a request that reads one stream, or all events outside system streams. With `last`, it reads that
/// many events backwards from the end.
pub fn read(stream: &Key, last: Option<u64>) -> ReadReq {
    use read_req::all_options::AllOption;
    use stream_options::RevisionOption;
    let is_of_all = stream.as_str() == ALL;
    let source = if is_of_all {
        let from = if last.is_some() { AllOption::End(Empty {}) } else { AllOption::Start(Empty {}) };
        options::StreamOption::All(read_req::AllOptions { all_option: Some(from) })
    } else {
        let from =
            if last.is_some() { RevisionOption::End(Empty {}) } else { RevisionOption::Start(Empty {}) };
        let stream_identifier = Some(name(stream));
        options::StreamOption::Stream(read_req::StreamOptions {
            stream_identifier,
            revision_option: Some(from),
        })
    };
    let direction =
        if last.is_some() { read_req::ReadDirection::Backwards } else { read_req::ReadDirection::Forwards };
    let clients = filter_options::Expression { regex: r"^[^\$]".to_owned(), prefix: Vec::new() };
    let filter = read_req::FilterOptions {
        filter: Some(filter_options::Filter::StreamIdentifier(clients)),
        window: Some(filter_options::Window::Count(Empty {})),
        checkpoint_interval_multiplier: 1,
    };
    ReadReq {
        options: Some(read_req::Options {
            stream_option: Some(source),
            read_direction: direction.into(),
            resolve_links: false,
            count_option: Some(options::CountOption::Count(last.unwrap_or(i64::MAX.unsigned_abs()))),
            filter_option: Some(if is_of_all {
                options::FilterOption::Filter(filter)
            } else {
                options::FilterOption::NoFilter(Empty {})
            }),
            uuid_option: Some(read_req::UuidOption {
                content: Some(read_req::uuid_option::Content::Structured(Empty {})),
            }),
            control_option: Some(read_req::ControlOption { compatibility: 1 }),
        }),
    }
}

/// Builds a request that subscribes to one stream or to all events, starting after the given revision or
/// position. `prefix` filters a subscription to all events by stream name.
fn follow(stream: &Key, after: Option<u64>, prefix: Option<&str>) -> ReadReq {
    use read_req::all_options::AllOption;
    use stream_options::RevisionOption;
    let mut request = read(stream, None);
    let Some(options) = &mut request.options else { return request };
    options.count_option = Some(options::CountOption::Subscription(read_req::SubscriptionOptions {}));
    match (&mut options.stream_option, after) {
        (Some(options::StreamOption::All(all)), Some(at)) => {
            let position = AllStreamPosition { commit_position: at, prepare_position: at };
            all.all_option = Some(AllOption::Position(position));
        }
        (Some(options::StreamOption::Stream(stream)), Some(revision)) => {
            stream.revision_option = Some(RevisionOption::Revision(revision));
        }
        _ => {}
    }
    if let (Some(options::FilterOption::Filter(filter)), Some(prefix)) = (&mut options.filter_option, prefix)
    {
        let prefix = vec![prefix.to_owned()];
        let wanted = filter_options::Expression { regex: String::new(), prefix };
        filter.filter = Some(filter_options::Filter::StreamIdentifier(wanted));
    }
    request
}

fn seen(event: RecordedEvent, is_of_all: bool) -> Option<Seen> {
    let Some(uuid::Value::Structured(id)) = event.id?.value else { return None };
    let stream = event.stream_identifier?.stream_name;
    let stream = is_of_all.then(|| String::from_utf8(stream.into()).ok().map(Key::new));
    Some(Seen {
        position: event.commit_position,
        revision: event.stream_revision,
        event: id.least_significant_bits.cast_unsigned(),
        stream: match stream {
            Some(name) => Some(name?),
            None => None,
        },
    })
}
