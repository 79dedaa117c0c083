//! Benchmarks of `cache-server`, compared with Redis on the same machine.
//!
//! The speed of a shared machine varies from minute to minute, so the systems take turns under load, and we
//! report the median *ratio* of adjacent turns. The servers share one core, since only one system is busy at
//! a time. The clients use the remaining cores.

mod failover;
pub(crate) mod flags;
mod invalidations;
mod keys;
mod load;
mod memory;
mod subject;
mod table;

use std::path::PathBuf;
use std::time::Duration;

use failover::{Failover, failover};
use futures_util::future::BoxFuture;
use invalidations::{Invalidations, invalidations};
use load::{Command, Load};
use memory::{Memory, memory};
use nemesis_net::Cores;
use runner::Error;
use subject::{Subject, System};
use table::{Row, Table, VALUE};

use crate::turns::order;

/// The settings of the benchmark.
#[derive(Clone, Debug)]
pub(crate) struct Bench {
    /// The number of nodes of `cache-server`. With several, only SET is measured, and Redis has a replica.
    pub nodes: u16,
    /// Whether Redis is measured too.
    pub with_redis: bool,
    /// The number of connections.
    pub clients: usize,
    /// The pipeline depths to measure.
    pub pipelines: Vec<usize>,
    /// The number of distinct keys that the clients access.
    pub keys: u32,
    /// The duration of each measurement.
    pub turn: Duration,
    /// The number of measurements per system for each row of the results.
    pub rounds: usize,
    /// The directory for the nodes' output.
    pub out: PathBuf,
}

/// Runs the benchmark, reporting progress to `progress` before each row.
pub(crate) fn bench<'a>(
    bench: &'a Bench,
    progress: impl Fn(&str) + Send + Sync + 'a,
) -> BoxFuture<'a, Result<Table, Error>> {
    let systems: &[System] =
        if bench.with_redis { &[System::Cache, System::Redis] } else { &[System::Cache] };
    compare(systems, bench, progress)
}

/// Compares three `cache-server` setups: a sharded cluster, an unsharded cluster with clients on the primary,
/// and an unsharded cluster with clients on a replica that relays their commands. Redis isn't measured.
pub(crate) fn unsharded<'a>(
    bench: &'a Bench,
    progress: impl Fn(&str) + Send + Sync + 'a,
) -> BoxFuture<'a, Result<Table, Error>> {
    compare(&[System::Unsharded, System::Sharded, System::Relayed], bench, progress)
}

fn compare<'a>(
    systems: &'static [System],
    bench: &'a Bench,
    progress: impl Fn(&str) + Send + Sync + 'a,
) -> BoxFuture<'a, Result<Table, Error>> {
    Box::pin(async move {
        let (servers, clients) = cores()?;
        let mut plans = Vec::new();
        for system in systems {
            let nodes = if *system == System::Redis { 1 } else { bench.nodes };
            plans.push(system.plan(nodes, &bench.out, Some(servers))?);
        }
        let mut subjects = Vec::new();
        for (system, plan) in systems.iter().zip(plans) {
            progress(&format!("starting {}", system.name()));
            let mut subject = match system {
                System::Redis if bench.nodes > 1 => Subject::start_redis_pair(&plan).await?,
                _ => Subject::start(*system, &plan).await?,
            };
            subject.fill(bench.keys, VALUE).await?;
            subjects.push(subject);
        }
        // With replication, measure only SET. Reads aren't comparable, because Redis responds to them without
        // waiting for its replica.
        let commands: &[Command] =
            if bench.nodes > 1 { &[Command::Set] } else { &[Command::Set, Command::Get] };
        let mut rows = Vec::new();
        for pipeline in &bench.pipelines {
            for command in commands {
                progress(&table::load(*command, *pipeline));
                let load = Load {
                    command: *command,
                    pipeline: *pipeline,
                    clients: bench.clients,
                    wait: false,
                    turn: bench.turn,
                    cores: clients,
                };
                let mut turns = vec![Vec::new(); subjects.len()];
                for round in 0..bench.rounds {
                    for at in order(round, subjects.len()) {
                        turns[at].push(subjects[at].turn(load, &progress).await?);
                    }
                }
                let names = systems.iter().map(|system| system.name());
                rows.push(Row::new(*command, *pipeline, names.zip(turns).collect()));
            }
        }
        for subject in subjects {
            subject.stop();
        }
        let Bench { nodes, clients, keys, turn, rounds, .. } = bench;
        Ok(Table { nodes: *nodes, clients: *clients, keys: *keys, turn: *turn, rounds: *rounds, rows })
    })
}

/// Splits the available cores into one for the servers and the rest for the clients.
fn cores() -> Result<(Cores, Cores), Error> {
    let split = Cores::allowed().and_then(Cores::split);
    let split = split.map_err(|source| Error::Machine { what: "the cores of this process", source })?;
    let why = "the benchmark needs two cores: one for the server, and one for the clients";
    split.ok_or_else(|| Error::Plan(why.to_owned()))
}
