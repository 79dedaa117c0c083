//! Connects clients to nodes. This covers credentials, name resolution, TLS, HTTP and gRPC calls.
//!
//! Each built-in client receives a [`Login`], and opens connections through that login's [`Transport`]. For
//! nodes that the harness started, the transport is plain TCP to an address on this machine. For an external
//! cluster ([`Remote`]), the transport also handles host names, certificates and any proxies in front of the
//! hosts.
//!
//! This module doesn't implement the client protocols. URLs are parsed by [`system_file::url`].

mod error;
mod grpc;
pub(crate) mod http;
mod login;
mod remote;
#[cfg_attr(not(feature = "tls"), path = "without_tls.rs")]
mod tls;
mod transport;

pub(crate) use grpc::Method;
pub(crate) use login::{Login, process_environment};
pub(crate) use remote::Remote;
pub(crate) use transport::{PROBE_TIMEOUT, Secured, Stream, Transport};
