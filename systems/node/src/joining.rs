//! A node that adds itself to a running cluster.
//!
//! In etcd, an operator adds a member before its node starts. A server can also let new nodes do that themselves: its
//! nodes then serve etcd's `Cluster` service at the port for peers, too ([`Hooks::admits`](crate::Hooks::admits)). The new
//! member is a learner, so the quorum does not depend on it.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Uri;
use wire::etcdserverpb::MemberAddRequest;
use wire::etcdserverpb::cluster_client::ClusterClient;

use crate::operators::refusal::Rejected;
use crate::security::Security;
use crate::tls::Route;

/// How long a node keeps asking.
const PATIENCE: Duration = Duration::from_secs(15);
/// How long one answer may take.
const ANSWER: Duration = Duration::from_secs(6);
/// The pause between two rounds.
const PAUSE: Duration = Duration::from_millis(200);

/// Asks the nodes at `peers` in turn to add a member with this address, until one of them has done it.
///
/// # Errors
/// The last answer.
pub(crate) async fn add_member(
    url: &str,
    peers: &[String],
    detours: &BTreeMap<String, Uri>,
    security: &Security,
) -> Result<(), String> {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let mut last = "there is no other node to contact".to_owned();
        for peer in peers {
            match timeout(ANSWER, ask(url, peer, detours, security)).await {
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
    let channel = route.connect(security.peers.as_ref(), |endpoint| endpoint).await?;
    let request = MemberAddRequest { peer_urls: vec![url.to_owned()], is_learner: true };
    match ClusterClient::new(channel).member_add(security.password.request(request)).await {
        Ok(_) => Ok(()),
        // An earlier request has taken effect, though its answer was lost.
        Err(status) if status.message() == Rejected::UrlTaken.to_string() => Ok(()),
        Err(status) => Err(status.message().to_owned()),
    }
}
