//! `cache-server locate`: prints the reply to `CACHE LOCATE`.

use serde::Serialize;

use super::client::{Client, ClientError, Reply};
use super::{Target, to_json};

/// The slot, the shard and the nodes of a key.
#[derive(Serialize)]
struct Location {
    key: String,
    slot: i64,
    shard: i64,
    nodes: Vec<Holder>,
}

/// A node that holds the key's shard, or is waiting for a copy.
#[derive(Serialize)]
struct Holder {
    name: String,
    address: String,
    role: String,
}

/// Looks up a key, and returns the text to print.
pub(super) fn run(target: &Target, key: &[u8], as_json: bool) -> Result<String, ClientError> {
    let reply = Client::connect(target)?.call(&[&b"CACHE"[..], b"LOCATE", key])?;
    let location = parse(key, &reply).ok_or(ClientError::Protocol)?;
    if as_json {
        return Ok(to_json(&location));
    }

    let Location { key, slot, shard, nodes } = location;
    let heading = format!("key {key:?} is in slot {slot}, which belongs to shard {shard}");
    if nodes.is_empty() {
        return Ok(format!("{heading}\nNo node holds it yet: the cluster is waiting for its initial nodes."));
    }
    let rows: Vec<Vec<String>> =
        nodes.into_iter().map(|node| vec![node.name, node.address, node.role]).collect();
    Ok(format!("{heading}\n{}", node::table(&["NODE", "ADDRESS", "ROLE"], &rows)))
}

/// Returns the address of the node that serves a key, if there is one.
pub(super) fn primary(client: &mut Client, key: &str) -> Result<Option<String>, ClientError> {
    let reply = client.call(&["CACHE", "LOCATE", key])?;
    let location = parse(key.as_bytes(), &reply).ok_or(ClientError::Protocol)?;
    Ok(location.nodes.into_iter().find(|node| node.role == "primary").map(|node| node.address))
}

fn parse(key: &[u8], reply: &Reply) -> Option<Location> {
    let Reply::Array(fields) = reply else { return None };
    let [_, Reply::Integer(slot), _, Reply::Integer(shard), _, Reply::Array(nodes), ..] = &fields[..] else {
        return None;
    };
    let nodes = nodes.iter().map(parse_holder).collect::<Option<_>>()?;
    Some(Location { key: String::from_utf8_lossy(key).into_owned(), slot: *slot, shard: *shard, nodes })
}

fn parse_holder(reply: &Reply) -> Option<Holder> {
    let Reply::Array(fields) = reply else { return None };
    let [Reply::Text(name), Reply::Text(address), Reply::Text(role), ..] = &fields[..] else { return None };
    Some(Holder { name: name.clone(), address: address.clone(), role: role.clone() })
}
