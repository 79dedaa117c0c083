//! Atomic multi-stream appends: the `StreamsService` of API version 2.

use bytes::Bytes;
use events::access::Caller;
use events::append::Invalid;
use events::{Condition, EventId, Expected, MultiAppend, NewEvent, Reply, State, StoreError, View};
use prost::Message;
use serde_json::{Map, Value as Json};
use tonic::{Code, Request, Response, Status, Streaming};
use wire::event_store::client::appends::streams_service_server::StreamsService;
use wire::event_store::client::appends::{
    AppendRecord, AppendRecordsRequest, AppendRequest, AppendResponse, Conflict, Property, SizeExceeded,
    Value, Violations, append_response, value, violations,
};
use wire::event_store::client::{self as shared, Any};

use crate::auth::caller;
use crate::convert::signed;
use crate::errors::{Error, missing_part, received};
use crate::streams::Service;

/// The codes for stream states that aren't revisions.
const NO_STREAM: i64 = -1;
const ANY: i64 = -2;
const EXISTS: i64 = -4;
const DELETED: i64 = -5;
const TOMBSTONED: i64 = -6;

/// The names of the data formats, whose codes start at 1.
const FORMATS: [&str; 4] = ["Json", "Protobuf", "Avro", "Bytes"];

/// A decoded append request.
#[derive(Default)]
struct Decoded {
    append: MultiAppend,
    /// The expected state that the client sent for each condition.
    states: Vec<i64>,
}

impl Decoded {
    fn add_condition(&mut self, stream: Bytes, state: i64) -> Result<(), Status> {
        let condition = match state {
            0.. => Condition::Expected(Expected::Exactly(state.cast_unsigned())),
            NO_STREAM => Condition::Expected(Expected::NoStream),
            ANY => Condition::Expected(Expected::Any),
            EXISTS => Condition::Expected(Expected::Exists),
            DELETED => Condition::Deleted,
            TOMBSTONED => Condition::Tombstoned,
            _ => return Err(Status::invalid_argument(format!("{state} is not a state of a stream"))),
        };
        self.append.conditions.push((stream, condition));
        self.states.push(state);
        Ok(())
    }

    /// Lists the violated conditions of an append that the store rejected because of the stream `rejected`.
    ///
    /// Normally, these are all conditions that fail in `view`. But `rejected` may have no failing condition,
    /// for example because it has changed since the rejection. The result is then a single violation with
    /// `actual_state`, the state that the store reported.
    fn violations(&self, view: &View, rejected: &Bytes, actual_state: i64) -> Vec<violations::Violation> {
        let conditions = || self.append.conditions.iter().enumerate();
        let violation = |index: Option<usize>, stream: &Bytes, actual_state| {
            let expected_state = index.map_or(ANY, |index| self.states[index]);
            let stream = String::from_utf8_lossy(stream).into_owned();
            let stream_state = Some(Conflict { stream, expected_state, actual_state });
            violations::Violation { check_index: index.map_or(-1, signed), stream_state }
        };
        let failed = conditions().filter(|(_, (stream, condition))| !condition.holds(view, stream));
        if failed.clone().any(|(_, (stream, _))| stream == rejected) {
            return failed
                .map(|(index, (stream, _))| violation(Some(index), stream, number(view.state(stream))))
                .collect();
        }
        let index = conditions().position(|(_, (stream, _))| stream == rejected);
        vec![violation(index, rejected, actual_state)]
    }
}

fn number(state: State) -> i64 {
    match state {
        State::Missing => NO_STREAM,
        State::Present(revision) => revision.cast_signed(),
        State::Deleted(_) => DELETED,
        State::Tombstoned => TOMBSTONED,
    }
}

