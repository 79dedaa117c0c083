//! Measures how long keys are unavailable for writes after a node is killed.
//!
//! Each key has a client that writes it in a loop and moves to the next node on an error or timeout. A key's
//! outage runs from SIGKILL to the first acknowledgement of a write sent after the node exited. Keys on other
//! primaries are affected too, because writes wait for all replicas until the dead node is removed.
//!
//! The next kill waits until every key is fully replicated again.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{fmt, io};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use history::text::count;
use nemesis::{NodeId, Target as _};
use runner::Error;
use runner::clients::redis::{Connection, cache};
use runner::cluster::Cluster;
use runner::results::figures::median;
use serde::Serialize;
use tokio::task::block_in_place;
use tokio::time::{sleep, timeout};
use tokio_util::task::AbortOnDropHandle;
use workload::redis::{RedisResponse, moved};

use super::keys::key;
use super::{Subject, System};

/// The number of nodes.
const NODES: u16 = 3;
/// The number of keys to write. Nearly all fall in different shards.
const KEYS: u32 = 24;
/// The pause after an acknowledged write.
const PAUSE: Duration = Duration::from_millis(5);
/// The delay before retrying a failed write.
const RETRY_DELAY: Duration = Duration::from_millis(2);
/// The time to wait for a response before trying the next node.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The benchmark fails if an outage or re-replication takes longer than this.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);
/// The polling interval while waiting for recovery.
const POLL: Duration = Duration::from_millis(20);
/// The pause between a recovery and the next kill.
const SETTLE_TIME: Duration = Duration::from_millis(500);

/// The settings of the benchmark.
#[derive(Clone, Debug)]
pub(crate) struct Failover {
    /// The number of times to kill a node. Each node is restarted before the next kill.
    pub(crate) kills: usize,
    /// The directory for the nodes' data.
    pub(crate) out: PathBuf,
}

/// The failover benchmark's results: how long keys were unwritable after each kill.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub(crate) struct Outages {
    /// The number of kills.
    pub(crate) kills: usize,
    /// The outages of keys whose primary was the killed node.
    pub(crate) killed: Outage,
    /// The outages of keys whose primary was another node.
    pub(crate) others: Outage,
}

/// Outage statistics for a group of keys.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub(crate) struct Outage {
    /// Each outage in milliseconds, in the order of the kills.
    pub(crate) millis: Vec<f64>,
    /// The median outage, or `None` if there are no samples.
    pub(crate) median_ms: Option<f64>,
    /// The 90th percentile.
    pub(crate) p90_ms: Option<f64>,
    /// The longest outage.
    pub(crate) max_ms: Option<f64>,
}

/// Runs the benchmark, reporting progress to `progress` after each kill.
pub(crate) fn failover<'a>(
    asked: &'a Failover,
    progress: impl Fn(&str) + Send + Sync + 'a,
) -> BoxFuture<'a, Result<Outages, Error>> {
    Box::pin(async move {
        progress("starting 3 nodes");
        let plan = System::Cache.plan(NODES, &asked.out, None)?;
        let mut subject = Subject::start(System::Cache, &plan).await?;
        let addresses = subject.cluster().addresses();
        let watched = Arc::new(Watched::default());
        let client = |number| {
            let client =
                Client { number, nodes: addresses.values().copied().collect(), open: BTreeMap::new() };
            AbortOnDropHandle::new(tokio::spawn(client.write(Arc::clone(&watched))))
        };
        let _clients: Vec<_> = (0..KEYS).map(client).collect();
        let (mut killed, mut others) = (Vec::new(), Vec::new());
        for (number, (node, address)) in addresses.iter().cycle().take(asked.kills).enumerate() {
            await_copies(&mut subject).await?;
            let outages = once(subject.cluster(), *node, &watched).await?;
            let (own, foreign): (Vec<_>, Vec<_>) =
                outages.into_iter().partition(|(served_by, _)| served_by == address);
            let millis = |outages: Vec<(_, Duration)>| -> Vec<f64> {
                outages.into_iter().map(|(_, outage)| outage.as_secs_f64() * 1e3).collect()
            };
            let (own, foreign) = (millis(own), millis(foreign));
            let longest = own.iter().copied().fold(0.0, f64::max);
            progress(&format!(
                "kill {} of {}: {node}, whose keys were unavailable for up to {longest:.0} ms",
                number + 1,
                asked.kills
            ));
            killed.extend(own);
            others.extend(foreign);
        }
        subject.stop();
        Ok(Outages { kills: asked.kills, killed: Outage::new(killed), others: Outage::new(others) })
    })
}

