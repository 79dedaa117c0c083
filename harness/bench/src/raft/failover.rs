//! Measures how long a cluster is unavailable after its leader is killed.
//!
//! After sending SIGKILL to the leader, a client writes to all other nodes concurrently and retries on
//! errors. The outage is the time from the signal to the first acknowledgement. The killed node is then
//! restarted, and the next round waits until all nodes are healthy.
//!
//! Each system keeps its default settings, because slower failure detection is the real cost of choosing a
//! longer election timeout. The systems alternate in going first, and nodes connect without proxies.

use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use nemesis::Target as _;
use runner::Error;
use runner::clients::etcd;
use runner::clients::grpc::PUT;
use runner::cluster::Cluster;
use runner::results::figures::median;
use serde::Serialize;
use tokio::task::block_in_place;
use tokio::time::timeout;
use tonic::transport::Channel;
use wire::etcdserverpb::PutRequest;

use super::{Contender, await_leader};
use crate::turns::{order, start};

/// The time to wait for a response before retrying on the same node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The delay before retrying a failed write.
const RETRY_DELAY: Duration = Duration::from_millis(2);
/// The benchmark fails if an outage or the following recovery takes longer than this.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between a recovery and the next kill.
const SETTLE_TIME: Duration = Duration::from_millis(500);

/// The settings of the leader failover benchmark.
#[derive(Clone, Debug)]
pub struct Failover {
    /// The systems to measure.
    pub systems: Vec<Contender>,
    /// The number of nodes per system.
    pub nodes: u16,
    /// The number of leader kills per system.
    pub kills: usize,
    /// The directory for the nodes' data.
    pub out: PathBuf,
}

/// The failover benchmark's results for all systems.
#[derive(Clone, Debug, Serialize)]
pub struct Outages {
    /// One entry per system, in the order of [`Failover::systems`].
    pub systems: Vec<Outage>,
}

/// The durations for which one system couldn't serve writes after its leader was killed.
#[derive(Clone, Debug, Serialize)]
pub struct Outage {
    /// The system that was measured.
    pub system: Contender,
    /// Each outage in milliseconds, in the order of the kills.
    pub millis: Vec<f64>,
    /// The median outage.
    pub median_ms: f64,
    /// The longest outage.
    pub max_ms: f64,
}

/// Runs the benchmark, reporting progress to `progress` after each kill.
pub fn failover<'a>(
    asked: &'a Failover,
    progress: impl Fn(&str) + Send + Sync + 'a,
) -> BoxFuture<'a, Result<Outages, Error>> {
    Box::pin(async move {
        let mut subjects = Vec::new();
        for contender in &asked.systems {
            progress(&format!("starting {}", contender.system));
            let mut plan =
                crate::turns::plan(&contender.system, asked.nodes, contender.settings.clone(), &asked.out)?;
            plan.nodes.bin.clone_from(&contender.bin);
            subjects.push((start(&plan).await?, Vec::new()));
        }
        for round in 0..asked.kills {
            for at in order(round, subjects.len()) {
                let system = &asked.systems[at].system;
                let (cluster, times) = &mut subjects[at];
                let millis = once(cluster, system).await?.as_secs_f64() * 1e3;
                times.push(millis);
                progress(&format!("{system}: kill {} of {}: {millis:.0} ms", round + 1, asked.kills));
            }
        }
        let mut systems = Vec::new();
        for ((mut cluster, millis), system) in subjects.into_iter().zip(&asked.systems) {
            block_in_place(|| cluster.stop());
            systems.push(Outage::new(system.clone(), millis));
        }
        Ok(Outages { systems })
    })
}

/// Kills one leader, measures the outage, and starts the node again.
async fn once(cluster: &mut Cluster, system: &str) -> Result<Duration, Error> {
    let leader = await_leader(cluster, system).await?.leader;
    let others: Vec<SocketAddr> = cluster
        .addresses()
        .into_iter()
        .filter(|(node, _)| *node != leader)
        .map(|(_, address)| address)
        .collect();
    // Connect before the kill, as a real client would already be connected.
    let clients: Vec<Channel> = others.into_iter().map(etcd::channel).collect();
    for client in &clients {
        let _ = timeout(REQUEST_TIMEOUT, PUT.call(client, put())).await;
    }
    let fault = |source| Error::Fault { fault: format!("kill {leader}"), source };
    let began = Instant::now();
    block_in_place(|| cluster.kill(&[leader].into())).map_err(fault)?;
    let mut trying: FuturesUnordered<_> = clients.iter().map(write).collect();
    let served = timeout(RECOVERY_TIMEOUT, trying.next()).await.is_ok();
    let outage = began.elapsed();
    drop(trying);
    block_in_place(|| cluster.restart(&[leader].into())).map_err(fault)?;
    let missing = |missing| Error::NotReady { seconds: RECOVERY_TIMEOUT.as_secs(), missing };
    if !served {
        return Err(missing(format!("{system} without {leader}")));
    }
    let unhealthy = cluster.await_health(RECOVERY_TIMEOUT).await;
    if !unhealthy.is_empty() {
        let who = itertools::join(unhealthy, " ");
        return Err(missing(format!("{who} of {system}")));
    }
    tokio::time::sleep(SETTLE_TIME).await;
    Ok(outage)
}

/// Repeats a write until it is acknowledged.
async fn write(client: &Channel) {
    loop {
        match timeout(REQUEST_TIMEOUT, PUT.call(client, put())).await {
            Ok(Ok(_)) => return,
            Ok(Err(_)) => tokio::time::sleep(RETRY_DELAY).await,
            Err(_elapsed) => {}
        }
    }
}

fn put() -> PutRequest {
    PutRequest { key: "failover".into(), value: "1".into(), ..PutRequest::default() }
}

impl Outage {
    fn new(system: Contender, millis: Vec<f64>) -> Outage {
        let median_ms = median(millis.clone()).unwrap_or_default();
        let max_ms = millis.iter().copied().fold(0.0, f64::max);
        Outage { system, millis, median_ms, max_ms }
    }
}

impl fmt::Display for Outages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rows = vec![["system", "kills", "median ms", "max ms"].map(String::from)];
        for Outage { system, millis, median_ms, max_ms } in &self.systems {
            rows.push([
                system.system.clone(),
                millis.len().to_string(),
                format!("{median_ms:.0}"),
                format!("{max_ms:.0}"),
            ]);
        }
        f.write_str(&history::text::table(rows, &[1, 2, 3]).join("\n"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outages_have_a_median_and_a_maximum() {
        let contender = || Contender { system: "raft".to_owned(), bin: None, settings: [].into() };
        let outage = Outage::new(contender(), vec![900.0, 300.0, 500.0, 400.0]);
        assert_eq!((outage.median_ms, outage.max_ms), (450.0, 900.0));
        let outage = Outage::new(contender(), vec![700.0]);
        let table = Outages { systems: vec![outage] }.to_string();
        assert!(table.lines().nth(1).is_some_and(|row| row.ends_with("700     700")), "{table}");
    }
}
