//! Stores and verifies the passwords of users.
//!
//! Passwords are stored as bcrypt hashes, which is also the format that etcd's clients may send. A hash is
//! slow on purpose, so a server never computes one on its event loop. It uses a [`PasswordHasher`], which
//! also limits how much CPU time wrong passwords can consume.
//!
//! Each server decides what a user may do. See [`Password`](crate::Password) for the secret between nodes.

mod file;
mod hasher;
mod turns;

use std::ops::RangeInclusive;
use std::sync::Once;

pub use file::{PasswordFileError, read_password};
pub use hasher::PasswordHasher;

/// bcrypt ignores everything after this many bytes.
const MAX_PASSWORD_BYTES: usize = 72;
/// The bcrypt cost factor for new password hashes. It matches etcd's default.
const COST: u32 = 10;
/// The bcrypt costs that a stored hash may have. Each increment doubles the hashing time, so checking a
/// costlier hash would stall all other logins.
const ACCEPTED_COSTS: RangeInclusive<u32> = 4..=14;

/// The reason why a password was not accepted.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CredentialsError {
    /// The password is wrong, or the user doesn't exist.
    #[error("wrong user name or password")]
    WrongPassword,
    /// Too many passwords are waiting to be checked.
    #[error("too many login attempts are in progress; try again later")]
    Busy,
    /// A new password is too long for bcrypt.
    #[error("a password can have at most {MAX_PASSWORD_BYTES} bytes")]
    TooLong,
}

/// Hashes a new password. This blocks, so a running server uses [`PasswordHasher::hash`] instead.
pub fn hash_password(password: &str) -> Result<String, CredentialsError> {
    if password.len() > MAX_PASSWORD_BYTES {
        return Err(CredentialsError::TooLong);
    }
    let hash = bcrypt::hash_with_salt(password, COST, rand::random()).expect("the cost is valid");
    Ok(hash.to_string())
}

/// True if this is a bcrypt hash whose cost is neither trivial nor excessive.
pub fn is_password_hash(hash: &str) -> bool {
    hash.parse::<bcrypt::HashParts>().is_ok_and(|parts| ACCEPTED_COSTS.contains(&parts.get_cost()))
}

/// Checks a password against a hash. This blocks.
fn matches(password: &str, hash: Option<&str>) -> bool {
    let Some(hash) = hash.filter(|hash| is_password_hash(hash)) else {
        // There is no valid hash, so hash a dummy password. The response then takes as long as a real check,
        // and doesn't reveal which users exist.
        std::hint::black_box(hash_password("")).ok();
        return false;
    };
    let is_match = bcrypt::verify(password, hash).unwrap_or(false);
    is_match && password.len() <= MAX_PASSWORD_BYTES
}

/// Warns that a client sent a password although authentication is off. Only the first call logs anything.
pub fn warn_ignored_password() {
    static WARNING: Once = Once::new();
    WARNING.call_once(|| {
        tracing::warn!("a client sent a password, which was ignored because authentication is not enabled");
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_byte_of_a_password_counts() {
        let longest = "x".repeat(MAX_PASSWORD_BYTES);
        let hash = hash_password(&longest).unwrap();
        assert!(matches(&longest, Some(&hash)));
        assert!(!matches(&longest[1..], Some(&hash)));

        let too_long = longest + "y";
        assert!(!matches(&too_long, Some(&hash)));
        assert_eq!(hash_password(&too_long), Err(CredentialsError::TooLong));
    }

    #[test]
    fn invalid_or_expensive_hash_matches_nothing() {
        let hash = hash_password("").unwrap();
        assert!(is_password_hash(&hash));
        for invalid in [String::new(), "é".repeat(30), hash.replace("$10$", "$31$")] {
            assert!(!is_password_hash(&invalid), "{invalid}");
            assert!(!matches("", Some(&invalid)), "{invalid}");
        }
        assert!(!matches("", None));
    }
}
