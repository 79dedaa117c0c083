//! The steps and the trace of a simulated run, in words.

use std::fmt::Write as _;
use std::time::Duration;

use nemesis::{Aim, End, Start, Step, Time};
use sim::{ReplayFile, RunResult};

use super::settings;
use crate::fault_sentences::instruction;

/// The number of lines printed from the end of a trace.
const LINES: usize = 60;
/// The number of decimals in printed times. Simulated events can be microseconds apart.
const DECIMALS: usize = 6;

/// Returns the unusual settings of a replay file, and then its operations and faults in the order of time.
pub(super) fn steps(file: &ReplayFile, result: &RunResult) -> Vec<String> {
    let mut events = Vec::new();
    for applied in &result.faults {
        let step =
            Step::once(Start::At(applied.at), End::Until(applied.until), Aim::Exactly(applied.fault.clone()));
        let roles = nemesis::Roles::single(applied.fault.nodes());
        events.push((applied.at, instruction(&step, &roles, None, DECIMALS)));
    }
    for op in &file.ops {
        let seconds = Duration::from_nanos(op.time).as_secs_f64();
        let key = op.key.as_ref().map_or_else(String::new, |key| format!(" for key {key}"));
        let value = if op.value.is_null() { String::new() } else { format!(" {}", op.value) };
        let request = format!("client {} sends `{}{value}`{key}", op.client, op.f);
        if op.is_final_read {
            events.push((Time(u64::MAX), format!("After all faults are healed, {request}.")));
        } else {
            events.push((Time(op.time), format!("At {seconds:.DECIMALS$} s, {request}.")));
        }
    }
    events.sort_by_key(|(time, _)| *time);
    settings::describe(&file.settings).into_iter().chain(events.into_iter().map(|(_, step)| step)).collect()
}

/// Returns the last `count` events of a trace. Omits routine messages such as heartbeats, and faults, which
/// the summary lists separately.
pub(super) fn last_events(trace: &str, count: usize) -> String {
    let is_routine = |line: &str| is_heartbeat(line) || line.contains(" Matched ");
    let is_fault = |line: &str| ["s fault: ", "s healed: "].iter().any(|mark| line.contains(mark));
    let mut events: Vec<&str> =
        trace.lines().rev().filter(|line| !is_routine(line) && !is_fault(line)).take(count).collect();
    events.reverse();
    events.join("\n")
}

/// True if a trace line is a heartbeat or an acknowledgment, such as
/// `2.5s n1@t3 → n2 Heartbeat round=7 commit=4`.
fn is_heartbeat(line: &str) -> bool {
    line.contains(" → ")
        && [" Heartbeat ", " HeartbeatReply ", " Acked "].iter().any(|kind| line.contains(kind))
}

/// Returns the end of a trace with heartbeats collapsed, and a pointer to the full trace in `file`. Earlier
/// lines about clients and faults are included too, because they often explain the violation.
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

/// Returns the trace's lines, with consecutive heartbeats collapsed into one line.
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
        if is_heartbeat(line) {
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
