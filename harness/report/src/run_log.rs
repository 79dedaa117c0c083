//! A log of started runs, which this project's CI compares with the limits in `.ci/budget.toml`.
//!
//! If the variable `HARNESS_RUN_LOG` names a file, each run appends one line of JSON to it. The harness
//! writes the line itself, so runs that scripts start are counted too.

use std::env;
use std::fs::File;
use std::io::{self, Write as _};
use std::time::Duration;

use serde::Serialize;
use serde_json::json;

const VARIABLE: &str = "HARNESS_RUN_LOG";

/// The kind of run that a log line records.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum RunKind {
    /// A run in real time that starts nodes.
    Real,
    /// A run against an external cluster.
    Attached,
    /// A run in virtual time.
    Virtual,
    /// A cluster that is started outside a test run, for example by a benchmark.
    Cluster,
    /// A run whose nodes are containers.
    Container,
}

/// Logs the start of a run to the file that `HARNESS_RUN_LOG` names, if that variable is set. `command` must
/// not contain a password.
pub fn record(kind: RunKind, time_limit: Duration, command: &[String]) -> io::Result<()> {
    let Some(path) = env::var_os(VARIABLE) else { return Ok(()) };
    let line = json!({ "kind": kind, "time_limit_s": time_limit.as_secs_f64(), "command": command });
    // Append the line in a single write, because several processes append concurrently.
    let appended = File::options().append(true).create(true).open(&path);
    let appended = appended.and_then(|mut log| log.write_all(format!("{line}\n").as_bytes()));
    appended.map_err(|error| io::Error::new(error.kind(), format!("{VARIABLE}={}: {error}", path.display())))
}
