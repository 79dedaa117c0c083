//! Descriptions of a run for people: outcome, ops, faults and trace.

use std::fmt::Write as _;

use checker::Verdict;
use frontend::render::Lines;
use sim::{Failure, ReplayFile, RunOutcome, RunResult};

/// The most lines of a trace that are printed.
const LINES: usize = 60;

/// The outcome: its kind and one sentence, and the evidence if clients saw the violation.
pub(super) fn outcome(outcome: &RunOutcome) -> String {
    let (mut out, start) = (Lines::default(), format!("{}: ", outcome.kind()));
    match outcome {
        RunOutcome::Invalid(witness) => {
            out.add_evidence_after(&start, &Verdict::Invalid { witness: witness.clone() });
        }
        _ => out.add(format_args!("{start}{outcome}")),
    }
    out.to_string()
}

/// Adds a line for each further failed check of a run.
pub(super) fn add_other_failures<'a>(lines: &mut Lines, failures: impl Iterator<Item = &'a Failure>) {
    for Failure { outcome, .. } in failures {
        lines.add(format_args!("also failed ({}): {outcome}", outcome.kind()));
    }
}

/// A time as in a trace, in seconds with microseconds.
fn time(nanoseconds: u64) -> String {
    let micros = nanoseconds / 1000;
    format!("{}.{:06}s", micros / 1_000_000, micros % 1_000_000)
}

/// The ops of a replay file.
pub(super) fn ops(file: &ReplayFile) -> String {
    let mut out = Lines::default();
    for op in &file.ops {
        let key = op.key.as_ref().map_or_else(String::new, |key| format!(" {key}"));
        let value = if op.value.is_null() { String::new() } else { format!(" {}", op.value) };
        let last = if op.is_final_read { ", after all faults were healed" } else { "" };
        out.add(format_args!("  {}: client {}: {}{key}{value}{last}", time(op.time), op.client, op.f));
    }
    out.to_string()
}

/// The faults of a run.
pub(super) fn faults(result: &RunResult) -> String {
    let mut out = String::new();
    for fault in &result.faults {
        let _ = writeln!(out, "  {} to {}: {}", time(fault.at.0), time(fault.until.0), fault.fault);
    }
    out
}

/// The last lines of a trace, without heartbeats; the whole trace is in `file`. Of the earlier lines, those about
/// clients and faults are included, since a violation often contradicts one of them.
pub(super) fn trace(trace: &str, file: &str) -> String {
    let lines = collapse(trace);
    let mut out = String::new();
    let hidden = lines.len().saturating_sub(LINES);
    if hidden > 0 {
        let _ = writeln!(out, "  … {hidden} earlier lines in {file}");
        let shown: Vec<&String> = lines[..hidden].iter().filter(|line| is_client_or_fault(line)).collect();
        for line in &shown[shown.len().saturating_sub(LINES)..] {
            let _ = writeln!(out, "  {line}");
        }
        if !shown.is_empty() {
            out.push_str("  … the last lines:\n");
        }
    }
    for line in &lines[hidden..] {
        let _ = writeln!(out, "  {line}");
    }
    out
}

/// Whether a line is about a client or a fault.
fn is_client_or_fault(line: &str) -> bool {
    let what = line.split_once("s ").map_or(line, |(_, what)| what);
    ["process ", "fault: ", "healed: "].iter().any(|begins| what.starts_with(begins))
}

/// The lines, with a summary for each sequence of heartbeats.
fn collapse(trace: &str) -> Vec<String> {
    let mut lines = Vec::new();
    let mut heartbeats = 0;
    let flush = |heartbeats: &mut usize, lines: &mut Vec<String>| {
        match *heartbeats {
            0 => {}
            1 => lines.push("… a heartbeat or its reply".to_owned()),
            heartbeats => lines.push(format!("… {heartbeats} heartbeats and replies")),
        }
        *heartbeats = 0;
    };
    for line in trace.lines() {
        // A message: `2.5s n1@t3 → n2 Heartbeat round=7 commit=4`.
        let is_heartbeat = |kind: &&str| line.contains(*kind);
        if line.contains(" → ") && [" Heartbeat ", " HeartbeatReply ", " Acked "].iter().any(is_heartbeat) {
            heartbeats += 1;
            continue;
        }
        flush(&mut heartbeats, &mut lines);
        lines.push(line.to_owned());
    }
    flush(&mut heartbeats, &mut lines);
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_microseconds() {
        assert_eq!(
            [time(999), time(2_500_000_000), time(472_863_251)],
            ["0.000000s", "2.500000s", "0.472863s"]
        );
    }

    #[test]
    fn heartbeats_are_summarized() {
        let shown = "1s n1@t1 → n2 Heartbeat round=1 commit=0\n1.1s n2@t1 → n1 HeartbeatReply round=1\n\
                    1.2s n2 starts as n2@t1 follower\n1.3s n1@t1 → n2 Heartbeat round=2 commit=0\n";
        assert_eq!(
            collapse(shown),
            ["… 2 heartbeats and replies", "1.2s n2 starts as n2@t1 follower", "… a heartbeat or its reply"]
        );
    }

    #[test]
    fn long_trace_is_shown_from_its_end() {
        let lines: Vec<String> = (0..100).map(|number| number.to_string()).collect();
        let shown = trace(&lines.join("\n"), "trace.txt");
        assert!(shown.starts_with("  … 40 earlier lines in trace.txt\n  40\n"), "{shown}");
        assert!(shown.ends_with("  99\n"));
        let lines = ["0.1s process 3 calls n1: Read", "0.2s n1@t1 → n2 Vote yes", "0.3s fault: kill n1"];
        let shown = trace(&[&lines.join("\n"), "\n", &["x"; LINES].join("\n")].concat(), "trace.txt");
        let before =
            "  … 3 earlier lines in trace.txt\n  0.1s process 3 calls n1: Read\n  0.3s fault: kill n1\n";
        assert!(shown.starts_with(&format!("{before}  … the last lines:\n  x\n")), "{shown}");
    }
}
