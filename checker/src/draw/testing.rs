//! Builds histories for tests of the HTML report.

use history::{History, Operation, Reader};
use serde_json::{Value, json};

pub(crate) const SECOND: u64 = 1_000_000_000;

/// A history that is written op by op, with times in seconds.
#[derive(Default)]
pub(crate) struct Script {
    lines: Vec<Value>,
    /// The key of the ops that follow.
    key: Option<&'static str>,
    /// The node of the ops that follow.
    node: Option<String>,
}

impl Script {
    pub(crate) fn key(&mut self, key: &'static str) -> &mut Script {
        self.key = Some(key);
        self
    }

    pub(crate) fn node(&mut self, node: &str) -> &mut Script {
        self.node = Some(node.to_owned());
        self
    }

    /// Adds an op on a new process, with these invocation and completion times.
    pub(crate) fn op(&mut self, times: [u64; 2], outcome: &str, f: &str, value: &Value) -> &mut Script {
        self.op_of(self.lines.len(), times, outcome, f, value)
    }

    pub(crate) fn op_of(
        &mut self,
        process: usize,
        times: [u64; 2],
        outcome: &str,
        f: &str,
        value: &Value,
    ) -> &mut Script {
        let asked = if f == "read" { &Value::Null } else { value };
        for (time, kind, value) in [(times[0], "invoke", asked), (times[1], outcome, value)] {
            let mut line =
                json!({ "time": time * SECOND, "process": process, "type": kind, "f": f, "value": value });
            if let Some(key) = self.key {
                line["key"] = key.into();
            }
            if let Some(node) = &self.node {
                line["node"] = node.as_str().into();
            }
            self.lines.push(line);
        }
        self
    }

    /// Sets the `result` of the last op.
    pub(crate) fn result(&mut self, result: Value) -> &mut Script {
        self.lines.last_mut().unwrap()["result"] = result;
        self
    }

    /// Adds a fault on node n1 between these times.
    pub(crate) fn fault(&mut self, [from, to]: [u64; 2], f: &str) -> &mut Script {
        let nodes = json!({ "nodes": ["n1"] });
        self.nemesis(from, f, &nodes).nemesis(to, &format!("heal-{f}"), &nodes)
    }

    /// Records that the cluster has recovered. Later reads are final reads.
    pub(crate) fn recover(&mut self, time: u64) -> &mut Script {
        self.nemesis(time, "await-health", &json!({ "healthy": true }))
    }

    pub(crate) fn nemesis(&mut self, time: u64, f: &str, value: &Value) -> &mut Script {
        let time = time * SECOND;
        self.lines
            .push(json!({ "time": time, "process": "nemesis", "type": "info", "f": f, "value": value }));
        self
    }

    pub(crate) fn history<O: Operation>(&self) -> History<O, O::Ret> {
        let mut lines = self.lines.clone();
        lines.sort_by_key(|line| line["time"].as_u64());
        let text = lines.iter().fold(String::new(), |text, line| text + &line.to_string() + "\n");
        Reader::<_, O>::new(text.as_bytes()).read_all().unwrap()
    }
}
