//! Reads `run.json`, which says how a run was started. Even an interrupted run has this file.
//!
//! Any key can be missing: earlier releases wrote fewer, and redaction changes a key that contains a secret.
#![expect(missing_docs, reason = "the fields are named after the keys of the file")]

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use serde::Deserialize;

/// The parts of `run.json` that CLI commands need to know how an earlier run was started.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct RunSetup {
    pub(crate) seed: Option<u64>,
    /// The value of `--system`.
    pub system: String,
    pub workload: Option<String>,
    pub workload_flags: Vec<String>,
    pub(crate) nemesis: Option<String>,
    pub concurrency: u64,
    /// The isolation level that the run checked.
    pub expect: Option<String>,
    pub settings: BTreeMap<String, String>,
    pub nodes: Option<BTreeMap<String, Node>>,
    pub binary: Option<Binary>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Node {
    pub program: PathBuf,
    /// The node's `argv[0]`, if it differs from `program`. For example, the `harness` binary runs as
    /// `raft-node`.
    pub program_name: Option<String>,
    pub arguments: Vec<String>,
    pub container: Option<Container>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Container {
    pub service: String,
    pub image: String,
    pub image_id: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct Binary {
    pub path: PathBuf,
}

impl RunSetup {
    /// The name of the file in a run directory.
    pub const FILE: &str = "run.json";

    /// Reads `run.json` from a run directory.
    pub fn read(directory: &Path) -> io::Result<RunSetup> {
        let text = history::read_text(&directory.join(RunSetup::FILE))?;
        Ok(serde_json::from_str(&text)?)
    }
}
