//! Lets a node add itself to a running cluster.
//!
//! In etcd, an operator adds a member before its node starts. A server can also let new nodes add themselves,
//! by serving etcd's `Cluster` service on the peer port ([`Hooks::admits`](crate::Hooks::admits)). The new
//! member is a learner, so the quorum does not depend on it.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use tonic::Status;
use tonic::transport::Uri;
use wire::etcdserverpb::MemberAddRequest;
use wire::etcdserverpb::cluster_client::ClusterClient;

use crate::operators::rejection::Rejected;
use crate::security::Security;
use crate::tls::Route;

/// How long a node keeps trying to join.
const JOIN_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout of one request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(6);
/// The delay before trying all peers again.
const PAUSE: Duration = Duration::from_millis(200);

/// Asks each of `peers` in turn to add a learner at `url`, until a request succeeds.
///
/// # Errors
/// Returns the last error if no request succeeds in time.
pub(crate) async fn add_member(
    url: &str,
    peers: &[String],
    detours: &BTreeMap<String, Uri>,
    security: &Security,
) -> Result<(), String> {
    let deadline = Instant::now() + JOIN_TIMEOUT;
    loop {
        let mut last = "there is no other node to contact".to_owned();
        for peer in peers {
            match timeout(REQUEST_TIMEOUT, ask(url, peer, detours, security)).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(why)) => last = format!("{peer}: {why}"),
                Err(_elapsed) => last = format!("{peer}: no response"),
            }
        }
        if Instant::now() >= deadline {
            return Err(last);
        }
        sleep(PAUSE).await;
    }
}

async fn ask(
    url: &str,
    peer: &str,
    detours: &BTreeMap<String, Uri>,
    security: &Security,
) -> Result<(), String> {
    let route = Route::to(peer, detours).ok_or("invalid URL")?;
    let add = |credentials| {
        let connecting = route.connect(&credentials, |endpoint| endpoint);
        let request = MemberAddRequest { peer_urls: vec![url.to_owned()], is_learner: true };
        let request = security.request(&credentials, request);
        async { ClusterClient::new(connecting.await.map_err(Status::unavailable)?).member_add(request).await }
    };
    match security.dial(&route, add).await {
        Ok(_) => Ok(()),
        // The URL is already a member's. Treat that as success, because an earlier attempt may have added it
        // and lost the response. etcd's protocol identifies an error by its message, so this string is fixed.
        Err(status) if status.message() == Rejected::UrlTaken.to_string() => Ok(()),
        Err(status) => Err(status.message().to_owned()),
    }
}
