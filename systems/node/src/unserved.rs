//! What a listener answers itself, without the services behind it.
//!
//! The gRPC library answers a call of an unknown service or method with a code and no text. Its users then
//! read only "Unimplemented", and look for the problem on their side. So the method's name is added.
//!
//! The library answers a `GET` of any path with status 200, and its error in a header. A health probe at the wrong port
//! would always succeed, so it gets status 404.
//!
//! Browsers let every web page send requests to this machine, without asking if they look like a form. So calls need the
//! content type of gRPC, which pages cannot send, and none may come from a page.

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

/// Wraps the services of a listener in [`Named`], with the server's name.
#[derive(Clone, Copy, Debug)]
pub struct Names(pub &'static str);

impl<S> Layer<S> for Names {
    type Service = Named<S>;

    fn layer(&self, services: S) -> Named<S> {
        Named(services, self.0)
    }
}

/// Services whose errors for unknown methods have a text.
#[derive(Clone, Debug)]
pub struct Named<S>(S, &'static str);

type Response = http::Response<Body>;

/// The future response, the request's path and the server's name. They are joined without a box, whose allocation
/// for each call would be measurable.
type Asked<F, E> = Map<Join<F, Ready<Context>>, fn((Result<Response, E>, Context)) -> Result<Response, E>>;
type Answer<F, E> = Either<Asked<F, E>, Ready<Result<Response, E>>>;
/// Only a call of gRPC has a path.
type Context = (Option<PathAndQuery>, &'static str);

impl<S> Service<http::Request<Body>> for Named<S>
where
    S: Service<http::Request<Body>, Response = Response>,
{
    type Response = Response;
    type Error = S::Error;
    type Future = Answer<S::Future, S::Error>;

    fn poll_ready(&mut self, context: &mut task::Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        if may_be_of_a_page(&request) {
            let refusal = plain(
                StatusCode::FORBIDDEN,
                "this port accepts only gRPC clients, not requests from web pages",
            );
            return Either::Right(future::ready(Ok(refusal)));
        }
        let path = request.uri().path_and_query().filter(|_| request.method() != Method::GET);
        let context = future::ready((path.cloned(), self.1));
        let answer = future::join(self.0.call(request), context);
        Either::Left(answer.map(|(answer, context)| Ok(named(&context, answer?))))
    }
}

/// Whether a web page can have sent it. Pages may read nothing, so `GET` is harmless.
fn may_be_of_a_page<B>(request: &http::Request<B>) -> bool {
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

/// Adds the text if the response is the library's error for an unknown method.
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
