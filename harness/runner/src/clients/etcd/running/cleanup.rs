//! Deletes a run's keys from an external etcd cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use futures_util::future::join_all;
use nemesis::NodeId;
use wire::etcdserverpb::DeleteRangeRequest;

use super::Namespace;
use crate::clients::grpc::DELETE_RANGE;

/// Deletes all keys with the run's prefix. One success is enough, but every node gets the request in case
/// they aren't one cluster. The run's leases expire within seconds, so they need no cleanup.
pub(super) async fn delete_keys(
    namespace: &Namespace,
    nodes: &BTreeMap<NodeId, SocketAddr>,
) -> Result<(), String> {
    let Namespace { prefix, login, .. } = namespace;
    let mut end = prefix.to_vec();
    *end.last_mut().expect("a prefix is not empty") += 1;
    let request = DeleteRangeRequest { key: prefix.clone(), range_end: end.into(), ..Default::default() };

    let deletions = nodes.values().map(async |address| {
        let deleted = namespace.call(&DELETE_RANGE, &namespace.channel(*address), request.clone()).await;
        deleted.map(drop).map_err(|why| format!("{}: {why}", login.transport.host(*address)))
    });
    join_all(deletions).await.into_iter().reduce(Result::or).unwrap_or(Ok(()))
}
