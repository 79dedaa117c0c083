//! Unary gRPC calls. Messages are encoded before a call and decoded after it, so the transport is compiled
//! once instead of once per message type.

use std::marker::PhantomData;

use bytes::{Buf as _, BufMut as _, Bytes};
use prost::Message;
use tonic::client::Grpc;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::metadata::AsciiMetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Status};

/// A unary gRPC method with request type `Q` and response type `R`.
pub struct Method<Q, R>(&'static str, PhantomData<fn(Q) -> R>);

impl<Q: Message, R: Message + Default> Method<Q, R> {
    /// The method with this path, such as `/etcdserverpb.KV/Range`.
    pub(crate) const fn new(path: &'static str) -> Method<Q, R> {
        Method(path, PhantomData)
    }

    /// Returns the method's HTTP path.
    pub fn path(&self) -> &'static str {
        self.0
    }

    /// Calls the method without authentication. A failed call is not retried.
    pub async fn call(&self, channel: &Channel, request: Q) -> Result<R, Status> {
        self.call_with(channel, None, request).await
    }

    /// Calls the method with an optional etcd auth token. A failed call is not retried.
    pub(crate) async fn call_with(
        &self,
        channel: &Channel,
        token: Option<AsciiMetadataValue>,
        request: Q,
    ) -> Result<R, Status> {
        let mut request = Request::new(request.encode_to_vec());
        if let Some(token) = token {
            request.metadata_mut().insert("token", token);
        }
        let response = call(channel.clone(), self.0, request).await?;
        R::decode(response).map_err(|error| Status::internal(error.to_string()))
    }
}

async fn call(channel: Channel, path: &'static str, request: Request<Vec<u8>>) -> Result<Bytes, Status> {
    let mut grpc = Grpc::new(channel);
    grpc.ready().await.map_err(|error| Status::unknown(format!("Service was not ready: {error}")))?;
    Ok(grpc.unary(request, PathAndQuery::from_static(path), Encoded).await?.into_inner())
}

/// A pass-through codec for messages that are already encoded.
struct Encoded;

impl Codec for Encoded {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Encoded;
    type Decoder = Encoded;

    fn encoder(&mut self) -> Encoded {
        Encoded
    }

    fn decoder(&mut self) -> Encoded {
        Encoded
    }
}

impl Encoder for Encoded {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, message: Vec<u8>, out: &mut EncodeBuf<'_>) -> Result<(), Status> {
        out.put_slice(&message);
        Ok(())
    }
}

impl Decoder for Encoded {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, message: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(message.copy_to_bytes(message.remaining())))
    }
}
