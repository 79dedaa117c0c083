//! Extracts lists of ops from a failed run in virtual time, so that the reducer can replay subsets at their
//! original times.

use std::path::Path;

use runner::ScriptedOp;
use serde::Deserialize;

/// The workloads in which any subset of the ops is a valid test. In other workloads, an op depends on earlier
/// ops.
pub(super) const REDUCIBLE: [&str; 6] =
    ["cas-register", "counter", "list-append", "register", "set", "unique-ids"];

/// A history line that records a client's invocation or completion.
#[derive(Deserialize)]
struct Line {
    index: u64,
    #[serde(rename = "type")]
    kind: String,
    #[serde(flatten)]
    op: ScriptedOp,
}

/// Returns lists of ops that may reproduce a run's failure, shortest first: the ops in the witness, the ops
/// on the same key, and all ops up to the failure.
pub(super) fn suspects(run: &Path, witness: Option<&checker::Witness>) -> Vec<Vec<ScriptedOp>> {
    let end = witness.map_or(u64::MAX, |witness| witness.prefix_ends);
    let text = history::read_text(&run.join("history.jsonl")).unwrap_or_default();
    // Nemesis lines fail to parse, because their `process` is not a number, and so are skipped.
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

/// Describes an op, as in "At 2.345 s, client 3 sends `add 7` for key k0."
pub(super) fn in_words(
    ScriptedOp { time, process, key, f, value, .. }: &ScriptedOp,
    clients: usize,
) -> String {
    let client = process % clients as u64;
    let seconds = std::time::Duration::from_nanos(*time).as_secs_f64();
    let value = if value.is_null() { String::new() } else { format!(" {value}") };
    let key = key.as_ref().map_or_default(|key| format!(" for key {key}"));
    format!("At {seconds:.3} s, client {client} sends `{f}{value}`{key}.")
}
