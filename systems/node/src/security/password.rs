//! The shared password with which the nodes of a cluster authenticate to each other.
//!
//! Every call to the peer port carries a digest of the password, and is rejected unless the digest matches. A
//! node without a password sends no digest, and rejects callers that send one. Otherwise, its links would
//! work in only one direction.
//!
//! Without [TLS](crate::tls), a host that reads the traffic or listens at a member's address can reuse the
//! digest.

use std::fmt;

use sha2::{Digest as _, Sha256};

use super::calls::PASSWORD_HEADER;

/// The password of a cluster, or none. Only its digest is kept, and `Debug` does not show it.
#[derive(Clone, Copy)]
pub struct Password(Option<[u8; Password::DIGEST]>);

impl Password {
    /// No password.
    pub const NONE: Password = Password(None);
    /// The length of a digest, in bytes.
    pub const DIGEST: usize = 32;

    /// Creates a password from its plaintext.
    pub fn new(text: &str) -> Password {
        Password(Some(Sha256::new_with_prefix(PASSWORD_HEADER).chain_update(text).finalize().into()))
    }

    /// Returns the digest that a caller sends, or `None` if there is no password.
    pub fn digest(&self) -> Option<&[u8]> {
        self.0.as_ref().map(|digest| &digest[..])
    }

    /// Compares a caller's digest with this password's in constant time.
    pub(super) fn matches(&self, given: Option<&[u8]>) -> bool {
        match (self.digest(), given) {
            (None, None) => true,
            // Compare hashes of the two digests, so that timing reveals nothing about our digest even if the
            // compiler short-circuits the loop.
            (Some(own), Some(given)) => {
                let pairs = Sha256::digest(own).into_iter().zip(Sha256::digest(given));
                pairs.fold(0, |bits, (own, given)| bits | (own ^ given)) == 0
            }
            _ => false,
        }
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Password").field("is_set", &self.0.is_some()).finish()
    }
}
