//! Decodes the requests and encodes the responses of the `Streams` gRPC service.

use std::pin::Pin;

use bytes::Bytes;
use events::Expected;
use events::access::Caller;
use events::append::Invalid;
use futures_util::Stream;
use tonic::{Request, Response, Status, Streaming};
use wire::event_store::client::streams::streams_server::Streams;
use wire::event_store::client::streams::{
    AppendReq, AppendResp, BatchAppendReq, BatchAppendResp, DeleteReq, DeleteResp, ReadReq, ReadResp,
    TombstoneReq, TombstoneResp, append_req, append_resp, delete_req, delete_resp, tombstone_req,
    tombstone_resp,
};
use wire::event_store::client::{AllStreamPosition, Empty};

use crate::auth::caller;
use crate::batches::{self, weight};
use crate::convert;
use crate::errors::{Error, missing_part, received};
use crate::expected;
use crate::reading::{Reader, requires_leader};
use crate::redirect::Redirect;
use crate::writing::{Writer, place};

/// The `Streams` service of one node.
#[derive(Clone)]
pub(crate) struct Service {
    pub(crate) writer: Writer,
    pub(crate) reader: Reader,
    pub(crate) redirect: Redirect,
}

/// The response stream of a gRPC call.
pub(crate) type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Service {
    async fn delete_stream(
        &self,
        caller: &Caller,
        stream: Bytes,
        expected: Expected,
        is_final: bool,
    ) -> Result<AllStreamPosition, Status> {
        match self.writer.delete(caller, stream, expected, is_final).await {
            Ok(position) => Ok(position),
            Err(why) => Err(self.redirect.apply(why.into()).await),
        }
    }
}

#[tonic::async_trait]
impl Streams for Service {
    type ReadStream = ResponseStream<ReadResp>;
    type BatchAppendStream = ResponseStream<BatchAppendResp>;

    async fn read(&self, request: Request<ReadReq>) -> Result<Response<Self::ReadStream>, Status> {
        let is_fresh = requires_leader(&request);
        let caller = caller(&request);
        match self.reader.clone().read(caller, request.into_inner(), is_fresh).await {
            Ok(responses) => Ok(Response::new(Box::pin(responses))),
            Err(why) => Err(self.redirect.apply(why).await),
        }
    }

    async fn append(&self, request: Request<Streaming<AppendReq>>) -> Result<Response<AppendResp>, Status> {
        let caller = caller(&request);
        let mut messages = request.into_inner();
        let first = messages.message().await?.and_then(|first| first.content);
        let Some(append_req::Content::Options(options)) = first else { return Err(missing_part("options")) };
        let expected = expected!(
            options.expected_stream_revision,
            append_req::options::ExpectedStreamRevision,
            Revision
        )?;
        let stream = convert::stream_name(options.stream_identifier.as_ref())?;
        let mut events = Vec::new();
        let mut size = 0;
        let max = self.writer.max;
        let mut share = self.writer.incomplete.share();
        while let Some(message) = share.wait(messages.message()).await?.map_err(|why| received(why, max))? {
            let Some(append_req::Content::ProposedMessage(sent)) = message.content else {
                return Err(missing_part("event"));
            };
            size += weight(&sent);
            if size > 2 * max {
                return Err(Error::from(Invalid::Size { size, max }).into());
            }
            share.set(size);
            events.push(convert::new_event(sent)?);
        }
        self.writer.outputs.check_client(&stream)?;
        // Hold the memory reservation until the append has completed.
        let _room = share.wait(self.writer.reserve_memory(size)).await?;
        drop(share);
        let result = match self.writer.append(&caller, stream, expected, events).await {
            Ok((revision, position)) => {
                use append_resp::success::{CurrentRevisionOption, PositionOption};
                append_resp::Result::Success(append_resp::Success {
                    current_revision_option: Some(match revision {
                        Some(revision) => CurrentRevisionOption::CurrentRevision(revision),
                        None => CurrentRevisionOption::NoStream(Empty {}),
                    }),
                    position_option: Some(PositionOption::Position(place(position))),
                })
            }
            Err(Error::Refused(events::StoreError::Unexpected { last, .. }, _)) => {
                append_resp::Result::WrongExpectedVersion(unexpected(expected, last))
            }
            Err(error) => return Err(self.redirect.apply(error.into()).await),
        };
        Ok(Response::new(AppendResp { result: Some(result) }))
    }

    async fn delete(&self, request: Request<DeleteReq>) -> Result<Response<DeleteResp>, Status> {
        let caller = caller(&request);
        let options = request.into_inner().options.ok_or_else(|| missing_part("options"))?;
        let expected = expected!(
            options.expected_stream_revision,
            delete_req::options::ExpectedStreamRevision,
            Revision
        )?;
        let stream = convert::stream_name(options.stream_identifier.as_ref())?;
        let position = self.delete_stream(&caller, stream, expected, false).await?;
        let position_option = Some(delete_resp::PositionOption::Position(position));
        Ok(Response::new(DeleteResp { position_option }))
    }

    async fn tombstone(&self, request: Request<TombstoneReq>) -> Result<Response<TombstoneResp>, Status> {
        let caller = caller(&request);
        let options = request.into_inner().options.ok_or_else(|| missing_part("options"))?;
        let expected = expected!(
            options.expected_stream_revision,
            tombstone_req::options::ExpectedStreamRevision,
            Revision
        )?;
        let stream = convert::stream_name(options.stream_identifier.as_ref())?;
        let position = self.delete_stream(&caller, stream, expected, true).await?;
        let position_option = Some(tombstone_resp::PositionOption::Position(position));
        Ok(Response::new(TombstoneResp { position_option }))
    }

    async fn batch_append(
        &self,
        request: Request<Streaming<BatchAppendReq>>,
    ) -> Result<Response<Self::BatchAppendStream>, Status> {
        let caller = caller(&request);
        let responses =
            batches::answers(caller, request.into_inner(), self.writer.clone(), self.redirect.clone());
        Ok(Response::new(Box::pin(responses)))
    }
}

fn unexpected(expected: Expected, last: Option<u64>) -> append_resp::WrongExpectedVersion {
    use append_resp::wrong_expected_version::{CurrentRevisionOption, ExpectedRevisionOption};
    append_resp::WrongExpectedVersion {
        current_revision_option: Some(match last {
            Some(last) => CurrentRevisionOption::CurrentRevision(last),
            None => CurrentRevisionOption::CurrentNoStream(Empty {}),
        }),
        expected_revision_option: Some(match expected {
            Expected::Exactly(revision) => ExpectedRevisionOption::ExpectedRevision(revision),
            Expected::NoStream => ExpectedRevisionOption::ExpectedNoStream(Empty {}),
            Expected::Exists => ExpectedRevisionOption::ExpectedStreamExists(Empty {}),
            Expected::Any => ExpectedRevisionOption::ExpectedAny(Empty {}),
        }),
    }
}
