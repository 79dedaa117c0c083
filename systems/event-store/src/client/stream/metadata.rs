//! Reads and edits the metadata of a stream.
//!
//! The API can only replace the metadata as a whole. An edit therefore expects the revision that it has read, and starts
//! over if another client has written the metadata since. Deleting or recreating a stream counts as such a write.

use std::collections::BTreeMap;

use serde_json::value::RawValue;
use tokio::time::Instant;
use wire::event_store::client::Empty;
use wire::event_store::client::streams::append_req::options::ExpectedStreamRevision;
use wire::event_store::client::streams::read_req::options::{CountOption, FilterOption, StreamOption};
use wire::event_store::client::streams::read_req::stream_options::RevisionOption;
use wire::event_store::client::streams::read_req::{self, ReadDirection};
use wire::event_store::client::streams::read_resp::{Content, RecordedEvent};
use wire::event_store::client::streams::{ReadReq, append_resp};

use super::{Client, write_failure};
use crate::client::events::{append_requests, name};
use crate::client::{Failure, PATIENCE, told};

/// The keys of a stream's metadata. The values aren't parsed, so that an edit can't round an application's numbers.
pub(super) type Metadata = BTreeMap<String, Box<RawValue>>;

/// The result of reading the end of a stream.
pub(super) enum Last {
    /// The stream doesn't exist, or is soft-deleted.
    NoStream,
    /// The stream exists, but all of its events are hidden.
    Hidden,
    Event(Box<RecordedEvent>),
}

pub(super) async fn read_last(client: &mut Client, stream: &str) -> Result<Last, Failure> {
    let source = read_req::StreamOptions {
        stream_identifier: Some(name(stream)),
        revision_option: Some(RevisionOption::End(Empty {})),
    };
    let options = read_req::Options {
        stream_option: Some(StreamOption::Stream(source)),
        read_direction: ReadDirection::Backwards.into(),
        count_option: Some(CountOption::Count(1)),
        filter_option: Some(FilterOption::NoFilter(Empty {})),
        ..read_req::Options::default()
    };
    let response = client.read(ReadReq { options: Some(options) }).await.map_err(|status| told(&status))?;
    let first = response.into_inner().message().await.map_err(|status| told(&status))?;
    Ok(match first.and_then(|message| message.content) {
        Some(Content::StreamNotFound(_)) => Last::NoStream,
        Some(Content::Event(read)) => read.event.map_or(Last::Hidden, |event| Last::Event(Box::new(event))),
        _ => Last::Hidden,
    })
}

/// Returns a stream's metadata, and the expectation that holds until the metadata changes.
async fn read(client: &mut Client, stream: &str) -> Result<(Metadata, ExpectedStreamRevision), Failure> {
    let Last::Event(event) = read_last(client, &format!("$${stream}")).await? else {
        return Ok((Metadata::new(), ExpectedStreamRevision::NoStream(Empty {})));
    };
    let metadata = serde_json::from_slice(&event.data)
        .map_err(|why| format!("the metadata of `{stream}` is not a JSON object: {why}"))?;
    Ok((metadata, ExpectedStreamRevision::Revision(event.stream_revision)))
}

/// Applies `change` to a stream's metadata atomically, and returns its result. Writes nothing if nothing has changed.
pub(super) async fn edit<T>(
    client: &mut Client,
    stream: &str,
    change: impl Fn(&mut Metadata) -> Result<T, Failure>,
) -> Result<T, Failure> {
    let to_json = |metadata: &Metadata| serde_json::to_string(metadata).expect("the values are JSON");
    let deadline = Instant::now() + PATIENCE;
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
