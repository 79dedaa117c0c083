//! A fast path for the most frequent calls: puts, ranges, deletes and transactions.
//!
//! The gRPC library treats every call as a pair of streams. It looks up a route, allocates a buffer for each
//! direction and copies the message into it. However, nearly every request arrives as a single frame that
//! holds a complete message. The fast path decodes that frame in place and calls the same handler.
//!
//! Large, split, compressed and malformed messages fall back to the library, so it still enforces the limits
//! and reports the errors.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Buf as _, BufMut as _, Bytes};
use futures_util::future::{BoxFuture, Either};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use http::HeaderMap;
use http::header::{CONTENT_TYPE, HeaderValue};
use http_body::Frame;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use prost::Message;
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::{GRPC_CONTENT_TYPE, MetadataMap};
use tower::{Service, ServiceExt as _};
use wire::etcdserverpb::kv_server::Kv as _;

use crate::api::Api;

type Request = http::Request<Body>;
type Response = http::Response<Body>;
type Method<Q, R> = fn(&Api, tonic::Request<Q>) -> BoxFuture<'_, Result<tonic::Response<R>, Status>>;

/// The size of a gRPC message's prefix, which holds a compression flag and the length.
const PREFIX: usize = 5;
/// The maximum frame size for the fast path, in bytes. This is HTTP/2's default maximum frame size, and far
/// below the message size limit.
const MAX_FRAME: usize = 16 << 10;

/// Middleware that serves the most frequent KV calls directly, and passes all other calls to the gRPC
/// library.
#[derive(Clone)]
pub(crate) struct Direct<S> {
    pub(crate) library: S,
    pub(crate) api: Arc<Api>,
}

impl<S> Service<Request> for Direct<S>
where
    S: Service<Request, Response = Response, Error = Infallible, Future: Send> + Clone + Send + 'static,
{
    type Response = Response;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.library.poll_ready(context)
    }

    fn call(&mut self, request: Request) -> Self::Future {
        let is_plain = !request.headers().contains_key("grpc-encoding");
        let method = request.uri().path().strip_prefix("/etcdserverpb.KV/").filter(|_| is_plain);
        let response = match method {
            Some("Put") => self.clone().serve(request, |api, call| api.put(call)).boxed(),
            Some("Range") => self.clone().serve(request, |api, call| api.range(call)).boxed(),
            Some("Txn") => self.clone().serve(request, |api, call| api.txn(call)).boxed(),
            Some("DeleteRange") => self.clone().serve(request, |api, call| api.delete_range(call)).boxed(),
            _ => return Either::Left(self.library.call(request)),
        };
        Either::Right(response)
    }
}

impl<S> Direct<S>
where
    S: Service<Request, Response = Response, Error = Infallible, Future: Send> + Send + 'static,
{
    async fn serve<Q: Message + Default, R: Message>(
        self,
        mut request: Request,
        method: Method<Q, R>,
    ) -> Result<Response, Infallible> {
        let first = request.body_mut().frame().await;
        let data = first.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
        let Some(message) = data.and_then(whole_message) else {
            // Put back the frame that was already read, so that the library sees the whole request.
            let restore = |rest| Body::new(StreamBody::new(stream::iter(first).chain(BodyStream::new(rest))));
            return self.library.oneshot(request.map(restore)).boxed().await;
        };
        drop(first);
        // Like the library, execute the call only after the request stream has ended.
        while let Some(frame) = request.body_mut().frame().await {
            if let Err(status) = frame {
                return Ok(status.into_http());
            }
        }
        let metadata = MetadataMap::from_headers(std::mem::take(request.headers_mut()));
        let call = tonic::Request::from_parts(metadata, std::mem::take(request.extensions_mut()), message);
        Ok(method(&self.api, call).await.map_or_else(Status::into_http, encode))
    }
}

/// Decodes a frame that holds exactly one small, valid, uncompressed message. Returns `None` otherwise.
fn whole_message<Q: Message + Default>(frame: &Bytes) -> Option<Q> {
    let mut rest = frame.clone();
    let is_compressed = rest.try_get_u8().ok()? != 0;
    let length = rest.try_get_u32().ok()?;
    if is_compressed || length as usize != rest.len() || frame.len() > MAX_FRAME {
        return None;
    }
    Q::decode(rest).ok()
}

/// Encodes a successful response. Keeps the response's extensions, which hold its reservation in the [memory
/// budget](crate::outgoing) for unsent responses.
fn encode<R: Message>(response: tonic::Response<R>) -> Response {
    let (metadata, message, extensions) = response.into_parts();
    let length = message.encoded_len();
    let mut data = Vec::with_capacity(PREFIX + length);
    data.put_u8(0);
    data.put_u32(u32::try_from(length).expect("the API rejects longer responses"));
    message.encode(&mut data).expect("a vector grows");

    let trailers = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]);
    let frames = [Frame::data(Bytes::from(data)), Frame::trailers(trailers)];
    let mut response = Response::new(Body::new(StreamBody::new(stream::iter(frames.map(Ok::<_, Status>)))));
    *response.headers_mut() = metadata.into_headers();
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    *response.extensions_mut() = extensions;
    response
}

#[cfg(test)]
mod tests {
    use wire::etcdserverpb::PutRequest;

    use super::*;

    fn framed(value_length: usize) -> Vec<u8> {
        let put = PutRequest { value: vec![7; value_length].into(), ..PutRequest::default() };
        let length = u32::try_from(put.encoded_len()).unwrap();
        [&[0][..], &length.to_be_bytes(), &put.encode_to_vec()].concat()
    }

    #[test]
    fn only_one_whole_plain_message_takes_the_short_path() {
        let decode = |frame: &[u8]| whole_message::<PutRequest>(&Bytes::copy_from_slice(frame));
        let frame = framed(3);
        assert_eq!(decode(&frame).unwrap().value, [7; 3][..]);
        for length in 0..frame.len() {
            assert_eq!(decode(&frame[..length]), None, "the first {length} bytes");
        }
        assert_eq!(decode(&frame.repeat(2)), None, "two messages");
        assert_eq!(decode(&[&[1], &frame[1..]].concat()), None, "compressed");
        assert_eq!(decode(&[0, 0, 0, 0, 1, 0xff]), None, "malformed");
        assert_eq!(decode(&framed(MAX_FRAME)), None, "long");
    }
}
