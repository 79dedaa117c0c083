//! The error for bytes that are not a valid message or map.

use std::convert::Infallible;

use postcard::{DeserializerError, UnexpectedEnd};

/// An error from decoding a message or a stored map.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum DecodeError {
    /// The bytes end in the middle of a value.
    #[error("the data is truncated")]
    Truncated,
    /// More bytes follow the value.
    #[error("the data has trailing bytes")]
    TrailingBytes,
    /// A field has an invalid value, such as an unknown variant.
    #[error("the data has an invalid or unknown field")]
    Invalid,
}

impl From<DeserializerError<UnexpectedEnd, Infallible>> for DecodeError {
    fn from(error: DeserializerError<UnexpectedEnd, Infallible>) -> DecodeError {
        match error {
            DeserializerError::Decode(postcard::DecodeError::Pop(_)) => DecodeError::Truncated,
            DeserializerError::TrailingBytes => DecodeError::TrailingBytes,
            _ => DecodeError::Invalid,
        }
    }
}
