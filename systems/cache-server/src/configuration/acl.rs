//! The `user` directive. This server has no ACLs, so it accepts only a default user that may do everything.
//!
//! Redis's `CONFIG REWRITE` adds such a line to every file, for example `user default on nopass ~* &* +@all`.

use std::fmt::Write as _;

use sha2::{Digest as _, Sha256};

use super::error::Problem;

/// The length of a SHA-256 password hash in hexadecimal.
pub(super) const HASH_DIGITS: usize = 64;

/// The way in which the default user authenticates.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum Credential {
    NoPassword,
    Password(String),
    Hash(String),
}

/// Parses the arguments of a `user` directive. As in Redis, the user starts with no permissions, and the rules apply from
/// left to right.
pub(super) fn parse_default_user(arguments: &[String]) -> Result<Credential, Problem> {
    let Some(("default", rules)) = arguments.split_first().map(|(name, rules)| (&name[..], rules)) else {
        return Err(Problem::RestrictedUser);
    };
    let mut user = User::default();
    for rule in rules {
        user.apply(rule)?;
    }
    match (user.permissions, user.credential) {
        (
            Permissions { is_enabled: true, all_keys: true, all_channels: true, all_commands: true },
            Some(credential),
        ) => Ok(credential),
        _ => Err(Problem::RestrictedUser),
    }
}

/// Returns the hash that Redis stores for a password.
pub(super) fn hash(password: &str) -> String {
    let mut digits = String::new();
    for byte in Sha256::digest(password) {
        let _ = write!(digits, "{byte:02x}");
    }
    digits
}

#[derive(Default)]
struct User {
    permissions: Permissions,
    credential: Option<Credential>,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "the permissions are independent")]
struct Permissions {
    is_enabled: bool,
    all_keys: bool,
    all_channels: bool,
    all_commands: bool,
}

impl User {
    fn apply(&mut self, rule: &str) -> Result<(), Problem> {
        if let Some(password) = rule.strip_prefix('>').filter(|password| !password.is_empty()) {
            return self.add_password(Credential::Password(password.to_owned()));
        }
        if let Some(hash) = rule.strip_prefix('#').filter(|hash| hash.len() == HASH_DIGITS) {
            return self.add_password(Credential::Hash(hash.to_owned()));
        }
        let permissions = &mut self.permissions;
        match &rule.to_ascii_lowercase()[..] {
            "on" => permissions.is_enabled = true,
            "off" => permissions.is_enabled = false,
            "~*" | "%rw~*" | "allkeys" => permissions.all_keys = true,
            "resetkeys" => permissions.all_keys = false,
            "&*" | "allchannels" => permissions.all_channels = true,
            "resetchannels" => permissions.all_channels = false,
            "+@all" | "allcommands" => permissions.all_commands = true,
            "-@all" | "nocommands" => permissions.all_commands = false,
            "nopass" => self.credential = Some(Credential::NoPassword),
            "resetpass" => self.credential = None,
            "reset" => *self = User::default(),
            // These rules only affect `RESTORE` payloads.
            "sanitize-payload" | "skip-sanitize-payload" => {}
            _ => return Err(Problem::RestrictedUser),
        }
        Ok(())
    }

    /// Redis lets a user have several passwords, but this server has only one.
    fn add_password(&mut self, password: Credential) -> Result<(), Problem> {
        match &self.credential {
            None | Some(Credential::NoPassword) => self.credential = Some(password),
            Some(existing) if *existing == password => {}
            Some(_) => return Err(Problem::RestrictedUser),
        }
        Ok(())
    }
}
