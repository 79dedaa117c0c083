//! Reads and edits the metadata of a stream.
//!
//! The API can only replace the metadata as a whole. An edit therefore expects the revision that it has read,
//! and starts over if another client has written the metadata since. Deleting or recreating a stream counts
//! as such a write.

use std::collections::BTreeMap;

use serde_json::value::RawValue;
use tokio::time::Instant;
use tonic::Code;
use wire::event_store::client::Empty;
use wire::event_store::client::streams::append_req::options::ExpectedStreamRevision;
use wire::event_store::client::streams::append_resp::success::CurrentRevisionOption;
use wire::event_store::client::streams::read_req::options::{CountOption, FilterOption, StreamOption};
use wire::event_store::client::streams::read_req::stream_options::RevisionOption;
use wire::event_store::client::streams::read_req::{self, ReadDirection};
use wire::event_store::client::streams::read_resp::{Content, ReadEvent, RecordedEvent};
use wire::event_store::client::streams::{ReadReq, append_resp};

use super::{Client, is_exception, tombstoned, write_failure};
use crate::client::events::{append_requests, name};
use crate::client::{REQUEST_TIMEOUT, SubcommandError, error_message};

/// A stream's metadata, as a map from keys to raw JSON. The values aren't parsed, so that an edit can't round
/// an application's numbers.
pub(super) type Metadata = BTreeMap<String, Box<RawValue>>;

/// The result of reading the end of a stream.
pub(super) enum Last {
    /// The stream doesn't exist, or is soft-deleted.
    NoStream,
    Tombstoned,
    /// The stream exists, but all of its events are hidden.
    Hidden {
        revision: u64,
    },
    Event(Box<RecordedEvent>),
}

pub(super) async fn read_last(client: &mut Client, stream: &str) -> Result<Last, SubcommandError> {
    let source = read_req::StreamOptions {
        stream_identifier: Some(name(stream)),
        revision_option: Some(RevisionOption::End(Empty {})),
    };
    let options = read_req::Options {
        stream_option: Some(StreamOption::Stream(source)),
        read_direction: ReadDirection::Backwards.into(),
        count_option: Some(CountOption::Count(1)),
        filter_option: Some(FilterOption::NoFilter(Empty {})),
        // Ask the server to end the response with the stream's last revision, even if that event is hidden.
        control_option: Some(read_req::ControlOption { compatibility: 1 }),
        ..read_req::Options::default()
    };
    let first = match client.read(ReadReq { options: Some(options) }).await {
        Ok(response) => response.into_inner().message().await,
        Err(status) => Err(status),
    };
    match first.map(|message| message.and_then(|message| message.content)) {
        Ok(Some(Content::StreamNotFound(_))) => Ok(Last::NoStream),
        Ok(Some(Content::LastStreamPosition(revision))) => Ok(Last::Hidden { revision }),
        Ok(Some(Content::Event(ReadEvent { event: Some(event), .. }))) => Ok(Last::Event(Box::new(event))),
        Ok(_) => Err(format!("the node didn't report the last revision of `{stream}`").into()),
        Err(status) if is_exception(&status, "stream-deleted") => Ok(Last::Tombstoned),
        Err(status) => Err(error_message(&status).into()),
    }
}

/// True if the stream is soft-deleted. A read reports both deleted and missing streams as not found, so send
/// an empty append instead: it returns a revision only for a deleted stream.
async fn is_soft_deleted(client: &mut Client, stream: &str) -> Result<bool, SubcommandError> {
    let requests = append_requests(stream, ExpectedStreamRevision::NoStream(Empty {}), "", Vec::new());
    let response = client.append(futures_util::stream::iter(requests)).await;
    match response.map(|response| response.into_inner().result) {
        Ok(Some(append_resp::Result::Success(success))) => {
            Ok(matches!(success.current_revision_option, Some(CurrentRevisionOption::CurrentRevision(_))))
        }
        Err(status) if status.code() != Code::PermissionDenied => Err(error_message(&status).into()),
        // Another client has just created the stream, or this user may not write to it. `false` is safe in
        // both cases, because the caller's write with `NoStream` will be rejected.
        _ => Ok(false),
    }
}

/// Builds the error for a metadata read that found a tombstone. The error says whether `stream` or its
/// metadata stream is tombstoned.
async fn explain_tombstone(client: &mut Client, stream: &str) -> SubcommandError {
    match read_last(client, stream).await {
        Ok(Last::Tombstoned) => tombstoned(stream),
        Ok(_) => tombstoned(&format!("$${stream}")),
        Err(_) => format!("`{stream}` or its metadata stream is tombstoned").into(),
    }
}

/// Returns a stream's metadata, and the expected revision for a write that replaces this metadata.
async fn read(
    client: &mut Client,
    stream: &str,
) -> Result<(Metadata, ExpectedStreamRevision), SubcommandError> {
    let metadata_stream = format!("$${stream}");
    let event = match read_last(client, &metadata_stream).await? {
        Last::Event(event) => event,
        Last::Tombstoned => return Err(explain_tombstone(client, stream).await),
        Last::NoStream if !is_soft_deleted(client, &metadata_stream).await? => {
            return Ok((Metadata::new(), ExpectedStreamRevision::NoStream(Empty {})));
        }
        Last::NoStream | Last::Hidden { .. } => {
            return Err(format!(
                "`{metadata_stream}` is deleted, so the metadata of `{stream}` still applies but can't be read; find it \
                 in `$all`, and append it to `{metadata_stream}` again"
            )
            .into());
        }
    };
    let metadata = serde_json::from_slice(&event.data)
        .map_err(|why| format!("the metadata of `{stream}` is not a JSON object: {why}"))?;
    Ok((metadata, ExpectedStreamRevision::Revision(event.stream_revision)))
}

/// Applies `change` to a stream's metadata atomically, and returns its result. Writes nothing if nothing has
/// changed.
pub(super) async fn edit<T>(
    client: &mut Client,
    stream: &str,
    change: impl Fn(&mut Metadata) -> Result<T, SubcommandError>,
) -> Result<T, SubcommandError> {
    let to_json = |metadata: &Metadata| serde_json::to_string(metadata).expect("the values are JSON");
    let deadline = Instant::now() + REQUEST_TIMEOUT;
    while Instant::now() < deadline {
        let (mut metadata, expected) = read(client, stream).await?;
        let before = to_json(&metadata);
        let result = change(&mut metadata)?;
        let after = to_json(&metadata);
        if after == before {
            return Ok(result);
        }

        let requests = append_requests(&format!("$${stream}"), expected, "$metadata", vec![after]);
        let response = client.append(futures_util::stream::iter(requests)).await;
        let response = response.map_err(|status| write_failure(&status))?.into_inner();
        if let Some(append_resp::Result::Success(_)) = response.result {
            return Ok(result);
        }
    }
    Err(format!(
        "nothing was changed, because other clients keep writing the metadata of `{stream}`; try again"
    )
    .into())
}
