//! `harness run --check`: a smoke test for a system file or client program.
//!
//! It starts the nodes, runs clients for a few seconds without faults, and reports each kind of op and each
//! invariant. It gives no verdict on the history.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use history::printable;
use history::text::count;
use report::exit::Exit;
use report::words::quote;
use report::{RunDirectory, RunVerdict};
use runner::{Plan, RealRun};
use serde_json::Value;
use workload::application::{Finding, Ruling};

/// The number of empty reads of previously written keys at which `--check` reports that reads don't work.
/// Only applies if no read has returned a value.
const EMPTY_READS: u64 = 3;

/// Returns the text of the `--check` report, and the exit code. The check passes if every kind of op works
/// and every invariant could be evaluated.
pub(super) fn report(plan: &Plan, record: &RealRun) -> (String, Exit) {
    let nodes = record.nodes.len() as u64;
    let mut out = format!("{} of {}: started and ready\n", count(nodes, "node"), record.details.program);
    let (ops, reads) = ops(&record.directory.clone().unwrap_or_default().join("history.jsonl"));
    for (f, nodes) in &ops {
        if reads.find_nothing() && ["read", "txn"].contains(&f.as_str()) {
            let _ =
                writeln!(out, "{f}: does not work; no read returned a value, even after a write to its key");
            continue;
        }
        let works = nodes.values().any(Attempts::works);
        let _ = write!(out, "{f}: {}", if works { "works" } else { "does not work" });
        // List the nodes at which the op never succeeded. They don't fail the check, because replicas may
        // reject writes.
        for (node, attempts) in nodes.iter().filter(|(_, attempts)| !attempts.works()) {
            let _ =
                write!(out, "; {node} responded: {}", printable(attempts.usual_error().unwrap_or("nothing")));
        }
        out.push('\n');
    }
    for line in record.coverage.setbacks.lines() {
        let _ = writeln!(out, "{line}");
    }
    let log = record.directory.as_ref().map(|directory| directory.join(RunDirectory::FAILED_COMMANDS));
    if let Some(log) = log.filter(|log| log.is_file()) {
        let _ = writeln!(out, "output of failed commands: {}", quote(&log.to_string_lossy()));
    }
    let mut works = !ops.is_empty() && ops.values().all(|nodes| nodes.values().any(Attempts::works));
    works &= !reads.find_nothing();
    // Fail the check if an op of the system file was never invoked. Random sampling can't be the cause,
    // because the run deliberately tries rare ops too.
    for sentence in plan.layout.missing_ops(&|f| ops.contains_key(f)) {
        let _ = writeln!(out, "{}", printable(&sentence));
        works = false;
    }
    // Fail the check only if an invariant could not be evaluated. A violation shows that the invariant works.
    for Finding { name, verdict, reason, .. } in &record.details.invariants {
        let state = match verdict {
            Ruling::Valid => "ran and holds".to_owned(),
            Ruling::Invalid => format!("ran and is violated: {}", printable(reason)),
            Ruling::Unknown => format!("could not be evaluated: {}", printable(reason)),
        };
        let _ = writeln!(out, "invariant \"{}\": {state}", printable(name));
        works &= *verdict != Ruling::Unknown;
    }
    let _ = writeln!(out, "{}", conclusion(plan, record, works));
    (out, if works { Exit::Valid } else { Exit::Usage })
}

/// Returns the last line of the report. If the check failed and the verdict is unknown, includes the reason,
/// since there may be no ops to explain the failure.
pub(super) fn conclusion(plan: &Plan, record: &RealRun, works: bool) -> String {
    let can = if works { "can" } else { "cannot" };
    let line = format!("{} {can} be tested with {}", plan.source(), plan.workload);
    match &record.reason {
        Some(reason) if !works && record.verdict == RunVerdict::Unknown => {
            format!("{line}: {}", printable(reason))
        }
        _ => line,
    }
}

/// The result of one kind of op at one node.
#[derive(Default)]
struct Attempts {
    has_read: bool,
    has_written: bool,
    /// How often each error occurred.
    errors: BTreeMap<String, u64>,
}

