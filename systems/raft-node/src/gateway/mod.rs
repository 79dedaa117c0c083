//! HTTP on the client port: etcd's JSON gateway at `/v3/…`, and `/version`, `/metrics` and the [probes].
//!
//! The gateway translates a JSON request into a call to the inner gRPC service, and translates the response
//! back. Both protocols therefore have the same behavior and limits. Streams use one JSON object per line.
//!
//! Any web page can make a browser send a POST to this port. Browsers always add an `Origin` header to such
//! requests, so the gateway rejects requests that have it.
//!
//! The gateway reads the whole request body before executing it, so a client must send all of a stream's
//! requests up front.

mod json;

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};
use futures_util::future::{BoxFuture, Either};
use futures_util::{FutureExt as _, StreamExt as _, stream};
use http::header::{AUTHORIZATION, CONTENT_TYPE, HeaderName, HeaderValue, ORIGIN};
use http::{Method, StatusCode};
use http_body::Frame;
use http_body_util::{BodyExt as _, Full, Limited, StreamBody};
use node::MetricsPage;
use serde_json::{Value, json};
use tonic::body::Body;
use tonic::{Code, Status};
use tower::{Service, ServiceExt as _};
use wire::schema::{self, METHODS};

use crate::auth::ViaGateway;
use crate::services::{Services, VERSION};
use crate::{metrics, probes};

type Request = http::Request<Body>;
type Response = http::Response<Body>;

/// The size of a gRPC message's prefix, which holds a compression flag and the length.
const HEAD: usize = 5;

/// Maps each path under `/v3/` to a suffix of its gRPC method's path.
const ROUTES: [(&str, &str); 50] = [
    ("kv/range", "KV/Range"),
    ("kv/put", "KV/Put"),
    ("kv/deleterange", "KV/DeleteRange"),
    ("kv/txn", "KV/Txn"),
    ("kv/compaction", "KV/Compact"),
    ("watch", "Watch/Watch"),
    ("lease/grant", "LeaseGrant"),
    ("lease/keepalive", "LeaseKeepAlive"),
    ("lease/revoke", "LeaseRevoke"),
    ("lease/timetolive", "LeaseTimeToLive"),
    ("lease/leases", "LeaseLeases"),
    ("kv/lease/revoke", "LeaseRevoke"),
    ("kv/lease/timetolive", "LeaseTimeToLive"),
    ("kv/lease/leases", "LeaseLeases"),
    ("lock/lock", "Lock/Lock"),
    ("lock/unlock", "Lock/Unlock"),
    ("election/campaign", "Campaign"),
    ("election/proclaim", "Proclaim"),
    ("election/leader", "Election/Leader"),
    ("election/observe", "Observe"),
    ("election/resign", "Resign"),
    ("cluster/member/list", "MemberList"),
    ("cluster/member/add", "MemberAdd"),
    ("cluster/member/remove", "MemberRemove"),
    ("cluster/member/update", "MemberUpdate"),
    ("cluster/member/promote", "MemberPromote"),
    ("maintenance/alarm", "Alarm"),
    ("maintenance/status", "Maintenance/Status"),
    ("maintenance/defragment", "Defragment"),
    ("maintenance/hash", "Hash"),
    ("maintenance/hashkv", "HashKV"),
    ("maintenance/snapshot", "Snapshot"),
    ("maintenance/transfer-leadership", "MoveLeader"),
    ("auth/authenticate", "Authenticate"),
    ("auth/enable", "AuthEnable"),
    ("auth/disable", "AuthDisable"),
    ("auth/status", "AuthStatus"),
    ("auth/user/add", "UserAdd"),
    ("auth/user/get", "UserGet"),
    ("auth/user/list", "UserList"),
    ("auth/user/delete", "UserDelete"),
    ("auth/user/changepw", "UserChangePassword"),
    ("auth/user/grant", "UserGrantRole"),
    ("auth/user/revoke", "UserRevokeRole"),
    ("auth/role/add", "RoleAdd"),
    ("auth/role/get", "RoleGet"),
    ("auth/role/list", "RoleList"),
    ("auth/role/delete", "RoleDelete"),
    ("auth/role/grant", "RoleGrantPermission"),
    ("auth/role/revoke", "RoleRevokePermission"),
];

