//! Checks the credentials and the access rule of each request, before the request's body is read.
//!
//! Most requests are checked against this node's own state, which needs no round trip. That state may lag,
//! for example just after a user was created through another node. Before rejecting a login, we therefore
//! catch up with a linearizable read and check again. After a start, that state isn't used at all until the
//! node has caught up, except to report the node's status.
//!
//! A client can send a request's headers, and hold back its body until after its access is revoked. A
//! privileged call is therefore checked again at the end of its body, which is when the handler starts.

use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, WWW_AUTHENTICATE};
use axum::http::{HeaderValue, Method, StatusCode};
use axum::response::{IntoResponse as _, Response};
use events::access::{AccessControl, AccessError, Caller, Role};
use futures_util::{StreamExt as _, stream};
use node::credentials::{CredentialsError, warn_ignored_password};
use tonic::transport::server::TcpConnectInfo;
use tonic::{Code, Status};

use super::etcd_login::TOKEN_HEADER;
use super::rules::{Rule, rule};
use super::{Auth, Login, credentials_status};
use crate::errors::Error;

/// The minimum time between two log messages about failed logins.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The error for a client on another host, if nothing protects the client port.
pub(crate) const REMOTE_CLIENTS_REJECTED: &str = "clients on other hosts are rejected, because the server has \
    neither authentication nor TLS; start it with --admin-password-file, --certificate-file or --insecure";

/// The credentials of a request, and the address that they came from.
struct Attempt {
    login: Login,
    address: Option<IpAddr>,
}

impl Auth {
    /// Attaches the caller to a request, or returns the response that rejects the request.
    pub(crate) async fn admit(self: &Arc<Self>, mut request: Request) -> Result<Request, Response> {
        let Some(rule) = rule(request.uri().path()) else {
            // A path without an access rule is not served. The listener converts this status to its error for
            // an unknown gRPC method or HTTP path.
            return Err(Status::unimplemented("").into_http());
        };
        let headers = request.headers();
        let header = headers.get(AUTHORIZATION).or_else(|| headers.get(TOKEN_HEADER)).cloned();
        let connection = request.extensions().get::<TcpConnectInfo>();
        let address = connection.and_then(TcpConnectInfo::remote_addr).map(|address| address.ip());
        let is_page = matches!(*request.method(), Method::GET | Method::HEAD);
        let identified = match self.identify(rule, header.as_ref(), address).await {
            Err(_) if matches!(rule, Rule::Optional(_)) => Ok(Caller::Anonymous),
            identified => identified,
        };
        let caller = match identified.and_then(|caller| self.check_address(rule, address).map(|()| caller)) {
            Ok(caller) => caller,
            Err(status) if is_page => return Err(http_error(&status, header.is_some())),
            Err(status) => return Err(status.into_http()),
        };

        if matches!(rule, Rule::Latest(_) | Rule::Local(Role::Ops | Role::Admin)) {
            request = request.map(|body| Arc::clone(self).with_final_check(body, rule, caller.clone()));
        }
        if caller != Caller::Anonymous {
            request.extensions_mut().insert(caller);
        }
        Ok(request)
    }

    /// Rejects a client on another host if it would need neither a login nor a certificate.
    ///
    /// `KurrentDB` doesn't start in that case. We check each request instead, because a new member learns
    /// only from its cluster that authentication is on, and an admin can turn it off later.
    fn check_address(&self, rule: Rule, address: Option<IpAddr>) -> Result<(), Status> {
        let is_local = address.is_some_and(|address| address.to_canonical().is_loopback());
        if self.is_protected && !is_local && !matches!(rule, Rule::Public) && !self.local.is_enabled() {
            return Err(Status::permission_denied(REMOTE_CLIENTS_REJECTED));
        }
        Ok(())
    }

    /// Wraps `body` to authorize the caller again when the stream ends. If that check fails, the stream ends
    /// with an error.
    fn with_final_check(self: Arc<Self>, body: Body, rule: Rule, caller: Caller) -> Body {
        let check = stream::once(async move { self.check_again(rule, &caller).await });
        let error = check.filter_map(async |result| result.err().map(|status| Err(axum::Error::new(status))));
        Body::from_stream(body.into_data_stream().chain(error))
    }

    async fn check_again(&self, rule: Rule, caller: &Caller) -> Result<(), Status> {
        let result = match rule {
            Rule::Local(role) => self.local.get().require(caller, role),
            Rule::Latest(role) => self.latest().await?.require(caller, role),
            Rule::Public | Rule::Optional(_) | Rule::Status | Rule::Login => Ok(()),
        };
        result.map_err(|why| Error::Access(why).into())
    }

    /// Checks a request's `authorization` header against the access rule, and returns the caller's identity.
    /// Logs a failed login.
    pub(super) async fn identify(
        &self,
        rule: Rule,
        header: Option<&HeaderValue>,
        address: Option<IpAddr>,
    ) -> Result<Caller, Status> {
        let result = self.apply_rule(rule, header, address).await;
        if result.as_ref().is_err_and(|status| status.code() == Code::Unauthenticated) {
            self.failed_logins.log(address);
        }
        result
    }

