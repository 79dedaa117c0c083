//! Pairs nemesis lines into the intervals of faults, from injection to the end of the heal.

mod imported;

use history::NemesisOp;
use serde_json::Value;

use crate::proof::{CALLS, CLOCK_RATE, COMMAND_OPS, HEAL, INTERRUPTED, INVARIANTS, ROLES, fault};

/// The interval of one fault, assembled from the nemesis lines that inject and heal it.
pub struct FaultInterval<'a> {
    /// The name of the nemesis op that injected the fault.
    pub f: &'a str,
    /// The nodes or links that the fault affects, and its parameters.
    pub on: Value,
    /// The line that requests the fault.
    pub from: u64,
    /// The time of the line `from`. All times are in nanoseconds.
    pub began: u64,
    /// The time at which the fault took effect, if the history records it.
    pub confirmed: Option<u64>,
    /// The last line of the heal.
    pub to: Option<u64>,
    /// The time at which the heal began.
    pub healing: Option<u64>,
    /// The time of the line `to`.
    pub ended: Option<u64>,
    /// The error that the nemesis reported when it injected the fault.
    pub error: Option<&'a str>,
    /// True if the history shows that the fault is over. This can be false even if `ended` is set: an
    /// imported `bump-clock` with no matching heal counts as a brief event, but may still be in effect.
    is_healed: bool,
}

impl<'a> FaultInterval<'a> {
    /// Creates a fault that begins with this line.
    fn new(line: &'a NemesisOp, on: Value) -> FaultInterval<'a> {
        let error = line.error.as_deref();
        FaultInterval {
            f: &line.f,
            on,
            from: line.index,
            began: line.time,
            confirmed: None,
            to: None,
            healing: None,
            ended: None,
            error,
            is_healed: false,
        }
    }

    fn end_at(&mut self, line: &NemesisOp) {
        self.to = Some(line.index);
        self.healing.get_or_insert(line.time);
        self.ended = Some(line.time);
        self.is_healed = true;
    }
}

/// True if the lines were written by this harness rather than imported.
fn are_ours(lines: &[&NemesisOp]) -> bool {
    let has_heals = lines.iter().any(|line| line.f.starts_with(HEAL));
    lines.iter().any(|line| line.f == "await-health" || line.value.get("evidence").is_some())
        || (has_heals && lines.iter().all(|line| fault(line).is_some()))
}

/// Pairs the lines of our own runs, in which `heal-X` ends the fault `X` that has the same value.
fn own_intervals<'a>(lines: &[&'a NemesisOp]) -> Vec<FaultInterval<'a>> {
    let mut intervals: Vec<FaultInterval<'_>> = Vec::new();
    for op in lines {
        let (f, heals) = match op.f.strip_prefix(HEAL) {
            Some(f) => (f, true),
            None => (op.f.as_str(), false),
        };
        let mut on = op.value.clone();
        if let Value::Object(fields) = &mut on {
            fields.remove("evidence");
        }
        // Waits and `restart-all` have no `heal-` line. They log their start and their end under the same
        // name.
        let waits = f.starts_with("await") || f == "restart-all";
        let known = intervals.iter_mut().rfind(|interval| interval.f == f && (waits || interval.on == on));
        match known {
            Some(interval) if heals || waits => interval.end_at(op),
            Some(interval) if interval.confirmed.is_none() && interval.to.is_none() => {
                interval.confirmed = Some(op.time);
                interval.error = op.error.as_deref();
                // If the cluster rejected the removal of a member, there is nothing to heal.
                let node = on["node"].as_str().unwrap_or_default();
                interval.is_healed = op.value["evidence"]["removals"][node]["refused"].is_string();
            }
            _ if heals => {}
            _ => intervals.push(FaultInterval::new(op, on)),
        }
    }
    intervals
}

/// Pairs the nemesis lines of a history into faults, ordered by start.
pub fn fault_intervals(nemesis: &[NemesisOp]) -> Vec<FaultInterval<'_>> {
    let lines: Vec<_> = nemesis
        .iter()
        .filter(|op| {
            ![ROLES, CALLS, CLOCK_RATE, COMMAND_OPS, INVARIANTS, INTERRUPTED].contains(&op.f.as_str())
        })
        .collect();
    if are_ours(&lines) { own_intervals(&lines) } else { imported::intervals(&lines) }
}

/// True if there were faults, and the history shows that all of them are over.
pub(super) fn are_all_healed(nemesis: &[NemesisOp]) -> bool {
    let mut intervals = fault_intervals(nemesis);
    intervals.retain(|interval| !interval.f.starts_with("await"));
    !intervals.is_empty() && intervals.iter().all(|interval| interval.is_healed)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn rejected_removal_needs_no_heal() {
        let is_healed = |rejected: Option<&str>| {
            let line = |index, value| NemesisOp {
                index,
                time: index,
                f: "membership".to_owned(),
                value,
                error: None,
            };
            let result =
                json!({ "node": "n1", "evidence": { "removals": { "n1": { "refused": rejected } } } });
            are_all_healed(&[line(0, json!({ "node": "n1" })), line(1, result)])
        };
        assert!(is_healed(Some("no quorum")));
        assert!(!is_healed(None));
    }
}
