//! Middleware for requests that the gRPC services don't handle.
//!
//! For an unknown service or method, the gRPC library returns `Unimplemented` without a message, which leaves
//! users looking for the problem on their side. This layer adds the method's name.
//!
//! The library responds to any `GET` with status 200 and an error in a header, so a health probe on the wrong
//! port would always succeed. This layer returns 404 instead.
//!
//! Browsers let any web page send form-like requests to localhost without a CORS preflight. So calls must
//! have the gRPC content type, which such requests cannot use, and requests with an `Origin` header are
//! rejected.

use std::task::{self, Poll};

use futures_util::FutureExt as _;
use futures_util::future::{self, Either, Join, Map, Ready};
use http::header::{CONTENT_TYPE, ORIGIN};
use http::{HeaderMap, Method, StatusCode};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::HeaderValue;
use tonic::codegen::http::uri::PathAndQuery;
use tower::Layer;

/// A Tower layer that wraps gRPC services in [`Named`]. The field is the server's name, for error messages.
#[derive(Clone, Copy, Debug)]
pub struct Names(pub &'static str);

impl<S> Layer<S> for Names {
    type Service = Named<S>;

    fn layer(&self, services: S) -> Named<S> {
        Named(services, self.0)
    }
}

/// Wraps gRPC services so that errors for unknown methods include a message.
#[derive(Clone, Debug)]
pub struct Named<S>(S, &'static str);

type Response = http::Response<Body>;

/// The future that awaits the inner service's response and passes it to `named`. The type is spelled out to
/// avoid boxing a future for every call.
type InnerFuture<F, E> =
    Map<Join<F, Ready<Context>>, fn((Result<Response, E>, Context)) -> Result<Response, E>>;
type ResponseFuture<F, E> = Either<InnerFuture<F, E>, Ready<Result<Response, E>>>;
/// The request's path (`None` for a `GET`), and the server's name.
type Context = (Option<PathAndQuery>, &'static str);

impl<S> Service<http::Request<Body>> for Named<S>
where
    S: Service<http::Request<Body>, Response = Response>,
{
    type Response = Response;
    type Error = S::Error;
    type Future = ResponseFuture<S::Future, S::Error>;

    fn poll_ready(&mut self, context: &mut task::Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if may_be_from_browser(&request) {
            let rejection = plain(
                StatusCode::FORBIDDEN,
                "this port accepts only gRPC clients, not requests from web pages",
            );
            return Either::Right(future::ready(Ok(rejection)));
        }
        let path = request.uri().path_and_query().filter(|_| request.method() != Method::GET);
        let context = future::ready((path.cloned(), self.1));
        let response = future::join(self.0.call(request), context);
        Either::Left(response.map(|(response, context)| Ok(named(&context, response?))))
    }
}

/// Returns true if the request may come from a web page. A `GET` without an `Origin` header is harmless,
/// because the page cannot read the response.
fn may_be_from_browser<B>(request: &http::Request<B>) -> bool {
    request.headers().contains_key(ORIGIN) || request.method() != Method::GET && !is_grpc(request.headers())
}

fn is_grpc(headers: &HeaderMap) -> bool {
    headers.get(CONTENT_TYPE).is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

fn plain(status: StatusCode, text: &str) -> Response {
    let mut response = Response::new(Body::new(format!("{text}\n")));
    *response.status_mut() = status;
    response
}

/// Adds a message to the library's error for an unknown method, and turns its response to a `GET` into a 404.
fn named((path, server): &Context, response: Response) -> Response {
    let headers = response.headers();
    let is_unserved = headers.get(Status::GRPC_STATUS).is_some_and(|code| code == "12")
        && headers.get(Status::GRPC_MESSAGE).is_none_or(HeaderValue::is_empty);
    match path {
        Some(path) if is_unserved => {
            let method = path.path().trim_start_matches('/');
            Status::unimplemented(format!("{server} does not support {method}")).into_http()
        }
        None if is_grpc(headers) => plain(StatusCode::NOT_FOUND, "there is no such page"),
        _ => response,
    }
}
