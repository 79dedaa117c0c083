//! One user of a service: the requests of its ops, its login, and what each response says about the op.

use std::env;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use history::{Answered, Asked};
use http::header::{COOKIE, LOCATION, SET_COOKIE};
use http::{HeaderValue, Response, StatusCode, Uri};
use serde_json::{Map, Value};
use system_file::{HttpRequest, LOGIN, Origin, Placeholders};
use tokio::time::{Instant, timeout_at};
use workload::application::part_of;

use super::connection::Connection;
use super::cookies::Cookies;
use super::request::{self, Request};
use super::{AnyError, Service};
use crate::cluster::interface::protocol::{self, ClientError, PendingOp};
use crate::settings::secrets::for_each_text;

pub(super) struct Client {
    service: Arc<Service>,
    address: SocketAddr,
    options: Placeholders,
    connection: Option<Connection>,
    cookies: Cookies,
    /// The answer to its login, while that lasts.
    login: Option<Value>,
}

/// Why a request has not succeeded.
struct Failure {
    cause: Cause,
    why: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Cause {
    /// The request has certainly had no effect.
    NoEffect,
    /// The same, and the data is the cause.
    Refusal,
    /// The same, and the login has ended.
    Logout,
    /// It may have had an effect.
    Unknown,
}

impl Cause {
    fn because(self, why: impl std::fmt::Display) -> Failure {
        Failure { cause: self, why: why.to_string() }
    }
}

impl protocol::Client for Client {
    fn ask<'a>(&'a mut self, pending: &'a mut dyn PendingOp) -> BoxFuture<'a, Result<(), ClientError>> {
        let ask = async move {
            let (_, Asked { f, value }) = pending.asked();
            match self.carry_out(&f, &value, pending.timeout()).await {
                Ok(answer) => return pending.answered(&Answered { value, result: Some(answer) }),
                Err(Failure { cause: Cause::NoEffect, why }) => pending.failed(why),
                Err(Failure { cause: Cause::Refusal, why }) => pending.refused(why),
                Err(Failure { cause: Cause::Logout, why }) => pending.logged_out(why),
                Err(Failure { cause: Cause::Unknown, why }) => pending.unknown(why),
            }
            Ok(())
        };
        ask.boxed()
    }
}

impl Client {
    pub(super) fn new(service: Arc<Service>, address: SocketAddr, options: Placeholders) -> Client {
        Client { service, address, options, connection: None, cookies: Cookies::default(), login: None }
    }

    async fn carry_out(&mut self, f: &str, arguments: &Value, limit: Duration) -> Result<Value, Failure> {
        let service = Arc::clone(&self.service);
        let requests = &service.api.ops[f];
        if service.api.login_ends.is_none() {
            return self.send_all(requests, arguments, limit).await;
        }
        if f != LOGIN {
            // A client that follows the leader is replaced when that changes.
            if self.login.is_none() {
                return Err(Cause::Logout.because("not sent: the client has not logged in at this node"));
            }
            return self.send_all(requests, arguments, limit).await;
        }

        // A login begins as a new user would.
        self.login = None;
        self.cookies = Cookies::default();
        let mut answer = self.send_all(requests, arguments, limit.max(service.login_timeout)).await?;
        for_each_text(&mut answer, &mut |text| service.secrets.suspect(text));
        for path in service.api.credentials_of_login() {
            service.secrets.learn(part_of(&answer, path).and_then(Value::as_str).unwrap_or_default());
        }
        self.login = Some(answer.clone());
        Ok(answer)
    }

    /// Sends the requests of an op in their order. The answer is what they take, or else the last body.
    async fn send_all(
        &mut self,
        requests: &[HttpRequest],
        arguments: &Value,
        limit: Duration,
    ) -> Result<Value, Failure> {
        let mut taken = Map::new();
        let mut last_body = Value::Null;
        for (position, kind) in requests.iter().enumerate() {
            let sent = self.send(kind, arguments, &mut taken, limit).await;
            last_body = sent.map_err(|failure| of_op(failure, requests, position))?;
        }
        Ok(if taken.is_empty() { last_body } else { taken.into() })
    }

