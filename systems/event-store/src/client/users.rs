//! `event-store user` and `event-store auth`: manage users, and turn authentication on or off.

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use tonic::Status;
use wire::event_store::client::users::details_resp::UserDetails;
use wire::event_store::client::users::users_client::UsersClient;
use wire::event_store::client::users::{
    ChangePasswordReq, DefineReq, NamedReq, ResetPasswordReq, change_password_req, define_req, named_req,
    reset_password_req,
};

use super::{Channel, Node, SubcommandError, connect, error_message, print_warnings};
use crate::admin;
use crate::auth::{DisableAuth, EnableAuth, GetAuthStatus, Secret, typos};

pub(super) const USER_EXAMPLES: &str = "Examples:
  event-store user add admin --group '$admins' --new-password-file admin.password
  event-store user add shop --new-password-file shop.password \\
    --user admin --password-file admin.password";

pub(super) const AUTH_EXAMPLES: &str = "Example:
  event-store auth enable --user admin --password-file admin.password";

#[derive(Subcommand, Clone, Debug)]
pub(crate) enum UserAction {
    /// Create a user
    Add {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        new: NewPassword,
        /// Group to put the user in, such as '$admins' or '$ops'; repeatable
        #[arg(long = "group", value_name = "GROUP")]
        groups: Vec<String>,
        /// Name for people to read [default: none]
        #[arg(long, value_name = "TEXT")]
        full_name: Option<String>,
    },
    /// List all users and their groups
    List {
        /// Print one JSON object
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        node: Node,
    },
    /// Replace a user's groups
    SetGroups {
        #[command(flatten)]
        target: Target,
        /// The new groups [default: none]
        #[arg(value_name = "GROUP")]
        groups: Vec<String>,
    },
    /// Set a user's password; only admins can set another user's password
    SetPassword {
        #[command(flatten)]
        target: Target,
        #[command(flatten)]
        new: NewPassword,
    },
    /// Prevent a user from logging in, and end the user's subscriptions
    Disable(Target),
    /// Let a disabled user log in again
    Enable(Target),
    /// Delete a user
    Delete(Target),
}

#[derive(Args, Clone, Debug)]
pub(crate) struct Target {
    /// The user's login name
    name: String,
    #[command(flatten)]
    node: Node,
}

#[derive(Args, Clone, Debug)]
pub(crate) struct NewPassword {
    /// File that contains the user's new password
    #[arg(long, value_name = "FILE", value_parser = Secret::from_file)]
    new_password_file: Secret,
}

impl From<Status> for SubcommandError {
    fn from(status: Status) -> SubcommandError {
        error_message(&status).into()
    }
}

impl Target {
    async fn client(&self) -> Result<UsersClient<Channel>, SubcommandError> {
        Ok(UsersClient::new(connect(&self.node).await?))
    }

    fn request(&self) -> NamedReq {
        NamedReq { options: Some(named_req::Options { login_name: self.name.clone() }) }
    }

    async fn set_groups(&self, groups: Vec<String>) -> Result<(), SubcommandError> {
        let mut client = self.client().await?;
        // `Update` also replaces the full name, so send the current one.
        let current = details(&mut client, self.request()).await?.pop().unwrap_or_default();
        let options = define_req::Options {
            login_name: self.name.clone(),
            password: String::new(),
            full_name: current.full_name,
            groups,
        };
        client.update(DefineReq { options: Some(options) }).await?;
        Ok(())
    }

    async fn set_password(&self, Secret(new_password): Secret) -> Result<(), SubcommandError> {
        let mut client = self.client().await?;
        let login_name = self.name.clone();
        match self.node.login() {
            // Users who aren't admins can only change their password by presenting the current one.
            Some(login) if login.user == self.name => {
                let current_password = login.password.0;
                let options = change_password_req::Options { login_name, current_password, new_password };
                client.change_password(ChangePasswordReq { options: Some(options) }).await?
            }
            _ => {
                let options = reset_password_req::Options { login_name, new_password };
                client.reset_password(ResetPasswordReq { options: Some(options) }).await?
            }
        };
        Ok(())
    }
}

