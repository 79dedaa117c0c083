//! Starts, populates and stops the servers that the cache benchmarks measure.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use nemesis_net::Cores;
use runner::clients::redis::cache;
use runner::cluster::Cluster;
use runner::{Error, Plan};
use tokio::task::block_in_place;

use super::keys::{self, Routes};
use super::load::Load;
use super::table::{Sample, VALUE};
use crate::turns::{self, Progress, start};

/// The timeout for a Redis replica to connect, or for a `cache-server` cluster to assign all its shards.
const READY_TIMEOUT: Duration = Duration::from_secs(30);
/// The polling interval while waiting for replicas or shards.
const POLL: Duration = Duration::from_millis(50);
/// The maximum number of attempts at a measurement that is interrupted because keys moved to another node.
const ATTEMPTS: usize = 3;

/// A server or cluster configuration that the cache benchmark measures.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum System {
    Cache,
    Redis,
    /// A sharded cluster, as the baseline for the unsharded clusters.
    Sharded,
    /// An unsharded cluster whose clients connect to the primary.
    Unsharded,
    /// An unsharded cluster whose clients connect to a replica, which relays their commands to the primary.
    Relayed,
}

impl System {
    pub(super) fn name(self) -> &'static str {
        match self {
            System::Cache => "cache-server",
            System::Redis => "redis",
            System::Sharded => "sharded",
            System::Unsharded => "unsharded",
            System::Relayed => "relayed",
        }
    }

    /// Builds and validates a plan. Redis persistence is disabled to match `cache-server`.
    pub(super) fn plan(self, nodes: u16, out: &Path, cores: Option<Cores>) -> Result<Plan, Error> {
        let (system, settings): (_, &[(&str, &str)]) = match self {
            System::Cache | System::Sharded => ("cache", &[]),
            System::Unsharded | System::Relayed => ("cache", &[("unsharded", "true")]),
            System::Redis => ("redis", &[("save", "\"\""), ("appendonly", "no")]),
        };
        let settings = settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned()));
        let mut plan = turns::plan(system, nodes, settings.collect(), out)?;
        plan.nodes.cores = cores;
        plan.check()?;
        Ok(plan)
    }
}

/// A running system that is being benchmarked.
pub(super) struct Subject {
    system: System,
    cluster: Cluster,
    /// The Redis replica, which runs as a separate server without Sentinel.
    replica: Option<Cluster>,
    routes: Routes,
}

impl Subject {
    pub(super) async fn start(system: System, plan: &Plan) -> Result<Subject, Error> {
        Ok(Subject { system, cluster: start(plan).await?, replica: None, routes: Routes::new() })
    }

    /// Starts Redis with one replica, and waits for the replica to connect.
    pub(super) async fn start_redis_pair(plan: &Plan) -> Result<Subject, Error> {
        let with = |name: &str, value: String| {
            let mut own = System::Redis.plan(1, &plan.output.directory, plan.nodes.cores)?;
            own.nodes.settings.insert(name.to_owned(), value);
            Ok::<_, Error>(own)
        };
        // Disable the delay before the initial sync, during which Redis would wait for more replicas.
        let mut subject =
            Subject::start(System::Redis, &with("repl-diskless-sync-delay", "0".to_owned())?).await?;
        let primary = subject.address();
        let replica = with("replicaof", format!("{} {}", primary.ip(), primary.port()))?;
        subject.replica = Some(start(&replica).await?);
        let deadline = Instant::now() + READY_TIMEOUT;
        while keys::replicas(primary).await.map_err(|error| subject.failed(&error))? == 0 {
            if Instant::now() >= deadline {
                let missing = "the replica of redis".to_owned();
                return Err(Error::NotReady { seconds: READY_TIMEOUT.as_secs(), missing });
            }
            tokio::time::sleep(POLL).await;
        }
        Ok(subject)
    }

    fn address(&self) -> SocketAddr {
        *self.cluster.addresses().values().next().expect("a cluster has a node")
    }

