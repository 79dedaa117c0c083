//! The gRPC status codes and error messages that clients receive.
//!
//! Where etcd has the same error, the messages match exactly, because its clients compare them to decide
//! whether to retry. The harness also uses them to record an op as failed or unknown.
//!
//! These errors guarantee that the request had no effect:
//! - `etcdserver: no leader` (`Unavailable`): no leader received the request, its entry was overwritten, or
//!   this node hasn't caught up since it started.
//! - `etcdserver: too many requests` (`ResourceExhausted`): too many requests are waiting.
//! - `grpc: received message larger than max …` and `grpc: trying to send message larger than max …`
//!   (`ResourceExhausted`): the request, or the response to a read, is too large.
//! - Every error for [`raft::Unchanged`], such as `etcdserver: re-configuration failed …`
//!   (`FailedPrecondition` or `Unavailable`): the leader rejected the membership change.
//! - Every [`Rejected`], [`node::operators::rejection::Rejected`] and [`KvError`] (`InvalidArgument`,
//!   `OutOfRange`, `NotFound`, `FailedPrecondition`, `ResourceExhausted` or `DataLoss`): the request is
//!   invalid, or an alarm blocks it.
//! - Every [`kv::auth::AuthError`] (`InvalidArgument`, `Unauthenticated`, `PermissionDenied` or
//!   `FailedPrecondition`): the caller lacks permission, or a change to a user or role is invalid.
//! - `raft-node: this request needs a later version …` (`FailedPrecondition`): a member's release is too old
//!   to execute the request.
//!
//! After these errors, the request may have been executed, or may be executed later:
//! - `etcdserver: leader changed` (`Unavailable`): the request was sent to a leader that was replaced.
//! - `etcdserver: request timed out` (`Unavailable`).
//! - `etcdserver: server stopped` (`Unavailable`): this node stopped while the request was waiting.
//! - `etcdserver: request timed out, leader transfer took too long` (`Unavailable`).
//! - `raft-node-request-id: not remembered …` (`Unknown`): the request's session has been forgotten.
//!
//! After `raft-node: executed, but the answer is too long …` (`Unknown`), the request was executed. After any
//! other error, such as a broken connection, the outcome is unknown.

use kv::KvError;
pub(crate) use node::operators::rejection::{failed, stopped, unknown};
use tonic::body::Body;
use tonic::{Code, Status};

/// The default for the largest command that is accepted, in bytes: 1.5 MiB, as in etcd.
pub(crate) const MAX_REQUEST: usize = 1536 * 1024;

/// Why a request is rejected before it reaches the replica. It had no effect.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum Rejected {
    /// The request sets both `ignore_value` and a value.
    #[error("etcdserver: value is provided")]
    ValueProvided,
    /// The request sets both `ignore_lease` and a lease.
    #[error("etcdserver: lease is provided")]
    LeaseProvided,
    /// The sort order or target is unknown.
    #[error("etcdserver: invalid sort option")]
    InvalidSort,
    /// A transaction's condition has an unknown operator or target.
    #[error("etcdserver: invalid compare")]
    InvalidCompare,
    /// A transaction step is empty. The message matches etcd's.
    #[error("etcdserver: key not found")]
    EmptyStep,
    /// The request is larger than `--max-request-bytes`.
    #[error("etcdserver: request is too large")]
    TooLarge,
    /// The request ID is malformed.
    #[error("raft-node-request-id: {0:?} is not of the form <session, hexadecimal>-<number, from 1>")]
    RequestId(String),
}

impl From<Rejected> for Status {
    fn from(why: Rejected) -> Status {
        Status::invalid_argument(why.to_string())
    }
}

/// Returns the error for a request that the store rejected. All nodes reject it identically, so it had no
/// effect.
pub(crate) fn rejected(why: &KvError) -> Status {
    let code = match why {
        KvError::EmptyKey | KvError::KeyNotFound | KvError::TooManyOps | KvError::DuplicateKey => {
            Code::InvalidArgument
        }
        KvError::Compacted | KvError::FutureRevision | KvError::LeaseTooLong => Code::OutOfRange,
        KvError::LeaseExists => Code::FailedPrecondition,
        KvError::NoSpace => Code::ResourceExhausted,
        KvError::Corrupt => Code::DataLoss,
        KvError::LeaseNotFound => Code::NotFound,
        KvError::Malformed(_) => Code::Internal,
    };
    Status::new(code, why.to_string())
}

/// Returns the error for a read whose response is too large for any client.
pub(crate) fn unsendable(size: usize, limit: usize) -> Status {
    Status::resource_exhausted(format!("grpc: trying to send message larger than max ({size} vs. {limit})"))
}

/// Returns the error for an executed write whose response is too large for any client.
pub(crate) fn executed(size: usize, limit: usize) -> Status {
    Status::unknown(format!("raft-node: executed, but the answer is too long to send ({size} vs. {limit})"))
}

/// Replaces the gRPC library's error for an oversized request with etcd's error. Other responses are
/// unchanged.
pub(crate) fn too_long(response: http::Response<Body>) -> http::Response<Body> {
    let headers = response.headers();
    if headers.get(Status::GRPC_STATUS).is_none_or(|code| code != "11") {
        return response;
    }
    let lengths = Status::from_header_map(headers).and_then(|status| {
        let lengths = status.message().strip_prefix("Error, decoded message length too large: found ")?;
        let (found, limit) = lengths.strip_suffix(" bytes")?.split_once(" bytes, the limit is: ")?;
        Some(format!("grpc: received message larger than max ({found} vs. {limit})"))
    });
    lengths.map_or(response, |text| Status::resource_exhausted(text).into_http())
}

#[cfg(test)]
mod tests {
    use raft::RequestError;
    use replica::{Failed, Unknown};

    use super::*;

    const FAILED: [Failed; 7] = [
        Failed::NoLeader,
        Failed::LeaderChanged,
        Failed::Overwritten,
        Failed::Busy,
        Failed::NotSent,
        Failed::ReadTimeout,
        Failed::Halted,
    ];
    const UNKNOWN: [Unknown; 5] = [
        Unknown::LeaderChanged,
        Unknown::Refused(RequestError::NotLeader),
        Unknown::Timeout,
        Unknown::Forgotten,
        Unknown::Halted,
    ];

    #[test]
    fn unknown_outcomes_are_not_reported_as_definite_failures() {
        let definite = ["etcdserver: no leader", "etcdserver: too many requests"];
        for why in UNKNOWN {
            assert!(!definite.contains(&unknown(why).message()), "{why}");
        }
        for why in FAILED {
            let read_only = why == Failed::ReadTimeout;
            assert_eq!(definite.contains(&failed(why).message()), !read_only, "{why}");
        }
    }

    #[test]
    fn status_codes_match_etcd() {
        let codes = [
            (rejected(&KvError::EmptyKey), Code::InvalidArgument),
            (rejected(&KvError::Compacted), Code::OutOfRange),
            (rejected(&KvError::FutureRevision), Code::OutOfRange),
            (rejected(&KvError::LeaseNotFound), Code::NotFound),
            (Rejected::TooLarge.into(), Code::InvalidArgument),
            (failed(Failed::NoLeader), Code::Unavailable),
            (failed(Failed::Busy), Code::ResourceExhausted),
            (unknown(Unknown::Timeout), Code::Unavailable),
        ];
        for (status, code) in codes {
            assert_eq!(status.code(), code, "{}", status.message());
        }
    }
}
