//! Errors from loading an external cluster's certificates and resolving its hosts.

use std::io;
use std::net::SocketAddr;

use system_file::url::Host;

/// An error from loading the certificates or resolving the hosts of a URL.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(crate) struct OpenError(#[from] Problem);

#[derive(Debug, thiserror::Error)]
pub(crate) enum Problem {
    #[error("cannot resolve the host {name}: {why}")]
    Lookup { name: String, why: io::Error },
    #[error("{host} is the same node as an earlier address, {address}")]
    SameNode { host: Host, address: SocketAddr },
    #[cfg(feature = "tls")]
    #[error("cannot use {}: {why}", file.display())]
    Certificate { file: std::path::PathBuf, why: Box<dyn std::error::Error + Send + Sync> },
    #[cfg(feature = "tls")]
    #[error("there is no trusted CA certificate; name one with ?ca=FILE")]
    NoAuthority,
    #[cfg(not(feature = "tls"))]
    #[error("built without the feature `tls`")]
    WithoutTls,
}
