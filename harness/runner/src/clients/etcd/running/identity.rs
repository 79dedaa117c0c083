//! Asks an etcd node which cluster it belongs to. The requests use the login's credentials and transport, so
//! they work on local and external nodes.

use std::io;
use std::net::SocketAddr;

use bytes::Bytes;
use wire::etcdserverpb::{DeleteRangeRequest, MemberListRequest, PutRequest, RangeRequest};

use super::Namespace;
use crate::clients::grpc::{DELETE_RANGE, MEMBER_LIST, PUT, RANGE};
use crate::cluster::interface::client_entry::{Identity, MarkerRequest};
use crate::connection::Login;

pub(in crate::clients::etcd) async fn identify(login: &Login, address: SocketAddr) -> io::Result<Identity> {
    let namespace = Namespace::new(login.clone(), "");
    let node = namespace.channel(address);
    let list =
        namespace.call(&MEMBER_LIST, &node, MemberListRequest::default()).await.map_err(io::Error::other)?;
    Ok(match list.header.map_or(0, |header| header.cluster_id) {
        0 => Identity::Unknown,
        // Ignore the cluster ID of a single server. The ID is a hash of the configuration, so unrelated
        // servers with default settings share it.
        _ if list.members.len() == 1 => Identity::Independent,
        id => Identity::Cluster(format!("the cluster ID {id:x}")),
    })
}

/// Sends a request about the marker key. Returns whether the key exists afterwards, or `None` on an error.
pub(in crate::clients::etcd) async fn marker(
    login: &Login,
    address: SocketAddr,
    key: &str,
    request: MarkerRequest,
) -> Option<bool> {
    let namespace = Namespace::new(login.clone(), "");
    let node = namespace.channel(address);
    let key = Bytes::copy_from_slice(key.as_bytes());
    let exists = match request {
        MarkerRequest::Write => {
            namespace.call(&PUT, &node, PutRequest { key, ..PutRequest::default() }).await.map(|_| true)
        }
        MarkerRequest::Read => {
            let range = RangeRequest { key, ..RangeRequest::default() };
            namespace.call(&RANGE, &node, range).await.map(|response| !response.kvs.is_empty())
        }
        MarkerRequest::Delete => {
            let range = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
            namespace.call(&DELETE_RANGE, &node, range).await.map(|_| false)
        }
    };
    exists.ok()
}
