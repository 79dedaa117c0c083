//! The HTTP API: paths, status codes and bodies.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::Arc;

use axum::body::Bytes;
use axum::extract::rejection::BytesRejection;
use axum::extract::{DefaultBodyLimit, Path, Request, State};
use axum::http::header::{CONTENT_TYPE, ORIGIN, USER_AGENT};
use axum::http::{HeaderMap, HeaderName, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use nemesis_net::proxy::engine::Traffic;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::proxies::Proxies;
use super::requests::read;
use crate::error::ApiError;
use crate::types::{Proxy, Toxic};

/// The Toxiproxy version that this API matches. Some clients adapt their requests to it.
const VERSION: &str = "2.12.0";

/// The maximum request body size in bytes, enough to list the maximum number of proxies.
const MAX_BODY: usize = 512 * 1024;

/// The content type that Toxiproxy gives to errors, though they are JSON.
const PLAIN: [(HeaderName, &str); 1] = [(CONTENT_TYPE, "text/plain; charset=utf-8")];

type All = State<Arc<Proxies>>;
type Body = Result<Bytes, BytesRejection>;
type Reply<T> = Result<T, ApiError>;

/// Builds the API's router. Updates accept both `PATCH` and, for older clients, `POST`.
pub(super) fn routes(proxies: Arc<Proxies>) -> Router {
    let toxic = get(show_toxic).patch(update_toxic).post(update_toxic).delete(remove_toxic);
    Router::new()
        .route("/proxies", get(list).post(create))
        .route("/proxies/{proxy}", get(show).patch(update).post(update).delete(remove))
        .route("/proxies/{proxy}/toxics", get(list_toxics).post(add_toxic))
        .route("/proxies/{proxy}/toxics/{toxic}", toxic)
        .route("/populate", post(populate))
        .route("/reset", post(reset))
        .route("/version", get(version))
        .route("/metrics", get(metrics))
        .fallback(async || (StatusCode::NOT_FOUND, PLAIN, "404 page not found\n"))
        .layer(from_fn(reject_browsers))
        .layer(DefaultBodyLimit::max(MAX_BODY))
        .with_state(proxies)
}

/// The JSON body of an error response.
#[derive(Serialize)]
struct Problem {
    error: String,
    status: u16,
}

impl Problem {
    fn from_error(error: &ApiError) -> Problem {
        Problem { error: error.to_string(), status: error.status() }
    }
}

/// The response to `/populate`: the proxies that succeeded, and the first error, if any.
#[derive(Serialize)]
struct Populated {
    #[serde(flatten)]
    error: Option<Problem>,
    proxies: Vec<Proxy>,
}

fn status(error: &ApiError) -> StatusCode {
    StatusCode::from_u16(error.status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        (status(&self), PLAIN, Json(Problem::from_error(&self))).into_response()
    }
}

/// Rejects requests from browsers, so that a web page can't control proxies on the user's machine.
async fn reject_browsers(headers: HeaderMap, request: Request, next: Next) -> Response {
    let is_browser = headers.get(USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Mozilla/"));
    if is_browser || headers.contains_key(ORIGIN) {
        return (StatusCode::FORBIDDEN, PLAIN, "User agent not allowed\n").into_response();
    }
    next.run(request).await
}

fn decode<T: DeserializeOwned>(body: Body) -> Reply<T> {
    match body {
        Ok(body) => read(&body),
        Err(rejection) if rejection.status() == StatusCode::PAYLOAD_TOO_LARGE => {
            Err(ApiError::Limit(format!("a request body is limited to {MAX_BODY} bytes")))
        }
        Err(rejection) => Err(ApiError::BadBody(rejection.body_text())),
    }
}

// --- Proxies ----------------------------------------------------------------------------------------------

async fn list(State(proxies): All) -> Json<BTreeMap<String, Proxy>> {
    let all = proxies.lock().await;
    Json(all.iter().map(|(name, proxy)| (name.clone(), proxy.describe())).collect())
}

async fn create(State(proxies): All, body: Body) -> Reply<(StatusCode, Json<Proxy>)> {
    Ok((StatusCode::CREATED, Json(proxies.create(decode(body)?).await?)))
}

async fn populate(State(proxies): All, body: Body) -> impl IntoResponse {
    let (proxies, failed) = proxies.populate(decode(body)).await;
    let status = failed.as_ref().map_or(StatusCode::CREATED, status);
    (status, Json(Populated { error: failed.as_ref().map(Problem::from_error), proxies }))
}

async fn show(State(proxies): All, Path(name): Path<String>) -> Reply<Json<Proxy>> {
    proxies.with(&name, |proxy| Ok(Json(proxy.describe()))).await
}

async fn update(State(proxies): All, Path(name): Path<String>, body: Body) -> Reply<Json<Proxy>> {
    proxies.update(&name, decode(body)).await.map(Json)
}

async fn remove(State(proxies): All, Path(name): Path<String>) -> Reply<StatusCode> {
    proxies.remove(&name).await.map(|()| StatusCode::NO_CONTENT)
}

async fn reset(State(proxies): All) -> Reply<StatusCode> {
    proxies.reset().await.map(|()| StatusCode::NO_CONTENT)
}

// --- Toxics -----------------------------------------------------------------------------------------------

async fn list_toxics(State(proxies): All, Path(proxy): Path<String>) -> Reply<Json<Vec<Toxic>>> {
    proxies.with(&proxy, |proxy| Ok(Json(proxy.toxics()))).await
}

async fn add_toxic(State(proxies): All, Path(proxy): Path<String>, body: Body) -> Reply<Json<Toxic>> {
    proxies.add_toxic(&proxy, decode(body)).await.map(Json)
}

async fn show_toxic(State(proxies): All, Path((proxy, toxic)): Path<(String, String)>) -> Reply<Json<Toxic>> {
    proxies.with(&proxy, |proxy| proxy.toxic(&toxic).map(Json)).await
}

async fn update_toxic(
    State(proxies): All,
    Path((proxy, toxic)): Path<(String, String)>,
    body: Body,
) -> Reply<Json<Toxic>> {
    proxies.with(&proxy, |proxy| proxy.update_toxic(&toxic, decode(body)).map(Json)).await
}

async fn remove_toxic(
    State(proxies): All,
    Path((proxy, toxic)): Path<(String, String)>,
) -> Reply<StatusCode> {
    proxies.with(&proxy, |proxy| proxy.remove_toxic(&toxic)).await.map(|()| StatusCode::NO_CONTENT)
}

// --- The server itself ------------------------------------------------------------------------------------

async fn version() -> impl IntoResponse {
    let json = [(CONTENT_TYPE, "application/json;charset=utf-8")];
    (json, format!("{{\"version\": \"{VERSION}\"}}\n"))
}

/// Reports each proxy's byte counts in the Prometheus text format.
async fn metrics(State(proxies): All) -> impl IntoResponse {
    let all = proxies.lock().await;
    let mut text = String::new();
    for (name, count) in
        [("received", (|traffic| traffic.received) as fn(&Traffic) -> u64), ("sent", |traffic| traffic.sent)]
    {
        let _ = writeln!(text, "# TYPE toxiproxy_proxy_{name}_bytes_total counter");
        for proxy in all.values() {
            let Proxy { name: proxy_name, listen, upstream, .. } = proxy.describe();
            for (direction, traffic) in ["upstream", "downstream"].iter().zip(proxy.traffic()) {
                let _ = writeln!(
                    text,
                    "toxiproxy_proxy_{name}_bytes_total{{direction={direction:?},listener={listen:?},\
                     proxy={proxy_name:?},upstream={upstream:?}}} {}",
                    count(&traffic)
                );
            }
        }
    }
    ([(CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text)
}
