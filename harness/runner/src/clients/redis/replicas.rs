//! Checks that Redis nodes agree on the primaries, and that replicas have caught up.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, PoisonError};

use futures_util::future::join_all;
use itertools::Itertools as _;
use nemesis::NodeId;
use workload::redis::Reply;

use super::probe::{Fields, ask_as, primaries, text};
use crate::cluster::interface::protocol::NoAgreement;
use crate::connection::Login;

/// The offset that replicas must reach, by replication ID. This is the first offset that the check saw on the
/// primary, which covers all of the run's writes. The current offset wouldn't work, because unrelated clients
/// may keep advancing it.
#[derive(Default)]
pub(super) struct TargetOffsets(Mutex<BTreeMap<String, u64>>);

impl TargetOffsets {
    fn hold_back(&self, primary: &mut Fields) -> Option<()> {
        let history = primary.get("master_replid")?;
        let offset = primary.number("master_repl_offset")?;
        let mut marks = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let mark = *marks.entry(history.to_owned()).or_insert(offset);
        primary.set("master_repl_offset", mark.to_string());
        Some(())
    }
}

pub(super) async fn agreement(
    addresses: &BTreeMap<NodeId, SocketAddr>,
    login: &Login,
    marks: &TargetOffsets,
) -> Result<(), NoAgreement> {
    // Record the primaries' replication offsets first, and compare the replicas with those. The current
    // offsets are a moving target, because pings advance them even without clients.
    let mut before = states(addresses, login).await?;
    for (_, info) in before.iter_mut().filter(|(_, info)| info.get("role") == Some("master")) {
        marks.hold_back(info);
    }
    let maps = addresses.iter().map(async |(node, address)| Some((*node, primaries(*address, login).await?)));
    let maps = join_all(maps).await;
    if let Some(((one, _), (other, _))) = maps.iter().flatten().tuple_windows().find(|(a, b)| a.1 != b.1) {
        return Err(NoAgreement::Difference(format!(
            "{one} and {other} name different primaries for a slot"
        )));
    }
    let channels =
        addresses.values().map(|address| ask_as(*address, login, ["PUBSUB", "CHANNELS", "__sentinel__:*"]));
    let has_sentinels = join_all(channels)
        .await
        .iter()
        .any(|reply| matches!(reply, Some(Ok(Reply::List(all))) if !all.is_empty()));
    difference(&before, &states(addresses, login).await?, has_sentinels)
        .map(NoAgreement::Difference)
        .map_or(Ok(()), Err)
}

/// True if the nodes form a Redis Cluster.
pub(super) async fn is_cluster(addresses: &BTreeMap<NodeId, SocketAddr>, login: &Login) -> bool {
    let states = states(addresses, login).await.unwrap_or_default();
    states.iter().any(|(_, info)| info.get("cluster_enabled") == Some("1"))
}

/// Reads each node's `INFO` fields. The fields are empty if the server rejects the command.
async fn states(
    addresses: &BTreeMap<NodeId, SocketAddr>,
    login: &Login,
) -> Result<Vec<(NodeId, Fields)>, NoAgreement> {
    let all = addresses.iter().map(async |(node, address)| {
        let reply = ask_as(*address, login, ["INFO"])
            .await
            .ok_or_else(|| NoAgreement::Unreadable(*node, "no response".to_owned()))?;
        Ok((*node, Fields::of_lines(&reply.ok().as_ref().and_then(text).unwrap_or_default())))
    });
    join_all(all).await.into_iter().collect()
}

fn difference(before: &[(NodeId, Fields)], now: &[(NodeId, Fields)], has_sentinels: bool) -> Option<String> {
    let primaries: Vec<_> = before.iter().filter(|(_, info)| info.get("role") == Some("master")).collect();
    let replicas: Vec<_> = now.iter().filter(|(_, info)| info.get("role") == Some("slave")).collect();
    // Report two primaries only if there are Sentinels or replicas. In other Redis-compatible systems, every
    // node may call itself a primary.
    if let [(one, info), (other, _), ..] = primaries[..]
        && info.get("cluster_enabled") != Some("1")
        && (has_sentinels || !replicas.is_empty())
    {
        return Some(format!("both {one} and {other} are primaries"));
    }
    replicas.into_iter().find_map(|(replica, own)| {
        let history = own.get("master_replid")?;
        let Some((primary, theirs)) =
            primaries.iter().find(|(_, info)| info.get("master_replid") == Some(history))
        else {
            return Some(format!("{replica} has the data of no primary"));
        };
        let behind = theirs.number("master_repl_offset")?.checked_sub(own.number("master_repl_offset")?)?;
        (behind > 0).then(|| format!("{replica} is {behind} bytes behind {primary}"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_writes_do_not_move_the_target_offset() {
        let marks = TargetOffsets::default();
        let mark = |history: &str, offset: u32| {
            let mut info = Fields::of_lines(&format!("master_replid:{history}\nmaster_repl_offset:{offset}"));
            marks.hold_back(&mut info);
            info.number("master_repl_offset")
        };
        assert_eq!([mark("a", 5), mark("a", 9), mark("b", 9)], [Some(5), Some(5), Some(9)]);
    }

    #[test]
    fn replicas_must_have_caught_up_with_the_only_primary() {
        let with_third = |third: (&str, &str, u32)| {
            let nodes = [("master", "a", 9), ("slave", "a", 9), third].map(|(role, history, offset)| {
                Fields::of_lines(&format!(
                    "role:{role}\r\nmaster_replid:{history}\r\nmaster_repl_offset:{offset}"
                ))
            });
            let nodes: Vec<_> = (1..).map(NodeId).zip(nodes).collect();
            difference(&nodes, &nodes, false)
        };
        assert_eq!(with_third(("slave", "a", 12)), None);
        assert_eq!(with_third(("slave", "a", 2)).unwrap(), "n3 is 7 bytes behind n1");
        assert_eq!(with_third(("slave", "b", 9)).unwrap(), "n3 has the data of no primary");
        assert_eq!(with_third(("master", "b", 9)).unwrap(), "both n1 and n3 are primaries");
    }
}
