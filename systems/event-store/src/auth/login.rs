//! A user name and a password, and their encoding in the `authorization` header (HTTP Basic, RFC 7617).

use std::fmt;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use node::credentials::{PasswordFileError, read_password};
use tonic::metadata::AsciiMetadataValue;

/// A password or password hash, which `Debug` doesn't show.
#[derive(Clone)]
pub(crate) struct Secret(pub(crate) String);

impl Secret {
    /// Reads a password file. This is the value parser for flags that name one.
    pub(crate) fn from_file(path: &str) -> Result<Secret, PasswordFileError> {
        read_password(Path::new(path)).map(Secret)
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[redacted]")
    }
}

/// The credentials of a client.
#[derive(Clone, Debug)]
pub(crate) struct Login {
    pub(crate) user: String,
    pub(crate) password: Secret,
}

impl Login {
    /// Parses an `authorization` header value. Returns `None` if it is malformed or its scheme is not
    /// `Basic`.
    pub(crate) fn from_header(value: &[u8]) -> Option<Login> {
        let (scheme, encoded) = value.split_at_checked("Basic ".len())?;
        if !scheme.eq_ignore_ascii_case(b"Basic ") {
            return None;
        }
        let mut user = String::from_utf8(STANDARD.decode(encoded.trim_ascii()).ok()?).ok()?;
        let password = user.split_off(user.find(':')? + 1);
        user.pop();
        Some(Login { user, password: Secret(password) })
    }

    pub(crate) fn to_header(&self) -> AsciiMetadataValue {
        let encoded = STANDARD.encode(format!("{}:{}", self.user, self.password.0));
        let mut value: AsciiMetadataValue = format!("Basic {encoded}").parse().expect("Base64 is ASCII");
        value.set_sensitive(true);
        value
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn password_may_contain_colons_and_is_not_printed() {
        let sent = Login { user: "jörg".to_owned(), password: Secret("a:b".to_owned()) };
        let received = Login::from_header(sent.to_header().as_bytes()).unwrap();
        assert_eq!((&*received.user, &*received.password.0), ("jörg", "a:b"));
        assert!(!format!("{received:?}").contains("a:b"));
    }

    #[test]
    fn malformed_header_is_rejected() {
        for value in ["", "Basic", "Basic !", "Basic YWRtaW4=", "Bearer YTpi", "Basic /zph"] {
            assert!(Login::from_header(value.as_bytes()).is_none(), "{value}");
        }
    }
}