/// Waits until each node has a copy of every key.
async fn await_copies(subject: &mut Subject) -> Result<(), Error> {
    let deadline = Instant::now() + RECOVERY_TIMEOUT;
    loop {
        let address = *subject.cluster().addresses().values().next().expect("a cluster has a node");
        let silent = subject.cluster().await_health(RECOVERY_TIMEOUT).await;
        if silent.is_empty() && cache::fewest_copies(address).await == Some(NODES.into()) {
            sleep(SETTLE_TIME).await;
            return Ok(());
        }
        subject.all_alive()?;
        if Instant::now() >= deadline {
            let missing = format!("{NODES} copies of every key of cache-server");
            return Err(Error::NotReady { seconds: RECOVERY_TIMEOUT.as_secs(), missing });
        }
        sleep(POLL).await;
    }
}

/// The address that served a key before the kill, and how long the key was unwritable.
type KeyOutage = (SocketAddr, Duration);

/// Kills a node, waits until all keys are served, and starts the node again.
async fn once(cluster: &mut Cluster, node: NodeId, watched: &Watched) -> Result<Vec<KeyOutage>, Error> {
    let fault = move |source| Error::Fault { fault: format!("kill {node}"), source };
    let before = watched.lock().served_by.clone();
    let began = Instant::now();
    block_in_place(|| cluster.kill(&[node].into())).map_err(fault)?;
    watched.lock().again = Some((Instant::now(), BTreeMap::new()));
    let all = async {
        while watched.lock().again.as_ref().is_some_and(|(_, again)| again.len() < before.len()) {
            sleep(POLL).await;
        }
    };
    let served = timeout(RECOVERY_TIMEOUT, all).await.is_ok();
    let again = watched.lock().again.take().map_or_default(|(_, again)| again);
    block_in_place(|| cluster.restart(&[node].into())).map_err(fault)?;
    if !served {
        let missing = format!("{} of {} keys without {node}", before.len() - again.len(), before.len());
        return Err(Error::NotReady { seconds: RECOVERY_TIMEOUT.as_secs(), missing });
    }
    Ok(again.iter().map(|(key, at)| (before[key], *at - began)).collect())
}

/// Write acknowledgements, shared between the clients and the benchmark.
#[derive(Default)]
struct Watched(Mutex<Seen>);

#[derive(Default)]
struct Seen {
    /// The address that acknowledged the last write to each key.
    served_by: BTreeMap<u32, SocketAddr>,
    /// The time at which the node exited, and the time of each key's first acknowledged write sent after
    /// that.
    again: Option<(Instant, BTreeMap<u32, Instant>)>,
}

impl Watched {
    fn lock(&self) -> MutexGuard<'_, Seen> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn acknowledged(&self, key: u32, by: SocketAddr, sent: Instant) {
        let mut seen = self.lock();
        seen.served_by.insert(key, by);
        if let Some((ended, again)) = &mut seen.again
            && sent >= *ended
        {
            again.entry(key).or_insert_with(Instant::now);
        }
    }
}

/// A client that writes one key in a loop.
struct Client {
    number: u32,
    nodes: Vec<SocketAddr>,
    open: BTreeMap<SocketAddr, Connection>,
}

