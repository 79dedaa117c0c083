//! Converts the store's errors to the gRPC errors that `KurrentDB` clients expect.
//!
//! Clients recognize some errors by the `exception` trailer, and others by the message. `BatchAppend` reports
//! a failed append inside a response message instead of as a gRPC status.

use std::fmt::Display;

use bytes::Bytes;
use events::access::AccessError;
use events::append::Invalid;
use events::{Damaged, Expected, StoreError};
use prost::Message;
use replica::CallOutcome;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};
use wire::event_store::client::gossip::EndPoint;
use wire::event_store::client::{
    self as shared, AccessDenied, Any, BadRequest, Empty, MaximumAppendSizeExceeded, StreamDeleted,
    StreamIdentifier, Timeout, WrongExpectedVersion, wrong_expected_version as wrong,
};

/// The trailer that tells our own subcommands to suggest their login flags.
pub(crate) const LOGIN_REQUIRED: &str = "login-required";

/// Why a request failed, or may have failed.
#[derive(Debug)]
pub(crate) enum Error {
    /// The store rejected the command. Includes the state that the request expected.
    Refused(StoreError, Expected),
    /// The append is invalid, and was not sent to the store.
    Invalid(Invalid),
    /// Access control rejected the request.
    Access(AccessError),
    /// The request is malformed.
    Request(String),
    /// The events are in a damaged file.
    Damaged(Damaged),
    /// The cluster couldn't complete the request. If `is_unknown` is true, the request may have been executed
    /// anyway.
    Cluster { why: String, is_unknown: bool },
}

impl From<Invalid> for Error {
    fn from(why: Invalid) -> Error {
        Error::Invalid(why)
    }
}

impl From<AccessError> for Error {
    fn from(why: AccessError) -> Error {
        Error::Access(why)
    }
}

impl From<Damaged> for Error {
    fn from(why: Damaged) -> Error {
        if why.is_passing {
            return Error::Cluster { why: why.to_string(), is_unknown: false };
        }
        Error::Damaged(why)
    }
}

/// Returns the error for a request that this node can't execute. The request had no effect.
pub(crate) fn broken(why: &dyn Display) -> Error {
    Error::Cluster { why: why.to_string(), is_unknown: false }
}

/// Returns the error for a missing request field.
pub(crate) fn missing_part(what: &str) -> Status {
    Status::invalid_argument(format!("the request has no {what}"))
}

/// Extracts the store's reply from the outcome of a Raft read or write. Any other outcome becomes an error.
pub(crate) fn answered(
    outcome: CallOutcome<Result<events::Reply, AccessError>>,
) -> Result<events::Reply, Error> {
    match outcome {
        CallOutcome::Done(reply) => Ok(reply?),
        CallOutcome::Failed(why) => Err(broken(&why)),
        CallOutcome::Unknown(why) => Err(Error::Cluster { why: why.to_string(), is_unknown: true }),
        CallOutcome::Leads(_) | CallOutcome::Members(_) => {
            Err(Error::Cluster { why: "an unexpected response".to_owned(), is_unknown: true })
        }
    }
}

/// Converts gRPC's "message too large" error to our "append too large" error, where `max` is the size limit.
/// Returns other errors unchanged.
pub(crate) fn received(why: Status, max: usize) -> Status {
    if why.code() != Code::OutOfRange {
        return why;
    }
    // The gRPC library only reports the length in its message: "found 20000000 bytes, the limit is: …".
    let size = why.message().split(' ').find_map(|word| word.parse().ok());
    size.map_or(why, |size| Error::from(Invalid::Size { size, max }).into())
}

/// Returns the numeric code that errors use for an expected state.
fn number(expected: Expected) -> i64 {
    match expected {
        Expected::NoStream => -1,
        Expected::Any => -2,
        Expected::Exists => -4,
        Expected::Exactly(revision) => i64::try_from(revision).unwrap_or(i64::MAX),
    }
}

fn last_number(last: Option<u64>) -> i64 {
    last.map_or(-1, |last| i64::try_from(last).unwrap_or(i64::MAX))
}

