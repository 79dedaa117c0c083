//! Computes the time series for a run's charts: writes, reads, latency and errors.
//!
//! Ops are bucketed into columns by completion time. The number of columns is capped to fit a screen. A run
//! with few ops gets fewer columns, so that they aren't empty just by chance.

use checker_core::proof::{CALLS, CLOCK_RATE, COMMAND_OPS, ROLES};
use checker_core::scan::succeeded;
use history::{History, Operation};
use serde_json::{Value, json};

use crate::draw::answers::Answers;

const MIN_COLUMNS: usize = 40;
pub(super) const MAX_COLUMNS: usize = 240;

/// The target number of ops per column. `MIN_COLUMNS` and `MAX_COLUMNS` take precedence.
const OPS_PER_COLUMN: usize = 16;

/// The approximate limit on markers for lost writes. More markers would overlap.
const MAX_MARKS: u64 = 1_000;

/// The maximum time by which a nemesis line may precede the first op: one day, in nanoseconds. An earlier
/// line is assumed to lack a real timestamp.
const MAX_LEAD_TIME: u64 = 86_400 * 1_000_000_000;

/// The statistics of the ops that completed in one time bucket (column) of the charts.
#[derive(Clone, Default)]
struct Column {
    /// The latencies of successful writes, and of successful ops that only read, in microseconds.
    writes: Vec<u64>,
    reads: Vec<u64>,
    fail: u64,
    info: u64,
}

/// The data for the charts; `null` for a history without times.
pub(super) fn charts<O: Operation>(history: &History<O, O::Ret>, answers: &Answers<'_>) -> Value {
    let Some((length, origin)) = length(history).zip(answers.start) else { return Value::Null };
    let (last, mut columns) = if let Some(totals) = answers.totals {
        totals.columns()
    } else {
        let last = length + (start(history) - origin);
        (last, columns(history, origin, last))
    };

    let mut lost: Vec<u64> = answers.loss.moments.iter().map(|moment| moment.time).collect();
    let mut lost_by_column = vec![0_u64; columns.len()];
    for &time in &lost {
        lost_by_column[place(time.saturating_sub(origin), last, columns.len())] += 1;
    }
    for (column, lost) in columns.iter_mut().zip(lost_by_column) {
        column["lost"] = lost.into();
    }
    lost.dedup_by_key(|time| *time / (last / MAX_MARKS));

    json!({
        "last": last,
        "columns": columns,
        "lost": { "count": answers.loss.moments.len(), "times": lost },
        "outage": answers.outage.map(|outage| json!({ "from": outage.from, "to": outage.to })),
    })
}

/// Returns the column of a time, if `count` columns cover the times from 0 to `last`.
fn place(time: u64, last: u64, count: usize) -> usize {
    let place = u128::from(time) * count as u128 / (u128::from(last) + 1);
    usize::try_from(place).map_or(count - 1, |place| place.min(count - 1))
}

fn columns<O: Operation>(history: &History<O, O::Ret>, origin: u64, last: u64) -> Vec<Value> {
    let count = (history.attempts.len() / OPS_PER_COLUMN).clamp(MIN_COLUMNS, MAX_COLUMNS);
    let mut columns = vec![Column::default(); count];
    for attempt in &history.attempts {
        let Some(ended) = attempt.completed else { continue };
        let column = &mut columns[place(ended.time.saturating_sub(origin), last, count)];
        let latency = ended.time.saturating_sub(attempt.invoked.time) / 1_000;
        if attempt.failed() {
            column.fail += 1;
        } else if attempt.is_open() {
            column.info += 1;
        } else if succeeded(attempt).is_some() {
            if attempt.op.is_write() {
                column.writes.push(latency);
            } else if attempt.op.is_read() {
                column.reads.push(latency);
            }
        }
    }
    let columns = columns.into_iter().map(|Column { writes, reads, fail, info }| {
        json!({ "writes": series(writes), "reads": series(reads), "fail": fail, "info": info })
    });
    columns.collect()
}