/// Middleware that serves plain HTTP requests, and passes gRPC requests to the inner service.
#[derive(Clone)]
pub(crate) struct Gateway<S>(pub(crate) S, pub(crate) Arc<Services>);

impl<S> Service<Request> for Gateway<S>
where
    S: Service<Request, Response = Response, Error = Infallible, Future: Send> + Clone + Send + 'static,
{
    type Response = Response;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: Request) -> Self::Future {
        let is_grpc = |kind: &HeaderValue| kind.as_bytes().starts_with(b"application/grpc");
        if request.headers().get(CONTENT_TYPE).is_some_and(is_grpc) {
            return Either::Left(self.0.call(request));
        }
        let grpc = self.0.clone();
        let page = page(&self.1, &request);
        let services = Arc::clone(&self.1);
        let uri = request.uri().clone();
        let answer = async move {
            if let Some(page) = page {
                return page;
            }
            match probes::page(&services.api, &uri).await {
                Some((code, kind, body)) => respond(code, kind, Body::new(body)),
                None => translate(&services, grpc, request).await.unwrap_or_else(|error| failure(&error)),
            }
        };
        Either::Right(answer.map(Ok).boxed())
    }
}

fn respond(code: StatusCode, kind: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    *response.status_mut() = code;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response
}

fn with_json(code: StatusCode, text: String) -> Response {
    respond(code, "application/json", Body::new(text))
}

/// Serves `/version` and `/metrics`, and rejects requests from web pages. Returns `None` for other requests.
fn page(services: &Services, request: &Request) -> Option<Response> {
    Some(match request.uri().path() {
        _ if request.headers().contains_key(ORIGIN) => {
            failure(&Status::permission_denied("this port does not accept requests from web pages"))
        }
        "/version" => {
            let versions = json!({ "etcdserver": VERSION, "etcdcluster": VERSION, "storage": VERSION });
            with_json(StatusCode::OK, versions.to_string())
        }
        "/metrics" => respond(StatusCode::OK, MetricsPage::CONTENT_TYPE, Body::new(metrics::page(services))),
        _ => return None,
    })
}

/// Builds the JSON response for an error, with the same HTTP status as etcd.
fn failure(error: &Status) -> Response {
    let text = json!({ "error": error.message(), "message": error.message(), "code": error.code() as i32 });
    with_json(http_status(error.code()), text.to_string())
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::FailedPrecondition => StatusCode::PRECONDITION_FAILED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

fn method_at(path: &str) -> Option<&'static schema::Method> {
    let path = ["/v3/", "/v3beta/", "/v3alpha/"].iter().find_map(|version| path.strip_prefix(version))?;
    let (_, end) = ROUTES.iter().find(|(route, _)| *route == path)?;
    METHODS.iter().find(|method| method.path.ends_with(end))
}

async fn translate(
    services: &Services,
    grpc: impl Service<Request, Response = Response, Error = Infallible>,
    request: Request,
) -> Result<Response, Status> {
    if !services.has_gateway {
        return Err(Status::not_found("the JSON API is turned off by --enable-grpc-gateway=false"));
    }
    let (head, body) = request.into_parts();
    let method = method_at(head.uri.path()).filter(|_| head.method == Method::POST).ok_or_else(|| {
        Status::not_found(format!("raft-node does not support {} {}", head.method, head.uri.path()))
    })?;
    let body = Limited::new(body, services.api.limits().json_bytes())
        .collect()
        .await
        .map_err(|_| crate::rejection::Rejected::TooLarge)?;
    let body = body.to_bytes();
    let body = compute(body.len(), move || messages(method.request, &body)).await?;
    let mut call = Request::new(Body::new(Full::new(body)));
    *call.method_mut() = Method::POST;
    *call.uri_mut() = http::Uri::from_static(method.path);
    *call.extensions_mut() = head.extensions;
    call.extensions_mut().insert(ViaGateway);
    call.headers_mut().extend(head.headers.get(AUTHORIZATION).map(|token| (AUTHORIZATION, token.clone())));
    for (name, value) in &head.headers {
        let metadata =
            name.as_str().strip_prefix("grpc-metadata-").and_then(|name| name.parse::<HeaderName>().ok());
        call.headers_mut().extend(metadata.map(|name| (name, value.clone())));
    }
    call.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));

    let Ok(response) = grpc.oneshot(call).await;
    let (head, body) = response.into_parts();
    error_in(&head.headers)?;
    let mut results = Results { kind: method.response, body, bytes: BytesMut::new() };
    // An error before the first response fails the whole call, with the matching HTTP status.
    let first = results.next().await?.unwrap_or_default();
    let body = if method.streams {
        let later = stream::unfold(results, |mut results| async {
            Some((results.next().await.transpose()?, results))
        });
        let all = stream::iter((!first.is_empty()).then_some(Ok(first))).chain(later);
        Body::new(StreamBody::new(
            all.map(|result| Ok::<_, Infallible>(Frame::data(Bytes::from(line(result))))),
        ))
    } else {
        Body::new(first)
    };
    let mut response = respond(StatusCode::OK, "application/json", body);
    // Keep the extensions, because they hold the response's share of the memory budget.
    *response.extensions_mut() = head.extensions;
    Ok(response)
}

