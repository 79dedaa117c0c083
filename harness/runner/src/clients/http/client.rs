//! Simulates one user of an HTTP service: logs in, sends each op's requests, and maps the responses to the
//! op's outcome.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use std::{env, mem};

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use history::{Completion, Invocation, printable};
use http::header::{COOKIE, SET_COOKIE};
use http::{HeaderValue, StatusCode};
use percent_encoding::percent_decode;
use serde_json::{Map, Value};
use system_file::{HttpRequest, LOGIN, Origin, Placeholders};
use tokio::time::{Instant, timeout_at};
use workload::application::part_of;

use super::cookies::Cookies;
use super::login_pages::{Target, Visit, login_pages};
use super::request::{self, Request};
use super::response::{self, Response, header_text};
use super::{AnyError, Service};
use crate::cluster::interface::pending_op::PendingOp;
use crate::cluster::interface::protocol::{self, ClientError};
use crate::connection::Transport;
use crate::connection::http::Connection;
use crate::settings::secrets::for_each_scalar;

/// The maximum size of a response body, in bytes.
const MAX_BODY: usize = 64 << 20;

pub(super) struct Client {
    service: Arc<Service>,
    address: SocketAddr,
    options: Placeholders,
    connection: Option<Connection>,
    cookies: Cookies,
    /// The result of the client's latest login, if that login succeeded.
    login: Option<Value>,
    /// The service's login pages. A redirect to one of them suggests that the session has expired.
    login_pages: Vec<Target>,
}

/// An op whose requests are being sent.
struct Exchange<'a> {
    f: &'a str,
    arguments: &'a Value,
    /// The timeout for each request.
    limit: Duration,
    /// The values extracted from the op's responses so far, by their names in the `take` table.
    taken: Map<String, Value>,
    visits: Vec<Visit>,
}

/// An unsuccessful request: whether it may have taken effect, and the error message.
pub(super) struct HttpError {
    pub(super) cause: Cause,
    pub(super) why: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Cause {
    /// The request definitely had no effect.
    NoEffect,
    /// The request had no effect, because a healthy service rejected it based on its data, as with 409
    /// Conflict.
    Rejection,
    /// The request had no effect, because the client isn't logged in.
    Logout,
    /// The request may have taken effect.
    Unknown,
}

impl Cause {
    fn because(self, why: impl std::fmt::Display) -> HttpError {
        HttpError { cause: self, why: why.to_string() }
    }
}

impl protocol::Client for Client {
    fn perform<'a>(&'a mut self, pending: &'a mut PendingOp) -> BoxFuture<'a, Result<(), ClientError>> {
        let ask = async move {
            let (_, Invocation { f, value }) = pending.invocation();
            match self.execute(&f, &value, pending.timeout).await {
                Ok(response) => {
                    return pending.record_completion(&Completion { value, result: Some(response) });
                }
                Err(HttpError { cause: Cause::NoEffect, why }) => pending.failed(why),
                Err(HttpError { cause: Cause::Rejection, why }) => pending.rejected(why),
                Err(HttpError { cause: Cause::Logout, why }) => pending.logged_out(why),
                Err(HttpError { cause: Cause::Unknown, why }) => pending.unknown(why),
            }
            Ok(())
        };
        ask.boxed()
    }
}

impl Client {
    pub(super) fn new(service: Arc<Service>, address: SocketAddr, options: Placeholders) -> Client {
        Client {
            service,
            address,
            options,
            connection: None,
            cookies: Cookies::default(),
            login: None,
            login_pages: Vec::new(),
        }
    }

    pub(super) async fn execute(
        &mut self,
        f: &str,
        arguments: &Value,
        limit: Duration,
    ) -> Result<Value, HttpError> {
        let mut exchange = Exchange { f, arguments, limit, taken: Map::new(), visits: Vec::new() };
        if self.is_login(f) {
            return self.log_in(exchange).await;
        }
        // Fail the op if it needs a login and this client has none. For example, a leader change replaces the
        // leader's clients with new ones, which haven't logged in yet.
        if self.service.api.login_ends.is_some() && self.login.is_none() {
            return Err(Cause::Logout.because("not sent: the client has not logged in at this node"));
        }
        self.send_all(&mut exchange).await
    }

