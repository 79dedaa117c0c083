//! Checks all stored data at the end of a run.
//!
//! Each `event-store` node can verify its event files, its projections and their output against the events.
//! This finds damage that no client saw, such as a wrong state file or an event that was emitted twice.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::join_all;
use nemesis::NodeId;
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::Channel;
use tonic::{Code, Status};
use wire::read_models::projections_client::ProjectionsClient;
use wire::read_models::{ListRequest, VerifyRequest};

use crate::clients::etcd::channel;
use crate::clients::grpc::LIST;

/// How long to wait for the next message of a node's check. A node that is slower or unreachable is skipped,
/// because the run checks availability separately.
const TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for projections to catch up and store their emitted events.
const OUTPUT: Duration = Duration::from_secs(10);

/// Asks every node to verify its stored data, and describes the first problem that is reported.
pub(super) async fn disagreement(addresses: &BTreeMap<NodeId, SocketAddr>) -> Option<String> {
    let all = addresses.iter().map(|(node, address)| async move {
        let fault = match fault(*address).await {
            Ok(fault) => fault?,
            Err(status) if is_absent(&status) => return None,
            Err(status) => status.message().to_owned(),
        };
        Some(format!("{node} found damage in its data: {fault}"))
    });
    join_all(all).await.into_iter().flatten().next()
}

/// Asks a node to verify its files, and returns true if it reports corruption.
pub(super) async fn reports_damage(address: SocketAddr) -> bool {
    match verify(channel(address)).await {
        Ok(fault) => fault.is_some(),
        Err(status) => !is_absent(&status),
    }
}

/// True if the node didn't respond, which says nothing about its data.
fn is_absent(status: &Status) -> bool {
    matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled | Code::Unknown)
}

async fn with_timeout<T>(call: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    timeout(TIMEOUT, call).await.map_err(|_elapsed| Status::deadline_exceeded("no progress"))?
}

async fn fault(address: SocketAddr) -> Result<Option<String>, Status> {
    let channel = channel(address);
    let listed = with_timeout(LIST.call(&channel, ListRequest::default())).await?;
    // Report any failed projection. The workloads only write events that their projections can apply, so a
    // failure is a bug.
    if let Some((name, why)) = listed.projections.into_iter().find_map(|one| Some((one.name, one.failure?))) {
        return Ok(Some(format!("`{name}` has {why}")));
    }
    let end = Instant::now() + OUTPUT;
    while let Some(unfinished) = unfinished(&channel).await? {
        if Instant::now() > end {
            return Ok(Some(unfinished));
        }
        sleep(Duration::from_millis(100)).await;
    }
    verify(channel).await
}

/// Asks a node to verify its files against its events. Returns the first problem.
async fn verify(channel: Channel) -> Result<Option<String>, Status> {
    let mut client = ProjectionsClient::new(channel);
    let mut messages = with_timeout(client.verify(VerifyRequest {})).await?.into_inner();
    loop {
        match with_timeout(messages.message()).await? {
            Some(message) if message.fault.is_some() => return Ok(message.fault),
            Some(_) => {}
            None => return Ok(None),
        }
    }
}

/// Describes the first projection that is behind, or whose emitted events aren't all stored yet.
async fn unfinished(channel: &Channel) -> Result<Option<String>, Status> {
    let listed = with_timeout(LIST.call(channel, ListRequest::default())).await?;
    let last = listed.last_position;
    Ok(listed.projections.into_iter().find_map(|one| {
        let what = format!("`{}`, version {},", one.name, one.version);
        if one.waiting > 0 {
            return Some(format!("{what} has emitted {} events that are not stored", one.waiting));
        }
        let is_behind = one.position < last && !one.retired;
        is_behind.then(|| format!("{what} includes the events up to position {}, of {last}", one.position))
    }))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use tonic::transport::Endpoint;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn calls_to_a_silent_node_time_out() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        // Set no connect timeout, because the paused clock could make it expire first.
        let silent = Endpoint::from_shared(url).unwrap().connect_lazy();

        let status = timeout(TIMEOUT * 2, unfinished(&silent)).await.unwrap().unwrap_err();
        assert!(is_absent(&status), "{status}");
        let status = timeout(TIMEOUT * 2, verify(silent)).await.unwrap().unwrap_err();
        assert!(is_absent(&status), "{status}");
    }
}