impl Attempts {
    /// Counts a line of the history.
    fn add(&mut self, line: &Value) {
        if let Some(error) = line["error"].as_str() {
            *self.errors.entry(error.to_owned()).or_default() += 1;
        }
        if line["type"] != "ok" {
            return;
        }
        if line["f"] == "txn"
            && let Some(steps) = line["value"].as_array()
        {
            self.has_read |= steps.iter().any(|step| step[0] == "r");
            self.has_written |= steps.iter().any(|step| step[0] != "r");
        } else {
            self.has_read = true;
            self.has_written = true;
        }
    }

    /// True if this op has succeeded at this node. For transactions, both a read and a write must have
    /// succeeded.
    fn works(&self) -> bool {
        self.has_read && self.has_written
    }

    fn usual_error(&self) -> Option<&str> {
        self.errors.iter().max_by_key(|(_, count)| **count).map(|(error, _)| error.as_str())
    }
}

/// A summary of the successful reads on all nodes.
#[derive(Default)]
struct Reads {
    written_keys: BTreeSet<String>,
    has_found_value: bool,
    /// The number of reads that returned nothing for a key that had been written.
    empty_after_write: u64,
}

impl Reads {
    /// Counts a line of the history.
    fn add(&mut self, line: &Value) {
        if line["type"] != "ok" {
            return;
        }
        match line["f"].as_str() {
            Some("read") => self.add_step(true, &line["key"], &line["value"]),
            Some("write" | "add") => self.add_step(false, &line["key"], &line["value"]),
            Some("txn") => {
                for step in line["value"].as_array().into_iter().flatten() {
                    self.add_step(step[0] == "r", &step[1], &step[2]);
                }
            }
            _ => {}
        }
    }

    fn add_step(&mut self, is_read: bool, key: &Value, value: &Value) {
        let is_empty = value.is_null() || value.as_array().is_some_and(Vec::is_empty);
        if !is_read {
            self.written_keys.insert(key.to_string());
        } else if !is_empty {
            self.has_found_value = true;
        } else if self.written_keys.contains(&key.to_string()) {
            self.empty_after_write += 1;
        }
    }

    fn find_nothing(&self) -> bool {
        !self.has_found_value && self.empty_after_write >= EMPTY_READS
    }
}

/// Returns the results by op type and node, and a summary of all reads.
fn ops(history: &Path) -> (BTreeMap<String, BTreeMap<String, Attempts>>, Reads) {
    let mut reads = Reads::default();
    let mut ops: BTreeMap<String, BTreeMap<String, Attempts>> = BTreeMap::new();
    let Ok(file) = File::open(history) else { return (ops, reads) };
    for line in BufReader::new(file).lines().map_while(Result::ok) {
        let Ok(line) = serde_json::from_str::<Value>(&line) else { continue };
        let (Some(f), Some(node)) = (line["f"].as_str(), line["node"].as_str()) else { continue };
        ops.entry(f.to_owned()).or_default().entry(node.to_owned()).or_default().add(&line);
        reads.add(&line);
    }
    (ops, reads)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn reads_must_find_what_was_written() {
        let mut reads = Reads::default();
        let mut after = |f: &str, key: &str, value: Value| {
            for _ in 0..EMPTY_READS {
                reads.add(&json!({ "type": "ok", "f": f, "key": key, "value": value }));
            }
            reads.find_nothing()
        };
        assert!(!after("write", "a", json!(1)));
        assert!(!after("read", "b", Value::Null));
        assert!(after("read", "a", Value::Null));
        assert!(!after("read", "a", json!(1)));
    }

    #[test]
    fn transactions_work_only_if_they_read_and_write() {
        let read = json!(["r", "x", null]);
        let append = json!(["append", "x", 1]);
        let works = |outcomes: &[(&str, &Value)]| {
            let mut attempts = Attempts::default();
            for (outcome, step) in outcomes {
                attempts.add(&json!({ "f": "txn", "type": outcome, "value": [step] }));
            }
            attempts.works()
        };
        assert!(works(&[("ok", &read), ("fail", &append), ("ok", &append)]));
        assert!(!works(&[("ok", &read), ("fail", &append), ("info", &append)]));
        assert!(!works(&[("fail", &read), ("ok", &append)]));
    }
}
