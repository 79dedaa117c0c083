//! Lists the requests of a failed run that show its finding, with their responses.

use std::collections::{BTreeMap, VecDeque};
use std::io::BufRead;
use std::time::Duration;

use serde::Deserialize;
use serde_json::Value;

const MAX_REQUESTS: usize = 20;

/// A history line that records a client's invocation or completion.
#[derive(Deserialize)]
struct Line {
    index: u64,
    time: u64,
    process: u64,
    #[serde(rename = "type")]
    kind: String,
    f: String,
    #[serde(default)]
    node: String,
    #[serde(default)]
    key: Value,
    #[serde(default)]
    value: Value,
    #[serde(default)]
    result: Value,
    #[serde(default)]
    error: Value,
}

/// Returns a line for each operation whose invocation index is in `indexes`. If `indexes` is empty, lists the
/// last operations before the time `end`, in seconds. Either way, only the last `MAX_REQUESTS` are listed.
pub(super) fn list(history: impl BufRead, indexes: &[u64], end: f64, clients: u64) -> Vec<String> {
    let mut selected = VecDeque::new();
    let mut completions = BTreeMap::new();
    // Nemesis lines fail to parse, because their `process` is not a number, and so are skipped.
    for line in
        history.lines().map_while(Result::ok).filter_map(|line| serde_json::from_str::<Line>(&line).ok())
    {
        if line.kind != "invoke" {
            let invocation = selected.iter().rfind(|invoked: &&Line| invoked.process == line.process);
            if let Some(invocation) = invocation {
                completions.entry(invocation.index).or_insert(line);
            }
        } else if indexes.contains(&line.index) || (indexes.is_empty() && seconds(&line) <= end) {
            if selected.len() == MAX_REQUESTS {
                selected.pop_front().and_then(|dropped| completions.remove(&dropped.index));
            }
            selected.push_back(line);
        }
    }
    selected.iter().map(|invoked| describe(invoked, completions.get(&invoked.index), clients)).collect()
}

fn seconds(line: &Line) -> f64 {
    Duration::from_nanos(line.time).as_secs_f64()
}

/// Formats a request and its response, as in `0.230 s  client 1 to n1: add k1 6 -> ok at 0.231 s`.
fn describe(invoked: &Line, completed: Option<&Line>, clients: u64) -> String {
    let word = |value: &Value| match value {
        Value::Null => String::new(),
        Value::String(text) => format!(" {text}"),
        other => format!(" {other}"),
    };
    let response = match completed {
        Some(end) if end.kind == "ok" => {
            let is_read = invoked.value.is_null() || end.value != invoked.value;
            let value = if is_read { format!(" {}", end.value) } else { String::new() };
            format!("ok at {:.3} s{value}{}", seconds(end), word(&end.result))
        }
        Some(end) if end.kind == "fail" => format!("failed:{}", word(&end.error)),
        Some(end) => format!("outcome unknown:{}", word(&end.error)),
        None => "no response".to_owned(),
    };
    let Line { process, node, f, key, value, .. } = invoked;
    let client = process % clients;
    format!(
        "{:.3} s  client {client} to {node}: {f}{}{} -> {response}",
        seconds(invoked),
        word(key),
        word(value)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const HISTORY: &str = r#"{"index":0,"time":1000000,"process":0,"type":"invoke","f":"add","node":"n1","key":"k","value":6}
{"index":1,"time":2000000,"process":0,"type":"ok","f":"add","node":"n1","key":"k","value":6}
{"index":2,"time":3000000,"process":"nemesis","type":"info","f":"kill"}
{"index":3,"time":4000000,"process":0,"type":"invoke","f":"add","node":"n1","key":"k","value":7}
{"index":4,"time":5000000,"process":0,"type":"info","f":"add","node":"n1","key":"k","value":7,"error":"reset"}
{"index":5,"time":6000000,"process":2,"type":"invoke","f":"read","node":"n1","key":"k"}
{"index":6,"time":7000000,"process":2,"type":"ok","f":"read","node":"n1","key":"k","value":[]}"#;

    #[test]
    fn evidence_or_else_the_last_requests_are_listed() {
        let add = "0.001 s  client 0 to n1: add k 6 -> ok at 0.002 s";
        assert_eq!(
            list(HISTORY.as_bytes(), &[0, 5], 0.0, 2),
            [add, "0.006 s  client 0 to n1: read k -> ok at 0.007 s []"]
        );
        assert_eq!(
            list(HISTORY.as_bytes(), &[], 0.005, 2),
            [add, "0.004 s  client 0 to n1: add k 7 -> outcome unknown: reset"]
        );
    }
}
