//! The TLS settings that each server builds from its own command-line flags.

use std::fmt;
use std::path::{Path, PathBuf};

/// Why TLS cannot be used with these flags or files.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct BadTls(String);

impl BadTls {
    /// Creates an error. The message should name the offending flag.
    pub fn new(message: impl Into<String>) -> BadTls {
        BadTls(message.into())
    }
}

/// The TLS settings for one kind of port, such as the client port or the peer port.
#[derive(Clone, Debug, Default)]
pub struct TlsPortSettings {
    /// The certificate and key to present. Required for a server, and optional for a client.
    pub identity: Option<Identity>,
    /// A separate certificate and key for outgoing connections. Defaults to `identity`.
    pub caller_identity: Option<Identity>,
    /// Files or directories that contain the trusted CA certificates.
    pub authorities: Vec<File>,
    /// A file of certificate revocation lists (CRLs).
    pub revoked: Option<File>,
    /// Whether clients must present a certificate.
    pub callers: Callers,
    /// The allowed common names of client certificates, or empty to allow all. A leading `*.` matches exactly
    /// one DNS label.
    pub common_names: Vec<String>,
    /// If not empty, a client's certificate must be valid for one of these hosts.
    pub host_names: Vec<String>,
    /// The TLS protocol versions to disable.
    pub disabled_versions: Vec<Version>,
    /// The IANA names of the allowed TLS 1.2 cipher suites, or empty to allow all.
    pub cipher_suites: Vec<String>,
}

/// A port's policy on client certificates.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Callers {
    /// Only callers with a valid certificate.
    #[default]
    Certified,
    /// Callers with a valid certificate, and those with none.
    CertifiedOrAnonymous,
    /// Anyone: no certificate is requested.
    Anyone,
}

/// A version of TLS.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, clap::ValueEnum)]
pub enum Version {
    /// TLS 1.2
    #[value(name = "TLS1.2", alias = "TLSv1.2")]
    Tls12,
    /// TLS 1.3
    #[value(name = "TLS1.3", alias = "TLSv1.3")]
    Tls13,
}

impl Version {
    /// All versions that are supported.
    pub const ALL: &[Version] = &[Version::Tls12, Version::Tls13];
}

/// The path of a TLS file, with the flag that specified it, for error messages.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct File {
    flag: &'static str,
    pub(super) path: PathBuf,
}

impl File {
    /// Wraps a flag's path, or returns `None` if the flag was not given. `flag` omits the leading `--`.
    pub fn from_flag(flag: &'static str, path: Option<&Path>) -> Option<File> {
        path.map(|path| File { flag, path: path.to_owned() })
    }

    /// Returns the `File` for a `path` inside this directory, attributed to the same flag.
    pub(super) fn entry(&self, path: PathBuf) -> File {
        File { flag: self.flag, path }
    }

    pub(super) fn error(&self, why: impl fmt::Display) -> BadTls {
        BadTls(format!("{self}: {why}"))
    }
}

impl fmt::Display for File {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--{} {}", self.flag, self.path.display())
    }
}

/// The paths of a certificate chain and its private key.
#[derive(Clone, Debug)]
pub struct Identity {
    pub(super) certificate: File,
    pub(super) key: File,
}

impl Identity {
    /// Combines a certificate flag and a key flag, each passed as `(flag name, path)`. Returns `None` if
    /// neither was given.
    ///
    /// # Errors
    /// Only one of them was given.
    pub fn from_flags(
        (certificate_flag, certificate): (&'static str, Option<&Path>),
        (key_flag, key): (&'static str, Option<&Path>),
    ) -> Result<Option<Identity>, BadTls> {
        match (File::from_flag(certificate_flag, certificate), File::from_flag(key_flag, key)) {
            (Some(certificate), Some(key)) => Ok(Some(Identity { certificate, key })),
            (Some(_), None) => Err(BadTls(format!("--{certificate_flag} needs --{key_flag}"))),
            (None, Some(_)) => Err(BadTls(format!("--{key_flag} needs --{certificate_flag}"))),
            (None, None) => Ok(None),
        }
    }
}