/// Formats a result or error as one line of a streaming response.
fn line(result: Result<String, Status>) -> String {
    match result {
        Ok(result) => format!("{{\"result\":{result}}}\n"),
        Err(error) => {
            let (code, status) = (error.code() as i32, http_status(error.code()).as_u16());
            format!(
                "{}\n",
                json!({ "error": { "grpc_code": code, "http_code": status, "message": error.message() } })
            )
        }
    }
}

/// Runs `work`, a JSON conversion whose input has `bytes` bytes. Large conversions run on a blocking thread,
/// so that they don't delay the Raft heartbeats on this thread.
async fn compute<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    if bytes < 64 << 10 {
        return work();
    }
    tokio::task::spawn_blocking(work).await.map_err(|_| crate::rejection::stopped())?
}

/// Converts a sequence of JSON objects to gRPC messages of type `kind`. Empty input becomes one empty
/// message.
fn messages(kind: usize, text: &[u8]) -> Result<Bytes, Status> {
    let (text, mut out) = (if text.trim_ascii().is_empty() { b"{}" } else { text }, Vec::new());
    for object in serde_json::Deserializer::from_slice(text).into_iter::<Value>() {
        let object =
            object.map_err(|why| Status::invalid_argument(format!("the request is not JSON: {why}")))?;
        let message = json::encode(kind, &object).map_err(Status::invalid_argument)?;
        out.put_u8(0);
        out.put_uint(message.len() as u64, HEAD - 1);
        out.extend(message);
    }
    Ok(out.into())
}

fn error_in(headers: &http::HeaderMap) -> Result<(), Status> {
    Status::from_header_map(headers).filter(|status| status.code() != Code::Ok).map_or(Ok(()), Err)
}

/// Reads the messages of a gRPC response as JSON.
struct Results {
    kind: usize,
    body: Body,
    bytes: BytesMut,
}

impl Results {
    async fn next(&mut self) -> Result<Option<String>, Status> {
        loop {
            let length = self.bytes.get(1..HEAD).map(|mut length| HEAD + length.get_u32() as usize);
            if let Some(length) = length.filter(|length| *length <= self.bytes.len()) {
                let (kind, message) = (self.kind, self.bytes.split_to(length));
                let schema_error = || Status::internal("a response does not match its schema");
                let decode = move || {
                    Ok(Some(json::decode(kind, &message[HEAD..]).ok_or_else(schema_error)?.to_string()))
                };
                return compute(length, decode).await;
            }
            match self.body.frame().await.transpose()?.map(Frame::into_data) {
                Some(Ok(data)) => self.bytes.extend_from_slice(&data),
                Some(Err(end)) => end.trailers_ref().map_or(Ok(()), error_in)?,
                None => return Ok(None),
            }
        }
    }
}

#[cfg(test)]
#[test]
fn each_method_has_a_route() {
    let routed: Vec<_> = ROUTES.map(|(route, _)| method_at(&format!("/v3/{route}")).unwrap().path).into();
    assert!(METHODS.iter().all(|method| routed.contains(&method.path)), "{routed:?}");
}
