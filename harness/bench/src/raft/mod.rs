//! Benchmarks of systems with etcd's API: throughput, latency, CPU time and memory.
//!
//! The speed of a shared machine varies from minute to minute, so results need a baseline. Both systems run
//! side by side and take *turns* under the same load. We report the median *ratio* of adjacent turns. The
//! order alternates (A B, B A, …) so that leftover background work does not always penalize the same system.
//! CPU time is also reported, because it is less sensitive to machine load than throughput.
//!
//! Clients are closed-loop: each waits for a response before sending its next request. They talk to the
//! leader over a few shared connections. All systems use the same timers, nodes connect without proxies, and
//! responses are not checked for correctness.
//!
//! A turn is discarded if leadership changed, a request failed or no request completed. Otherwise, a system
//! that rejected everything would look fastest. Discarded turns are reported and retried a few times. The
//! benchmark fails if a node exits.

mod connection;
mod failover;
pub(crate) mod flags;
mod load;
mod table;
mod watches;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

pub use failover::{Failover, Outage, Outages, failover};
use futures_util::future::BoxFuture;
use history::text::count;
pub use load::Kind;
use load::{Done, Load};
use runner::cluster::Cluster;
use runner::cluster::probe::TermLeader;
use runner::{Error, Plan};
use serde::Serialize;
pub use table::{DiscardedTurn, Ratio, Row, Sample, Table};
use tokio::task::block_in_place;
pub(crate) use watches::watches;

use crate::turns::{Progress, order};
use crate::usage::Usage;

/// The settings of the throughput and watch benchmarks.
#[derive(Clone, Debug)]
pub struct Bench {
    /// The system to measure, optionally followed by a system to compare it with.
    pub systems: Vec<Contender>,
    /// The number of nodes per system.
    pub nodes: u16,
    /// The numbers of concurrent clients to measure. Each number is combined with each of `kinds`.
    pub clients: Vec<usize>,
    /// The kinds of request to measure.
    pub kinds: Vec<Kind>,
    /// The duration of a *turn*, which is one measurement of one system.
    pub turn: Duration,
    /// The number of measurements per system for each row of the results.
    pub rounds: usize,
    /// The number of distinct keys that the clients read and write.
    pub keys: u64,
    /// The time to wait for outstanding responses at the end of a turn.
    pub drain_timeout: Duration,
    /// The directory for the nodes' data.
    pub out: PathBuf,
}

/// A system in a benchmark.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Contender {
    /// The name of the system.
    pub system: String,
    /// A server binary to use instead of the default.
    pub bin: Option<PathBuf>,
    /// Server settings. The throughput and watch benchmarks add default heartbeat and election timeouts,
    /// which these override.
    pub settings: BTreeMap<String, String>,
}

/// The size of each written value, in bytes.
const VALUE: usize = 256;
/// The time for connections and caches to warm up before each measurement.
const WARM: Duration = Duration::from_millis(300);
/// The maximum number of attempts at a measurement that is disturbed, for example by a leader change.
const ATTEMPTS: usize = 3;
/// How long an election may take.
const ELECTION: Duration = Duration::from_secs(20);
/// The polling interval while waiting for a leader.
const POLL: Duration = Duration::from_millis(100);

/// etcd's default timers in milliseconds, which the benchmark applies to every system. Fault-injection runs
/// use shorter timers, so that elections finish between faults.
const TIMERS: [(&str, &str); 2] = [("heartbeat-interval", "100"), ("election-timeout", "1000")];

impl Bench {
    /// Builds and validates a plan for each system, so that bad settings fail before anything starts.
    fn plans(&self) -> Result<Vec<Plan>, Error> {
        let plan = |contender: &Contender| {
            let timers = TIMERS.map(|(key, value)| (key.to_owned(), value.to_owned()));
            let mut settings = BTreeMap::from(timers);
            settings.extend(contender.settings.clone());
            let mut plan = crate::turns::plan(&contender.system, self.nodes, settings, &self.out)?;
            plan.nodes.bin.clone_from(&contender.bin);
            plan.load.concurrency = self.clients.iter().max().copied();
            plan.check()?;
            Ok(plan)
        };
        self.systems.iter().map(plan).collect()
    }
}

