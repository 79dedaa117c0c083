//! Asks a Redis server which cluster it belongs to.

use std::io;
use std::net::SocketAddr;

use connection::Login;
use workload::redis::Reply;

use super::probe::{Fields, ask_as, text};
use crate::cluster::interface::client_entry::Identity;

/// Finds out which cluster a server belongs to. Tries several commands, because a hardened server or a proxy
/// may lack any of them.
pub(super) async fn identify(login: &Login, address: SocketAddr) -> io::Result<Identity> {
    if let Some(Ok(reply)) = ask_as(address, login, ["CLUSTER", "NODES"]).await {
        let nodes = text(&reply).unwrap_or_default();
        if let Some(id) = nodes.lines().filter_map(|line| line.split_whitespace().next()).min() {
            return Ok(Identity::Cluster(format!("a cluster whose lowest node ID is {id}")));
        }
    }
    if let Some(Ok(reply)) = ask_as(address, login, ["INFO"]).await {
        let info = Fields::of_lines(&text(&reply).unwrap_or_default());
        // A replica adopts its primary's replication ID, so the ID identifies the cluster. That doesn't hold
        // for other roles, such as an active replica.
        return Ok(match (info.get("role"), info.get("master_replid")) {
            (Some("master" | "slave"), Some(id)) => Identity::Cluster(format!("the replication ID {id}")),
            _ => Identity::Unknown,
        });
    }
    if let Some(Ok(Reply::List(role))) = ask_as(address, login, ["ROLE"]).await {
        let is_primary = role.first().and_then(text).as_deref() == Some("master");
        return Ok(if is_primary { Identity::Independent } else { Identity::Replica });
    }
    match ask_as(address, login, ["GET", "health"]).await {
        Some(_) => Ok(Identity::Unknown),
        None => Err(io::Error::other("no response")),
    }
}
