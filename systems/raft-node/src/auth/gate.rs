//! Middleware that enforces each method's access [`Rule`], and passes the caller's identity to the services.
//!
//! Every request to a service goes through this layer. It wraps both the gRPC library's router and the
//! [direct path](crate::direct), and the JSON gateway calls through it.
//!
//! After a start, a node's data and its copy of the users can be arbitrarily old. For example, the node may
//! have missed `auth enable`. This layer therefore admits only status requests until the node has caught up
//! with a leader.
//!
//! A client can send a request's headers, and hold back the body until after its permissions are revoked.
//! Admin calls are therefore checked again at the end of the body, which is when the service starts.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Context, Poll};

use futures_util::future::{self, BoxFuture, Either};
use futures_util::{FutureExt as _, StreamExt as _, TryStreamExt as _, stream};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use kv::auth::Caller;
use tonic::Status;
use tonic::body::Body;
use tower::{Service, ServiceExt as _};

use super::authenticator::auth_error;
use super::credentials::Credentials;
use super::rules::Rule;
use crate::api::Api;
use crate::leader;
use crate::outgoing::Unsent;
use crate::services::Services;

type Request = http::Request<Body>;
type Response = http::Response<Body>;

/// Middleware that checks the caller of each request before passing the request to `services`.
#[derive(Clone)]
pub(crate) struct Gate<S> {
    pub(crate) services: S,
    pub(crate) shared: Arc<Services>,
}

impl<S> Service<Request> for Gate<S>
where
    S: Service<Request, Response = Response, Error = Infallible, Future: Send> + Clone + Send + 'static,
{
    type Response = Response;
    type Error = Infallible;
    type Future = Either<S::Future, BoxFuture<'static, Result<Response, Infallible>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.services.poll_ready(context)
    }

    fn call(&mut self, mut request: Request) -> Self::Future {
        let Some(rule) = Rule::for_path(request.uri().path()) else {
            // Leave the error message empty, because an outer layer fills in the method's name.
            return Either::Right(future::ok(Status::unimplemented("").into_http()).boxed());
        };

        // Fast path: admit the request synchronously if this node's copy of the users allows it. This covers
        // nearly all requests.
        let api = &self.shared.api;
        let credentials = Credentials::from_request(&request);
        if let Credentials::Caller(caller) = &credentials
            && matches!(rule, Rule::Health | Rule::Login | Rule::PerRequest | Rule::User)
            && api.handle().has_caught_up()
            && rule.check(&api.auth().access(), caller).is_ok()
        {
            api.auth().keep_alive(caller);
            if *caller != Caller::Anonymous {
                request.extensions_mut().insert(caller.clone());
            }
            return Either::Left(self.services.call(request));
        }

        let response = self.clone().check_and_call(rule, credentials, request);
        Either::Right(response.map(|response| Ok(response.unwrap_or_else(Status::into_http))).boxed())
    }
}

impl<S: Service<Request, Response = Response, Error = Infallible>> Gate<S> {
    async fn check_and_call(
        self,
        rule: Rule,
        credentials: Credentials,
        mut request: Request,
    ) -> Result<Response, Status> {
        let Gate { services, shared } = self;
        let api = &shared.api;
        if !rule.is_status() {
            leader::wait_until_caught_up(&shared, request.uri()).await?;
        }

        // Catch up with the leader before authorizing a membership change. The state machine doesn't check
        // these requests, so this check must see every acknowledged revocation.
        if rule == Rule::Membership {
            api.catch_up().await?;
        }
        let address = Unsent::from_request(request.extensions()).client.address;
        let caller = identify(api, rule, credentials, address).await?;
        api.authorize(&caller, |access| rule.check(access, &caller)).await?;

        if matches!(rule, Rule::Admin | Rule::Membership) {
            request = request.map(|body| with_final_check(body, api.clone(), rule, caller.clone()));
        }
        request.extensions_mut().insert(caller.clone());
        let Ok(response) = services.oneshot(request).await;

        // Check the caller again. A linearizable `MemberList` makes this node catch up, which may reveal that
        // the caller's access was revoked.
        if rule == Rule::Monitor {
            rule.check(&api.auth().access(), &caller).map_err(auth_error)?;
        }
        Ok(response)
    }
}

/// Wraps a request body so that the caller is checked again when the body ends. If that check fails, the body
/// ends with an error.
fn with_final_check(body: Body, api: Api, rule: Rule, caller: Caller) -> Body {
    let check = stream::once(async move {
        if rule == Rule::Membership {
            api.catch_up().await?;
        }
        rule.check(&api.auth().access(), &caller).map_err(auth_error)
    });
    let error = check.filter_map(|result| future::ready(result.err().map(Err)));
    // Drop the request's trailers. The gRPC library stops reading when it sees them, so a client could use
    // them to skip the check.
    let data = body.into_data_stream().map_ok(Frame::data);
    Body::new(StreamBody::new(data.chain(error)))
}

async fn identify(
    api: &Api,
    rule: Rule,
    credentials: Credentials,
    address: Option<IpAddr>,
) -> Result<Caller, Status> {
    match credentials {
        Credentials::Caller(caller) => Ok(caller),
        Credentials::Basic { .. } if !api.auth().is_enabled() => {
            node::credentials::warn_ignored_password();
            Ok(Caller::Anonymous)
        }
        Credentials::Basic { user, password } if rule.accepts_password() => {
            api.auth().verify(&user, &password, address).await?;
            Ok(Caller::User(user.into()))
        }
        Credentials::Basic { .. } => Ok(Caller::Anonymous),
    }
}
