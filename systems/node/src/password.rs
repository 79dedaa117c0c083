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
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};

/// The gRPC header that carries the digest of the peer password.
const HEADER: &str = "peer-password-bin";
/// The status code for a password mismatch or a TLS rejection. The `Roster` RPC must not use it for other
/// errors.
pub(crate) const REFUSED: Code = Code::Unauthenticated;

/// The password of a cluster, or none. Only its digest is kept, and `Debug` does not show it.
#[derive(Clone, Copy)]
pub struct Password(Option<[u8; Password::DIGEST]>);

/// The caller and the receiver have different passwords, or only one of them has a password.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "the two nodes have different passwords: give all nodes the same --peer-password-file or --requirepass"
)]
pub struct WrongPassword;

impl Password {
    /// No password.
    pub const NONE: Password = Password(None);
    /// The length of a digest, in bytes.
    pub const DIGEST: usize = 32;

    /// Creates a password from its plaintext.
    pub fn new(text: &str) -> Password {
        Password(Some(Sha256::new_with_prefix(HEADER).chain_update(text).finalize().into()))
    }

    /// Returns the digest that a caller sends, or `None` if there is no password.
    pub fn digest(&self) -> Option<&[u8]> {
        self.0.as_ref().map(|digest| &digest[..])
    }

    /// Checks a caller's digest in constant time.
    ///
    /// # Errors
    /// `given` is not the [digest](Password::digest) of this password.
    pub fn check(&self, given: Option<&[u8]>) -> Result<(), WrongPassword> {
        let is_same = match (self.digest(), given) {
            (None, None) => true,
            // Compare hashes of the two digests, so that timing reveals nothing about our digest even if the
            // compiler short-circuits the loop.
            (Some(own), Some(given)) => {
                let pairs = Sha256::digest(own).into_iter().zip(Sha256::digest(given));
                pairs.fold(0, |bits, (own, given)| bits | (own ^ given)) == 0
            }
            _ => false,
        };
        is_same.then_some(()).ok_or(WrongPassword)
    }

    /// Wraps `message` in a gRPC request, with the password's digest in a header.
    pub(crate) fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(digest) = self.digest() {
            let mut value = MetadataValue::from_bytes(digest);
            value.set_sensitive(true);
            request.metadata_mut().insert_bin(HEADER, value);
        }
        request
    }

    /// Checks the digest that a request carries.
    pub(crate) fn admit(&self, request: &Request<()>) -> Result<(), Status> {
        let given = request.metadata().get_bin(HEADER).map(|value| value.to_bytes().unwrap_or_default());
        self.check(given.as_deref()).map_err(|why| Status::new(REFUSED, why.to_string()))
    }
}

impl fmt::Debug for Password {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Password").field("is_set", &self.0.is_some()).finish()
    }
}
