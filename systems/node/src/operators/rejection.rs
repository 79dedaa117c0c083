//! The errors for requests that the cluster did not execute, or may not have executed.
//!
//! The messages match etcd's, because its clients compare them to decide whether to retry. A message that
//! guarantees that the request had no effect is never used for a request that may have taken effect.

use raft::{ChangeError, RequestError, Unchanged};
use replica::{Failed, Unknown};
use tonic::{Code, Status};

/// The reason for rejecting a membership change or a leadership transfer. The request had no effect.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Rejected {
    /// A member has no address, or an invalid one.
    #[error("etcdserver: given member URLs are invalid")]
    BadUrls,
    /// Another member has this address.
    #[error("etcdserver: Peer URLs already exists")]
    UrlTaken,
    /// There is no such member.
    #[error("etcdserver: member not found")]
    NoMember,
    /// The request must be sent to the leader.
    #[error("etcdserver: not leader")]
    NotLeader,
    /// The target of a leadership transfer cannot become the leader.
    #[error("etcdserver: bad leader transferee")]
    BadTransferee,
}

impl From<Rejected> for Status {
    fn from(why: Rejected) -> Status {
        let code = match why {
            Rejected::UrlTaken | Rejected::NotLeader | Rejected::BadTransferee => Code::FailedPrecondition,
            Rejected::NoMember => Code::NotFound,
            Rejected::BadUrls => Code::InvalidArgument,
        };
        Status::new(code, why.to_string())
    }
}

/// Returns the gRPC error for a request that definitely had no effect. A read timeout gets etcd's generic
/// timeout message, which is also used for writes with an unknown outcome.
pub fn failed(why: Failed) -> Status {
    match why {
        Failed::NoLeader | Failed::LeaderChanged | Failed::Overwritten | Failed::NotSent | Failed::Halted => {
            Status::unavailable("etcdserver: no leader")
        }
        Failed::Refused(why) => rejected(why),
        Failed::Busy => Status::resource_exhausted("etcdserver: too many requests"),
        Failed::ReadTimeout => Status::unavailable("etcdserver: request timed out"),
    }
}

/// The error for a request that may have been executed.
pub fn unknown(why: Unknown) -> Status {
    match why {
        Unknown::Refused(
            why @ (RequestError::TooLarge | RequestError::Change(_) | RequestError::BadTransferee(_)),
        ) => rejected(why),
        Unknown::LeaderChanged | Unknown::Refused(_) => Status::unavailable("etcdserver: leader changed"),
        Unknown::Timeout => Status::unavailable("etcdserver: request timed out"),
        Unknown::Halted => stopped(),
        Unknown::Forgotten => Status::unknown(
            "raft-node-request-id: not remembered; the request may have been executed before, but its session has discarded the reply",
        ),
    }
}

/// The error for a request that the leader did not accept.
fn rejected(why: RequestError) -> Status {
    match why {
        RequestError::TooLarge => Status::invalid_argument("etcdserver: request is too large"),
        RequestError::Full => Status::resource_exhausted("etcdserver: too many requests"),
        RequestError::BadTransferee(_) => Rejected::BadTransferee.into(),
        RequestError::Change(why) => change_rejected(why),
        // Report a timeout and not a definite failure, because the transfer's target may still become the
        // leader.
        RequestError::Untransferred => {
            Status::unavailable("etcdserver: request timed out, leader transfer took too long")
        }
        RequestError::NoLeader | RequestError::NotLeader | RequestError::Transferring => {
            Status::unavailable("etcdserver: no leader")
        }
    }
}

/// Returns the error for a rejected membership change, using etcd's message if there is one.
fn change_rejected(why: Unchanged) -> Status {
    let precondition = |text: &str| Status::failed_precondition(format!("etcdserver: {text}"));
    match why {
        Unchanged::Unfit(ChangeError::Stranger(_)) => Rejected::NoMember.into(),
        Unchanged::Unfit(ChangeError::NoLearner(_)) => precondition("can only promote a learner member"),
        Unchanged::Behind(_) => {
            precondition("can only promote a learner member which is in sync with leader")
        }
        Unchanged::NoQuorum { .. } | Unchanged::Unfit(ChangeError::LastVoter) => {
            precondition("re-configuration failed due to not enough started members")
        }
        Unchanged::Early
        | Unchanged::Pending
        | Unchanged::Outdated
        | Unchanged::Unfit(ChangeError::Joint) => Status::unavailable(format!("etcdserver: {why}")),
        Unchanged::Unfit(why) => precondition(&why.to_string()),
    }
}

/// The error for a request that was waiting when this node stopped.
pub fn stopped() -> Status {
    Status::unavailable("etcdserver: server stopped")
}