impl UserAction {
    pub(super) async fn run(self) -> Result<String, SubcommandError> {
        if let UserAction::Add { groups, .. } | UserAction::SetGroups { groups, .. } = &self {
            print_warnings(groups.iter().map(String::as_str).filter_map(typos::in_role));
        }
        let (target, result) = match self {
            UserAction::List { json, node } => return list(&node, json).await,
            UserAction::Add { target, new, groups, full_name } => {
                let options = define_req::Options {
                    login_name: target.name.clone(),
                    password: new.new_password_file.0,
                    full_name: full_name.unwrap_or_default(),
                    groups,
                };
                target.client().await?.create(DefineReq { options: Some(options) }).await?;
                (target, "created")
            }
            UserAction::SetGroups { target, groups } => {
                target.set_groups(groups).await?;
                (target, "groups replaced")
            }
            UserAction::SetPassword { target, new } => {
                target.set_password(new.new_password_file).await?;
                (target, "password changed")
            }
            UserAction::Disable(target) => {
                target.client().await?.disable(target.request()).await?;
                (target, "disabled")
            }
            UserAction::Enable(target) => {
                target.client().await?.enable(target.request()).await?;
                (target, "enabled")
            }
            UserAction::Delete(target) => {
                target.client().await?.delete(target.request()).await?;
                (target, "deleted")
            }
        };
        Ok(format!("{}: {result}", target.name))
    }
}

async fn details(client: &mut UsersClient<Channel>, request: NamedReq) -> Result<Vec<UserDetails>, Status> {
    let mut responses = client.details(request).await?.into_inner();
    let mut users = Vec::new();
    while let Some(response) = responses.message().await? {
        users.extend(response.user_details);
    }
    Ok(users)
}

async fn list(node: &Node, as_json: bool) -> Result<String, SubcommandError> {
    let users = details(&mut UsersClient::new(connect(node).await?), NamedReq::default()).await?;
    if as_json {
        let to_json = |user: &UserDetails| {
            json!({
                "name": user.login_name,
                "full_name": user.full_name,
                "groups": user.groups,
                "disabled": user.disabled,
            })
        };
        return Ok(json!({ "users": users.iter().map(to_json).collect::<Value>() }).to_string());
    }
    if users.is_empty() {
        return Ok("there are no users; `event-store user add` creates one".to_owned());
    }
    let row = |user: UserDetails| {
        let state = if user.disabled { "disabled" } else { "enabled" };
        let groups = if user.groups.is_empty() { "-".to_owned() } else { user.groups.join(",") };
        let full_name = if user.full_name.is_empty() { "-".to_owned() } else { user.full_name };
        vec![user.login_name, state.to_owned(), groups, full_name]
    };
    let rows: Vec<Vec<String>> = users.into_iter().map(row).collect();
    Ok(node::table(&["NAME", "STATE", "GROUPS", "FULL NAME"], &rows))
}

#[derive(Subcommand, Clone, Debug)]
pub(crate) enum AuthAction {
    /// Require a login on every node; log in as a member of $admins to run this
    Enable(Node),
    /// Let every client do everything again, and keep the users
    Disable(Node),
    /// Show whether authentication is on
    Status(Node),
}

impl AuthAction {
    pub(super) async fn run(self) -> Result<String, SubcommandError> {
        let is_enabled = match self {
            AuthAction::Enable(node) => {
                if node.login().is_none() {
                    return Err(SubcommandError::usage(
                        "pass the --user and --password-file of a member of $admins; to create one, run \
                         `event-store user add admin --group '$admins' --new-password-file FILE`"
                            .to_owned(),
                    ));
                }
                admin::send(connect(&node).await?, EnableAuth {}).await?;
                true
            }
            AuthAction::Disable(node) => {
                admin::send(connect(&node).await?, DisableAuth {}).await?;
                false
            }
            AuthAction::Status(node) => admin::send(connect(&node).await?, GetAuthStatus {}).await?,
        };
        Ok(format!("authentication is {}", if is_enabled { "on" } else { "off" }))
    }
}