    /// Sends one request, adds to what the op has taken, and returns the body.
    async fn send(
        &mut self,
        kind: &HttpRequest,
        arguments: &Value,
        taken: &mut Map<String, Value>,
        limit: Duration,
    ) -> Result<Value, Failure> {
        let deadline = Instant::now() + limit;
        let late = || AnyError::from(format!("no answer within {limit:?}"));
        let not_sent = |error: AnyError| Cause::NoEffect.because(format_args!("not sent: {error}"));

        // Until the request is handed to the connection, it has had no effect.
        let request = self.request(kind, arguments, taken).map_err(not_sent)?;
        let connecting = Connection::ready(self.connection.take(), &self.service.transport, self.address);
        let mut connection =
            timeout_at(deadline, connecting).await.unwrap_or_else(|_| Err(late())).map_err(not_sent)?;
        let response =
            timeout_at(deadline, connection.exchange(request)).await.unwrap_or_else(|_| Err(late()));
        let response = response.map_err(|error| Cause::Unknown.because(error))?;
        self.connection = Some(connection);
        if self.service.api.keeps_cookies {
            self.keep_cookies(&response);
        }

        if let Some(cause) = self.cause_of(kind, &response) {
            return Err(cause.because(self.describe(&response)));
        }
        for (name, part) in &kind.take {
            let missing =
                || Cause::Unknown.because(format_args!("no `{name}` in {}", self.describe(&response)));
            taken.insert(name.clone(), request::take(part, &response).ok_or_else(missing)?);
        }
        Ok(request::body_of(&response))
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
                Origin::Cookie(cookie) => self.cookies.get(cookie).map(Value::from),
                Origin::Login(path) => self.login.as_ref().and_then(|answer| part_of(answer, path)).cloned(),
                _ => arguments.get(name).or_else(|| taken.get(name)).cloned(),
            };
            match value {
                Some(value) => drop(values.insert(name.clone(), value)),
                None if self.may_lack(kind, name, origin) => {}
                None => return Err(format!("this client has no value for `{{{name}}}`").into()),
            }
        }
        let host = self.service.transport.host(self.address).to_string();
        let mut request = request::build(kind, &values.into(), &host)?;

