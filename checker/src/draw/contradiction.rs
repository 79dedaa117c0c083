//! Computes the figure below the headline, which shows the ops that the explanation refers to.

use checker_core::{Names, Standing, WitnessOp};
use history::{History, Operation};
use serde_json::{Value, json};

use crate::diagnosis::AnomalyReport;
use crate::draw::text::label;
use crate::draw::timeline::tip;
use crate::draw::words::client_at;

/// The maximum number of ops in the figure. More would push the faults and log lines off the report's first
/// screen.
const MAX_OPS: usize = 6;

/// How many characters of a value are shown.
const MAX_VALUE: usize = 48;

pub(super) fn figure<O: Operation>(
    history: &History<O, O::Ret>,
    anomaly: &AnomalyReport,
    names: &Names,
) -> Value {
    let witness = anomaly.witness();
    // Prefer the ops that the contradiction needs, and then the most recent ops.
    let culprit = witness.culprit().map(|op| op.invoked);
    let mut ops: Vec<&WitnessOp> = witness.ops.iter().collect();
    ops.sort_by_key(|op| (Some(op.invoked) == culprit, op.needed, op.named, op.invoked));
    let omitted = ops.len().saturating_sub(MAX_OPS);
    ops.drain(..omitted);
    ops.sort_by_key(|op| op.invoked);

    let rows = ops.into_iter().filter_map(|op| {
        let attempt = history.attempts.iter().find(|attempt| attempt.invoked.index == op.invoked)?;
        let name = witness.name_of(op).or(attempt.key.as_ref().map(history::Key::as_str));
        Some(json!({
            "client": client_at(names, op.process, op.node),
            "name": name,
            "label": label(op, MAX_VALUE),
            "from": attempt.invoked,
            "to": attempt.completed.filter(|_| op.standing != Standing::Open),
            "failed": op.standing == Standing::Failed,
            "culprit": Some(op.invoked) == culprit,
            "tip": tip(attempt, names),
        }))
    });
    json!({ "ops": rows.collect::<Vec<_>>(), "omitted": omitted + anomaly.omitted() })
}
