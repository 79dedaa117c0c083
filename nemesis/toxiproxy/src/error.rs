//! API errors, with Toxiproxy's messages and status codes.

/// The reason for rejecting a request. Its message is the `error` field of the response.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum ApiError {
    /// The body is not JSON, or a field has the wrong type.
    #[error("bad request body: {0}")]
    BadBody(String),
    /// A field is missing, or empty.
    #[error("missing required field: {0}")]
    MissingField(String),
    /// There is no proxy of this name.
    #[error("proxy not found")]
    ProxyNotFound,
    /// There is already a proxy of this name.
    #[error("proxy already exists")]
    ProxyExists,
    /// The direction of a toxic is unknown.
    #[error("stream was invalid, can be either upstream or downstream")]
    InvalidStream,
    /// The type of a toxic is unknown.
    #[error("invalid toxic type")]
    InvalidToxicType,
    /// The proxy has no toxic of this name.
    #[error("toxic not found")]
    ToxicNotFound,
    /// The proxy already has a toxic of this name.
    #[error("toxic already exists")]
    ToxicExists,
    /// A proxy cannot listen at its address.
    #[error("listen tcp {0}")]
    Listen(String),
    /// The request exceeds a limit of this server. Toxiproxy has no such limits.
    #[error("limit exceeded: {0}")]
    Limit(String),
}

impl ApiError {
    /// The HTTP status code.
    pub(crate) fn status(&self) -> u16 {
        match self {
            ApiError::BadBody(_)
            | ApiError::MissingField(_)
            | ApiError::InvalidStream
            | ApiError::InvalidToxicType
            | ApiError::Limit(_) => 400,
            ApiError::ProxyNotFound | ApiError::ToxicNotFound => 404,
            ApiError::ProxyExists | ApiError::ToxicExists => 409,
            ApiError::Listen(_) => 500,
        }
    }
}
