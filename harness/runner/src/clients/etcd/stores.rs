//! Compares the data of all nodes at the end of a run.
//!
//! Clients can miss a diverged node if they never read the affected keys from it. But all replicas must hold
//! the same data at the same revision, and etcd's API can hash that data. This module compares the hashes at
//! the latest revision that all nodes have reached. It skips nodes that don't respond, because the run checks
//! availability separately.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use nemesis::NodeId;
use tokio::time::timeout;
use wire::etcdserverpb::{HashKvRequest, HashKvResponse, RangeRequest};
use wire::mvccpb::KeyValue;

use super::channel;
use crate::clients::grpc::{HASH_KV, RANGE};

/// How long a node may take to read all of its data.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Compares the nodes' data, and describes the first difference that it finds.
pub(super) async fn disagreement(addresses: &BTreeMap<NodeId, SocketAddr>) -> Option<String> {
    let now = hashes(addresses, 0).await;
    let revisions = now.iter().filter_map(|(_, answer)| Some(answer.header.as_ref()?.revision));
    let revision = revisions.min()?;
    let (one, other, sentence) = differing(revision, &hashes(addresses, revision).await)?;
    // Try to name a key that differs, which is more useful than two hashes. If the keys can't be read, report
    // only the hashes.
    let all = join_all([one, other].map(|node| all_at(addresses[&node], revision))).await;
    let key = match all.as_slice() {
        [Some(here), Some(there)] => oldest_difference((one, here), (other, there)),
        _ => None,
    };
    Some(key.map_or_else(|| sentence.clone(), |key| format!("{sentence}; {key}")))
}

/// Reads all keys at `revision` from the node's local state.
async fn all_at(address: SocketAddr, revision: i64) -> Option<Vec<KeyValue>> {
    // In etcd's API, a range from `\0` to `\0` selects all keys.
    let request = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        revision,
        serializable: true,
        ..RangeRequest::default()
    };
    Some(timeout(TIMEOUT, RANGE.call(&channel(address), request)).await.ok()?.ok()?.kvs)
}

/// Describes the differing key that was written first, for example ``key `x` is `3` (revision 7) on n1, and
/// missing on n2``. Later differences are less useful, because a skipped write shifts all of a node's later
/// revisions.
fn oldest_difference(one: (NodeId, &[KeyValue]), other: (NodeId, &[KeyValue])) -> Option<String> {
    let value = |found: &KeyValue| (found.value.to_vec(), found.mod_revision);
    let [here, there] = [one.1, other.1]
        .map(|all| all.iter().map(|found| (found.key.clone(), value(found))).collect::<BTreeMap<_, _>>());
    let written = |key| [here.get(key), there.get(key)].into_iter().flatten().map(|held| held.1).min();
    let differing = here.keys().chain(there.keys()).filter(|key| here.get(*key) != there.get(*key));
    let key = differing.min_by_key(|key| written(*key))?;
    let said = |held: Option<&(Vec<u8>, i64)>| match held {
        Some((value, revision)) => format!("`{}` (revision {revision})", value.escape_ascii()),
        None => "missing".to_owned(),
    };
    let (one, other, name) = (one.0, other.0, key.escape_ascii());
    Some(match (here.get(key), there.get(key)) {
        (Some((value, first)), Some((same, second))) if value == same => {
            format!(
                "key `{name}` was written at revision {first} on {one}, and at revision {second} on {other}"
            )
        }
        (here, there) => format!("key `{name}` is {} on {one}, and {} on {other}", said(here), said(there)),
    })
}

async fn hashes(addresses: &BTreeMap<NodeId, SocketAddr>, revision: i64) -> Vec<(NodeId, HashKvResponse)> {
    let all = addresses.iter().map(async |(node, address)| {
        let answer = timeout(TIMEOUT, HASH_KV.call(&channel(*address), HashKvRequest { revision })).await;
        Some((*node, answer.ok()?.ok()?))
    });
    join_all(all).await.into_iter().flatten().collect()
}

/// Finds two nodes whose hashes differ, and returns both nodes and a message. Hashes are comparable only
/// between nodes that have compacted to the same revision.
fn differing(revision: i64, answers: &[(NodeId, HashKvResponse)]) -> Option<(NodeId, NodeId, String)> {
    let mut pairs = answers.iter().flat_map(|one| answers.iter().map(move |other| (one, other)));
    let ((first, one), (node, other)) = pairs.find(|((_, one), (_, other))| {
        one.compact_revision == other.compact_revision && one.hash != other.hash
    })?;
    let (one, other) = (one.hash, other.hash);
    let sentence = format!(
        "at revision {revision}, {first} and {node} hold different stores: their hashes are {one:08x} and {other:08x}"
    );
    Some((*first, *node, sentence))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn difference_names_the_key_that_was_written_first() {
        let held = |key: &'static str, value: &'static [u8], mod_revision| KeyValue {
            key: key.into(),
            value: value.into(),
            mod_revision,
            ..KeyValue::default()
        };
        let (a, b) = (held("a", b"1", 2), held("b", b"2\x1b", 3));
        let said =
            |one: &[KeyValue], other: &[KeyValue]| oldest_difference((NodeId(1), one), (NodeId(3), other));
        assert_eq!(said(&[a.clone(), b.clone()], &[a.clone(), b.clone()]), None);
        let later = held("a", b"1", 5);
        let (here, there) = ([later, b.clone()], [a.clone()]);
        assert!(said(&here, &there).unwrap().contains("key `a` was written at revision 5 on n1"));
        let missing = "key `b` is `2\\x1b` (revision 3) on n1, and missing on n3";
        assert_eq!(said(&[a.clone(), b.clone()], std::slice::from_ref(&a)).unwrap(), missing);
        let other = said(&[a], &[held("a", b"1", 4)]).unwrap();
        assert_eq!(other, "key `a` was written at revision 2 on n1, and at revision 4 on n3");
    }

    #[test]
    fn nodes_differ_if_their_hashes_do() {
        let answer = |hash, compact_revision| HashKvResponse { hash, compact_revision, ..Default::default() };
        let of = |answers: [HashKvResponse; 3]| {
            differing(7, &nemesis::cluster(3).into_iter().zip(answers).collect::<Vec<_>>())
                .map(|(_, _, said)| said)
        };
        assert_eq!(of([answer(1, -1), answer(1, -1), answer(1, -1)]), None);
        let said = of([answer(1, -1), answer(1, -1), answer(2, -1)]).unwrap();
        assert_eq!(
            said,
            "at revision 7, n1 and n3 hold different stores: their hashes are 00000001 and 00000002"
        );
        assert_eq!(of([answer(1, -1), answer(1, -1), answer(2, 5)]), None, "compacted further");
        let said = of([answer(1, 5), answer(2, -1), answer(3, -1)]).unwrap();
        assert!(said.contains("n2 and n3 hold different stores"), "{said}");
        assert_eq!(differing(7, &[]), None);
    }
}
