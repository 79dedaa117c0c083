//! Benchmarks of real servers: ours beside the original, measured in turns within one run.
//!
//! Each speaks one protocol as fast as it can, so it uses the connections of that client directly. Nothing here is
//! recorded or checked.

pub mod etcd;
pub mod kurrent;
pub mod redis;
mod usage;

use std::time::{Duration, SystemTime};

use crate::cluster::Cluster;
use crate::error::Error;
use crate::folder::Folder;
use crate::settings::plan::Plan;

/// Gets the lines that tell how far a benchmark is. Benchmarks take any function of this kind, so they are compiled where
/// they are used, and not in the build for a first run.
type Tell<'a> = &'a (dyn Fn(&str) + Send + Sync);

/// Starts the cluster of a plan.
async fn start(plan: &Plan) -> Result<Cluster, Error> {
    let system = plan.check()?;
    let folder = Folder::create(plan, &*system, SystemTime::now())?;
    Cluster::start(system, plan, &folder).await
}

/// Which system has the first turn alternates, so that none always pays for what the other leaves behind.
fn order(round: usize, systems: usize) -> Vec<usize> {
    let forth = 0..systems;
    if round.is_multiple_of(2) { forth.collect() } else { forth.rev().collect() }
}

fn as_seconds<S: serde::Serializer>(duration: &Duration, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_f64(duration.as_secs_f64())
}
