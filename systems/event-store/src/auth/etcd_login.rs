//! Lets `etcdctl --user` log in, so that operators can still change the membership while authentication is
//! on.
//!
//! etcd's clients trade their password for a token, and send that in the `token` header. The token that we
//! return is simply the Basic credentials. Every node therefore accepts it without a table of tokens, and it
//! stops working as soon as the password does.

use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::http::HeaderValue;
use axum::routing::post;
use events::access::Caller;
use tonic::{Request, Response, Status};
use tonic_prost::ProstCodec;
use wire::etcdserverpb::{AuthenticateRequest, AuthenticateResponse};

use super::rules::Rule;
use super::{Auth, Login, MAX_PASSWORD_REQUEST_SIZE, Secret};

/// The header in which etcd's clients send their token.
pub(super) const TOKEN_HEADER: &str = "token";

impl Auth {
    /// Adds a route for `Authenticate`, the only supported method of etcd's `Auth` service.
    pub(crate) fn add_login_route(self: &Arc<Self>, router: Router) -> Router {
        let auth = Arc::clone(self);
        let serve = move |call: axum::extract::Request| async move {
            let method = tower::service_fn(|request| auth.authenticate(request));
            let codec = ProstCodec::<AuthenticateResponse, AuthenticateRequest>::default();
            let mut grpc =
                tonic::server::Grpc::new(codec).max_decoding_message_size(MAX_PASSWORD_REQUEST_SIZE);
            grpc.unary(method, call).await.map(Body::new)
        };
        router.route("/etcdserverpb.Auth/Authenticate", post(serve))
    }

    async fn authenticate(
        &self,
        request: Request<AuthenticateRequest>,
    ) -> Result<Response<AuthenticateResponse>, Status> {
        let address = request.remote_addr().map(|address| address.ip());
        let AuthenticateRequest { name, password } = request.into_inner();
        let header = Login { user: name, password: Secret(password) }.to_header();
        let token = header.to_str().expect("Base64 is ASCII").to_owned();
        let header = HeaderValue::from_str(&token).expect("Base64 is ASCII");
        if self.identify(Rule::Status, Some(&header), address).await? == Caller::Anonymous {
            // etcd clients match this exact message, and then continue without a token.
            return Err(Status::failed_precondition("etcdserver: authentication is not enabled"));
        }
        Ok(Response::new(AuthenticateResponse { token, ..AuthenticateResponse::default() }))
    }
}
