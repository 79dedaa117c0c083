//! Metrics for gRPC calls and client traffic, with the same names as in etcd.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll};
use std::time::Instant;

use futures_util::FutureExt as _;
use futures_util::future::{self, Join, Map, Ready};
use http_body_util::BodyExt as _;
use node::MetricsPage;
use tonic::body::Body;
use tonic::{Code, Status};
use tower::Service;
use wal::Histogram;
use wire::schema::METHODS;

type Response = http::Response<Body>;

/// The values of etcd's `grpc_code` label, indexed by gRPC status code.
const CODES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

/// The call and traffic metrics, summed over all client ports.
#[derive(Debug)]
pub(crate) struct Calls {
    /// The metrics of each method, in the order of [`METHODS`].
    methods: Vec<MethodMetrics>,
    pub(crate) received_bytes: AtomicU64,
    pub(crate) sent_bytes: AtomicU64,
}

#[derive(Debug, Default)]
struct MethodMetrics {
    started: AtomicU64,
    handled: [AtomicU64; CODES.len()],
    durations: Histogram,
}

impl Default for Calls {
    fn default() -> Calls {
        let methods = METHODS.iter().map(|_| MethodMetrics::default()).collect();
        Calls { methods, received_bytes: AtomicU64::new(0), sent_bytes: AtomicU64::new(0) }
    }
}

impl Calls {
    pub(crate) fn add_to(&self, page: &mut MetricsPage) {
        let (received, sent) = (self.received_bytes.load(Relaxed), self.sent_bytes.load(Relaxed));
        page.counter(
            "etcd_network_client_grpc_received_bytes_total",
            "Bytes received from clients",
            received,
        );
        page.counter("etcd_network_client_grpc_sent_bytes_total", "Bytes sent to clients", sent);

        let all: Vec<(String, &MethodMetrics)> = (0..).map(labels).zip(&self.methods).collect();
        page.head("grpc_server_started_total", "Requests started", "counter");
        for (labels, method) in &all {
            page.line(&format!("grpc_server_started_total{{{labels}}}"), method.started.load(Relaxed));
        }
        page.head("grpc_server_handled_total", "Requests completed", "counter");
        for (labels, method) in &all {
            let counts = CODES.iter().zip(method.handled.iter().map(|count| count.load(Relaxed)));
            for (code, count) in counts.filter(|(code, count)| **code == "OK" || *count > 0) {
                page.line(&format!("grpc_server_handled_total{{grpc_code=\"{code}\",{labels}}}"), count);
            }
        }
        page.head("grpc_server_handling_seconds", "Request latency", "histogram");
        for (labels, method) in all.iter().filter(|(_, method)| method.started.load(Relaxed) > 0) {
            page.histogram("grpc_server_handling_seconds", labels, &method.durations);
        }
    }
}

/// Returns the Prometheus labels for `METHODS[index]`.
fn labels(index: usize) -> String {
    let Some(method) = METHODS.get(index) else { return String::new() };
    let (service, name) = method.path[1..].split_once('/').unwrap_or_default();
    let kind = match name {
        "Watch" | "LeaseKeepAlive" => "bidi_stream",
        _ if method.streams => "server_stream",
        _ => "unary",
    };
    format!("grpc_method=\"{name}\",grpc_service=\"{service}\",grpc_type=\"{kind}\"")
}

/// A call in progress. It counts as handled when it is dropped.
pub(crate) struct Call {
    calls: Arc<Calls>,
    method: usize,
    began: Instant,
    code: Code,
}

impl Call {
    fn begin(calls: &Arc<Calls>, path: &str) -> Option<Call> {
        let method = METHODS.iter().position(|method| method.path == path)?;
        calls.methods[method].started.fetch_add(1, Relaxed);
        // Start with `Cancelled`, which is recorded if the client disconnects before the call completes.
        Some(Call { calls: Arc::clone(calls), method, began: Instant::now(), code: Code::Cancelled })
    }

    /// Records the gRPC status from headers or trailers. A missing status counts as `OK`.
    fn note(&mut self, headers: &http::HeaderMap) {
        self.code =
            headers.get(Status::GRPC_STATUS).map_or(Code::Ok, |code| Code::from_bytes(code.as_bytes()));
    }

    /// Records the call's result, and passes the response on. A streaming call stays in progress until its
    /// response body is dropped.
    fn answer(mut self, response: Response) -> Response {
        if !METHODS[self.method].streams || response.headers().contains_key(Status::GRPC_STATUS) {
            self.note(response.headers());
            return response;
        }
        response.map(|body| {
            Body::new(body.map_frame(move |frame| {
                if let Some(trailers) = frame.trailers_ref() {
                    self.note(trailers);
                }
                frame
            }))
        })
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let method = &self.calls.methods[self.method];
        method.handled[self.code as usize].fetch_add(1, Relaxed);
        method.durations.add(self.began.elapsed());
    }
}

/// Middleware that records metrics for each call to the inner service.
#[derive(Clone)]
pub(crate) struct Counted<S>(pub(crate) S, pub(crate) Arc<Calls>);

/// A response paired with its call's metrics guard. Naming this type lets the service return an unboxed
/// future.
type MeteredResponse<E> = (Result<Response, E>, Option<Call>);
type ResponseFuture<F, E> = Map<Join<F, Ready<Option<Call>>>, fn(MeteredResponse<E>) -> Result<Response, E>>;

impl<S: Service<http::Request<Body>, Response = Response>> Service<http::Request<Body>> for Counted<S> {
    type Response = Response;
    type Error = S::Error;
    type Future = ResponseFuture<S::Future, S::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let call = Call::begin(&self.1, request.uri().path());
        future::join(self.0.call(request), future::ready(call)).map(|(response, call)| match call {
            Some(call) => Ok(call.answer(response?)),
            None => response,
        })
    }
}
