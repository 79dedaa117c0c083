//! Presents credentials to a peer, and checks the credentials that a peer presents.

use std::time::Duration;

use tokio::time::{Instant, timeout};
use tonic::metadata::MetadataValue;
use tonic::{Code, Request, Status};

use super::{Password, Security};
use crate::accept::ConnectionInfo;
use crate::tls::{Route, Tls};

/// The gRPC header that carries the digest of the peer password.
pub(super) const PASSWORD_HEADER: &str = "peer-password-bin";
/// The gRPC header with which a starting node declares that its clients need no login.
const NO_USERS_HEADER: &str = "starting-without-users";
/// The gRPC header with which a rejecting node declares that its cluster has admitted it.
pub(crate) const ADMITTED_HEADER: &str = "is-admitted";
/// The status code for a [`CallerError`] or a TLS rejection. The peer port must not use it for other errors.
pub(crate) const REJECTED: Code = Code::Unauthenticated;
/// The timeout of the probe that explains a failed connection.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// The credentials for one connection between two nodes.
#[derive(Clone, Debug)]
pub struct PeerCredentials {
    /// The peer password.
    pub password: Password,
    /// The TLS configuration, or `None` for plaintext.
    pub tls: Option<Tls>,
    pub(crate) generation: Generation,
}

/// Distinguishes a node's own credentials from those that it also accepts during a transition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Generation {
    /// The credentials that all nodes have after the transition, or the only ones if there is none.
    Current,
    /// The credentials of the nodes that haven't been restarted yet.
    Previous,
}

/// The reason why the peer port rejects a caller.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub enum CallerError {
    /// The passwords differ, or only one side has a password.
    #[error(
        "the two nodes have different passwords: give all nodes the same --peer-password-file or --requirepass"
    )]
    Password,
    /// The caller connected without TLS.
    #[error("the cluster now requires TLS between nodes")]
    Plaintext,
    /// The caller's connection was accepted during a transition that has ended.
    #[error("the previous peer credentials are no longer accepted")]
    Expired,
    /// The caller is starting, and would serve the cluster's data without a login.
    #[error(
        "the cluster's clients must log in, but the starting node has no users: give it the same --aclfile or \
         --requirepass"
    )]
    NoUsers,
}

impl From<CallerError> for Status {
    fn from(error: CallerError) -> Status {
        Status::new(REJECTED, error.to_string())
    }
}

impl PeerCredentials {
    pub(super) fn matches(&self, digest: Option<&[u8]>, is_tls: bool) -> bool {
        self.password.matches(digest) && self.tls.is_some() == is_tls
    }
}

impl Security {
    /// Returns this node's own credentials.
    pub(crate) fn current(&self) -> PeerCredentials {
        PeerCredentials { password: self.password, tls: self.peers.clone(), generation: Generation::Current }
    }

    fn previous(&self) -> Option<&PeerCredentials> {
        self.transition.as_ref()?.previous()
    }

    /// Checks a caller's password digest, and whether its connection uses TLS.
    ///
    /// The two must belong to the same generation. If TLS replaces a password, for example, a caller with
    /// neither is rejected.
    pub fn admit(&self, digest: Option<&[u8]>, is_tls: bool) -> Result<Generation, CallerError> {
        if self.current().matches(digest, is_tls) {
            return Ok(Generation::Current);
        }
        match self.previous() {
            Some(previous) if previous.matches(digest, is_tls) => Ok(Generation::Previous),
            None if self.peers.is_some() && !is_tls => Err(CallerError::Plaintext),
            _ => Err(CallerError::Password),
        }
    }

    /// Checks that an open connection may continue with the credentials with which it was admitted.
    pub fn check_generation(&self, generation: Generation) -> Result<(), CallerError> {
        let is_valid = generation == Generation::Current || self.previous().is_some();
        is_valid.then_some(()).ok_or(CallerError::Expired)
    }

    /// Checks the credentials of a gRPC request to the peer port.
    pub(crate) fn admit_request(&self, request: &Request<()>) -> Result<Generation, CallerError> {
        let headers = request.metadata();
        let digest = headers.get_bin(PASSWORD_HEADER).map(|value| value.to_bytes().unwrap_or_default());
        let is_tls = request.extensions().get::<ConnectionInfo>().is_some_and(|connection| connection.is_tls);
        let generation = self.admit(digest.as_deref(), is_tls)?;
        if self.admission.has_users() && headers.contains_key(NO_USERS_HEADER) {
            return Err(CallerError::NoUsers);
        }
        Ok(generation)
    }

    /// Returns the response to a request that `admit_request` has rejected.
    pub(crate) fn rejection(&self, error: CallerError) -> Status {
        let mut status = Status::from(error);
        if !self.admission.is_starting() {
            status.metadata_mut().insert(ADMITTED_HEADER, MetadataValue::from_static("1"));
        }
        status
    }

    /// Wraps `message` in a gRPC request to a peer.
    pub(crate) fn request<T>(&self, credentials: &PeerCredentials, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(digest) = credentials.password.digest() {
            let mut value = MetadataValue::from_bytes(digest);
            value.set_sensitive(true);
            request.metadata_mut().insert_bin(PASSWORD_HEADER, value);
        }
        if self.admission.is_starting_without_users() {
            request.metadata_mut().insert(NO_USERS_HEADER, MetadataValue::from_static("1"));
        }
        request
    }

    /// Runs `connect` with this node's credentials. During a transition, runs it again with the previous
    /// credentials if the peer rejected the first attempt, but not if it was merely unreachable.
    pub(crate) async fn dial<T, F: Future<Output = Result<T, Status>>>(
        &self,
        route: &Route,
        connect: impl Fn(PeerCredentials) -> F,
    ) -> Result<T, Status> {
        let result = self.attempt(route, self.current(), &connect).await;
        match (&result, self.previous()) {
            (Err(error), Some(previous)) if error.code() == REJECTED => {
                let second = self.attempt(route, previous.clone(), &connect).await;
                second.map_err(|second| describe_both(error, second))
            }
            _ => result,
        }
    }

    /// Runs `connect`, and reports a TLS mismatch as `REJECTED` rather than as an unavailable peer.
    async fn attempt<T, F: Future<Output = Result<T, Status>>>(
        &self,
        route: &Route,
        credentials: PeerCredentials,
        connect: &impl Fn(PeerCredentials) -> F,
    ) -> Result<T, Status> {
        let tls = credentials.tls.clone();
        let began = Instant::now();
        let error = match connect(credentials).await {
            Ok(connected) => return Ok(connected),
            Err(error) => error,
        };
        // A probe delays the next attempt, so skip it after a timeout, and if its result would change
        // nothing.
        let is_needed = self.admission.is_starting() || self.previous().is_some();
        let is_response = matches!(
            error.code(),
            REJECTED | Code::PermissionDenied | Code::FailedPrecondition | Code::AlreadyExists
        );
        if !is_needed || is_response || began.elapsed() >= PROBE_TIMEOUT {
            return Err(error);
        }
        match timeout(PROBE_TIMEOUT, route.rejection(tls.as_ref())).await {
            Ok(Some(reason)) => Err(Status::new(REJECTED, reason)),
            Ok(None) | Err(_) => Err(error),
        }
    }
}

/// Combines the errors of the attempts with the current and the previous credentials. Either may be the one
/// that the operator got wrong.
fn describe_both(current: &Status, previous: Status) -> Status {
    if previous.code() != REJECTED || previous.message() == current.message() {
        return previous;
    }
    let message = format!("{}; with the previous credentials: {}", current.message(), previous.message());
    Status::with_metadata(REJECTED, message, previous.metadata().clone())
}