impl Client {
    async fn write(mut self, watched: Arc<Watched>) {
        let words: [Bytes; 3] = ["SET".into(), key(self.number).into(), "1".into()];
        let mut asked = 0;
        let mut address = self.nodes[asked];
        loop {
            let sent = Instant::now();
            match timeout(REQUEST_TIMEOUT, self.ask(address, &words)).await {
                Ok(Ok(RedisResponse::Reply(_))) => {
                    watched.acknowledged(self.number, address, sent);
                    sleep(PAUSE).await;
                    continue;
                }
                Ok(Ok(RedisResponse::Error(why))) => {
                    if let Some(to) = moved(&why).and_then(|to| to.parse().ok()) {
                        address = to;
                        continue;
                    }
                }
                Ok(Err(_)) | Err(_) => {}
            }
            asked = (asked + 1) % self.nodes.len();
            address = self.nodes[asked];
            sleep(RETRY_DELAY).await;
        }
    }

    /// Sends a command, reusing an open connection if possible. The connection is kept only if a response
    /// arrives.
    async fn ask(&mut self, address: SocketAddr, words: &[Bytes]) -> io::Result<RedisResponse> {
        let mut connection = match self.open.remove(&address) {
            Some(connection) => connection,
            None => Connection::open(address).await?,
        };
        let response = connection.call(words).await?;
        self.open.insert(address, connection);
        Ok(response)
    }
}

impl Outage {
    fn new(millis: Vec<f64>) -> Outage {
        let mut sorted = millis.clone();
        sorted.sort_by(f64::total_cmp);
        let rank = (sorted.len() * 9).div_ceil(10);
        Outage {
            median_ms: median(millis.clone()),
            p90_ms: rank.checked_sub(1).map(|at| sorted[at]),
            max_ms: sorted.last().copied(),
            millis,
        }
    }
}

impl fmt::Display for Outages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rows = vec![["", "outages", "median ms", "p90 ms", "max ms"].map(String::from)];
        for (keys, outage) in
            [("keys of the killed node", &self.killed), ("keys of other nodes", &self.others)]
        {
            let [median, p90, max] = [outage.median_ms, outage.p90_ms, outage.max_ms]
                .map(|millis| millis.map_or_else(|| "-".to_owned(), |millis| format!("{millis:.0}")));
            rows.push([keys.to_owned(), outage.millis.len().to_string(), median, p90, max]);
        }
        writeln!(f, "{}", history::text::table(rows, &[1, 2, 3, 4]).join("\n"))?;
        let kills = count(self.kills, "kill");
        writeln!(f, "\n{kills} of one of {NODES} nodes, each when every key had {NODES} copies")?;
        write!(f, "outage: from SIGKILL until a write to the key is acknowledged; {KEYS} keys are written")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outages_have_a_median_and_a_high_percentile() {
        let outage = Outage::new((1..=20).rev().map(f64::from).collect());
        assert_eq!((outage.median_ms, outage.p90_ms, outage.max_ms), (Some(10.5), Some(18.0), Some(20.0)));
        let table = Outages { kills: 2, killed: outage, others: Outage::new(Vec::new()) }.to_string();
        let row = |number| table.lines().nth(number).unwrap().split_whitespace().skip(4).collect::<Vec<_>>();
        assert_eq!((row(1), row(2)), (vec!["node", "20", "10", "18", "20"], vec!["0", "-", "-", "-"]));
    }

    #[test]
    fn write_sent_before_node_exit_is_ignored() {
        let (watched, address) = (Watched::default(), SocketAddr::from(([127, 0, 0, 1], 1)));
        let earlier = Instant::now();
        watched.lock().again = Some((earlier + Duration::from_nanos(1), BTreeMap::new()));
        let counted = |sent| {
            watched.acknowledged(7, address, sent);
            watched.lock().again.as_ref().unwrap().1.len()
        };
        assert_eq!((counted(earlier), counted(earlier + PAUSE)), (0, 1));
    }
}
