//! `KurrentDB`'s `Users` service.
//!
//! Passwords are hashed here, so only hashes reach the log. The service also works while authentication is
//! off, which lets an operator create the users before enforcing them.

use std::net::IpAddr;

use events::access::{AccessError, Caller, Change, Role, User};
use futures_util::stream;
use node::credentials::CredentialsError;
use tonic::{Request, Response, Status};
use wire::event_store::client::Empty;
use wire::event_store::client::users::details_resp::{Time, UserDetails};
use wire::event_store::client::users::users_server::Users;
use wire::event_store::client::users::{
    ChangePasswordReq, DefineReq, DetailsResp, NamedReq, ResetPasswordReq, define_req,
};

use super::{Auth, caller, credentials_status, user_not_found};
use crate::errors::{Error, missing_part};
use crate::streams::ResponseStream;

type Done = Result<Response<Empty>, Status>;

impl Auth {
    /// Commits a change to the account `user`, and logs the message `event` with the caller's name.
    async fn change_user(&self, caller: &Caller, change: Change, user: &str, event: &str) -> Done {
        self.commit(caller, &change, user).await?;
        let by = if let Caller::User { name, .. } = caller { Some(name.as_str()) } else { None };
        tracing::info!(?user, by, "{event}");
        Ok(Response::new(Empty {}))
    }

    async fn hash(&self, password: &str) -> Result<String, Status> {
        if password.is_empty() {
            return Err(Status::invalid_argument("the password must not be empty"));
        }
        self.hasher.hash(password).await.map_err(credentials_status)
    }

    /// Returns a user's account, if the caller is that user or an admin.
    async fn account(&self, caller: &Caller, name: &str) -> Result<User, Status> {
        let access = self.latest().await?;
        let is_own = matches!(caller, Caller::User { name: own, .. } if own == name);
        access.require(caller, if is_own { Role::User } else { Role::Admin }).map_err(Error::from)?;
        access.user(name).cloned().ok_or_else(|| user_not_found(name))
    }

    async fn has_password(
        &self,
        user: &User,
        password: &str,
        client: Option<IpAddr>,
    ) -> Result<bool, Status> {
        match self.hasher.verify(password, Some(&user.password_hash), client).await {
            Ok(()) => Ok(true),
            Err(busy @ CredentialsError::Busy) => Err(credentials_status(busy)),
            Err(_) => Ok(false),
        }
    }

    async fn set_disabled(&self, request: Request<NamedReq>, is_disabled: bool) -> Done {
        let caller = caller(&request);
        let name = login_name(request);
        let event = if is_disabled { "a user was disabled" } else { "a user was enabled" };
        self.change_user(&caller, Change::SetDisabled { name: name.clone(), is_disabled }, &name, event).await
    }

    async fn set_password(&self, caller: &Caller, name: &str, password: &str) -> Done {
        let change = Change::SetPassword { name: name.to_owned(), password_hash: self.hash(password).await? };
        self.change_user(caller, change, name, "a user's password was changed").await
    }
}

#[tonic::async_trait]
impl Users for Auth {
    type DetailsStream = ResponseStream<DetailsResp>;

    async fn create(&self, request: Request<DefineReq>) -> Done {
        let caller = caller(&request);
        let options = request.into_inner().options.ok_or_else(|| missing_part("options"))?;
        let define_req::Options { login_name, password, full_name, groups } = options;
        let password_hash = self.hash(&password).await?;
        let change = Change::CreateUser { name: login_name.clone(), full_name, groups, password_hash };
        self.change_user(&caller, change, &login_name, "a user was created").await
    }

    async fn update(&self, request: Request<DefineReq>) -> Done {
        let caller = caller(&request);
        let client = request.remote_addr().map(|address| address.ip());
        let options = request.into_inner().options.ok_or_else(|| missing_part("options"))?;
        let define_req::Options { login_name, password, full_name, groups } = options;
        // `Update` never changes the password, but some clients always send one. Accept the current password
        // and reject any other, so that the caller doesn't think that it was changed.
        if !password.is_empty() {
            let user = self.account(&caller, &login_name).await?;
            if !self.has_password(&user, &password, client).await? {
                return Err(Status::invalid_argument(
                    "Update doesn't change the password; use ResetPassword",
                ));
            }
        }
        let change = Change::UpdateUser { name: login_name.clone(), full_name, groups };
        self.change_user(&caller, change, &login_name, "a user was updated").await
    }

    async fn delete(&self, request: Request<NamedReq>) -> Done {
        let caller = caller(&request);
        let name = login_name(request);
        self.change_user(&caller, Change::DeleteUser { name: name.clone() }, &name, "a user was deleted")
            .await
    }

    async fn disable(&self, request: Request<NamedReq>) -> Done {
        self.set_disabled(request, true).await
    }

    async fn enable(&self, request: Request<NamedReq>) -> Done {
        self.set_disabled(request, false).await
    }

    async fn details(&self, request: Request<NamedReq>) -> Result<Response<Self::DetailsStream>, Status> {
        let caller = caller(&request);
        let name = login_name(request);
        let users: Vec<DetailsResp> = if name.is_empty() {
            let access = self.latest().await?;
            access.require(&caller, Role::Admin).map_err(Error::from)?;
            access.users().map(describe).collect()
        } else {
            vec![describe(&self.account(&caller, &name).await?)]
        };
        Ok(Response::new(Box::pin(stream::iter(users.into_iter().map(Ok)))))
    }

    async fn change_password(&self, request: Request<ChangePasswordReq>) -> Done {
        let caller = caller(&request);
        let client = request.remote_addr().map(|address| address.ip());
        let options = request.into_inner().options.ok_or_else(|| missing_part("options"))?;
        let user = self.account(&caller, &options.login_name).await?;
        if !self.has_password(&user, &options.current_password, client).await? {
            return Err(Error::Access(AccessError::Denied).into());
        }
        self.set_password(&caller, &user.name, &options.new_password).await
    }

    async fn reset_password(&self, request: Request<ResetPasswordReq>) -> Done {
        let caller = caller(&request);
        let options = request.into_inner().options.ok_or_else(|| missing_part("options"))?;
        self.set_password(&caller, &options.login_name, &options.new_password).await
    }
}

fn login_name(request: Request<NamedReq>) -> String {
    request.into_inner().options.unwrap_or_default().login_name
}

fn describe(user: &User) -> DetailsResp {
    let ticks_since_epoch = (user.last_updated().0 / 100).cast_signed();
    let details = UserDetails {
        login_name: user.name.clone(),
        full_name: user.full_name.clone(),
        groups: user.groups.clone(),
        last_updated: Some(Time { ticks_since_epoch }),
        disabled: user.is_disabled,
    };
    DetailsResp { user_details: Some(details) }
}