    fn is_login(&self, f: &str) -> bool {
        f == LOGIN && self.service.api.login_ends.is_some()
    }

    async fn log_in(&mut self, mut exchange: Exchange<'_>) -> Result<Value, HttpError> {
        // Discard the previous session, so that every login starts from scratch.
        self.login = None;
        self.cookies = Cookies::default();
        exchange.limit = exchange.limit.max(self.service.login_timeout);
        let response = self.send_all(&mut exchange).await?;

        // The result goes into the history, so mark anything in it that could be a token for redaction.
        let Service { api, secrets, .. } = &*self.service;
        secrets.suspect_words(&response.to_string());
        for_each_scalar(&response, &mut |part| secrets.suspect(part.as_str().unwrap_or_default()));
        for path in api.credentials_of_login() {
            secrets.learn(part_of(&response, path).and_then(Value::as_str).unwrap_or_default());
        }

        self.login_pages = match &api.login_pages {
            Some(pages) => pages.iter().map(|page| Target::new(page)).collect(),
            None => login_pages(&exchange.visits),
        };
        self.login = Some(response.clone());
        Ok(response)
    }

    /// Sends an op's requests in order. Returns the values that their `take` tables extract, or the last
    /// response body if there are none.
    async fn send_all(&mut self, exchange: &mut Exchange<'_>) -> Result<Value, HttpError> {
        let service = Arc::clone(&self.service);
        let requests = &service.api.ops[exchange.f];
        let mut last_body = Value::Null;
        for (position, kind) in requests.iter().enumerate() {
            let sent = self.send(kind, exchange).await;
            last_body = sent.map_err(|failure| of_op(failure, requests, position))?;
        }
        Ok(if exchange.taken.is_empty() { last_body } else { mem::take(&mut exchange.taken).into() })
    }

    /// Sends one request, adds the values extracted from the response to `exchange.taken`, and returns the
    /// response body.
    async fn send(&mut self, kind: &HttpRequest, exchange: &mut Exchange<'_>) -> Result<Value, HttpError> {
        let limit = exchange.limit;
        let deadline = Instant::now() + limit;
        let late = || AnyError::from(format!("no response within {limit:?}"));
        let not_sent = |error: AnyError| Cause::NoEffect.because(format_args!("not sent: {error}"));

        // Build the request and connect. An error here is a definite failure, because nothing has been sent
        // yet.
        let request = self.request(kind, exchange.arguments, &exchange.taken).map_err(not_sent)?;
        let path = request.uri().to_string();
        let connecting = reuse_or_connect(self.connection.take(), &self.service.transport, self.address);
        let mut connection =
            timeout_at(deadline, connecting).await.unwrap_or_else(|_| Err(late())).map_err(not_sent)?;
        let response = timeout_at(deadline, connection.exchange(request, MAX_BODY))
            .await
            .unwrap_or_else(|_| Err(late()));
        let response = response.map_err(|error| Cause::Unknown.because(error))?;
        self.connection = Some(connection);
        if self.service.api.keeps_cookies {
            self.keep_cookies(&response);
        }

        let redirect = response::location(&response).map(|location| Target::resolve(&path, &location));
        let body = self.read(kind, &response, redirect.as_ref(), exchange)?;
        exchange.visits.push(Visit { method: kind.method.clone(), target: Target::new(&path), redirect });
        Ok(body)
    }

