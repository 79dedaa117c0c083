//! The ops of a failed run in virtual time, as lists that a smaller run can invoke at the same times.

use std::path::Path;

use runner::ScriptedOp;
use serde_json::Value;

/// The workloads in which any part of the ops makes sense by itself. In the others, an op relies on earlier ones.
pub(super) const REDUCIBLE: [&str; 6] =
    ["cas-register", "counter", "list-append", "register", "set", "unique-ids"];

/// Lists of ops that may show the failure of the run in this folder, the shortest first: those of its evidence, those of
/// the same key, and all up to the failure.
pub(super) fn suspects(run: &Path, results: &Value) -> Vec<Vec<ScriptedOp>> {
    let checks = results["checks"].as_array().into_iter().flatten();
    let witness =
        checks.map(|check| &check["witness"]).find(|witness| witness.is_object()).unwrap_or(&Value::Null);
    let shown: Vec<&Value> =
        witness["ops"].as_array().into_iter().flatten().map(|op| &op["invoked"]).collect();
    let end = witness["prefix_ends"].as_u64().unwrap_or(u64::MAX);

    let text = history::read_text(&run.join("history.jsonl")).unwrap_or_default();
    let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let invocations: Vec<Value> =
        lines.filter(|line| line["type"] == "invoke" && line["index"].as_u64() <= Some(end)).collect();
    let list = |is_chosen: &dyn Fn(&Value) -> bool| -> Vec<ScriptedOp> {
        let chosen = invocations.iter().filter(|line| is_chosen(line));
        chosen.filter_map(|line| serde_json::from_value(line.clone()).ok()).collect()
    };
    let mut lists = vec![
        list(&|line| shown.contains(&&line["index"])),
        list(&|line| line["key"] == witness["key"]),
        list(&|_| true),
    ];
    lists.retain(|ops| !ops.is_empty());
    lists.dedup();
    lists
}

/// Such as `add 7 of key k0 by client 3, at 2.345s`.
pub(super) fn in_words(
    ScriptedOp { time, process, key, f, value, .. }: &ScriptedOp,
    clients: usize,
) -> String {
    let client = process % clients as u64;
    let seconds = std::time::Duration::from_nanos(*time).as_secs_f64();
    let value = if value.is_null() { String::new() } else { format!(" {value}") };
    let key = key.as_ref().map(|key| format!(" of key {key}")).unwrap_or_default();
    format!("{f}{value}{key} by client {client}, at {seconds:.3}s")
}
