//! Reads Compose projects, and talks to the container engine.
//!
//! ```text
//! compose.yaml ─ `compose config` ─▶ Project ─ build, pull, copy ─▶ Prepared
//! ```
//!
//! The user's own stack may be running from the same file, and must not be harmed. So the file never reaches
//! the engine as it is. A [`Project`] keeps only the [keys](keys) that are known to be safe, and
//! `cluster::places::containers` generates a new Compose model from it. Everything that a run creates has a
//! random label, and is [removed](removal) by that label. `compose down` is never called, because it deletes
//! volumes by name, whichever project owns them.

mod bases;
mod compose;
mod contents;
mod copies;
pub(crate) mod databases;
mod engine;
mod error;
mod exec;
mod health;
mod images;
mod keys;
mod mounts;
mod project;
pub(crate) mod removal;
mod secrets;
mod service;
#[cfg(test)]
pub(crate) mod tests;
mod variables;
mod yaml;

use std::collections::BTreeMap;
use std::sync::Arc;

use nemesis::NodeId;

pub(crate) use self::copies::{COPIES_DIRECTORY, Copied, FILES_VOLUME};
pub(crate) use self::engine::{Engine, copy_output};
pub(crate) use self::error::ContainerError;
pub(crate) use self::exec::Exec;
pub(crate) use self::health::Health;
pub(crate) use self::images::Image;
pub(crate) use self::mounts::{Mount, Source};
pub(crate) use self::project::{Prepared, Project};
pub(crate) use self::service::{Condition, HealthCheck, Service};
pub use self::variables::{ComposeVariable, ComposeVariables};

/// A Compose project, and the mapping from its services to the run's nodes.
#[derive(Debug)]
pub(crate) struct Deployment {
    pub(crate) project: Arc<Project>,
    /// Each node's service name and replica number, starting at 1. One-shot services aren't nodes.
    pub(crate) nodes: BTreeMap<NodeId, (String, u16)>,
    /// The services that have a `ready` check in the system file. Probes use it instead of the Compose health
    /// check.
    pub(crate) with_ready_check: Vec<String>,
    /// The client port of each service that is a well-known database.
    pub(crate) database_ports: BTreeMap<String, u16>,
    /// For each Redis node, the Sentinel that probes ask for the current primary.
    pub(crate) sentinels: BTreeMap<NodeId, NodeId>,
    /// The ID of each service's image, if a parent process has already built the images.
    pub(crate) known_images: BTreeMap<String, String>,
}
