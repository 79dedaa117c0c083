//! Reads and appends the events of an order, with the client API of the event store.

use serde_json::Value;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use wire::event_store::client::streams::append_req::options::ExpectedStreamRevision;
use wire::event_store::client::streams::read_req::options::{CountOption, FilterOption, StreamOption};
use wire::event_store::client::streams::read_req::{self, stream_options};
use wire::event_store::client::streams::streams_client::StreamsClient;
use wire::event_store::client::streams::{
    AppendReq, Pair, ProposedMessage, ReadReq, append_req, append_resp, read_resp,
};
use wire::event_store::client::{Empty, StreamIdentifier, Uuid, uuid};
use wire::read_models::projections_client::ProjectionsClient;
use wire::read_models::queries_client::QueriesClient;
use wire::read_models::{CreateRequest, GetRequest, ReplaceRequest, Wanted};

use super::order::{self, Event, Order};

/// A client of the event store.
pub(crate) struct Store {
    streams: StreamsClient<Channel>,
    queries: QueriesClient<Channel>,
    projections: ProjectionsClient<Channel>,
}

impl Store {
    pub(crate) fn new(channel: Channel) -> Store {
        Store {
            streams: StreamsClient::new(channel.clone()),
            queries: QueriesClient::new(channel.clone()),
            projections: ProjectionsClient::new(channel),
        }
    }

    /// Creates a projection, or replaces it if it exists with a different definition.
    pub(crate) async fn create(&mut self, definition: &str) -> Result<(), Status> {
        let definition = definition.to_owned();
        match self.projections.create(CreateRequest { definition: definition.clone() }).await {
            Err(status) if status.code() == Code::AlreadyExists => {
                self.projections.replace(ReplaceRequest { definition, version: None }).await.map(drop)
            }
            created => created.map(drop),
        }
    }

    /// Returns the current state of an order, and the revision of its last event.
    ///
    /// Starts from the `orders` projection's record, which may be stale, and then applies the events that
    /// came after it.
    pub(crate) async fn load(&mut self, stream: &str) -> Result<(Order, Option<u64>), Status> {
        let state = Some(Wanted { projection: "orders".to_owned(), ..Wanted::default() });
        let mut request = Request::new(GetRequest { state, key: stream.to_owned() });
        request.metadata_mut().insert("requires-leader", MetadataValue::from_static("false"));
        // If the query fails or finds no record, replay the order's events from the start.
        let record = self.queries.get(request).await.ok().and_then(|found| found.into_inner().record);
        let record = serde_json::from_str(&record.unwrap_or_default()).unwrap_or(Value::Null);
        let mut order = super::read_models::read(&record);
        let mut last = record["revision"].as_u64();
        for (revision, kind, data) in self.read(stream, last.map_or(0, |last| last + 1)).await? {
            order.apply(&kind, &order::upcast(&kind, &data).unwrap_or(data));
            last = Some(revision);
        }
        Ok((order, last))
    }

    /// Reads a stream from revision `from`, and returns the revision, type and data of each event.
    async fn read(&mut self, stream: &str, from: u64) -> Result<Vec<(u64, String, Value)>, Status> {
        let stream_options = read_req::StreamOptions {
            stream_identifier: Some(name(stream)),
            revision_option: Some(stream_options::RevisionOption::Revision(from)),
        };
        let options = read_req::Options {
            stream_option: Some(StreamOption::Stream(stream_options)),
            count_option: Some(CountOption::Count(u64::MAX)),
            filter_option: Some(FilterOption::NoFilter(Empty {})),
            ..read_req::Options::default()
        };
        let mut messages = self.streams.read(ReadReq { options: Some(options) }).await?.into_inner();
        let mut events = Vec::new();
        while let Some(message) = messages.message().await? {
            let Some(read_resp::Content::Event(event)) = message.content else { continue };
            let event = event.event.unwrap_or_default();
            let kind = event.metadata.into_iter().find(|pair| pair.key == "type").unwrap_or_default().value;
            let data =
                serde_json::from_slice(&event.data).map_err(|why| Status::data_loss(why.to_string()))?;
            events.push((event.stream_revision, String::from_utf8_lossy(&kind).into_owned(), data));
        }
        Ok(events)
    }

    /// Appends an event if the stream's last revision is still `last` (`None` for a new stream). Returns
    /// false on a conflict.
    pub(crate) async fn append(
        &mut self,
        stream: &str,
        last: Option<u64>,
        event: Event,
    ) -> Result<bool, Status> {
        let expected =
            last.map_or(ExpectedStreamRevision::NoStream(Empty {}), ExpectedStreamRevision::Revision);
        let options = append_req::Options {
            stream_identifier: Some(name(stream)),
            expected_stream_revision: Some(expected),
        };
        let metadata = [("type", event.0), ("content-type", "application/json")];
        let proposed = ProposedMessage {
            id: Some(Uuid { value: Some(uuid::Value::String(new_id())) }),
            metadata: metadata.map(|(key, value)| Pair { key: key.into(), value: value.into() }).into(),
            custom_metadata: bytes::Bytes::new(),
            data: event.1.to_string().into(),
        };
        let parts = [append_req::Content::Options(options), append_req::Content::ProposedMessage(proposed)];
        let parts = parts.map(|content| AppendReq { content: Some(content) });
        match self.streams.append(futures_util::stream::iter(parts)).await?.into_inner().result {
            Some(append_resp::Result::Success(_)) => Ok(true),
            Some(append_resp::Result::WrongExpectedVersion(_)) => Ok(false),
            None => Err(Status::new(Code::Internal, "the append response has no result")),
        }
    }
}

fn name(stream: &str) -> StreamIdentifier {
    StreamIdentifier { stream_name: stream.to_owned().into() }
}

/// A random UUID.
fn new_id() -> String {
    events::EventId(rand::random()).to_string()
}