/// Builds an error in the format of `KurrentDB`. Clients identify it by `name`, which is sent in the
/// `exception` trailer. `more` holds additional trailers.
pub(crate) fn exception<const N: usize>(
    code: Code,
    name: &'static str,
    message: String,
    more: [(&'static str, String); N],
) -> Status {
    let mut status = Status::new(code, message);
    let trailers = status.metadata_mut();
    trailers.insert("exception", MetadataValue::from_static(name));
    for (key, value) in more {
        // Skip a value that is not valid in a gRPC trailer.
        if let Ok(value) = value.parse() {
            trailers.insert(key, value);
        }
    }
    status
}

/// Returns the error that redirects a client to the leader.
pub(crate) fn not_leader(leader: &EndPoint) -> Status {
    let more =
        [("leader-endpoint-host", leader.address.clone()), ("leader-endpoint-port", leader.port.to_string())];
    // Don't change this message, because clients match on it.
    exception(Code::NotFound, "not-leader", "Leader info available".to_owned(), more)
}

pub(crate) fn deleted(stream: &Bytes) -> Status {
    let stream = String::from_utf8_lossy(stream).into_owned();
    let message = format!("Stream '{stream}' is deleted");
    exception(Code::FailedPrecondition, "stream-deleted", message, [("stream-name", stream)])
}

fn access_status(error: AccessError) -> Status {
    let message = error.to_string();
    match error {
        AccessError::LoginRevoked => Status::unauthenticated(message),
        AccessError::InvalidAcl | AccessError::InvalidUser => Status::invalid_argument(message),
        AccessError::UserNotFound => Status::not_found(message),
        AccessError::UserExists | AccessError::LastAdmin => Status::failed_precondition(message),
        AccessError::TooManyUsers => Status::resource_exhausted(message),
        AccessError::SettingsChanged => Status::aborted(message),
        // As in `KurrentDB`, a client without credentials is denied access rather than told to authenticate.
        AccessError::NotLoggedIn => {
            exception(Code::PermissionDenied, "access-denied", message, [(LOGIN_REQUIRED, "true".to_owned())])
        }
        AccessError::Denied => exception(Code::PermissionDenied, "access-denied", message, []),
    }
}

impl From<Error> for Status {
    fn from(error: Error) -> Status {
        match error {
            Error::Refused(StoreError::Deleted(stream), _) => deleted(&stream),
            Error::Refused(StoreError::Unexpected { stream, last, .. }, expected) => {
                let stream = String::from_utf8_lossy(&stream).into_owned();
                let (expected, actual) = (number(expected), last_number(last));
                // Don't change the format of this message, because clients parse it.
                let message = format!(
                    "Refused: WrongExpectedVersion. Stream: {stream}, Expected version: {expected}, Actual version: {actual}"
                );
                let more = [
                    ("stream-name", stream),
                    ("expected-version", expected.to_string()),
                    ("actual-version", actual.to_string()),
                ];
                exception(Code::FailedPrecondition, "wrong-expected-version", message, more)
            }
            Error::Refused(StoreError::Malformed(why), _) => Status::internal(format!("the command {why}")),
            Error::Invalid(why @ Invalid::Size { max, .. }) => {
                let more = [("maximum-append-size", max.to_string())];
                let name = "maximum-append-size-exceeded";
                let message = format!("{why}: that is --max-append-size of the server");
                exception(Code::InvalidArgument, name, message, more)
            }
            Error::Invalid(why) => Status::invalid_argument(why.to_string()),
            Error::Access(why) => access_status(why),
            Error::Request(why) => Status::invalid_argument(why),
            Error::Damaged(why) => Status::data_loss(why.to_string()),
            Error::Cluster { why, is_unknown: false } => Status::unavailable(why),
            Error::Cluster { why, is_unknown: true } => Status::deadline_exceeded(why),
        }
    }
}

fn packed(name: &str, details: &impl Message) -> Any {
    let type_url = format!("type.googleapis.com/event_store.client.{name}");
    Any { type_url, value: details.encode_to_vec().into() }
}

impl Error {
    /// Converts the error for use inside a batch append response, which has different status codes.
    pub(crate) fn into_part(self) -> shared::Status {
        let (code, details) = match &self {
            Error::Refused(StoreError::Deleted(stream), _) => {
                let stream_identifier = Some(StreamIdentifier { stream_name: stream.clone() });
                (Code::NotFound, packed("StreamDeleted", &StreamDeleted { stream_identifier }))
            }
            Error::Refused(StoreError::Unexpected { last, .. }, expected) => {
                let details = WrongExpectedVersion {
                    current_stream_revision_option: Some(match last {
                        Some(last) => wrong::CurrentStreamRevisionOption::CurrentStreamRevision(*last),
                        None => wrong::CurrentStreamRevisionOption::CurrentNoStream(Empty {}),
                    }),
                    expected_stream_position_option: Some(match expected {
                        Expected::Exactly(revision) => {
                            wrong::ExpectedStreamPositionOption::ExpectedStreamPosition(*revision)
                        }
                        Expected::NoStream => wrong::ExpectedStreamPositionOption::ExpectedNoStream(Empty {}),
                        Expected::Exists => {
                            wrong::ExpectedStreamPositionOption::ExpectedStreamExists(Empty {})
                        }
                        Expected::Any => wrong::ExpectedStreamPositionOption::ExpectedAny(Empty {}),
                    }),
                };
                (Code::AlreadyExists, packed("WrongExpectedVersion", &details))
            }
            Error::Invalid(Invalid::Size { max, .. }) => {
                let max_append_size = u32::try_from(*max).unwrap_or(u32::MAX);
                let details = MaximumAppendSizeExceeded { max_append_size };
                (Code::InvalidArgument, packed("MaximumAppendSizeExceeded", &details))
            }
            Error::Cluster { is_unknown: true, .. } => {
                (Code::DeadlineExceeded, packed("Timeout", &Timeout {}))
            }
            Error::Cluster { .. } => (Code::Unavailable, Any::default()),
            Error::Damaged(_) => (Code::DataLoss, Any::default()),
            Error::Access(why) if *why != AccessError::InvalidAcl => {
                (Code::PermissionDenied, packed("AccessDenied", &AccessDenied {}))
            }
            Error::Refused(StoreError::Malformed(_), _)
            | Error::Invalid(_)
            | Error::Access(_)
            | Error::Request(_) => {
                let message = Status::from(self).message().to_owned();
                let details = packed("BadRequest", &BadRequest { message: message.clone() });
                return shared::Status {
                    code: Code::InvalidArgument.into(),
                    message,
                    details: Some(details),
                };
            }
        };
        let message = Status::from(self).message().to_owned();
        shared::Status { code: code.into(), message, details: Some(details) }
    }
}
