//! `AUTH`, also as a part of `HELLO`. The only user is `default`.

use std::fmt;

use cache::command::Refused;
use sha2::{Digest as _, Sha256};

use super::{Done, Turn, error, is};

/// The digest of a password. The time that it takes to compare two says nothing about the passwords.
#[derive(PartialEq, Eq)]
pub(crate) struct Password([u8; 32]);

impl Password {
    pub(crate) fn of(text: &[u8]) -> Password {
        Password(Sha256::digest(text).into())
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Password")
    }
}

impl Turn<'_> {
    /// Takes a password, or a user and a password.
    pub(super) fn log_in(&mut self, arguments: &[&[u8]]) -> Done {
        match (arguments, &self.server.password) {
            ([_], None) => return Err(error(Refused::NoPassword)),
            ([b"default", _], None) => {}
            ([given] | [b"default", given], Some(password)) if Password::of(given) == *password => {}
            ([_] | [_, _], _) => return Err(error(Refused::Password)),
            _ => return Err(error(Refused::Syntax)),
        }
        self.connection.needs_password = false;
        Ok(())
    }

    /// Takes the options of a valid `HELLO`.
    pub(super) fn log_in_by_hello(&mut self, mut options: &[&[u8]]) -> Done {
        while let [option, rest @ ..] = options {
            let (arguments, rest) = rest.split_at(if is(option, "auth") { 2 } else { 1 });
            if is(option, "auth") {
                self.log_in(arguments)?;
            }
            options = rest;
        }
        if self.connection.needs_password {
            return Err(error(
                "NOAUTH HELLO must be called with the client already authenticated, or with AUTH <user> <pass>",
            ));
        }
        Ok(())
    }
}
