//! Asks a Redis server which cluster it belongs to.

use std::io;
use std::net::SocketAddr;

use workload::redis::Reply;

use super::probe::{Fields, ask_as, text};
use crate::cluster::interface::client_entry::{Identity, MarkerRequest};
use crate::connection::Login;

/// Finds out which cluster a server belongs to. Tries several commands, because a hardened server or a proxy
/// may lack any of them.
pub(super) async fn identify(login: &Login, address: SocketAddr) -> io::Result<Identity> {
    if let Some(Ok(reply)) = ask_as(address, login, ["CLUSTER", "NODES"]).await {
        let nodes = text(&reply).unwrap_or_default();
        // Ignore the ID of a single node. Some servers number their nodes, so unrelated ones share that ID.
        if nodes.lines().count() == 1 {
            return Ok(Identity::Independent);
        }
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

/// Sends a request about the marker key. Returns whether the key exists afterwards, or `None` on an error.
pub(super) async fn marker(
    login: &Login,
    address: SocketAddr,
    key: &str,
    request: MarkerRequest,
) -> Option<bool> {
    let words = match request {
        MarkerRequest::Write => vec!["SET", key, "1"],
        MarkerRequest::Read => vec!["GET", key],
        MarkerRequest::Delete => vec!["DEL", key],
    };
    let reply = ask_as(address, login, words).await?.ok()?;
    Some(matches!(reply, Reply::Text(_)))
}
