//! Authenticates clients, through `AUTH` or the `AUTH` option of `HELLO`.

use std::sync::Once;

use bytes::Bytes;
use cache::Command;
use cache::command::CommandError;
use cache::replication::AdmissionError;

use super::{Done, Turn, error, is};
use crate::acl::{Acl, DEFAULT_USER, Login, Password};

impl Turn<'_> {
    /// Executes `AUTH [user] password`. After a failure, the connection keeps its previous user.
    pub(super) fn log_in(&mut self, arguments: &[&[u8]]) -> Done {
        let users = self.server.acl.users();
        let (name, password) = match *arguments {
            [password] => (DEFAULT_USER.as_bytes(), password),
            [name, password] => (name, password),
            _ => return Err(error(CommandError::Syntax)),
        };
        let Some(login) = Login::authenticate(users, name, Some(Password::new(password))) else {
            self.pause_after_failed_login();
            return Err(error(CommandError::Password));
        };

        if users.get(name).is_some_and(|user| user.accepts(None)) {
            // Redis accepts any password for a `nopass` user, but only if the client names the user.
            if arguments.len() == 1 {
                return Err(error(CommandError::NoPassword));
            }
            warn_ignored_password(&self.server.acl, &login);
        }
        self.connection.login = login;
        Ok(())
    }

    /// Parses `HELLO`, and executes its `AUTH` option.
    pub(super) fn log_in_by_hello(&mut self, words: &[&[u8]]) -> Result<Command, AdmissionError> {
        // Extract the `AUTH` option before calling `Command::parse`, which only supports the default user.
        let (head, mut options) = words.split_at(words.len().min(2));
        let mut other_words = head.to_vec();
        let mut credentials = None;
        while !options.is_empty() {
            if let [option, name, password, rest @ ..] = options
                && is(option, "auth")
            {
                credentials = Some([*name, *password]);
                options = rest;
            } else {
                let (option, rest) = options.split_at(options.len().min(2));
                other_words.extend(option);
                options = rest;
            }
        }
        let other_words: Vec<Bytes> = other_words.into_iter().map(Bytes::copy_from_slice).collect();
        let command = Command::parse(&other_words, self.now).map_err(error)?;

        if let Some(credentials) = credentials {
            self.log_in(&credentials)?;
        }
        if self.connection.login.is_missing() {
            return Err(error(
                "NOAUTH HELLO must be called with the client already authenticated, or with AUTH <user> <pass>",
            ));
        }
        Ok(command)
    }
}

fn warn_ignored_password(acl: &Acl, login: &Login) {
    static WARNING: Once = Once::new();
    if !acl.is_enabled() {
        return node::credentials::warn_ignored_password();
    }
    WARNING.call_once(|| {
        tracing::warn!(
            user = login.name(),
            "a client sent a password, which was ignored because its user has `nopass`"
        );
    });
}
