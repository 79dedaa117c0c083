//! Compares all copies of each shard at the end of a run, and looks for lost shards.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use nemesis::NodeId;
use tokio::time::{Instant, sleep};
use workload::redis::Reply;

use super::probe::status;
use crate::clients::redis::probe::{call, text};

/// How long replicas may take to apply the last writes.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The pause between two comparisons.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// One node's replica of a shard.
struct Copy {
    shard: u16,
    /// The sequence number of the last applied record.
    seq: u64,
    /// The digest of the replica's data.
    digest: String,
}

/// Describes lost shards or the first difference between replicas. Lagging replicas get time to catch up.
pub(super) async fn disagreement(addresses: &BTreeMap<NodeId, SocketAddr>) -> Option<String> {
    if addresses.len() == 1 {
        return None;
    }
    for address in addresses.values() {
        let losses = status(*address).await.and_then(|status| status.get("losses")?.parse::<u64>().ok());
        let Some(losses) = losses else { continue };
        if losses > 0 {
            let shards = if losses == 1 { "a shard has".to_owned() } else { format!("{losses} shards have") };
            return Some(format!("{shards} lost all copies and started empty"));
        }
        break;
    }
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let found = compare(&copies(addresses).await);
        match found {
            Some(Difference::Lag(_)) if Instant::now() < deadline => sleep(POLL_INTERVAL).await,
            Some(Difference::Lag(sentence) | Difference::Content(sentence)) => return Some(sentence),
            None => return None,
        }
    }
}

#[derive(PartialEq, Eq, Debug)]
enum Difference {
    /// One node has applied fewer records than the other.
    Lag(String),
    /// Two nodes have applied the same number of records, but hold different data.
    Content(String),
}

async fn copies(addresses: &BTreeMap<NodeId, SocketAddr>) -> Vec<(NodeId, Vec<Copy>)> {
    let mut all = Vec::new();
    for (node, address) in addresses {
        // Skip a node that doesn't respond. The run checks availability separately.
        let Some(Reply::List(lines)) = call(*address, &["CACHE", "DIGEST"]).await else { continue };
        all.push((*node, lines.iter().filter_map(|line| parsed(&text(line)?)).collect()));
    }
    all
}

/// Parses a line such as `17 230 00ab…`, which holds the shard, sequence number and digest.
fn parsed(line: &str) -> Option<Copy> {
    let mut words = line.split(' ');
    let (shard, seq) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    Some(Copy { shard, seq, digest: words.next()?.to_owned() })
}

fn compare(copies: &[(NodeId, Vec<Copy>)]) -> Option<Difference> {
    let mut first: BTreeMap<u16, (NodeId, &Copy)> = BTreeMap::new();
    let mut lag = None;
    for (node, shards) in copies {
        for copy in shards {
            let Copy { shard, seq: here, digest: content } = copy;
            let (one, Copy { seq, digest, .. }) = *first.entry(*shard).or_insert((*node, copy));
            if seq != here {
                let sentence = format!("shard {shard} is at record {seq} on {one}, and at {here} on {node}");
                lag.get_or_insert(Difference::Lag(sentence));
            } else if digest != content {
                let sentence =
                    format!("{one} and {node} hold different data in shard {shard} at record {seq}");
                return Some(Difference::Content(sentence));
            }
        }
    }
    lag
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copies_are_compared_shard_by_shard() {
        let node = |shards: &[(u16, u64, &str)]| {
            let copy = |&(shard, seq, digest): &(_, _, &str)| Copy { shard, seq, digest: digest.to_owned() };
            shards.iter().map(copy).collect()
        };
        let found = |second| compare(&[(NodeId(1), node(&[(0, 3, "a"), (1, 2, "b")])), (NodeId(2), second)]);
        assert_eq!(found(node(&[(0, 3, "a")])), None, "n2 has no copy of shard 1");
        let said = "n1 and n2 hold different data in shard 1 at record 2".to_owned();
        assert_eq!(found(node(&[(0, 2, "x"), (1, 2, "c")])), Some(Difference::Content(said)));
        let said = "shard 0 is at record 3 on n1, and at 2 on n2".to_owned();
        assert_eq!(found(node(&[(0, 2, "x"), (1, 2, "b")])), Some(Difference::Lag(said)));
        let Copy { shard, seq, digest } = parsed("17 230 00ab").unwrap();
        assert_eq!((shard, seq, &*digest), (17, 230, "00ab"));
    }
}
