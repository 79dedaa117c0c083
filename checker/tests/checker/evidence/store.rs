//! A simulated store in which each key has a known defect, and a brute-force checker for its histories.

use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DataType {
    Register,
    Set,
    Counter,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Defect {
    StaleReads,
    /// Randomly rolls back the key's latest write before it executes an op.
    LosesWrites,
    AppliesFailedWrites,
    InventsValues,
    /// Lets a compare-and-set succeed if it expects any earlier value of the key.
    CarelessCas,
}

#[derive(Clone, Debug)]
pub(super) struct Op {
    pub(super) key: usize,
    f: &'static str,
    argument: Value,
    result: Value,
    /// `ok`, `fail` or `info`. Empty until the store has handled the op.
    outcome: &'static str,
    pub(super) invoked: u64,
    ended: u64,
}

/// The ops of a simulated run, in the order of their invocations.
pub(super) struct Run {
    pub(super) data_type: DataType,
    pub(super) initial: Value,
    pub(super) ops: Vec<Op>,
}

impl Op {
    /// Returns the next state and the result in a correct store.
    fn step(&self, state: &Value) -> (Value, Value) {
        match (self.f, state) {
            ("read", _) => (state.clone(), state.clone()),
            ("write", _) => (self.argument.clone(), Value::Null),
            ("cas", _) if self.argument[0] == *state => (self.argument[1].clone(), json!(true)),
            ("cas", _) => (state.clone(), json!(false)),
            (_, Value::Array(elements)) => {
                let mut elements: Vec<&Value> = elements.iter().chain([&self.argument]).collect();
                elements.sort_by_key(|element| element.as_i64());
                elements.dedup();
                (json!(elements), Value::Null)
            }
            (_, sum) => (json!(sum.as_i64().unwrap() + self.argument.as_i64().unwrap()), Value::Null),
        }
    }

    /// Returns a copy of this op with its outcome changed to `info`, as if it had timed out. Returns `None`
    /// for reads and failed ops, which have no effect.
    pub(super) fn without_result(&self) -> Option<Op> {
        (self.f != "read" && self.outcome != "fail").then(|| Op { outcome: "info", ..self.clone() })
    }
}

/// Checks the ops of one key for linearizability by trying every order, starting from `state`.
pub(super) fn is_linearizable(ops: &[&Op], state: &Value) -> bool {
    let Some(deadline) = ops.iter().filter(|op| op.outcome == "ok").map(|op| op.ended).min() else {
        return true;
    };
    ops.iter().enumerate().filter(|(_, op)| op.outcome != "fail" && op.invoked < deadline).any(
        |(position, op)| {
            let (next, result) = op.step(state);
            let fits = if op.outcome == "ok" { result == op.result } else { next != *state };
            fits && is_linearizable(&[&ops[..position], &ops[position + 1..]].concat(), &next)
        },
    )
}

struct Store<'a> {
    rng: ChaCha8Rng,
    defects: &'a [Defect],
    /// For each key, all its states so far.
    versions: Vec<Vec<Value>>,
}

impl Store<'_> {
    /// Returns one of the last three states of a key.
    fn recent(&mut self, key: usize) -> Value {
        let versions = &self.versions[key];
        versions[versions.len().saturating_sub(3)..].choose(&mut self.rng).unwrap().clone()
    }

    fn execute(&mut self, op: &mut Op) {
        op.outcome = ["ok", "ok", "ok", "ok", "ok", "ok", "info", "fail"].choose(&mut self.rng).unwrap();
        let defect = self.defects[op.key];
        let strikes = self.rng.random_bool(0.4);
        let recent = self.recent(op.key);
        let versions = &mut self.versions[op.key];
        if defect == Defect::LosesWrites && strikes && versions.len() > 1 {
            versions.pop();
        }
        let current = versions.last().unwrap();
        let state = match (defect, op.f) {
            (Defect::StaleReads, "read") => recent,
            (Defect::InventsValues, "read") if strikes && current.is_array() => json!([999]),
            (Defect::InventsValues, "read") if strikes => json!(999),
            (Defect::CarelessCas, "cas") if versions.contains(&op.argument[0]) => op.argument[0].clone(),
            _ => current.clone(),
        };
        let (next, result) = op.step(&state);
        let takes_effect = match op.outcome {
            "fail" => defect == Defect::AppliesFailedWrites,
            outcome => outcome == "ok" || self.rng.random_bool(0.7),
        };
        if takes_effect && op.f != "read" && result != false {
            versions.push(next);
        }
        op.result = result;
    }
}