fn series(mut latencies: Vec<u64>) -> Value {
    latencies.sort_unstable();
    json!({ "ok": latencies.len(), "p50": quantile(&latencies, 500), "p99": quantile(&latencies, 990) })
}

/// Returns the time from the first op or fault to the last completion, or `None` if there are no timestamps.
pub(crate) fn length<O: Operation>(history: &History<O, O::Ret>) -> Option<u64> {
    let end = history.attempts.iter().filter_map(|attempt| attempt.completed).map(|at| at.time).max()?;
    let length = end.saturating_sub(start(history));
    // Parsers for formats without timestamps use line numbers as times, so a tiny length means that there are
    // no timestamps.
    (length > history.lines.max(1_000_000)).then_some(length)
}

/// Returns the time of the first op or fault. The recorder's clock may have started much earlier.
pub(crate) fn start<O: Operation>(history: &History<O, O::Ret>) -> u64 {
    let first_op = history.attempts.iter().map(|attempt| attempt.invoked.time).min().unwrap_or_default();
    let faults = history
        .nemesis
        .iter()
        .filter(|line| ![ROLES, CALLS, CLOCK_RATE, COMMAND_OPS].contains(&line.f.as_str()))
        .map(|line| line.time);
    faults.filter(|time| first_op.saturating_sub(*time) < MAX_LEAD_TIME).fold(first_op, u64::min)
}

/// Returns a nearest-rank quantile. For example, a `permille` of 990 gives the 99th percentile.
fn quantile(sorted: &[u64], permille: usize) -> Option<u64> {
    let rank = (sorted.len() * permille).div_ceil(1000).max(1);
    sorted.get(rank - 1).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::draw::figures::{FigureOptions, Highlight};
    use crate::draw::testing::{SECOND, Script};
    use crate::register::Op;

    #[test]
    fn charts_count_reads_and_writes_separately_by_completion_time() {
        let mut script = Script::default();
        script.op([0, 1], "ok", "write", &json!(1)).op([0, 30], "ok", "read", &json!(1));
        script.op([2, 30], "fail", "write", &json!(2)).op([3, 80], "info", "write", &json!(3));
        script.op([29, 30], "ok", "cas", &json!([8, 9])).result(json!(false));
        let history = script.history::<Op>();
        let valid = crate::Assessment::new(crate::Verdict::Valid { linearization: None }, Vec::new());
        let options = FigureOptions {
            verdict: "valid",
            diagnosis: &crate::Diagnosis::default(),
            highlight: &Highlight::default(),
            starts_at_zero: false,
            leaders: &[],
            totals: None,
        };
        let drawn = charts(&history, &Answers::measure(&history.untyped(), &valid, &options));

        let columns = drawn["columns"].as_array().unwrap();
        let counts = |place: usize| {
            let column = &columns[place];
            json!([column["writes"]["ok"], column["reads"]["ok"], column["fail"], column["info"]])
        };
        assert_eq!((columns.len(), &drawn["last"]), (MIN_COLUMNS, &json!(80 * SECOND)));
        assert_eq!(counts(0), json!([1, 0, 0, 0]));
        assert_eq!(counts(14), json!([0, 1, 1, 0]), "a rejected cas is not a successful write");
        assert_eq!(counts(39), json!([0, 0, 0, 1]));
        assert_eq!(columns[14]["reads"]["p50"], 30_000_000);
        assert_eq!(columns[1]["reads"], json!({ "ok": 0, "p50": null, "p99": null }));
    }

    #[test]
    fn quantile_is_a_measured_value() {
        let values: Vec<u64> = (1..=200).collect();
        assert_eq!((quantile(&values, 500), quantile(&values, 990)), (Some(100), Some(198)));
        assert_eq!((quantile(&[7], 990), quantile(&[], 500)), (Some(7), None));
    }
}