    /// Checks whether a response means success. If so, adds the extracted values to `exchange.taken` and
    /// returns the body.
    fn read(
        &self,
        kind: &HttpRequest,
        response: &Response,
        redirect: Option<&Target>,
        exchange: &mut Exchange<'_>,
    ) -> Result<Value, HttpError> {
        // Register any tokens in the response for redaction first, because the error messages below may quote
        // the response.
        let secrets = &self.service.secrets;
        let has_credentials =
            self.is_login(exchange.f) || kind.take.iter().any(|(name, _)| secrets.is_named(name));
        if has_credentials {
            response::learn_credentials(response, secrets);
        }
        let describe = || response::describe(response, has_credentials, secrets);

        let is_login_page = |target: &Target| self.login_pages.iter().any(|page| target.is_at(page));
        let leads_to_login = self.login.is_some() && redirect.is_some_and(is_login_page);
        match self.cause_of(kind, response.status(), leads_to_login) {
            Some(Cause::Unknown) if leads_to_login => {
                let hint = "which is the login page; if it is not, set `page` in [login]";
                return Err(Cause::Unknown.because(format_args!("{}, {hint}", describe())));
            }
            Some(Cause::Unknown) => {
                let why = response::describe_unexpected(response, &kind.ok, has_credentials, secrets);
                return Err(Cause::Unknown.because(why));
            }
            Some(cause) => return Err(cause.because(describe())),
            None => {}
        }
        if let Some(why) = response::body_error(kind, response) {
            return Err(Cause::Unknown.because(format_args!("{}, but {why}", response.status())));
        }
        for (name, part) in &kind.take {
            let missing =
                || Cause::Unknown.because(format_args!("the response has no `{name}`: {}", describe()));
            exchange.taken.insert(name.clone(), response::take(part, response).ok_or_else(missing)?);
        }
        self.service.latest_pages.update(exchange.f, || response::pagination(response));
        Ok(response::body_of(response))
    }

    fn request(
        &mut self,
        kind: &HttpRequest,
        arguments: &Value,
        taken: &Map<String, Value>,
    ) -> Result<Request, AnyError> {
        // Find the value of each placeholder.
        let mut values = Map::new();
        for (name, origin) in &kind.placeholders {
            let value = match origin {
                Origin::Option => self.options.get(name).map(Value::from),
                Origin::Environment(variable) => env::var(variable).ok().map(Value::from),
                Origin::Cookie(cookie) => {
                    self.cookies.get(cookie).map(|value| String::from_utf8_lossy(&value).into())
                }
                Origin::DecodedCookie(cookie) => {
                    self.cookies.get(cookie).map(|value| percent_decode(&value).decode_utf8_lossy().into())
                }
                Origin::Login(path) => {
                    self.login.as_ref().and_then(|response| part_of(response, path)).cloned()
                }
                Origin::Op => arguments.get(name).or_else(|| taken.get(name)).cloned(),
            };
            match value {
                Some(value) => drop(values.insert(name.clone(), value)),
                None if self.may_lack(kind, name, origin) => {}
                None => return Err(format!("this client has no value for `{{{name}}}`").into()),
            }
        }
        let host = self.service.transport.host(self.address).to_string();
        let mut request = request::build(kind, &values.into(), &host)?;

        // Register the credentials in the headers for redaction, because the service may echo them, for
        // example in an error.
        for header in kind.headers.iter().filter(|header| header.has_credentials()) {
            let value = request.headers().get(&header.name).map_or_default(header_text);
            let secrets = &self.service.secrets;
            if header.name == COOKIE {
                value.split(';').for_each(|cookie| secrets.learn(value_of(cookie)));
                continue;
            }
            let (scheme, credentials) = value.rsplit_once(' ').unwrap_or(("", &value));
            secrets.learn(credentials);
            if scheme.eq_ignore_ascii_case("basic") {
                secrets.learn_basic_password(credentials);
            }
        }
        if self.service.api.keeps_cookies {
            let mut cookies = self.cookies.header_for(&request);
            if !cookies.is_empty() {
                if let Some(given) = request.headers().get(COOKIE) {
                    cookies = [given.as_bytes(), b"; ", &cookies].concat();
                }
                request.headers_mut().insert(COOKIE, HeaderValue::try_from(cookies)?);
            }
        }
        Ok(request)
    }

    /// True if the request can be sent although this placeholder has no value yet. The placeholder must occur
    /// only in headers that all ops share. For example, a shared `Authorization` header is omitted from the
    /// login request that obtains the token.
    fn may_lack(&self, kind: &HttpRequest, name: &str, origin: &Origin) -> bool {
        let is_early = matches!(origin, Origin::Cookie(_) | Origin::DecodedCookie(_)) || self.login.is_none();
        is_early && !kind.required.contains(name)
    }

