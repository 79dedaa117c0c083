//! What the flags of a server say about TLS, in terms that all servers share.

use std::fmt;
use std::path::{Path, PathBuf};

/// Why TLS cannot be used with these flags or files.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{0}")]
pub struct BadTls(String);

impl BadTls {
    /// An error with this message, which names the flag.
    pub fn new(message: impl Into<String>) -> BadTls {
        BadTls(message.into())
    }
}

/// The files and rules of TLS at one kind of port.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Settings {
    /// What this side shows. Only a client can do without.
    pub identity: Option<Identity>,
    /// What this side shows instead when it is the caller.
    pub caller_identity: Option<Identity>,
    /// Files or folders with the certificates of the authorities that are trusted.
    pub authorities: Vec<File>,
    /// A file with lists of revoked certificates.
    pub revoked: Option<File>,
    /// Who may connect.
    pub callers: Callers,
    /// If there are any, a caller's certificate must have one of these common names. `*.` stands for one
    /// label.
    pub common_names: Vec<String>,
    /// If there are any, a caller's certificate must be valid for one of these hosts.
    pub host_names: Vec<String>,
    /// The versions that are not offered.
    pub disabled_versions: Vec<Version>,
    /// If there are any, only these cipher suites are offered in TLS 1.2. The names are those of IANA.
    pub cipher_suites: Vec<String>,
}

/// Who may connect to a port.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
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
#[non_exhaustive]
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

/// A path, and the flag that gave it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct File {
    flag: &'static str,
    pub(super) path: PathBuf,
}

impl File {
    /// The value of a flag, if it was given. `flag` is its name without dashes.
    pub fn of(flag: &'static str, path: Option<&Path>) -> Option<File> {
        path.map(|path| File { flag, path: path.to_owned() })
    }

    /// An entry of this folder.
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

/// A certificate, followed by its intermediates, and its private key.
#[derive(Clone, Debug)]
pub struct Identity {
    pub(super) certificate: File,
    pub(super) key: File,
}

impl Identity {
    /// The values of two flags, each with the flag's name. `None` if neither was given.
    ///
    /// # Errors
    /// Only one of them was given.
    pub fn of(
        (certificate_flag, certificate): (&'static str, Option<&Path>),
        (key_flag, key): (&'static str, Option<&Path>),
    ) -> Result<Option<Identity>, BadTls> {
        match (File::of(certificate_flag, certificate), File::of(key_flag, key)) {
            (Some(certificate), Some(key)) => Ok(Some(Identity { certificate, key })),
            (Some(_), None) => Err(BadTls(format!("--{certificate_flag} needs --{key_flag}"))),
            (None, Some(_)) => Err(BadTls(format!("--{key_flag} needs --{certificate_flag}"))),
            (None, None) => Ok(None),
        }
    }
}
