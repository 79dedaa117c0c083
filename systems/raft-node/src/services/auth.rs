//! etcd's `Auth` service: logins, and the management of users and roles.
//!
//! Passwords are hashed and verified on the node that receives them, so only hashes reach the log.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kv::Keys;
use kv::auth::{Access, AuthError, AuthReply, Caller, Change, Mode, Permission, encode_change};
use node::credentials;
use tonic::{Request, Response, Status};
use wire::etcdserverpb::auth_server::Auth;
use wire::etcdserverpb::{self as pb, AuthenticateRequest, AuthenticateResponse, ResponseHeader, permission};

use crate::api::Api;
use crate::auth::{self, auth_error, credentials_error};
use crate::outgoing::Unsent;

type ChangeResult = Result<Response<pb::ChangeResponse>, Status>;

impl Api {
    /// Writes a change to users, roles or tokens to the Raft log, and waits until this node has applied it.
    pub(crate) async fn propose_change(&self, caller: &Caller, change: &Change) -> Result<(), Status> {
        match self.propose(encode_change(caller, change), None).await? {
            AuthReply::Rejected(error) => Err(auth_error(error)),
            _ => Ok(()),
        }
    }

    /// Changes the users or roles.
    pub(crate) async fn change_access(&self, caller: &Caller, change: &Change) -> ChangeResult {
        // Try the change on a copy first. Older releases can't read these log entries, so a command that has
        // no effect, such as `auth disable` in a cluster without users, must not write one.
        let mut copy = self.latest_access().await?;
        let revision = copy.revision();
        copy.apply(caller, change).map_err(auth_error)?;

        if copy.revision() != revision {
            if *change == Change::Enable {
                let protected = self.handle().check_peer_ports();
                protected.map_err(|error| Status::failed_precondition(format!("raft-node: {error}")))?;
            }
            self.propose_change(caller, change).await?;
        }
        Ok(Response::new(pb::ChangeResponse { header: self.auth_header() }))
    }

    async fn handle_change<T>(&self, request: Request<T>, to_change: fn(T) -> Change) -> ChangeResult {
        let caller = auth::caller(request.extensions());
        self.change_access(&caller, &to_change(request.into_inner())).await
    }

    /// Returns the users and roles, including every change that was acknowledged before this call.
    async fn latest_access(&self) -> Result<Access, Status> {
        self.catch_up().await?;
        Ok(self.auth().access().clone())
    }

    async fn latest_access_for_admin(&self, caller: Caller) -> Result<Access, Status> {
        let access = self.latest_access().await?;
        access.require_admin(&caller).map_err(auth_error)?;
        Ok(access)
    }

    /// Returns the hash to store for a new password. A client sends either the plaintext or a base64-encoded
    /// hash.
    async fn new_password_hash(&self, password: &str, encoded_hash: &str) -> Result<String, Status> {
        if !password.is_empty() {
            return self.auth().hasher().hash(password).await.map_err(credentials_error);
        }
        if encoded_hash.is_empty() {
            return Err(Status::invalid_argument(
                "raft-node: the password is empty; use --no-password for a user who logs in with a certificate",
            ));
        }
        let hash = STANDARD.decode(encoded_hash).ok().and_then(|hash| String::from_utf8(hash).ok());
        hash.filter(|hash| credentials::is_password_hash(hash)).ok_or_else(|| {
            Status::invalid_argument(
                "raft-node: hashedPassword must be a bcrypt hash of cost 4 to 14, in base64",
            )
        })
    }

    #[expect(clippy::unnecessary_wraps, reason = "the field in the responses is optional")]
    fn auth_header(&self) -> Option<ResponseHeader> {
        Some(self.header(self.revision()))
    }
}

fn parse_permission(permission: Option<pb::Permission>) -> Result<Permission, Status> {
    let permission =
        permission.ok_or_else(|| Status::invalid_argument("etcdserver: permission not given"))?;
    let mode = match permission::Type::try_from(permission.perm_type) {
        Ok(permission::Type::Read) => Mode::Read,
        Ok(permission::Type::Write) => Mode::Write,
        Ok(permission::Type::Readwrite) => Mode::ReadWrite,
        Err(_) => return Err(auth_error(AuthError::InvalidChange)),
    };
    Ok(Permission::new(Keys::new(permission.key, permission.range_end), mode))
}

fn permission_message(permission: Permission) -> pb::Permission {
    let perm_type = match permission.mode {
        Mode::Read => permission::Type::Read,
        Mode::Write => permission::Type::Write,
        Mode::ReadWrite => permission::Type::Readwrite,
    };
    let (key, range_end) = match permission.keys {
        Keys::One(key) => (key, Bytes::new()),
        Keys::Between(start, end) => (start, end),
        Keys::From(start) => (start, Bytes::from_static(&[0])),
    };
    pb::Permission { perm_type: perm_type.into(), key, range_end }
}

#[tonic::async_trait]
impl Auth for Api {
    async fn authenticate(
        &self,
        request: Request<AuthenticateRequest>,
    ) -> Result<Response<AuthenticateResponse>, Status> {
        let address = Unsent::from_request(request.extensions()).client.address;
        let AuthenticateRequest { name, password } = request.into_inner();

        // Report `NotEnabled` even if catching up failed for lack of a quorum. A client that has a password
        // always logs in first, and needs exactly that error to continue without a token.
        let caught_up = self.catch_up().await;
        if !self.auth().is_enabled() {
            credentials::warn_ignored_password();
            return Err(auth_error(AuthError::NotEnabled));
        }
        caught_up?;

        let hash = self.auth().verify(&name, &password, address).await?;
        let (token, digest) = auth::new_token();
        self.propose_change(&Caller::System, &Change::Login(name, hash, digest)).await?;
        Ok(Response::new(AuthenticateResponse { header: self.auth_header(), token }))
    }

