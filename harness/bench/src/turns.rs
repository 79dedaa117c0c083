//! The code that all benchmarks of servers share. They measure the systems in alternating turns.
//!
//! To keep client overhead low, each benchmark uses its protocol's connections directly. No history is
//! recorded or checked.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, SystemTime};

use runner::cluster::Cluster;
use runner::systems::{Lookup, find};
use runner::{Error, Plan};

/// A callback that reports progress.
pub(crate) type Progress<'a> = &'a (dyn Fn(&str) + Send + Sync);

/// Plans a cluster of this system without proxies, whose directory is created under `out`.
pub(crate) fn plan(
    system: &str,
    nodes: u16,
    settings: BTreeMap<String, String>,
    out: &Path,
) -> Result<Plan, Error> {
    let mut plan = Plan::new(find(system, &Lookup::default())?, Some(nodes), settings)?;
    plan.network.direct = true;
    out.clone_into(&mut plan.output.directory);
    Ok(plan)
}

/// Validates `plan`, creates its run directory, and starts its cluster.
pub(crate) async fn start(plan: &Plan) -> Result<Cluster, Error> {
    plan.check()?;
    let directory = plan.create_directory(SystemTime::now())?;
    Cluster::start(plan, &directory).await
}

/// Returns the order of the systems in a round. It alternates so that leftover background work does not
/// always penalize the same system.
pub(crate) fn order(round: usize, systems: usize) -> Vec<usize> {
    let forth = 0..systems;
    if round.is_multiple_of(2) { forth.collect() } else { forth.rev().collect() }
}

pub(crate) fn as_seconds<S: serde::Serializer>(duration: &Duration, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_f64(duration.as_secs_f64())
}
