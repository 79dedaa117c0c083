//! Infers the data type of a history from its ops.
//!
//! Many histories begin with a read, which most data types have, so inference continues until a line
//! identifies the type. For example, a `transfer` implies a bank. An `add` implies a set if reads return
//! lists, and a counter if they return single values.

use checker::{kv, log};
use history::{Invocation, Operation, Txn, Unreadable, WorkloadHints, meant_by, printable};
use itertools::Itertools as _;
use serde_json::Value;
use workload::registry::{self, Entry};

use super::Model;

/// The clues about a history's data type, collected from the lines read so far.
#[derive(Default)]
pub(crate) struct Inference {
    /// The model, once a line has identified it.
    found: Option<Model>,
    adds: bool,
    /// True if a string `append` was invoked. Without a result, it could belong to a log or a map.
    appends: bool,
    reads: bool,
    /// The kind of value that a read returned.
    read: Option<Shape>,
    /// The name of an op that no data type supports, if one was seen.
    unknown: Option<String>,
}

/// The shape of a JSON value: a scalar, an array or an object.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Shape {
    One,
    List,
    Map,
}

/// Returns the op names of all supported data types, for suggestions in error messages.
fn known_ops() -> Vec<&'static str> {
    // Gets a data type's op names from its error for an unknown op. This is needed for `kv` and `log`, which
    // have no workload in the registry.
    fn of<O: Operation>() -> &'static str {
        match O::read_invocation(&Invocation { f: String::new(), value: Value::Null }) {
            Err(Unreadable::UnknownF { known, .. }) => known,
            _ => "",
        }
    }
    let lists = registry::entries().iter().map(Entry::ops).chain([of::<kv::Op>(), of::<log::Op>()]);
    let words = lists.flat_map(|list| list.split([',', ' ']));
    words.filter(|word| !matches!(*word, "" | "and")).unique().collect()
}

/// Finds a workload by one of its op names. Skips the workloads with a data type, because they share op
/// names. [`Inference::observe`] tells them apart.
fn workload_with_op(f: &str) -> Option<&'static Entry> {
    let has_no_data_type = |entry: &&Entry| entry.data_type().is_none() && entry.model() == entry.name();
    registry::entries().iter().filter(has_no_data_type).find(|entry| entry.has_op(f))
}

/// True if the line's value is a list of transaction steps, such as `[["r", 1, 2]]`.
fn has_steps(line: WorkloadHints<'_>) -> bool {
    // In JSON, the steps may be wrapped in a `[key, steps]` pair, so try both forms.
    let is_steps = |value: &Value| {
        value[0].is_array()
            && Txn::read_invocation(&Invocation { f: line.f.to_owned(), value: value.clone() }).is_ok()
    };
    is_steps(line.value) || is_steps(&line.value[1])
}

impl Inference {
    /// Processes a line. Returns true if no more lines are needed, because the model is identified or the op
    /// is unknown.
    pub(crate) fn observe(&mut self, line: WorkloadHints<'_>) -> bool {
        let workload = |name| Some(Model::workload(name));
        // Some workloads wrap their own ops in a `txn`. Classify such a transaction by the name of its first
        // step.
        let step = line.value[0][0].as_str().filter(|_| line.f == "txn");
        let is_op = |step: &&str| workload_with_op(step).is_some();
        self.found = match step.filter(is_op).unwrap_or(line.f) {
            "read" | "write" if has_steps(line) => Some(Model::Transactions),
            "write" | "cas" => workload("cas-register"),
            "append" if line.value.is_number() || line.result.is_some_and(Value::is_number) => {
                Some(Model::Log)
            }
            "append" if line.value.is_object() => workload("events"),
            "delete" | "set-metadata" => workload("events"),
            // Wait for a result to tell the models apart: an append to a log returns an offset, and an append
            // to a key-value store returns nothing.
            "append" if !line.answered => {
                self.appends = true;
                None
            }
            "get" | "put" | "append" => Some(Model::Kv),
            "acquire" | "release" if line.value.is_string() => Some(Model::Mutex),
            "acquire" | "release" => workload("lock"),
            "change" | "watch" | "compact" => workload("watch"),
            "generate" => workload("unique-ids"),
            "transfer" if line.value.get("event").is_some() => workload("projection"),
            "transfer" => workload("bank"),
            "query" => workload("projection"),
            "losses" => workload("async-set"),
            "txn" => Some(Model::Transactions),
            "add" => {
                self.adds = true;
                None
            }
            "read" => {
                self.reads = true;
                if line.answered && self.read.is_none() {
                    self.read = Shape::from_value(line.value);
                }
                None
            }
            other => {
                self.unknown = Some(other.to_owned());
                return true;
            }
        };
        self.found = self.found.or(match (self.adds, self.read) {
            (true, Some(Shape::List)) => workload("set"),
            (true, Some(Shape::One)) => workload("counter"),
            _ => None,
        });
        self.found.is_some()
    }