    async fn auth_enable(&self, request: Request<pb::AuthEnableRequest>) -> ChangeResult {
        self.handle_change(request, |_| Change::Enable).await
    }

    async fn auth_disable(&self, request: Request<pb::AuthDisableRequest>) -> ChangeResult {
        self.handle_change(request, |_| Change::Disable).await
    }

    async fn auth_status(
        &self,
        request: Request<pb::AuthStatusRequest>,
    ) -> Result<Response<pb::AuthStatusResponse>, Status> {
        let access = self.latest_access_for_admin(auth::caller(request.extensions())).await?;
        Ok(Response::new(pb::AuthStatusResponse {
            header: self.auth_header(),
            enabled: access.is_enabled(),
            // etcd's auth revision starts at 1, and ours starts at 0.
            auth_revision: access.revision() + 1,
        }))
    }

    async fn user_add(&self, request: Request<pb::AuthUserAddRequest>) -> ChangeResult {
        let caller = auth::caller(request.extensions());
        let pb::AuthUserAddRequest { name, password, options, hashed_password } = request.into_inner();
        let hash = if options.is_some_and(|options| options.no_password) {
            None
        } else {
            Some(self.new_password_hash(&password, &hashed_password).await?)
        };
        self.change_access(&caller, &Change::AddUser(name, hash)).await
    }

    async fn user_get(
        &self,
        request: Request<pb::AuthUserGetRequest>,
    ) -> Result<Response<pb::AuthUserGetResponse>, Status> {
        let caller = auth::caller(request.extensions());
        let access = self.latest_access().await?;
        let roles = access.roles_of(&caller, &request.get_ref().name).map_err(auth_error)?;
        Ok(Response::new(pb::AuthUserGetResponse { header: self.auth_header(), roles }))
    }

    async fn user_list(
        &self,
        request: Request<pb::AuthUserListRequest>,
    ) -> Result<Response<pb::AuthUserListResponse>, Status> {
        let users = self.latest_access_for_admin(auth::caller(request.extensions())).await?.user_names();
        Ok(Response::new(pb::AuthUserListResponse { header: self.auth_header(), users }))
    }

    async fn user_delete(&self, request: Request<pb::AuthUserDeleteRequest>) -> ChangeResult {
        self.handle_change(request, |request| Change::DeleteUser(request.name)).await
    }

    async fn user_change_password(
        &self,
        request: Request<pb::AuthUserChangePasswordRequest>,
    ) -> ChangeResult {
        let caller = auth::caller(request.extensions());
        let pb::AuthUserChangePasswordRequest { name, password, hashed_password } = request.into_inner();
        let hash = self.new_password_hash(&password, &hashed_password).await?;
        self.change_access(&caller, &Change::SetPassword(name, hash)).await
    }

    async fn user_grant_role(&self, request: Request<pb::AuthUserGrantRoleRequest>) -> ChangeResult {
        self.handle_change(request, |request| Change::GrantRole(request.user, request.role)).await
    }

    async fn user_revoke_role(&self, request: Request<pb::AuthUserRevokeRoleRequest>) -> ChangeResult {
        self.handle_change(request, |request| Change::RevokeRole(request.name, request.role)).await
    }

    async fn role_add(&self, request: Request<pb::AuthRoleAddRequest>) -> ChangeResult {
        self.handle_change(request, |request| Change::AddRole(request.name)).await
    }

    async fn role_get(
        &self,
        request: Request<pb::AuthRoleGetRequest>,
    ) -> Result<Response<pb::AuthRoleGetResponse>, Status> {
        let caller = auth::caller(request.extensions());
        let access = self.latest_access().await?;
        let permissions = access.permissions_of(&caller, &request.get_ref().role).map_err(auth_error)?;
        let perm = permissions.into_iter().map(permission_message).collect();
        Ok(Response::new(pb::AuthRoleGetResponse { header: self.auth_header(), perm }))
    }

    async fn role_list(
        &self,
        request: Request<pb::AuthRoleListRequest>,
    ) -> Result<Response<pb::AuthRoleListResponse>, Status> {
        let roles = self.latest_access_for_admin(auth::caller(request.extensions())).await?.role_names();
        Ok(Response::new(pb::AuthRoleListResponse { header: self.auth_header(), roles }))
    }

    async fn role_delete(&self, request: Request<pb::AuthRoleDeleteRequest>) -> ChangeResult {
        self.handle_change(request, |request| Change::DeleteRole(request.role)).await
    }

    async fn role_grant_permission(
        &self,
        request: Request<pb::AuthRoleGrantPermissionRequest>,
    ) -> ChangeResult {
        let caller = auth::caller(request.extensions());
        let pb::AuthRoleGrantPermissionRequest { name, perm } = request.into_inner();
        self.change_access(&caller, &Change::GrantPermission(name, parse_permission(perm)?)).await
    }

    async fn role_revoke_permission(
        &self,
        request: Request<pb::AuthRoleRevokePermissionRequest>,
    ) -> ChangeResult {
        let to_change = |request: pb::AuthRoleRevokePermissionRequest| {
            Change::RevokePermission(request.role, Keys::new(request.key, request.range_end))
        };
        self.handle_change(request, to_change).await
    }
}
