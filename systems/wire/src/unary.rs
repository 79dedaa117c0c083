//! One implementation of unary calls, which all generated clients and servers share.
//!
//! tonic's framing, header and trailer code is generic over the message types, so it would be compiled again
//! for each of about a hundred methods. Here, tonic only sees boxed messages, and a method adds little more
//! than its protobuf encoding. That costs a few small allocations per call. `xtask` makes the generated code
//! call this module.
//!
//! Streaming calls keep tonic's generic code. There are few of them, and boxing would cost an allocation per
//! message.

use std::any::Any;
use std::convert::Infallible;
use std::pin::Pin;
use std::sync::Arc;

use prost::{DecodeError, Message};
use tonic::body::Body;
use tonic::client::GrpcService;
use tonic::codec::{Codec, DecodeBuf, Decoder, EnabledCompressionEncodings, EncodeBuf, Encoder};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::{Body as HttpBody, BoxFuture, StdError, http};
use tonic::server::UnaryService;
use tonic::{Request, Response, Status, client, server};

/// A message to send.
struct Outgoing(Box<dyn Encode>);

/// A decoded message.
struct Incoming(Box<dyn Any + Send + Sync>);

/// The part of [`Message`] that sending needs, in a form that works on a trait object.
trait Encode: Send + Sync {
    fn encode_into(&self, buffer: &mut EncodeBuf<'_>);
}

impl<M: Message> Encode for M {
    fn encode_into(&self, buffer: &mut EncodeBuf<'_>) {
        self.encode(buffer).expect("the buffer grows as needed");
    }
}

fn erase<M: Message + 'static>(message: M) -> Outgoing {
    Outgoing(Box::new(message))
}

fn downcast<M: 'static>(message: Incoming) -> M {
    *message.0.downcast().expect("the codec decodes the method's message type")
}

/// A codec that encodes any message, and decodes messages of one type.
#[derive(Clone, Copy)]
struct BoxCodec {
    decode: fn(&mut DecodeBuf<'_>) -> Result<Incoming, DecodeError>,
}

impl BoxCodec {
    fn decoding<M: Message + Default + 'static>() -> BoxCodec {
        BoxCodec { decode: |buffer| Ok(Incoming(Box::new(M::decode(buffer)?))) }
    }
}

impl Codec for BoxCodec {
    type Encode = Outgoing;
    type Decode = Incoming;
    type Encoder = BoxCodec;
    type Decoder = BoxCodec;

    fn encoder(&mut self) -> BoxCodec {
        *self
    }

    fn decoder(&mut self) -> BoxCodec {
        *self
    }
}

impl Encoder for BoxCodec {
    type Item = Outgoing;
    type Error = Status;

    fn encode(&mut self, message: Outgoing, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        message.0.encode_into(buffer);
        Ok(())
    }
}

impl Decoder for BoxCodec {
    type Item = Incoming;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Incoming>, Status> {
        // gRPC prescribes this status code for a message that can't be parsed.
        (self.decode)(buffer).map(Some).map_err(|error| Status::internal(error.to_string()))
    }
}

/// Sends a client's request, and waits for the response.
pub(crate) async fn call<T, Req, Resp>(
    client: &mut client::Grpc<T>,
    request: Request<Req>,
    path: PathAndQuery,
) -> Result<Response<Resp>, Status>
where
    T: GrpcService<Body>,
    T::ResponseBody: Send + 'static,
    <T::ResponseBody as HttpBody>::Error: Into<StdError>,
    Req: Message + 'static,
    Resp: Message + Default + 'static,
{
    let response = client.unary(request.map(erase), path, BoxCodec::decoding::<Resp>()).await?;
    Ok(response.map(downcast))
}

/// The settings of a generated server.
#[derive(Clone, Copy)]
pub(crate) struct Settings {
    pub(crate) accepted_encodings: EnabledCompressionEncodings,
    pub(crate) sent_encodings: EnabledCompressionEncodings,
    pub(crate) max_request_size: Option<usize>,
    pub(crate) max_response_size: Option<usize>,
}

/// The future that a method of a generated service trait returns.
type MethodFuture<'a, Resp> = Pin<Box<dyn Future<Output = Result<Response<Resp>, Status>> + Send + 'a>>;

/// Handles a request on a server, by calling `method` on `service`.
pub(crate) fn serve<T, B, Req, Resp>(
    service: &Arc<T>,
    settings: Settings,
    request: http::Request<B>,
    method: fn(&T, Request<Req>) -> MethodFuture<'_, Resp>,
) -> BoxFuture<http::Response<Body>, Infallible>
where
    T: Send + Sync + 'static,
    B: HttpBody<Error: Into<StdError> + Send> + Send + 'static,
    Req: Message + Default + 'static,
    Resp: Message + 'static,
{
    let service = Arc::clone(service);
    let handler = Handler(Box::new(move |request| {
        let service = Arc::clone(&service);
        Box::pin(async move {
            let response = method(&service, request.map(downcast)).await?;
            Ok(response.map(erase))
        })
    }));
    serve_boxed(handler, BoxCodec::decoding::<Req>(), settings, request)
}

/// The part of [`serve`] that is the same for all methods.
#[inline(never)]
fn serve_boxed<B>(
    handler: Handler,
    codec: BoxCodec,
    settings: Settings,
    request: http::Request<B>,
) -> BoxFuture<http::Response<Body>, Infallible>
where
    B: HttpBody<Error: Into<StdError> + Send> + Send + 'static,
{
    let mut server = server::Grpc::new(codec)
        .apply_compression_config(settings.accepted_encodings, settings.sent_encodings)
        .apply_max_message_size_config(settings.max_request_size, settings.max_response_size);
    Box::pin(async move { Ok(server.unary(handler, request).await) })
}

/// A method of a service, with its types erased.
struct Handler(Box<dyn Fn(Request<Incoming>) -> MethodFuture<'static, Outgoing> + Send>);

impl UnaryService<Incoming> for Handler {
    type Response = Outgoing;
    type Future = MethodFuture<'static, Outgoing>;

    fn call(&mut self, request: Request<Incoming>) -> Self::Future {
        (self.0)(request)
    }
}
