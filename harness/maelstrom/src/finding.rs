//! Converts a Maelstrom rule violation into the engine-independent [`Finding`] that reports use.

use itertools::Itertools as _;
use report::{Finding, Kind, Synopsis};

use crate::driver::{MILLISECOND, Record};

/// The maximum numbers of log lines and faults in a finding's synopsis. The most recent are shown.
const MAX_LOG_LINES: usize = 4;
const MAX_FAULTS: usize = 4;

pub(crate) fn convert(broken: &crate::driver::Finding, record: &Record) -> Finding {
    let mut finding = Finding::new(kind(broken.rule), broken.signature(), &broken.sentence);
    finding.former_signatures.extend(broken.former_signature());
    finding.evidence = broken.output.join("\n");

    let ops = broken.witness.as_ref().map_or_default(|witness| &witness.ops[..]);
    finding.ops = ops.iter().map(|op| op.invoked).collect();
    let nodes = ops.iter().filter_map(|op| op.node).chain(broken.node);
    finding.nodes = nodes.sorted().dedup().map(|node| node.to_string()).collect();

    // Unless the violation has its own timestamp, use the time at which the last of its ops completed.
    let attempts =
        record.history.attempts.iter().filter(|attempt| finding.ops.contains(&attempt.invoked.index));
    let last_completion = attempts.map(|attempt| attempt.completed.unwrap_or(attempt.invoked).time).max();
    let time = broken.time.or(last_completion);
    finding.at_millis = time.map(|time| time / MILLISECOND);

    // Omit faults that began after the violation, because they can't have caused it.
    let faults = &record.script.faults;
    let earlier =
        faults.iter().positions(|planned| time.is_none_or(|time| record.began + planned.from <= time));
    finding.fault_ids = earlier.collect();
    finding.faults = finding.fault_ids.iter().map(|id| faults[*id].fault.to_string()).unique().collect();
    finding.synopsis = Some(synopsis(broken, &finding.faults));
    finding
}

fn synopsis(broken: &crate::driver::Finding, faults: &[String]) -> Synopsis {
    let mut synopsis = Synopsis::new(headline(broken));
    synopsis.add_sentence(&broken.sentence);
    let earlier = faults.len().saturating_sub(MAX_FAULTS);
    synopsis.sentences.push(match (faults.is_empty(), earlier) {
        (true, _) => "No fault had been injected.".to_owned(),
        (false, 0) => format!("Faults up to then: {}.", faults.join("; ")),
        (false, _) => format!("Faults up to then: {}; and {earlier} earlier.", faults[earlier..].join("; ")),
    });
    synopsis.figure = match &broken.witness {
        // Show the log instead of the witness's timeline for an unanswered request. The timeline is designed
        // to explain a wrong response, not a missing response.
        Some(witness) if broken.rule != "unanswered" => Synopsis::from_witness(witness).figure,
        _ => {
            let last_lines = &broken.output[broken.output.len().saturating_sub(MAX_LOG_LINES)..];
            last_lines.iter().map(|line| format!("| {line}")).join("\n")
        }
    };
    synopsis
}

fn headline(broken: &crate::driver::Finding) -> String {
    let meaning = match broken.rule {
        "crash" => return broken.signature(),
        "dead-thread" => "an uncaught error in a thread",
        "setup" => "a node failed to initialize",
        "no-success" => "an operation never succeeded",
        "no-progress" => "the cluster stopped making progress",
        "unanswered" => "a request got no response",
        "availability" => "too few operations succeeded",
        "target" => "missed performance target",
        "lost" => "lost value",
        "eventual-set" => "wrong contents of a set",
        "wrong-sum" => "wrong counter value",
        "duplicate-id" => "duplicate ID",
        "mismatch" => "a response doesn't match its request",
        "linearizability" => "the history is not linearizable",
        "isolation" => "the transactions violate their isolation level",
        "logs" => "inconsistent log",
        "not-flushed" => "standard output was not flushed",
        "not-json" => "a node wrote something other than JSON",
        "no-line-end" => "a message has no line break",
        "no-in-reply-to" => "a reply has no `in_reply_to`",
        "wrong-in-reply-to" => "a reply has the wrong `in_reply_to`",
        "two-leaders" => "two leaders in one term",
        "not-elected" => "a leader without a majority of votes",
        "no-leader" => "no leader was elected",
        "no-commit" => "a majority failed to commit",
        "no-term" => "a message has no term",
        "no-copy" => "a replica served no reads",
        "read-elsewhere" => "a replica forwarded a read",
        "read-in-log" => "a read went through the log",
        "read-unconfirmed" => "a read without a confirmed leader",
        // The other names explain themselves, such as `malformed-reply`.
        rule => return rule.replace('-', " "),
    };
    meaning.to_owned()
}

fn kind(rule: &str) -> Kind {
    match rule {
        "crash" | "dead-thread" => Kind::Crash,
        "setup" | "no-success" | "no-progress" | "unanswered" | "availability" | "target" | "no-leader"
        | "no-commit" | "no-copy" => Kind::Liveness,
        "two-leaders" | "not-elected" | "no-term" | "read-in-log" | "read-elsewhere" | "read-unconfirmed" => {
            Kind::Invariant
        }
        _ => Kind::History,
    }
}