    /// Returns the name of the eventually consistent variant of the inferred model, if there is one.
    pub(crate) fn eventual_model(&self) -> Option<&'static str> {
        match self.found?.name() {
            "set" => Some("eventual-set"),
            "counter" => Some("eventual-counter"),
            _ => None,
        }
    }

    /// Returns the inferred model, or explains why there is none.
    pub(crate) fn model(&self) -> Result<Model, String> {
        if let Some(unknown) = &self.unknown {
            if let Some(workload) = workload_with_op(unknown) {
                return Ok(Model::Workload(workload));
            }
            let known = known_ops();
            let hint = match meant_by(unknown, &known) {
                Some(near) => format!("did you mean `{near}`?"),
                None => format!("known: {}", known.join(", ")),
            };
            return Err(format!("has an unknown op `{}`; {hint}", printable(unknown)));
        }
        match (self.found, self.adds, self.read) {
            (Some(model), ..) => Ok(model),
            (None, ..) if self.appends => Ok(if self.reads { Model::Log } else { Model::Kv }),
            (None, true, _) => {
                Err("`add` could be a set op or a counter op: choose --model set or --model counter"
                    .to_owned())
            }
            (None, false, Some(Shape::List)) => {
                Err("its reads could come from a set or a bank: choose --model set or --model bank"
                    .to_owned())
            }
            (None, false, Some(Shape::Map)) => Ok(Model::workload("bank")),
            // Default to a register if the history is empty or only reads single values. If the file is
            // invalid, the parser reports that later.
            (None, false, Some(Shape::One) | None) => Ok(Model::workload("cas-register")),
        }
    }
}

impl Shape {
    fn from_value(value: &Value) -> Option<Shape> {
        match value {
            Value::Null => None,
            Value::Array(_) => Some(Shape::List),
            Value::Object(_) => Some(Shape::Map),
            _ => Some(Shape::One),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Infers the model from successful ops, each given as a name and a value.
    fn ops(lines: &[(&str, Value)]) -> Result<Model, String> {
        let mut inference = Inference::default();
        let _ = lines
            .iter()
            .any(|(f, value)| inference.observe(WorkloadHints { f, value, answered: true, result: None }));
        inference.model()
    }

    #[test]
    fn every_known_op_is_recognized_and_suggested() {
        for f in known_ops() {
            assert!(!ops(&[(f, Value::Null)]).is_err_and(|why| why.contains("unknown op")), "{f}");
        }
        for (wrong, right) in [("tx", "txn"), ("wach", "watch"), ("compcat", "compact"), ("loses", "losses")]
        {
            let why = ops(&[(wrong, Value::Null)]).unwrap_err();
            assert!(why.contains(&format!("did you mean `{right}`?")), "{why}");
        }
    }

    #[test]
    fn model_is_inferred_from_the_first_specific_op() {
        let read = |value| ("read", value);
        for (lines, model) in [
            (vec![], Model::workload("cas-register")),
            (vec![read(json!(1)), ("cas", json!([1, 2]))], Model::workload("cas-register")),
            (vec![read(json!([10, 10])), ("transfer", json!({}))], Model::workload("bank")),
            (vec![read(json!({ "0": 10 }))], Model::workload("bank")),
            (vec![read(json!(null)), read(json!([])), ("add", json!(1))], Model::workload("set")),
            (vec![("add", json!(1)), read(json!(1))], Model::workload("counter")),
            (vec![("append", json!("x"))], Model::Kv),
            (vec![("append", json!(1))], Model::Log),
            (vec![read(json!([])), ("delete", json!({ "event": 1 }))], Model::workload("events")),
            (vec![("set-metadata", json!({ "event": 1 }))], Model::workload("events")),
            (vec![("acquire", json!(null))], Model::workload("lock")),
            (vec![("acquire", json!("anyone"))], Model::Mutex),
            (vec![("txn", json!([]))], Model::Transactions),
            (vec![read(json!([["r", 1, 2]]))], Model::Transactions),
            (vec![("write", json!([7, [["w", 1, 2]]]))], Model::Transactions),
        ] {
            assert_eq!(ops(&lines), Ok(model), "{lines:?}");
        }
        assert!(ops(&[("add", json!(1))]).is_err_and(|why| why.contains("--model set or --model counter")));
        assert!(ops(&[("Read", json!(1))]).is_err_and(|why| why.contains("did you mean `read`?")));
    }
}