    fn keep_cookies(&mut self, response: &Response) {
        for header in response.headers().get_all(SET_COOKIE) {
            self.service.secrets.suspect(value_of(&header_text(header)));
            if let Some(hint) = self.cookies.set(header.as_bytes())
                && self.service.cookie_hint.set(hint.clone()).is_ok()
            {
                tracing::warn!("{}", printable(&hint));
            }
        }
    }

    /// Classifies a response by its status and redirect. Returns `None` if the request succeeded.
    fn cause_of(&self, kind: &HttpRequest, status: StatusCode, leads_to_login: bool) -> Option<Cause> {
        let is_listed = |statuses: &[u16]| statuses.contains(&status.as_u16());
        let ends_login = self.service.api.login_ends.as_deref().is_some_and(is_listed);
        if leads_to_login && is_listed(&kind.ok) {
            // The outcome is unknown, because a successful request, such as a password change, may also
            // redirect to the login page.
            Some(Cause::Unknown)
        } else if leads_to_login || self.login.is_some() && ends_login && !is_listed(&kind.ok) {
            Some(Cause::Logout)
        } else if is_listed(&kind.fail) {
            Some(if is_about_data(status) { Cause::Rejection } else { Cause::NoEffect })
        } else {
            (!is_listed(&kind.ok)).then_some(Cause::Unknown)
        }
    }
}

/// Extracts `value` from a cookie of the form `name=value; attributes`.
fn value_of(cookie: &str) -> &str {
    let pair = cookie.split(';').next().and_then(|pair| pair.split_once('='));
    pair.map_or("", |(_, value)| value.trim().trim_matches('"'))
}

/// Converts the failure of `requests[position]` into the failure of the whole op. For example, the op's
/// outcome is unknown if an earlier request was a write.
fn of_op(failure: HttpError, requests: &[HttpRequest], position: usize) -> HttpError {
    if requests.len() == 1 {
        return failure;
    }
    let only_read = |sent: &[HttpRequest]| sent.iter().all(|request| request.method.is_safe());
    let cause = match failure.cause {
        _ if !only_read(&requests[..position]) => Cause::Unknown,
        Cause::Unknown if only_read(&requests[..=position]) && !only_read(requests) => Cause::NoEffect,
        cause => cause,
    };
    cause.because(format_args!("step {}: {}", position + 1, failure.why))
}

/// True if this status means that a healthy service rejected the request because of its data, as with 404
/// or 409. False for server errors, authentication errors, rate limits and redirects.
fn is_about_data(status: StatusCode) -> bool {
    let is_about_access = [401, 403, 405, 407, 408, 421, 429].contains(&status.as_u16());
    status.is_success() || (status.is_client_error() && !is_about_access)
}

/// Reuses `old` if it can take another request, and otherwise opens a new connection. Sends no request.
async fn reuse_or_connect(
    old: Option<Connection>,
    transport: &Transport,
    address: SocketAddr,
) -> Result<Connection, AnyError> {
    if let Some(mut connection) = old
        && connection.is_reusable().await
    {
        return Ok(connection);
    }
    Ok(Connection::open(transport.connect(address).await?).await?)
}

#[cfg(test)]
mod tests {
    use http::Method;

    use super::*;

    #[test]
    fn only_data_errors_count_as_rejections() {
        let is_rejection = |status| is_about_data(StatusCode::from_u16(status).unwrap());
        assert!([404, 409, 412, 422].into_iter().all(is_rejection));
        assert!(![302, 401, 429, 500, 503].into_iter().any(is_rejection));
    }

    #[test]
    fn op_fails_only_if_no_step_can_have_written() {
        let steps = [Method::GET, Method::POST, Method::POST]
            .map(|method| HttpRequest { method, ..HttpRequest::default() });
        let of_step = |position, cause: Cause| of_op(cause.because(""), &steps, position).cause;
        assert_eq!(of_step(0, Cause::Unknown), Cause::NoEffect);
        assert_eq!(of_step(1, Cause::Unknown), Cause::Unknown);
        assert_eq!(of_step(1, Cause::Rejection), Cause::Rejection);
        assert_eq!(of_step(2, Cause::Rejection), Cause::Unknown);
        assert_eq!(of_step(2, Cause::Logout), Cause::Unknown);
    }
}