/// Runs the benchmark, reporting progress to `progress` before each row.
pub fn bench<'a>(
    bench: &'a Bench,
    progress: impl Fn(&str) + Send + Sync + 'a,
) -> BoxFuture<'a, Result<Table, Error>> {
    Box::pin(async move {
        let mut subjects = Vec::new();
        for plan in bench.plans()? {
            progress(&format!("starting {}", plan.source()));
            subjects.push(Subject::start(plan, bench.keys).await?);
        }
        let rows = measure(bench, &mut subjects, &progress).await;
        let contender = |subject: &Subject| Contender {
            system: subject.plan.source().to_owned(),
            bin: subject.plan.nodes.bin.clone(),
            settings: subject.plan.nodes.settings.clone(),
        };
        let systems = subjects.iter().map(contender).collect();
        for mut subject in subjects {
            block_in_place(|| subject.cluster.stop());
        }
        Ok(Table { systems, turn: bench.turn, rounds: bench.rounds, rows: rows? })
    })
}

async fn measure(bench: &Bench, subjects: &mut [Subject], progress: Progress<'_>) -> Result<Vec<Row>, Error> {
    let mut rows = Vec::new();
    for kind in &bench.kinds {
        for clients in &bench.clients {
            progress(&format!("{kind} with {}", count(clients, "client")));
            let (mut turns, mut discarded) = (vec![Vec::new(); subjects.len()], Vec::new());
            for round in 0..bench.rounds {
                for at in order(round, subjects.len()) {
                    let subject = &mut subjects[at];
                    let system = subject.plan.source().to_owned();
                    let note = |why: String| {
                        progress(&format!("{system}: a turn was discarded: {why}"));
                        discarded.push(DiscardedTurn { system: system.clone(), round: round + 1, why });
                    };
                    turns[at].push(subject.counted_turn(*kind, *clients, bench, note).await?);
                }
            }
            rows.push(Row::new(*kind, *clients, turns, discarded));
        }
    }
    Ok(rows)
}

/// A running cluster that is being benchmarked, and its settings.
struct Subject {
    plan: Plan,
    cluster: Cluster,
}

impl Subject {
    async fn start(plan: Plan, keys: u64) -> Result<Subject, Error> {
        let directory = plan.create_directory(SystemTime::now())?;
        let cluster = Cluster::start(&plan, &directory).await?;
        let mut subject = Subject { plan, cluster };
        let address = subject.cluster.addresses()
            [&await_leader(&mut subject.cluster, subject.plan.source()).await?.leader];
        let system = subject.plan.source().to_owned();
        load::fill(address, keys, VALUE).await.map_err(|what| Error::Fill { system, what })?;
        all_alive(&mut subject.cluster, subject.plan.source())?;
        Ok(subject)
    }

    /// Takes one measurement, with up to `ATTEMPTS` attempts. Calls `note` with the reason for each discarded
    /// attempt, and returns `None` if all were discarded.
    async fn counted_turn(
        &mut self,
        kind: Kind,
        clients: usize,
        bench: &Bench,
        mut note: impl FnMut(String),
    ) -> Result<Option<Sample>, Error> {
        for _ in 0..ATTEMPTS {
            match self.turn(kind, clients, bench).await? {
                Ok(sample) => return Ok(Some(sample)),
                Err(why) => note(why),
            }
        }
        Ok(None)
    }