        // A service may repeat what lets a client in, for example in an error.
        for header in kind.headers.iter().filter(|header| header.has_credentials()) {
            let value =
                request.headers().get(&header.name).and_then(|value| value.to_str().ok()).unwrap_or_default();
            if header.name == COOKIE {
                value.split(';').for_each(|cookie| self.service.secrets.learn(value_of(cookie)));
            } else {
                self.service.secrets.learn(value.rsplit(' ').next().unwrap_or_default());
            }
        }
        if self.service.api.keeps_cookies {
            let cookies = self.cookies.header_for(&request);
            let given = request.headers().get(COOKIE).and_then(|given| given.to_str().ok());
            let all = given.map_or(cookies.clone(), |given| format!("{given}; {cookies}"));
            if !cookies.is_empty() {
                request.headers_mut().insert(COOKIE, HeaderValue::try_from(all)?);
            }
        }
        Ok(request)
    }

    /// Whether a placeholder is only in headers for all ops, which are also for the requests that lead to its value.
    fn may_lack(&self, kind: &HttpRequest, name: &str, origin: &Origin) -> bool {
        let is_early = matches!(origin, Origin::Cookie(_)) || self.login.is_none();
        is_early && !kind.required.contains(name)
    }

    fn keep_cookies(&mut self, response: &Response<String>) {
        for header in response.headers().get_all(SET_COOKIE).iter().filter_map(|header| header.to_str().ok())
        {
            self.service.secrets.suspect(value_of(header));
            self.cookies.set(header);
        }
    }

    /// None if the request has succeeded.
    fn cause_of(&self, kind: &HttpRequest, response: &Response<String>) -> Option<Cause> {
        let status = response.status();
        let is_listed = |statuses: &[u16]| statuses.contains(&status.as_u16());
        let ends_login = self.service.api.login_ends.as_deref().is_some_and(is_listed);
        let leads_to_login = self.login.is_some() && self.leads_to_login(response);
        if leads_to_login && is_listed(&kind.ok) {
            // A form that changes the password leads there after it has succeeded, too.
            Some(Cause::Unknown)
        } else if leads_to_login || self.login.is_some() && ends_login && !is_listed(&kind.ok) {
            Some(Cause::Logout)
        } else if is_listed(&kind.fail) {
            Some(if is_about_data(status) { Cause::Refusal } else { Cause::NoEffect })
        } else {
            (!is_listed(&kind.ok)).then_some(Cause::Unknown)
        }
    }

    /// Whether it redirects to the form of the login.
    fn leads_to_login(&self, response: &Response<String>) -> bool {
        let login = &self.service.api.ops[LOGIN];
        let target = location(response).and_then(|location| location.parse::<Uri>().ok());
        let is_login = |target: Uri| {
            login
                .iter()
                .any(|kind| !kind.method.is_safe() && kind.path.split('?').next() == Some(target.path()))
        };
        response.status().is_redirection() && target.is_some_and(is_login)
    }

    fn describe(&self, response: &Response<String>) -> String {
        let text = location(response)
            .map_or_else(|| response.body().trim().to_owned(), |target| format!("to {target}"));
        // A secret that is cut off would not be recognized.
        let text = self.service.secrets.concealed_body(&text);
        format!("{} {text:.200}", response.status()).trim_end().to_owned()
    }
}

/// The value in `name=value; attributes`.
fn value_of(cookie: &str) -> &str {
    let pair = cookie.split(';').next().and_then(|pair| pair.split_once('='));
    pair.map_or("", |(_, value)| value.trim().trim_matches('"'))
}

fn location(response: &Response<String>) -> Option<&str> {
    let header = response.headers().get(LOCATION).filter(|_| response.status().is_redirection())?;
    header.to_str().ok()
}

/// What the failure of the request at this position means for the whole op.
fn of_op(failure: Failure, requests: &[HttpRequest], position: usize) -> Failure {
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

/// Whether a failure with this status comes from a service that works. Errors of the server, of the login and of rate limits
/// do not, and neither do redirects.
fn is_about_data(status: StatusCode) -> bool {
    let is_about_access = [401, 403, 405, 407, 408, 421, 429].contains(&status.as_u16());
    status.is_success() || (status.is_client_error() && !is_about_access)
}

#[cfg(test)]
mod tests {
    use http::Method;

    use super::*;

    #[test]
    fn only_a_working_service_refuses() {
        let is_refusal = |status| is_about_data(StatusCode::from_u16(status).unwrap());
        assert!([404, 409, 412, 422].into_iter().all(is_refusal));
        assert!(![302, 401, 429, 500, 503].into_iter().any(is_refusal));
    }

    #[test]
    fn op_fails_only_if_no_step_can_have_written() {
        let steps = [Method::GET, Method::POST, Method::POST].map(|method| {
            let mut request = HttpRequest::default();
            request.method = method;
            request
        });
        let of_step = |position, cause: Cause| of_op(cause.because(""), &steps, position).cause;
        assert_eq!(of_step(0, Cause::Unknown), Cause::NoEffect);
        assert_eq!(of_step(1, Cause::Unknown), Cause::Unknown);
        assert_eq!(of_step(1, Cause::Refusal), Cause::Refusal);
        assert_eq!(of_step(2, Cause::Refusal), Cause::Unknown);
        assert_eq!(of_step(2, Cause::Logout), Cause::Unknown);
    }
}