impl Service {
    /// Appends to several streams. If the store rejects the append, returns at least one violation.
    async fn append_to_several(
        &self,
        caller: &Caller,
        decoded: &Decoded,
    ) -> Result<Result<AppendResponse, Vec<violations::Violation>>, Status> {
        let append = &decoded.append;
        if append.events.is_empty() {
            return Err(missing_part("events"));
        }
        let (stream, actual_state) = match self.writer.append_to_several(caller, append).await {
            Ok(Reply::Done { revisions, position }) => {
                let written = |(stream, revision): (Bytes, Option<u64>)| append_response::Stream {
                    stream: String::from_utf8_lossy(&stream).into_owned(),
                    revision: revision.map_or(NO_STREAM, u64::cast_signed),
                };
                let streams = append.streams().into_iter().zip(revisions).map(written).collect();
                return Ok(Ok(AppendResponse { streams, position: position.cast_signed() }));
            }
            Ok(Reply::Refused(StoreError::Unexpected { stream, last, .. })) => {
                (stream, last.map_or(NO_STREAM, u64::cast_signed))
            }
            Ok(Reply::Refused(StoreError::Deleted(stream))) => (stream, TOMBSTONED),
            Ok(other) => {
                return Err(Status::internal(format!("unexpected response to an append: {other:?}")));
            }
            Err(Error::Invalid(Invalid::Size { size, max })) => return Err(too_large(size, max)),
            Err(why) => return Err(self.redirect.apply(why.into()).await),
        };
        // The store's rejection names only one stream, so check the other conditions against the local state.
        // That state is recent enough, because this node has applied the rejected entry.
        let view = self.reader.view(false).await?;
        Ok(Err(decoded.violations(&view, &stream, actual_state)))
    }
}

#[tonic::async_trait]
impl StreamsService for Service {
    async fn append_session(
        &self,
        request: Request<Streaming<AppendRequest>>,
    ) -> Result<Response<AppendResponse>, Status> {
        let caller = caller(&request);
        let mut requests = request.into_inner();
        let mut decoded = Decoded::default();
        let mut size = 0;
        let max = self.writer.max;
        let mut share = self.writer.incomplete.share();
        while let Some(request) = share.wait(requests.message()).await?.map_err(|why| received(why, max))? {
            size += weight(&request);
            if size > 2 * max {
                return Err(too_large(size, max));
            }
            share.set(size);
            let stream = Bytes::from(request.stream);
            decoded.add_condition(stream.clone(), request.expected_revision.unwrap_or(ANY))?;
            for record in request.records {
                decoded.append.events.push((stream.clone(), new_event(decode(record)?)?));
            }
        }
        if let Err(Invalid::Twice(stream)) = decoded.append.check(max) {
            let stream = String::from_utf8_lossy(&stream).into_owned();
            let message = format!("Stream '{stream}' is already part of this append session.");
            let details = Conflict { stream, ..Conflict::default() };
            return Err(detailed(Code::Aborted, message, "StreamAlreadyInAppendSession", &details));
        }
        // Hold the memory reservation until the append has completed.
        let _room = share.wait(self.writer.reserve_memory(size)).await?;
        drop(share);

        let appended = self.append_to_several(&caller, &decoded).await?;
        appended.map(Response::new).map_err(|violations| {
            let conflict =
                violations.into_iter().find_map(|violation| violation.stream_state).unwrap_or_default();
            let name = if conflict.actual_state == TOMBSTONED {
                "StreamTombstoned"
            } else {
                "StreamRevisionConflict"
            };
            detailed(Code::FailedPrecondition, sentence(&conflict), name, &conflict)
        })
    }

    async fn append_records(
        &self,
        request: Request<AppendRecordsRequest>,
    ) -> Result<Response<AppendResponse>, Status> {
        let caller = caller(&request);
        let AppendRecordsRequest { records, checks } = request.into_inner();
        let mut decoded = Decoded::default();
        for check in checks {
            let state = check.stream_state.ok_or_else(|| missing_part("state in one of its checks"))?;
            decoded.add_condition(state.stream.into(), state.expected_state)?;
        }
        for record in records {
            let mut record = decode(record)?;
            let stream = std::mem::take(&mut record.stream).into();
            decoded.append.events.push((stream, new_event(record)?));
        }
        let size = decoded.append.size();
        let mut share = self.writer.incomplete.share();
        if size > self.writer.max {
            return Err(too_large(size, self.writer.max));
        }
        share.set(size);
        let _room = share.wait(self.writer.reserve_memory(size)).await?;
        drop(share);

        let appended = self.append_to_several(&caller, &decoded).await?;
        appended.map(Response::new).map_err(|mut violations| {
            // Truncate the list of violations, because error details are sent in a header and clients limit
            // its size.
            let mut size = 0;
            violations.retain(|violation| {
                let fits = size < MAX_DETAILS;
                size += violation.encoded_len();
                fits
            });
            let first = violations.first().and_then(|violation| violation.stream_state.as_ref());
            let message = first.map_or_default(sentence);
            detailed(
                Code::FailedPrecondition,
                message,
                "AppendConsistencyViolation",
                &Violations { violations },
            )
        })
    }
}

