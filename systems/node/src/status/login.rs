//! The credentials that the `status` and `cluster` commands send to a server.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use tonic::Request;
use tonic::metadata::AsciiMetadataValue;

/// A user name and a password, sent with each call as HTTP Basic credentials. Unlike a token, they can be
/// checked by a node that has no quorum. `Debug` doesn't show them.
#[derive(Clone)]
pub struct BasicLogin(AsciiMetadataValue);

impl BasicLogin {
    /// Creates the credentials.
    pub fn new(user: &str, password: &str) -> BasicLogin {
        let header = format!("Basic {}", STANDARD.encode(format!("{user}:{password}")));
        let mut header: AsciiMetadataValue = header.parse().expect("base64 is valid in a header");
        header.set_sensitive(true);
        BasicLogin(header)
    }

    pub(super) fn add_to<T>(&self, request: &mut Request<T>) {
        request.metadata_mut().insert("authorization", self.0.clone());
    }
}

impl std::fmt::Debug for BasicLogin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("BasicLogin").finish_non_exhaustive()
    }
}
