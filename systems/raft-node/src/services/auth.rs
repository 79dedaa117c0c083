//! `Auth.Authenticate`, which answers that authentication is not enabled.
//!
//! A client that was given a user name and a password requests a token first. etcd without users answers that
//! authentication is not enabled, and the client continues without a token; it would treat any other error as
//! a failure. So this method is served, with etcd's text.

use tonic::{Request, Response, Status};
use wire::etcdserverpb as pb;
use wire::etcdserverpb::auth_server::Auth;

use crate::api::EtcdApi;
use crate::refusal::Rejected;

#[tonic::async_trait]
impl Auth for EtcdApi {
    async fn authenticate(
        &self,
        _request: Request<pb::AuthenticateRequest>,
    ) -> Result<Response<pb::AuthenticateResponse>, Status> {
        Err(Rejected::NoUsers.into())
    }
}
