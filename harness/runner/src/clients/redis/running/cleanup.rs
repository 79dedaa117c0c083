//! Deletes a run's keys from an external Redis.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use bytes::Bytes;
use nemesis::NodeId;
use workload::redis::{Reply, moved};

use super::session::Session;
use crate::connection::Login;

/// Deletes the keys with this prefix on every primary, because Redis Cluster spreads them across primaries.
pub(super) async fn delete_keys(
    nodes: &BTreeMap<NodeId, SocketAddr>,
    login: &Login,
    prefix: &str,
) -> Result<(), String> {
    let mut outcome = Ok(());
    let mut has_primary = false;
    for address in nodes.values() {
        match delete_keys_at(*address, login, prefix).await {
            Ok(is_primary) => has_primary |= is_primary,
            Err(why) => outcome = Err(format!("{}: {why}", login.transport.host(*address))),
        }
    }
    if has_primary { outcome } else { outcome.and(Err("no node is a primary".to_owned())) }
}

/// Deletes the keys on one node, and returns true if it is a primary. Skips a replica, which gets the
/// deletions through replication.
async fn delete_keys_at(address: SocketAddr, login: &Login, prefix: &str) -> Result<bool, String> {
    let mut session = Session::open(address, login).await?;
    if session.info().await?.get("role") == Some("slave") {
        return Ok(false);
    }
    // Check that the user may run `DEL`. This function also runs before the test starts, when the loop below
    // finds no keys to delete.
    match session.call(&["DEL".into(), prefix.to_owned().into()]).await {
        Err(why) if moved(&why).is_none() => return Err(why),
        _ => {}
    }
    let pattern = Bytes::from(format!("{prefix}*"));
    let mut cursor = Bytes::from("0");
    loop {
        let scan = ["SCAN".into(), cursor, "MATCH".into(), pattern.clone(), "COUNT".into(), "1000".into()];
        let page = page(&session.call(&scan).await?);
        let (next, keys) = page.ok_or("the response to SCAN is not a cursor and a list")?;
        session.delete(&keys).await?;
        if next == "0" {
            return Ok(true);
        }
        cursor = next;
    }
}

/// Parses a `SCAN` response into the next cursor and the keys.
fn page(response: &Reply) -> Option<(Bytes, Vec<Bytes>)> {
    let Reply::List(page) = response else { return None };
    let [Reply::Text(next), Reply::List(keys)] = &page[..] else { return None };
    let name = |key: &Reply| if let Reply::Text(name) = key { Some(name.clone()) } else { None };
    Some((next.clone(), keys.iter().map(name).collect::<Option<_>>()?))
}
