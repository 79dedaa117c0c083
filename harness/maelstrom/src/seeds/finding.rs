//! Converts a broken rule into the finding that a series groups and reports.

use engine::{Finding, Kind};
use itertools::Itertools as _;
use maelstrom_core::{MILLISECOND, Record};

pub(super) fn convert(broken: &maelstrom_core::Finding, record: &Record) -> Finding {
    let mut finding = Finding::new(kind(broken.rule), broken.signature(), &broken.sentence);
    finding.evidence = broken.output.join("\n");

    let ops = broken.witness.as_ref().map(|witness| &witness.ops[..]).unwrap_or_default();
    finding.ops = ops.iter().map(|op| op.invoked).collect();
    let nodes = ops.iter().filter_map(|op| op.node).chain(broken.node);
    finding.nodes = nodes.sorted().dedup().map(|node| node.to_string()).collect();

    // A contradiction becomes visible when the last of its ops completes.
    let attempts =
        record.history.attempts.iter().filter(|attempt| finding.ops.contains(&attempt.invoked.index));
    let last_completion = attempts.map(|attempt| attempt.completed.unwrap_or(attempt.invoked).time).max();
    let time = broken.time.or(last_completion);
    finding.at_millis = time.map(|time| time / MILLISECOND);

    // A fault that began later can't be the cause.
    let faults = record.script.faults.iter();
    let faults = faults.filter(|planned| time.is_none_or(|time| record.began + planned.from <= time));
    finding.faults = faults.map(|planned| planned.fault.to_string()).unique().collect();
    finding
}

fn kind(rule: &str) -> Kind {
    match rule {
        "crash" => Kind::Crash,
        "setup" | "no-success" | "no-progress" | "unanswered" | "availability" | "target" | "no-leader"
        | "no-commit" | "no-copy" => Kind::Liveness,
        "two-leaders" | "not-elected" | "no-term" | "read-in-log" | "read-elsewhere" | "read-unconfirmed" => {
            Kind::Invariant
        }
        _ => Kind::History,
    }
}
