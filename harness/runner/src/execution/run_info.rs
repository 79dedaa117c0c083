//! The record of a run's settings, builds and machine: `run.json`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use nemesis::NodeId;
use serde_json::{Value, json};
use workload::Isolation;

use crate::cluster::plan::Plan;
use crate::cluster::{Cluster, Started};
use crate::directory::{RealRunDirectory, RunSetup};
use crate::error::Error;
use crate::paths::find_program_of;
use crate::settings::options::NetworkKind;
use crate::settings::secrets::for_each_text;

/// The details about the nodes that have been collected so far for `run.json`.
#[derive(Default)]
pub(super) struct RunInfo {
    /// The addresses and the command of each node.
    pub(super) nodes: Value,
    /// The version that each node reported.
    pub(super) versions: BTreeMap<NodeId, String>,
    /// The [fingerprint] of the nodes' executable.
    pub(super) binary: Option<Value>,
}

impl RunInfo {
    /// Writes `run.json`, replacing any earlier version.
    pub(super) fn write(&self, plan: &Plan, directory: &RealRunDirectory) -> Result<(), Error> {
        let Plan { workload, layout, .. } = plan;
        let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
        let network = plan.network.kind.unwrap_or(NetworkKind::Proxy);
        let is_asked = plan.output.argv.iter().any(|word| word.starts_with("--network"));
        let why = if is_asked { "--network" } else { "the default for this run on this machine" };
        let flags: Vec<String> = workload.flags().iter().map(|flag| flag.to_record()).collect();
        let mut run = json!({
            "harness": env!("CARGO_PKG_VERSION"),
            "argv": plan.output.argv,
            "seed": plan.seed,
            "system": plan.source(),
            "workload": workload.name(),
            "workload_flags": flags,
            "nemesis": plan.faults.to_string(),
            "nodes": self.nodes,
            "versions": self.versions,
            "binary": self.binary,
            "concurrency": plan.concurrency(),
            "rate": plan.load.rate,
            "op_timeout_s": layout.timeouts.for_op().as_secs_f64(),
            "start_timeout_s": layout.timeouts.for_start().as_secs_f64(),
            "failover_timeout_s": layout.timeouts.failover.map(|limit| limit.as_secs_f64()),
            "time_limit_s": plan.load.time_limit.as_secs_f64(),
            "interval_s": [plan.injection.rhythm.on.as_secs_f64(), plan.injection.rhythm.off.as_secs_f64()],
            "bugs": plan.nodes.bugs,
            "disk": plan.disks.kind.as_str(),
            "reads": plan.load.reads.as_str(),
            "isolation": plan.load.isolation.name(),
            "expect": plan.checked_level().map(Isolation::name),
            "settings": plan.all_settings(),
            "network": { "chosen": network.as_str(), "why": why },
            "link_delay_s": plan.network.link_delay.as_secs_f64(),
            "toxiproxy": plan.network.toxiproxy,
            "machine": {
                "kernel": kernel.trim(),
                "cores": std::thread::available_parallelism().map_or(0, usize::from),
            },
        });
        for (key, value) in run.as_object_mut().into_iter().flatten() {
            match key.as_str() {
                // Never redact the workload, even if a password is a word such as `register`. `harness check`
                // needs it.
                "workload" => {}
                "argv" | "nodes" | "settings" => {
                    for_each_text(value, &mut |text| *text = layout.secrets.concealed_log(text));
                }
                _ => for_each_text(value, &mut |text| *text = layout.secrets.concealed(text)),
            }
        }
        directory.write_or_defer(RunSetup::FILE, format!("{run:#}\n"))
    }
}

/// Returns each node's role, addresses, PID and command as JSON, for `run.json`.
pub(super) fn table(cluster: &Cluster) -> Value {
    let rows = cluster.table().map(|Started { node, launch, endpoints, pid }| {
        let arguments: Vec<_> = launch.arguments.iter().map(|argument| argument.to_string_lossy()).collect();
        let role = cluster.layout.roles.as_slice().iter().find(|role| role.nodes().contains(&node));
        let mut row = json!({
            "role": role.map(nemesis::Role::name),
            "client": endpoints.client.to_string(),
            "peer": endpoints.peer.to_string(),
            "metrics": endpoints.metrics.to_string(),
            "pid": pid,
            "program": resolved(&launch.program).to_string_lossy(),
            "arguments": arguments,
        });
        if let Some(name) = &launch.name {
            row["program_name"] = name.to_string_lossy().into();
        }
        if let Some(container) = cluster.container_of(node) {
            row["container"] = container;
        }
        (node.to_string(), row)
    });
    Value::Object(rows.collect())
}

/// Returns the path to record for a program. Resolves `/proc/self/exe`, which would refer to a different file
/// for a reader of the record.
pub(super) fn resolved(program: &Path) -> PathBuf {
    if program.starts_with("/proc/self") {
        return std::fs::read_link(program).unwrap_or_else(|_| program.to_owned());
    }
    // Leave a bare name unchanged, because it is looked up in `PATH`.
    let is_path = program.components().count() > 1;
    let absolute = is_path.then(|| std::path::absolute(program).ok()).flatten();
    absolute.unwrap_or_else(|| program.to_owned())
}

/// Returns a program's path, size and CRC-32C, which identify the build. The checksum doesn't protect against
/// forgery.
pub(super) fn fingerprint(program: &Path) -> Value {
    let found = find_program_of(program);
    let target = resolved(&found);
    let program = &found;
    match size_and_checksum(program) {
        Ok((bytes, checksum)) => json!({
            "path": target.to_string_lossy(),
            "bytes": bytes,
            "crc32c": format!("{checksum:08x}"),
        }),
        Err(error) => json!({ "path": target.to_string_lossy(), "error": error.to_string() }),
    }
}

/// Returns a file's size and CRC-32C. Streams the file, because an executable can be very large.
fn size_and_checksum(path: &Path) -> io::Result<(u64, u32)> {
    let mut checksum = crc32c::Crc32cWriter::new(io::sink());
    // Use a large buffer, because in virtual time the tracer intercepts every read.
    let mut file = io::BufReader::with_capacity(1 << 18, File::open(path)?);
    let bytes = io::copy(&mut file, &mut checksum)?;
    Ok((bytes, checksum.crc32c()))
}
