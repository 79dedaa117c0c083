//! The ops of a failed run in virtual time, as lists that a smaller run can invoke at the same times.

use std::path::Path;

use runner::ScriptedOp;
use serde::Deserialize;

/// The workloads in which any part of the ops makes sense by itself. In the others, an op relies on earlier
/// ones.
pub(super) const REDUCIBLE: [&str; 6] =
    ["cas-register", "counter", "list-append", "register", "set", "unique-ids"];

/// A client's line of a history.
#[derive(Deserialize)]
struct Line {
    index: u64,
    #[serde(rename = "type")]
    kind: String,
    #[serde(flatten)]
    op: ScriptedOp,
}

/// Lists of ops that may show the failure of the run in this folder, the shortest first: those of its
/// evidence, those of the same key, and all up to the failure.
pub(super) fn suspects(run: &Path, witness: Option<&checker::Witness>) -> Vec<Vec<ScriptedOp>> {
    let end = witness.map_or(u64::MAX, |witness| witness.prefix_ends);
    let text = history::read_text(&run.join("history.jsonl")).unwrap_or_default();
    // A line of the nemesis has no numbered process, and is skipped.
    let lines = text.lines().filter_map(|line| serde_json::from_str::<Line>(line).ok());
    let invocations: Vec<Line> = lines.filter(|line| line.kind == "invoke" && line.index <= end).collect();

    let list = |is_chosen: &dyn Fn(&Line) -> bool| -> Vec<ScriptedOp> {
        invocations.iter().filter(|line| is_chosen(line)).map(|line| line.op.clone()).collect()
    };
    let mut lists = Vec::new();
    if let Some(witness) = witness {
        lists.push(list(&|line| witness.ops.iter().any(|op| op.invoked == line.index)));
        lists.push(list(&|line| line.op.key == witness.key));
    }
    lists.push(list(&|_| true));
    lists.retain(|ops| !ops.is_empty());
    lists.dedup();
    lists
}

/// Such as "At 2.345 s, client 3 sends `add 7` for key k0."
pub(super) fn in_words(
    ScriptedOp { time, process, key, f, value, .. }: &ScriptedOp,
    clients: usize,
) -> String {
    let client = process % clients as u64;
    let seconds = std::time::Duration::from_nanos(*time).as_secs_f64();
    let value = if value.is_null() { String::new() } else { format!(" {value}") };
    let key = key.as_ref().map(|key| format!(" for key {key}")).unwrap_or_default();
    format!("At {seconds:.3} s, client {client} sends `{f}{value}`{key}.")
}
