//! Combines the nodes' output with markers for faults, process starts and exits, for `nodes.log` and the HTML
//! report.

use std::io;
use std::time::{Duration, Instant};

use history::{History, NemesisOp};
use nemesis::{NodeId, Time};
use report::page::LogLine;
use serde::Deserialize as _;
use serde_json::Value;

use crate::capture::free_space;
use crate::cluster::disks::Repair;
use crate::directory::RealRunDirectory;
use crate::execution::play::Played;
use crate::logs::{self, Growth, LogReport, Mark, Merge};
use crate::settings::layout::Layout;

/// Searches the nodes' output and writes `nodes.log`, as far as the disk has room for it. `zero` is the time
/// 0 of the history.
pub(super) fn write_logs<Op, Ret>(
    directory: &RealRunDirectory,
    files: &[Growth],
    zero: Instant,
    history: &History<Op, Ret>,
    played: &Played,
    layout: &Layout,
) -> LogReport {
    if !files.iter().any(Growth::exists) {
        return LogReport::default();
    }
    let ends = history.attempts.iter().map(|op| op.completed.unwrap_or(op.invoked).time);
    let stopped = seconds(ends.chain(history.nemesis.iter().map(|op| op.time)).max().unwrap_or_default());
    let mut marks = marks_of_faults(played);
    marks.extend(marks_of_processes(&history.nemesis));
    marks.extend(played.repairs.iter().map(|repair| mark_of_repair(repair, zero)));
    marks.push(Mark { seconds: stopped, node: None, text: LogLine::SHUTDOWN.to_owned() });

    let conceal = |line: &str| layout.concealed_log(line);
    let merge = Merge { files, zero, marks, stopped, patterns: &layout.output_patterns, conceal: &conceal };
    match directory.create_file(logs::FILE) {
        Ok(file) => merge.write_to(file, free_space(directory.path()).unwrap_or(u64::MAX)),
        Err(_) => merge.write_to(io::sink(), 0),
    }
}

fn marks_of_faults(played: &Played) -> Vec<Mark> {
    let mark = |time: Time, text| Mark { seconds: seconds(time.0), node: None, text };
    let marks = played.faults.iter().flat_map(|injected| {
        [
            mark(injected.began, format!("fault: {}", injected.fault)),
            mark(injected.heal_requested, format!("heal: {}", injected.fault)),
        ]
    });
    marks.collect()
}

fn mark_of_repair(Repair { at, node, exit }: &Repair, zero: Instant) -> Mark {
    let text = match exit {
        Some(status) => {
            format!("the process has exited after a disk fault ({status}); the harness restarts it")
        }
        None => "the process has not recovered from a disk fault; the harness restarts it".to_owned(),
    };
    Mark { seconds: at.saturating_duration_since(zero).as_secs_f64(), node: Some(*node), text }
}

/// Returns log markers for the process exits and starts that the nemesis recorded in the history.
fn marks_of_processes(lines: &[NemesisOp]) -> Vec<Mark> {
    let mut marks = Vec::new();
    for (place, line) in lines.iter().enumerate() {
        if line.f == "restart-all" && line.value.is_null() {
            let text = "all nodes are killed and started again".to_owned();
            marks.push(Mark { seconds: seconds(line.time), node: None, text });
        }
        let each = |field| line.value["evidence"][field].as_array().into_iter().flatten();
        let mark = |time, process: &Value, text| {
            Some(Mark {
                seconds: seconds(time),
                node: Some(NodeId::deserialize(&process["node"]).ok()?),
                text,
            })
        };
        marks.extend(each("deaths").filter_map(|process| {
            mark(
                line.time,
                process,
                format!("process {} exited ({})", process["pid"], process["status"].as_str()?),
            )
        }));
        // A completed heal is recorded only when the restarted node responds, which is after its first log
        // lines. Use the time of the heal request (the previous entry with the same `f`), so that the start
        // marker precedes those lines.
        let request = lines[..place].iter().rfind(|earlier| earlier.f == line.f).unwrap_or(line);
        let time = if each("deaths").next().is_some() { line.time } else { request.time };
        let started = |process: &Value| mark(time, process, format!("process {} started", process["pid"]));
        marks.extend(each("births").filter_map(started));
    }
    marks
}

fn seconds(nanoseconds: u64) -> f64 {
    Duration::from_nanos(nanoseconds).as_secs_f64()
}