    async fn apply_rule(
        &self,
        rule: Rule,
        header: Option<&HeaderValue>,
        address: Option<IpAddr>,
    ) -> Result<Caller, Status> {
        let needs_current_state = matches!(rule, Rule::Local(_) | Rule::Latest(_) | Rule::Login);
        if needs_current_state && let Err(why) = self.catch_up.wait().await {
            return Err(Box::pin(self.streams.redirect.apply(why)).await);
        }
        let (role, access) = match rule {
            Rule::Optional(role) if header.is_some() && self.handle.has_caught_up() => {
                (role, self.local.get())
            }
            Rule::Public | Rule::Optional(_) => return Ok(Caller::Anonymous),
            Rule::Status => (Role::User, self.access_for(header.is_some()).await),
            Rule::Local(role) => (role, self.access_for(header.is_some()).await),
            Rule::Latest(role) => (role, Box::pin(self.latest()).await?),
            Rule::Login => (Role::User, Box::pin(self.latest()).await?),
        };
        if !access.is_enabled() {
            if self.is_setting_up.load(Ordering::Relaxed) {
                return Err(Status::unavailable("this node is still enabling authentication; see its log"));
            }
            if !matches!(rule, Rule::Login) {
                if header.is_some() {
                    warn_ignored_password();
                }
                return Ok(Caller::Anonymous);
            }
        }

        let header = header.ok_or(Error::Access(AccessError::NotLoggedIn))?;
        let login = Login::from_header(header.as_bytes())
            .ok_or_else(|| Status::unauthenticated("the authorization header must have Basic credentials"))?;
        let attempt = Attempt { login, address };
        match self.log_in(&attempt, role, &access).await {
            Err(status) if matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied) => {
                // This node's state may be stale, so catch up. Retry the login only if the user's record has
                // changed, because password hashing is slow.
                let latest = Box::pin(self.latest()).await?;
                if latest.user(&attempt.login.user) == access.user(&attempt.login.user) {
                    return Err(status);
                }
                Box::pin(self.log_in(&attempt, role, &latest)).await
            }
            result => result,
        }
    }

    /// Returns the users and ACLs for checking a `Rule::Local` request. This is normally the node's own copy.
    async fn access_for(&self, has_credentials: bool) -> Arc<AccessControl> {
        let local = self.local.get();
        // Authentication looks off here, but may just have been enabled through another node. Catch up first,
        // or we would treat a valid login as anonymous and the store would reject it. If that read fails, use
        // the local state: reads and writes are authorized again later.
        if has_credentials && !local.is_enabled() && local.users().next().is_some() {
            let latest = Box::pin(self.streams.reader.view(true)).await;
            return latest.map_or(local, |view| Arc::clone(view.access()));
        }
        local
    }

    async fn log_in(&self, attempt: &Attempt, role: Role, access: &AccessControl) -> Result<Caller, Status> {
        // Treat a disabled user as unknown, so that neither the error nor the timing reveals that the account
        // exists.
        let user = access.user(&attempt.login.user).filter(|user| !user.is_disabled);
        let hash = user.map(|user| user.password_hash.as_str());
        let verified = self.hasher.verify(&attempt.login.password.0, hash, attempt.address).await;
        let user = match (verified, user) {
            (Ok(()), Some(user)) => user,
            (Err(busy @ CredentialsError::Busy), _) => return Err(credentials_status(busy)),
            _ => return Err(credentials_status(CredentialsError::WrongPassword)),
        };
        let caller = user.caller();
        access.require(&caller, role).map_err(Error::from)?;
        Ok(caller)
    }
}

/// Converts an error for a client that speaks plain HTTP.
fn http_error(status: &Status, has_credentials: bool) -> Response {
    let body = axum::Json(serde_json::json!({ "error": status.message() }));
    match status.code() {
        Code::PermissionDenied if has_credentials => (StatusCode::FORBIDDEN, body).into_response(),
        Code::PermissionDenied | Code::Unauthenticated => {
            let challenge = [(WWW_AUTHENTICATE, "Basic realm=\"event-store\"")];
            (StatusCode::UNAUTHORIZED, challenge, body).into_response()
        }
        Code::ResourceExhausted => (StatusCode::TOO_MANY_REQUESTS, body).into_response(),
        _ => (StatusCode::SERVICE_UNAVAILABLE, body).into_response(),
    }
}

/// Logs failed logins at a limited rate.
#[derive(Default)]
pub(super) struct FailedLogins(Mutex<FailureCount>);

#[derive(Default)]
struct FailureCount {
    unlogged: u64,
    last_logged: Option<Instant>,
}

impl FailedLogins {
    /// Counts a failed login, and logs at most one warning per `LOG_INTERVAL`. The warning omits the user
    /// name, because people sometimes type their password there.
    fn log(&self, address: Option<IpAddr>) {
        let mut count = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        count.unlogged += 1;
        if count.last_logged.is_none_or(|time| time.elapsed() >= LOG_INTERVAL) {
            let client = address.map(tracing::field::display);
            tracing::warn!(client, failures = count.unlogged, "a login failed");
            *count = FailureCount { unlogged: 0, last_logged: Some(Instant::now()) };
        }
    }
}
