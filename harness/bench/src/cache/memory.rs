//! Measures memory per key by comparing resident memory before and after writing many small keys.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use futures_util::future::BoxFuture;
use runner::Error;
use serde::Serialize;

use super::{Subject, System};
use crate::usage::Usage;

/// The size of a value in bytes.
const VALUE: usize = 8;
/// The delay before measuring, which lets the server free temporary buffers.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// The settings of the benchmark.
#[derive(Clone, Debug)]
pub(crate) struct Memory {
    /// The number of keys.
    pub(crate) keys: u32,
    /// The directory for the nodes' output.
    pub(crate) out: PathBuf,
}

/// The results of the memory benchmark.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub(crate) struct Memories {
    /// The number of keys.
    pub(crate) keys: u32,
    /// The results for `cache-server` and Redis, in that order.
    pub(crate) systems: Vec<Resident>,
}

/// One system's memory usage before and after the keys were written.
#[derive(Clone, PartialEq, Debug, Serialize)]
pub(crate) struct Resident {
    /// The name of the system.
    pub(crate) system: &'static str,
    /// Anonymous resident memory of the empty server.
    pub(crate) before_bytes: u64,
    /// Anonymous resident memory after all keys were written.
    pub(crate) after_bytes: u64,
    /// The increase in memory, divided by the number of keys.
    pub(crate) bytes_per_key: f64,
}

/// Runs the benchmark, reporting progress to `progress` before each system.
pub(crate) fn memory<'a>(
    asked: &'a Memory,
    progress: impl Fn(&str) + Send + Sync + 'a,
) -> BoxFuture<'a, Result<Memories, Error>> {
    Box::pin(async move {
        let mut both = Vec::new();
        for system in [System::Cache, System::Redis] {
            both.push((system, system.plan(1, &asked.out, None)?));
        }
        let mut systems = Vec::new();
        for (system, plan) in both {
            progress(&format!("{}: writing {} keys", system.name(), asked.keys));
            let mut subject = Subject::start(system, &plan).await?;
            let used = |subject: &Subject| {
                let what = "the memory of a node";
                Usage::measure(&subject.pids()).map_err(|source| Error::Machine { what, source })
            };
            let before = used(&subject)?.memory;
            subject.fill(asked.keys, VALUE).await?;
            tokio::time::sleep(SETTLE_TIME).await;
            let after = used(&subject)?.memory;
            subject.stop();
            systems.push(Resident::new(system.name(), before, after, asked.keys));
        }
        Ok(Memories { keys: asked.keys, systems })
    })
}

impl Resident {
    fn new(system: &'static str, before: u64, after: u64, keys: u32) -> Resident {
        let kibibytes = u32::try_from(after.saturating_sub(before) / 1024).unwrap_or(u32::MAX);
        let bytes_per_key = f64::from(kibibytes) * 1024.0 / f64::from(keys);
        Resident { system, before_bytes: before, after_bytes: after, bytes_per_key }
    }
}

impl fmt::Display for Memories {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rows = vec![["", "bytes per key", "empty MiB", "full MiB"].map(String::from)];
        for Resident { system, before_bytes, after_bytes, bytes_per_key } in &self.systems {
            let [before, after] = [before_bytes, after_bytes].map(|bytes| (bytes >> 20).to_string());
            rows.push([String::from(*system), format!("{bytes_per_key:.0}"), before, after]);
        }
        writeln!(f, "{}", history::text::table(rows, &[1, 2, 3]).join("\n"))?;
        write!(
            f,
            "\nresident memory without files, for {} keys of 16 bytes with values of {VALUE} bytes",
            self.keys
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_per_key_is_the_difference() {
        let resident = Resident::new("redis", 1 << 20, 101 << 20, 1 << 20);
        assert_eq!(Some(resident.bytes_per_key), Some(100.0));
        let table = Memories { keys: 1 << 20, systems: vec![resident] }.to_string();
        let row: Vec<&str> = table.lines().nth(1).unwrap().split_whitespace().collect();
        assert_eq!(row, ["redis", "100", "1", "101"]);
    }
}
