//! Decodes append deadlines that are absolute timestamps, which the Node.js client sends.
//!
//! [`BatchAppendReq`] is part of our released API, and only has a field for a relative deadline.
//! `BatchAppend` therefore uses a custom decoder, which converts the timestamp to a duration using this
//! node's clock.

use axum::extract::Request;
use axum::response::Response;
use bytes::Buf as _;
use node::Clock;
use prost::Message;
use tonic::Status;
use tonic::codec::{BufferSettings, Codec, DecodeBuf, Decoder};
use tonic_prost::ProstEncoder;
use wire::event_store::client::Duration;
use wire::event_store::client::streams::streams_server::Streams as _;
use wire::event_store::client::streams::{BatchAppendReq, BatchAppendResp};

use crate::convert;
use crate::streams::Service;

pub(crate) const PATH: &str = "/event_store.client.streams.Streams/BatchAppend";

/// Serves a call of `BatchAppend`.
pub(crate) async fn batch_append(service: Service, clock: Clock, largest: usize, call: Request) -> Response {
    let method = tower::service_fn(|request| service.batch_append(request));
    let mut grpc = tonic::server::Grpc::new(DeadlineCodec(clock)).max_decoding_message_size(largest);
    grpc.streaming(method, call).await.map(axum::body::Body::new)
}

/// A partial view of a `BatchAppend` request. It decodes only the absolute deadline, which [`BatchAppendReq`]
/// has no field for.
#[derive(Clone, Copy, PartialEq, Message)]
struct Rest {
    #[prost(message, optional, tag = "2")]
    options: Option<RestOfOptions>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct RestOfOptions {
    /// The absolute deadline, as the time since the Unix epoch.
    #[prost(message, optional, tag = "6")]
    deadline: Option<Duration>,
}

#[derive(Clone)]
struct DeadlineCodec(Clock);

impl Codec for DeadlineCodec {
    type Encode = BatchAppendResp;
    type Decode = BatchAppendReq;
    type Encoder = ProstEncoder<BatchAppendResp>;
    type Decoder = DeadlineCodec;

    fn encoder(&mut self) -> Self::Encoder {
        ProstEncoder::new(BufferSettings::default())
    }

    fn decoder(&mut self) -> DeadlineCodec {
        self.clone()
    }
}

impl Decoder for DeadlineCodec {
    type Item = BatchAppendReq;
    type Error = Status;

    fn decode(&mut self, from: &mut DecodeBuf<'_>) -> Result<Option<BatchAppendReq>, Status> {
        let bytes = from.copy_to_bytes(from.remaining());
        let invalid = |why: prost::DecodeError| Status::internal(why.to_string());
        let rest = Rest::decode(&bytes[..]).map_err(invalid)?;
        let mut request = BatchAppendReq::decode(bytes).map_err(invalid)?;
        if let Some(moment) = rest.options.and_then(|options| options.deadline)
            && let Some(options) = &mut request.options
        {
            let now = std::time::Duration::from_nanos(self.0.now().wall.0);
            let left = convert::duration(moment).saturating_sub(now);
            let seconds = left.as_secs().cast_signed();
            options.deadline = Some(Duration { seconds, nanos: left.subsec_nanos().cast_signed() });
        }
        Ok(Some(request))
    }
}
