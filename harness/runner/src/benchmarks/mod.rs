//! Benchmarks that compare our servers with third-party servers, measuring them in alternating turns.
//!
//! To keep client overhead low, each benchmark uses its protocol's connections directly. No history is
//! recorded or checked.

pub mod etcd;
pub mod kurrent;
pub mod redis;
mod usage;

use std::time::{Duration, SystemTime};

use crate::cluster::Cluster;
use crate::error::Error;
use crate::folder::Folder;
use crate::settings::overrides::Overrides;
use crate::settings::plan::Plan;

/// A callback that reports progress. The public benchmark functions take a generic callback instead, so that
/// they are only compiled into binaries that call them, which keeps other builds fast.
type Progress<'a> = &'a (dyn Fn(&str) + Send + Sync);

/// Validates `plan`, creates its run directory, and starts its cluster.
async fn start(plan: &Plan) -> Result<Cluster, Error> {
    let system = plan.check(&Overrides::default())?;
    let folder = Folder::create(plan, &*system, SystemTime::now())?;
    Cluster::start(system, plan, &folder).await
}

/// Returns the order of the systems in a round. It alternates so that leftover background work does not
/// always penalize the same system.
fn order(round: usize, systems: usize) -> Vec<usize> {
    let forth = 0..systems;
    if round.is_multiple_of(2) { forth.collect() } else { forth.rev().collect() }
}

fn as_seconds<S: serde::Serializer>(duration: &Duration, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_f64(duration.as_secs_f64())
}
