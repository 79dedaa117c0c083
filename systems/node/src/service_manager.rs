//! Tells systemd that the server has started, for units with `Type=notify`. See `sd_notify(3)`.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt as _;
use std::os::unix::net::{SocketAddr, UnixDatagram};

/// The environment variable in which systemd passes the address of its socket.
pub(crate) const NOTIFY_SOCKET: &str = "NOTIFY_SOCKET";

/// Sends `READY=1` if a service manager has started this process.
///
/// Call it when the client port is open. Don't wait for a quorum: an operator who starts the nodes one after
/// another would be blocked at the first.
pub fn notify_ready() {
    let Some(address) = std::env::var_os(NOTIFY_SOCKET).filter(|address| !address.is_empty()) else { return };
    if let Err(error) = send(&address, b"READY=1") {
        tracing::warn!(%error, socket = ?address, "cannot notify the service manager");
    }
}

fn send(address: &OsStr, message: &[u8]) -> io::Result<()> {
    let address = match address.as_encoded_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(address)?,
    };
    let socket = UnixDatagram::unbound()?;
    // Block for a limited time: systemd's socket can be briefly full during boot, but must not hang the
    // server.
    socket.set_write_timeout(Some(std::time::Duration::from_secs(5)))?;
    socket.send_to_addr(message, &address)?;
    Ok(())
}