    /// Sends requests to the leader for `bench.turn`, and measures throughput, latency and resource usage.
    /// The inner error is the reason to discard this measurement.
    async fn turn(
        &mut self,
        kind: Kind,
        clients: usize,
        bench: &Bench,
    ) -> Result<Result<Sample, String>, Error> {
        let before = await_leader(&mut self.cluster, self.plan.source()).await?;
        let pids: Vec<u32> = self.cluster.table().filter_map(|node| node.pid).collect();
        let pids = Arc::new(pids);
        let load = Load {
            address: self.cluster.addresses()[&before.leader],
            kind,
            clients,
            keys: bench.keys,
            value: VALUE,
            warm: WARM,
            length: bench.turn,
            drain: bench.drain_timeout,
        };
        let (done, began, ended) = load.run(move || Usage::measure(&pids)).await;
        all_alive(&mut self.cluster, self.plan.source())?;
        let machine = |source: io::Error| Error::Machine { what: "the resource usage of a node", source };
        let (began, ended) = (began.map_err(machine)?, ended.map_err(machine)?);
        let after = await_leader(&mut self.cluster, self.plan.source()).await?;
        Ok(why_discarded(before, after, &done).map_or_else(|| Ok(sample(&done, began, ended)), Err))
    }
}

/// Polls the cluster until it has a leader. Fails if a node exits or the `ELECTION` timeout expires.
async fn await_leader(cluster: &mut Cluster, system: &str) -> Result<TermLeader, Error> {
    let deadline = Instant::now() + ELECTION;
    loop {
        if let Some(seen) = cluster.probes().current_leader().await {
            return Ok(seen);
        }
        all_alive(cluster, system)?;
        if Instant::now() >= deadline {
            let missing = format!("a leader of {system}");
            return Err(Error::NotReady { seconds: ELECTION.as_secs(), missing });
        }
        tokio::time::sleep(POLL).await;
    }
}

fn all_alive(cluster: &mut Cluster, system: &str) -> Result<(), Error> {
    match cluster.unexpected_exits().into_iter().next() {
        None => Ok(()),
        Some(exit_report) => Err(Error::Died { system: system.to_owned(), exit_report }),
    }
}

/// Returns the reason to discard a measurement, or `None` if it is valid. `before` and `after` are the
/// leaders at its start and end.
fn why_discarded(before: TermLeader, after: TermLeader, done: &Done) -> Option<String> {
    if before != after {
        return Some(format!("leadership changed from {before} to {after}"));
    }
    if done.errors > 0 {
        let first_error = done.first_error.as_deref().unwrap_or_default();
        return Some(format!("{} failed, the first with: {first_error}", count(done.errors, "request")));
    }
    (done.ops == 0).then(|| "no request completed during it".to_owned())
}

fn sample(done: &Done, began: Usage, ended: Usage) -> Sample {
    Sample {
        ops_per_second: f64::from(done.ops) / done.seconds,
        p50: done.latencies.quantile(0.5).unwrap_or_default(),
        p99: done.latencies.quantile(0.99).unwrap_or_default(),
        cpu_per_op: ended.cpu.saturating_sub(began.cpu).checked_div(done.ops).unwrap_or_default(),
        memory: ended.memory,
    }
}

#[cfg(test)]
mod tests {
    use nemesis::NodeId;

    use super::*;

    #[test]
    fn system_order_alternates() {
        let orders: Vec<Vec<usize>> = (0..3).map(|round| order(round, 2)).collect();
        assert_eq!(orders, [[0, 1], [1, 0], [0, 1]]);
    }

    #[test]
    fn valid_turn_needs_stable_leader_and_successful_requests() {
        let lead = |term, node| TermLeader { term, leader: NodeId(node) };
        let done = |ops, errors| Done {
            ops,
            errors,
            first_error: (errors > 0).then(|| "no".to_owned()),
            ..Done::default()
        };
        let why = |after, ops, errors| why_discarded(lead(2, 1), after, &done(ops, errors));
        assert_eq!(why(lead(2, 1), 9, 0), None);
        assert_eq!(why(lead(3, 2), 9, 0).unwrap(), "leadership changed from n1@t2 to n2@t3");
        assert_eq!(why(lead(4, 1), 9, 0).unwrap(), "leadership changed from n1@t2 to n1@t4");
        assert_eq!(why(lead(2, 1), 9, 1).unwrap(), "1 request failed, the first with: no");
        assert_eq!(why(lead(2, 1), 0, 0).unwrap(), "no request completed during it");
    }
}