    /// Returns the address that clients connect to first. For `Sharded`, `Unsharded` and `Relayed`, this
    /// waits until all shards are fully replicated, because a missing replica would make the cluster look
    /// faster.
    async fn await_entry(&mut self) -> Result<SocketAddr, Error> {
        let first = self.address();
        if matches!(self.system, System::Cache | System::Redis) {
            return Ok(first);
        }
        let wants_primary = self.system != System::Relayed;
        let deadline = Instant::now() + READY_TIMEOUT;
        while Instant::now() < deadline {
            if let Some(primaries) = cache::settled_primaries(first).await {
                let mut addresses = self.cluster.addresses().into_values();
                if let Some(entry) = addresses.find(|address| primaries.contains(address) == wants_primary) {
                    return Ok(entry);
                }
            }
            self.all_alive()?;
            tokio::time::sleep(POLL).await;
        }
        let missing = format!("the replicas of the {} cluster", self.system.name());
        Err(Error::NotReady { seconds: READY_TIMEOUT.as_secs(), missing })
    }

    pub(super) fn cluster(&mut self) -> &mut Cluster {
        &mut self.cluster
    }

    pub(super) fn pids(&self) -> Vec<u32> {
        let clusters = std::iter::once(&self.cluster).chain(&self.replica);
        clusters.flat_map(|cluster| cluster.table().filter_map(|node| node.pid)).collect()
    }

    /// Writes `keys` keys with values of `value` bytes, and records which node serves each key.
    pub(super) async fn fill(&mut self, keys: u32, value: usize) -> Result<(), Error> {
        let entry = self.await_entry().await?;
        self.routes = keys::fill(entry, keys, value).await.map_err(|error| self.failed(&error))?;
        Ok(())
    }

    /// Takes one measurement. The clients don't follow redirections, so if keys move, this refreshes the
    /// routes, reports the move to `progress` and retries.
    pub(super) async fn turn(&mut self, load: Load, progress: Progress<'_>) -> Result<Sample, Error> {
        let load = Load { wait: self.replica.is_some(), ..load };
        let mut left = ATTEMPTS;
        loop {
            left -= 1;
            // Look up the node to connect to on every attempt. A failover can swap the primary and a replica,
            // and the clients would then silently measure the wrong role.
            let entry = self.await_entry().await?;
            if matches!(self.system, System::Unsharded | System::Relayed)
                && let Some((_, keys)) = self.routes.pop_first()
            {
                self.routes.insert(entry, keys);
            }
            match block_in_place(|| load.run(&self.routes, &self.pids())) {
                Ok(sample) => return Ok(sample),
                Err(error) if left > 0 && error.to_string().contains("`-MOVED ") => {
                    progress(&format!("{}: repeating a turn, because keys have moved", self.system.name()));
                    let keys = self.routes.values().map(Vec::len).sum::<usize>();
                    self.fill(u32::try_from(keys).expect("keys have numbers of 32 bits"), VALUE).await?;
                }
                Err(error) => return Err(self.failed(&error)),
            }
        }
    }

    /// Returns an error if a node exited unexpectedly.
    pub(super) fn all_alive(&mut self) -> Result<(), Error> {
        let clusters = std::iter::once(&mut self.cluster).chain(&mut self.replica);
        match clusters.flat_map(Cluster::unexpected_exits).next() {
            Some(exit_report) => Err(Error::Died { system: self.system.name().to_owned(), exit_report }),
            None => Ok(()),
        }
    }

    /// Converts an I/O error to a benchmark error. If a node has crashed, reports the crash instead.
    fn failed(&mut self, error: &io::Error) -> Error {
        let other = Error::Fill { system: self.system.name().to_owned(), what: error.to_string() };
        self.all_alive().err().unwrap_or(other)
    }

    pub(super) fn stop(self) {
        let clusters = std::iter::once(self.cluster).chain(self.replica);
        block_in_place(|| clusters.for_each(|mut cluster| cluster.stop()));
    }
}
