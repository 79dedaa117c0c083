//! Conversion between events and the messages of the client API.

use std::time::Duration;

use bytes::Bytes;
use events::filter::Field;
use events::group::FilterText;
use events::links::Item;
use events::{Event, EventId, NewEvent};
use wire::event_store::client::streams::read_req::{UuidOption, filter_options, uuid_option};
use wire::event_store::client::streams::read_resp::{ReadEvent, RecordedEvent, read_event};
use wire::event_store::client::streams::{Pair, ProposedMessage};
use wire::event_store::client::{StreamIdentifier, Uuid, uuid};

use crate::errors::Error;

const JSON: &str = "application/json";
const BINARY: &str = "application/octet-stream";

pub(crate) fn id(given: Option<&Uuid>) -> Result<EventId, Error> {
    let bad = || Error::Request("an event or a request has no valid ID".to_owned());
    match given.and_then(|given| given.value.as_ref()).ok_or_else(bad)? {
        uuid::Value::String(text) => text.parse().map_err(|_| bad()),
        uuid::Value::Structured(halves) => {
            let halves = [halves.most_significant_bits, halves.least_significant_bits];
            let mut bytes = [0; 16];
            for (half, bytes) in halves.iter().zip(bytes.as_chunks_mut().0) {
                *bytes = half.to_be_bytes();
            }
            Ok(EventId(bytes))
        }
    }
}

/// Converts an ID to the format that the client requested: two 64-bit integers or a string.
pub(crate) fn shown(id: EventId, in_halves: bool) -> Uuid {
    let value = if in_halves {
        let half = |at| i64::from_be_bytes(std::array::from_fn(|byte| id.0[at + byte]));
        let (most_significant_bits, least_significant_bits) = (half(0), half(8));
        uuid::Value::Structured(uuid::Structured { most_significant_bits, least_significant_bits })
    } else {
        uuid::Value::String(id.to_string())
    };
    Uuid { value: Some(value) }
}

/// True if the client requested IDs as two 64-bit integers.
pub(crate) fn wants_halves(option: Option<&UuidOption>) -> bool {
    matches!(option.and_then(|option| option.content), Some(uuid_option::Content::Structured(_)))
}

/// Converts a count to the API's `i32`, saturating on overflow.
pub(crate) fn signed(count: impl TryInto<i32>) -> i32 {
    count.try_into().unwrap_or(i32::MAX)
}

pub(crate) fn filter_text(given: filter_options::Filter) -> FilterText {
    let (field, expression) = match given {
        filter_options::Filter::StreamIdentifier(expression) => (Field::Stream, expression),
        filter_options::Filter::EventType(expression) => (Field::Type, expression),
    };
    FilterText::new(field, expression.regex, expression.prefix)
}

/// Converts a duration from the API. Negative values become zero.
pub(crate) fn duration(given: wire::event_store::client::Duration) -> Duration {
    let seconds = Duration::from_secs(u64::try_from(given.seconds).unwrap_or(0));
    seconds.saturating_add(Duration::from_nanos(u64::try_from(given.nanos).unwrap_or(0)))
}

pub(crate) fn stream_name(given: Option<&StreamIdentifier>) -> Result<Bytes, Error> {
    let missing = || Error::Request("the request has no stream name".to_owned());
    given.map(|stream| stream.stream_name.clone()).ok_or_else(missing)
}

pub(crate) fn new_event(sent: ProposedMessage) -> Result<NewEvent, Error> {
    let missing = |name: &str| Error::Request(format!("an event has no {name:?} in its metadata"));
    let find = |name: &'static str| {
        let found = sent.metadata.iter().find(|pair| pair.key == name);
        found.map(|pair| &pair.value).ok_or_else(|| missing(name))
    };
    let (kind, content) = (find("type")?, find("content-type")?);
    Ok(NewEvent {
        id: id(sent.id.as_ref())?,
        kind: kind.clone(),
        is_json: content == JSON,
        metadata: sent.custom_metadata,
        data: sent.data,
    })
}

pub(crate) fn read_event(item: Item, ids_in_halves: bool) -> ReadEvent {
    let position = Some(read_event::Position::CommitPosition(item.event().position));
    let (event, link) = item.into_parts();
    let recorded = |event| recorded_event(event, ids_in_halves);
    ReadEvent { event: event.map(recorded), link: link.map(recorded), position }
}

fn recorded_event(event: Event, ids_in_halves: bool) -> RecordedEvent {
    let Event { position, revision, stamp, stream, sent, .. } = event;
    let content = if sent.is_json { JSON } else { BINARY };
    let metadata = [
        ("type", sent.kind),
        ("content-type", Bytes::from_static(content.as_bytes())),
        ("created", Bytes::from((stamp.0 / 100).to_string())), // in units of 100 ns
    ];
    RecordedEvent {
        id: Some(shown(sent.id, ids_in_halves)),
        stream_identifier: Some(StreamIdentifier { stream_name: stream }),
        stream_revision: revision,
        prepare_position: position,
        commit_position: position,
        metadata: metadata.map(|(key, value)| Pair { key: Bytes::from_static(key.as_bytes()), value }).into(),
        custom_metadata: sent.metadata,
        data: sent.data,
    }
}

/// Converts a request's expected stream state to `events::Expected`. This is a macro because each request
/// type has its own enum for the same four states. A missing state is rejected, because protobuf also decodes
/// unknown states as missing.
#[macro_export]
macro_rules! expected {
    ($given:expr, $kind:path, $exactly:ident) => {{
        use $kind as Kind;
        match $given {
            Some(Kind::$exactly(revision)) => Ok(events::Expected::Exactly(revision)),
            Some(Kind::NoStream(_)) => Ok(events::Expected::NoStream),
            Some(Kind::StreamExists(_)) => Ok(events::Expected::Exists),
            Some(Kind::Any(_)) => Ok(events::Expected::Any),
            None => Err($crate::errors::Error::Request(
                "the request has no expected state of the stream, or one that is not supported".to_owned(),
            )),
        }
    }};
}
