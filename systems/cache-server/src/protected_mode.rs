//! Protected mode, which keeps other hosts out of a server that has no password.
//!
//! A client is *untrusted* if it isn't on loopback and its port doesn't require a certificate. While the
//! `default` user can log in without a password, such clients are denied on every port, even if they know
//! the password of another user. A relayed client is checked by its relay, and again by the primary.
//!
//! Redis only checks new connections. We also close open connections when the rule starts to apply.
//! Otherwise, anyone could connect without logging in, and wait for an `ACL LOAD` that opens the server.

use std::net::SocketAddr;

use crate::commands::Turn;
use crate::server::Server;

/// The response to a new connection of an untrusted client.
pub(crate) const DENIED: &[u8] =
    b"-DENIED protected mode is on and the user `default` has no password, so only clients on loopback can \
      connect. Start the server with --requirepass, or add `user default off` to its users. To admit everyone \
      who can reach the server, use --protected-mode no\r\n";

/// True unless the address is on loopback. `::ffff:127.0.0.1` is on loopback too.
pub(crate) fn is_remote(address: SocketAddr) -> bool {
    !address.ip().to_canonical().is_loopback()
}

impl Server {
    /// True if untrusted clients are currently denied.
    pub(crate) fn denies_untrusted(&self) -> bool {
        self.settings.is_protected && self.acl.admits_anonymous()
    }

    /// Disconnects the untrusted clients if they are denied. Call this after the users or settings change.
    pub(crate) fn enforce_protected_mode(&mut self) {
        if !self.denies_untrusted() {
            return;
        }
        for place in 0..self.connections.len() {
            if self.connection(place).is_some_and(|connection| connection.is_untrusted) {
                self.close(place);
            }
        }
    }
}

impl Turn<'_> {
    /// Closes the current connection after its reply, if its own command has caused it to be denied.
    pub(crate) fn quit_if_denied(&mut self) {
        if self.connection.is_untrusted && self.server.denies_untrusted() {
            self.connection.quit();
        }
    }
}