impl Run {
    /// Runs up to three concurrent clients against a store with one key for each defect.
    pub(super) fn generate(seed: u64, defects: &[Defect]) -> Run {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let (data_type, initial, names): (_, _, &[&'static str]) = match seed % 5 {
            0 => (DataType::Set, json!([]), &["read", "add"]),
            1 => (DataType::Counter, json!(rng.random_range(0..2) * 10), &["read", "add"]),
            2 => (DataType::Register, json!(1), &["read", "write", "cas"]),
            3 => (DataType::Register, Value::Null, &["read", "write", "cas"]),
            _ => (DataType::Register, Value::Null, &["read", "write"]),
        };
        let repeats_values = rng.random_bool(0.4);
        let length = rng.random_range(4..12) * defects.len();
        let mut clients: Vec<Option<usize>> = vec![None; rng.random_range(1..4)];
        let versions = vec![vec![initial.clone()]; defects.len()];
        let mut store = Store { rng: ChaCha8Rng::seed_from_u64(!seed), defects, versions };

        let mut ops: Vec<Op> = Vec::new();
        let mut lines = 0..;
        while ops.len() < length || clients.iter().any(Option::is_some) {
            let client = rng.random_range(0..clients.len());
            match clients[client] {
                Some(op) if ops[op].outcome.is_empty() => store.execute(&mut ops[op]),
                Some(op) => {
                    ops[op].ended = lines.next().unwrap();
                    clients[client] = None;
                }
                None if ops.len() < length => {
                    let key = rng.random_range(0..defects.len());
                    let f = *names.choose(&mut rng).unwrap();
                    let value = if repeats_values { rng.random_range(1..4) } else { ops.len() + 2 };
                    let argument = match f {
                        "read" => Value::Null,
                        "cas" => json!([store.recent(key).as_i64().unwrap_or(1), value]),
                        _ => json!(value),
                    };
                    clients[client] = Some(ops.len());
                    let invoked = lines.next().unwrap();
                    ops.push(Op { key, f, argument, result: Value::Null, outcome: "", invoked, ended: 0 });
                }
                None => {}
            }
        }

        // End some runs with a final read of each key on both nodes. `text` assigns consecutive ops to
        // alternating nodes, so two reads per key are enough.
        if rng.random_bool(0.6) {
            for key in (0..defects.len()).flat_map(|key| [key, key]) {
                let result = store.versions[key].last().unwrap().clone();
                let [invoked, ended] = [(); 2].map(|()| lines.next().unwrap());
                ops.push(Op { key, f: "read", argument: Value::Null, result, outcome: "ok", invoked, ended });
            }
        }
        Run { data_type, initial, ops }
    }

    /// Returns a copy of the run in which the ops on all other keys are marked as failed, so that checkers
    /// ignore them.
    pub(super) fn only(&self, key: usize) -> Run {
        let ops = self
            .ops
            .iter()
            .map(|op| Op { outcome: if op.key == key { op.outcome } else { "fail" }, ..op.clone() });
        Run { ops: ops.collect(), initial: self.initial.clone(), ..*self }
    }

    /// Returns the history as JSON lines.
    pub(super) fn text(&self) -> String {
        let mut lines = vec![String::new(); 2 * self.ops.len()];
        for (process, op) in self.ops.iter().enumerate() {
            let node = format!("n{}", process % 2 + 1);
            let key = op.key.to_string();
            let mut line = json!({ "process": process, "node": node, "key": key, "type": "invoke", "f": op.f, "value": op.argument });
            lines[usize::try_from(op.invoked).unwrap()] = line.to_string();
            line["type"] = op.outcome.into();
            if op.outcome == "ok" && matches!(op.f, "read" | "cas") {
                line[if op.f == "read" { "value" } else { "result" }] = op.result.clone();
            }
            lines[usize::try_from(op.ended).unwrap()] = line.to_string();
        }
        lines.join("\n") + "\n"
    }
}