/// The approximate limit on the size of the violations in an error, in bytes.
const MAX_DETAILS: usize = 4 << 10;

/// Estimates the bytes of memory that a request uses while it is buffered until the end of its append
/// session.
fn weight(request: &AppendRequest) -> usize {
    request.encoded_len() + size_of::<(Bytes, NewEvent)>() * (1 + request.records.len())
}

fn decode(record: Bytes) -> Result<AppendRecord, Status> {
    AppendRecord::decode(record)
        .map_err(|why| Status::invalid_argument(format!("an event is malformed: {why}")))
}

/// Converts an event. Its properties and its schema become its metadata, a JSON object.
fn new_event(record: AppendRecord) -> Result<NewEvent, Status> {
    let id = match record.record_id {
        Some(id) => id.parse().map_err(|_| Status::invalid_argument("the id of an event is not a UUID"))?,
        None => EventId(rand::random()),
    };
    let schema = record.schema.ok_or_else(|| missing_part("schema for one of its events"))?;
    let format = usize::try_from(schema.format).ok().and_then(|number| FORMATS.get(number.checked_sub(1)?));
    let format = *format.ok_or_else(|| missing_part("format for one of its events"))?;

    let mut metadata = object(record.properties);
    metadata.insert("$schema.name".to_owned(), schema.name.clone().into());
    metadata.insert("$schema.format".to_owned(), format.into());
    metadata.extend(schema.id.map(|id| ("$schema.id".to_owned(), id.into())));
    let metadata = Json::Object(metadata).to_string().into();
    Ok(NewEvent { id, kind: schema.name.into(), is_json: format == "Json", metadata, data: record.data })
}

fn object(properties: Vec<Property>) -> Map<String, Json> {
    properties.into_iter().map(|Property { key, value }| (key, json(value.unwrap_or_default()))).collect()
}

fn json(value: Value) -> Json {
    match value.kind {
        None | Some(value::Kind::Null(_)) => Json::Null,
        // Protobuf's `Value` stores all numbers as floats. Write a whole number as `1` instead of `1.0`,
        // because some JSON readers require an integer.
        Some(value::Kind::Number(number)) => {
            number.to_string().parse::<i64>().map_or_else(|_| number.into(), Json::from)
        }
        Some(value::Kind::Text(text)) => text.into(),
        Some(value::Kind::Flag(flag)) => flag.into(),
        Some(value::Kind::Object(inner)) => object(inner.fields).into(),
        Some(value::Kind::List(list)) => list.values.into_iter().map(json).collect(),
    }
}

fn sentence(Conflict { stream, expected_state, actual_state }: &Conflict) -> String {
    let words = |state: i64| match state {
        NO_STREAM => "missing".to_owned(),
        EXISTS => "present".to_owned(),
        DELETED => "deleted".to_owned(),
        TOMBSTONED => "tombstoned".to_owned(),
        revision => format!("at revision {revision}"),
    };
    let why = match (*expected_state, *actual_state) {
        (_, TOMBSTONED) => "is tombstoned".to_owned(),
        (expected, actual) if expected == ANY || expected == actual => {
            "already has an event with one of these ids, but other events of the append are new".to_owned()
        }
        (expected, actual) => format!("is {}, but was expected to be {}", words(actual), words(expected)),
    };
    format!("Nothing was appended: stream '{stream}' {why}.")
}

fn too_large(size: usize, max: usize) -> Status {
    let message = Status::from(Error::from(Invalid::Size { size, max })).message().to_owned();
    let details = SizeExceeded { size: signed(size), max_size: signed(max) };
    detailed(Code::Aborted, message, "AppendTransactionSizeExceeded", &details)
}

/// Builds an error with typed details. Clients recognize the error by `name`.
fn detailed(code: Code, message: String, name: &str, details: &impl Message) -> Status {
    let type_url = format!("type.googleapis.com/kurrentdb.protocol.v2.streams.errors.{name}ErrorDetails");
    let details = Some(Any { type_url, value: details.encode_to_vec().into() });
    let status = shared::Status { code: code.into(), message: message.clone(), details };
    Status::with_details(code, message, status.encode_to_vec().into())
}
