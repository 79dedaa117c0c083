//! Resolves the proxies' listen addresses, and waits for closed ports to become free.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::error::ApiError;

/// The maximum time to wait for a closed port to become free.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Resolves a listen address. An empty host means all IPv4 addresses, and an empty string means a free
/// loopback port.
pub(super) async fn resolve(listen: &str) -> Result<SocketAddr, ApiError> {
    let rejected = |cause: &str| ApiError::Listen(format!("{listen}: {cause}"));
    let Some((host, port)) = listen.rsplit_once(':') else {
        return if listen.is_empty() {
            Ok((Ipv4Addr::LOCALHOST, 0).into())
        } else {
            Err(rejected("missing port in address"))
        };
    };
    if host.is_empty() {
        let port = port.parse().map_err(|_| rejected("invalid port"))?;
        return Ok((Ipv4Addr::UNSPECIFIED, port).into());
    }
    let found: Vec<SocketAddr> =
        tokio::net::lookup_host(listen).await.map_err(|error| rejected(&cause(&error)))?.collect();
    let preferred = found.iter().find(|address| address.is_ipv4()).or(found.first());
    preferred.copied().ok_or_else(|| rejected("no such host"))
}

/// Formats an I/O error as Go does, to match upstream Toxiproxy: `address already in use`.
pub(super) fn cause(error: &io::Error) -> String {
    let text = error.to_string();
    let text = text.split(" (os error").next().unwrap_or_default();
    text.chars().take(1).flat_map(char::to_lowercase).chain(text.chars().skip(1)).collect()
}

/// Waits until the port can be bound again, for at most `CLOSE_TIMEOUT`. A dropped listener is closed
/// asynchronously by its task.
pub(super) async fn await_free(address: SocketAddr) {
    let deadline = Instant::now() + CLOSE_TIMEOUT;
    while TcpListener::bind(address).is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
        && Instant::now() < deadline
    {
        sleep(Duration::from_millis(1)).await;
    }
}
