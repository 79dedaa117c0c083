//! Whether the nodes of Redis agree: on which of them are primaries, and on how far replication has come.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use futures_util::future::join_all;
use itertools::Itertools as _;
use nemesis::NodeId;

use super::probe::{Fields, info, primaries};

/// What the nodes that answer do not agree on.
pub(super) async fn divergence(addresses: &BTreeMap<NodeId, SocketAddr>) -> Option<String> {
    let maps = addresses.iter().map(async |(node, address)| Some((*node, primaries(*address).await?)));
    let maps = join_all(maps).await;
    if let Some(((one, _), (other, _))) = maps.iter().flatten().tuple_windows().find(|(a, b)| a.1 != b.1) {
        return Some(format!("{one} and {other} name different primaries for a slot"));
    }
    let ask = async || {
        let all = addresses.iter().map(async |(node, address)| Some((*node, info(*address).await?)));
        join_all(all).await.into_iter().flatten().collect::<Vec<_>>()
    };
    // Primaries send pings without any client. So replicas need only have what their primary had a moment before.
    of_replication(&ask().await, &ask().await)
}

fn of_replication(before: &[(NodeId, Fields)], now: &[(NodeId, Fields)]) -> Option<String> {
    let primaries: Vec<_> = before.iter().filter(|(_, info)| info.get("role") == Some("master")).collect();
    now.iter().filter(|(_, info)| info.get("role") == Some("slave")).find_map(|(replica, own)| {
        if let [(one, _), (other, _), ..] = primaries[..]
            && own.get("cluster_enabled") != Some("1")
        {
            return Some(format!("both {one} and {other} are primaries"));
        }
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
    fn replicas_must_have_caught_up_with_the_only_primary() {
        let with_third = |third: (&str, &str, u32)| {
            let nodes = [("master", "a", 9), ("slave", "a", 9), third].map(|(role, history, offset)| {
                Fields::of_lines(&format!(
                    "role:{role}\r\nmaster_replid:{history}\r\nmaster_repl_offset:{offset}"
                ))
            });
            let nodes: Vec<_> = (1..).map(NodeId).zip(nodes).collect();
            of_replication(&nodes, &nodes)
        };
        assert_eq!(with_third(("slave", "a", 12)), None);
        assert_eq!(with_third(("slave", "a", 2)).unwrap(), "n3 is 7 bytes behind n1");
        assert_eq!(with_third(("slave", "b", 9)).unwrap(), "n3 has the data of no primary");
        assert_eq!(with_third(("master", "b", 9)).unwrap(), "both n1 and n3 are primaries");
    }
}
