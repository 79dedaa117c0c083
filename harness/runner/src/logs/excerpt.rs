//! Chooses the lines of `nodes.log` that the HTML report shows.
//!
//! If the main finding has a time, the excerpt ends shortly after it. Otherwise it covers the whole run. If a
//! node has too many lines, those closest in time to an important event are kept: the finding, a reported
//! line such as a fatal error, or a *mark*. Marks are the lines that the harness adds, such as "fault: kill
//! n1".

use std::collections::{BTreeMap, BinaryHeap};
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::ops::RangeInclusive;
use std::path::Path;
use std::time::Duration;

use checker::{Diagnosis, StoryEvent};
use report::page::{LogKind, LogLine};

use super::FILE;
use super::format::{parse, shown};

/// The maximum number of output lines in the excerpt, divided equally among the nodes.
const MAX_LINES: usize = 900;
const MAX_MARKS: usize = 300;
/// The maximum number of bytes to show of each line.
const MAX_TEXT: usize = 400;
/// The number of seconds to include before the first fault and after the finding.
const MARGIN: f64 = 2.0;
/// A penalty, in seconds, that keeps one burst of output from filling the excerpt. Of several lines with the
/// same timestamp, each is ranked as this much further from an important event than the previous line.
const BURST_PENALTY: f64 = 0.005;

/// A line that may go into the excerpt. Candidates are ordered by their distance in time from an important
/// event, so a max-heap drops the least relevant one first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Candidate {
    distance_us: u64,
    /// The line's position among all lines in the time window.
    number: usize,
    /// The line's position among the lines of its [`Column`].
    place: usize,
    line: String,
}

/// The candidate lines of one node. The harness's own lines, such as fault marks, share one extra column.
#[derive(Default)]
struct Column {
    kept: BinaryHeap<Candidate>,
    count: usize,
    /// The time of the latest line, and how many earlier lines have that time.
    burst: (f64, u32),
}

/// The part of a run that matters for a finding. All times are in seconds.
#[derive(Clone, Copy)]
pub(crate) struct Focus {
    /// The time of the first event that may have caused the finding.
    cause: f64,
    /// The times at which the evidence begins and ends.
    evidence: [f64; 2],
}

impl Focus {
    /// Returns the focus for a finding at `time` whose cause is unknown. The excerpt then begins at the start
    /// of the run.
    pub(crate) fn at(time: Duration) -> Focus {
        Focus { cause: f64::MIN, evidence: [time.as_secs_f64(); 2] }
    }

    /// Returns the time span of a checker's violation, or `None` if the history has no timestamps.
    pub(crate) fn of_contradiction(diagnosis: &Diagnosis) -> Option<Focus> {
        let (from, to) = diagnosis.period()?;
        let cause = diagnosis.first_fault().map_or(from, |fault| fault.min(from));
        Some(Focus { cause: cause.as_secs_f64(), evidence: [from, to].map(|time| time.as_secs_f64()) })
    }
}

/// Selects the lines of `nodes.log` for the HTML report, in chronological order. The result is empty if the
/// run directory has no `nodes.log`.
pub(crate) fn excerpt(directory: &Path, focus: Option<Focus>, story: &[StoryEvent]) -> Vec<LogLine> {
    let path = directory.join(FILE);
    match focus {
        Some(Focus { cause, evidence }) => {
            // Prefer log lines near the events in `story`, which explain the finding. `evidence` is only the
            // fallback, because for an invariant it is just the time of the check.
            let mut moments: Vec<f64> =
                story.iter().map(|event| Duration::from_millis(event.at_ms).as_secs_f64()).collect();
            if moments.is_empty() {
                moments.extend(evidence);
            }
            choose(&path, &(cause - MARGIN..=evidence[1] + MARGIN), &moments, story)
        }
        None => choose(&path, &(f64::MIN..=f64::MAX), &[], story),
    }
}

/// Selects the lines within `window` that are closest in time to `moments`, to the harness's marks or to
/// reported lines.
pub(super) fn choose(
    path: &Path,
    window: &RangeInclusive<f64>,
    moments: &[f64],
    story: &[StoryEvent],
) -> Vec<LogLine> {
    // First pass: find the nodes, and the times of marks and reported lines. Ignore marks from the startup,
    // before time 0.
    let mut columns: BTreeMap<Option<String>, Column> = BTreeMap::new();
    let mut anchors = Vec::new();
    for_each_line(path, window, |_, seconds, node, kind| {
        let is_anchor = kind == LogKind::Reported || (kind == LogKind::Mark && seconds >= 0.0);
        if is_anchor && anchors.last().is_none_or(|last| seconds - last > BURST_PENALTY) {
            anchors.push(seconds);
        }
        columns.entry(node.map(str::to_owned)).or_default();
    });
    let share = MAX_LINES / columns.keys().flatten().count().max(1);

    // Second pass: keep each node's lines that are closest in time to `anchors` or `moments`. The harness's
    // marks have their own limit, `MAX_MARKS`.
    let mut number = 0;
    for_each_line(path, window, |line, seconds, node, kind| {
        let node = node.filter(|_| kind != LogKind::Mark);
        let column = columns.entry(node.map(str::to_owned)).or_default();
        let is_same_time = column.burst.0.total_cmp(&seconds).is_eq();
        let place_in_burst = if is_same_time { column.burst.1 + 1 } else { 0 };
        column.burst = (seconds, place_in_burst);

        let to_moment = distance(moments, seconds);
        let distance = match kind {
            LogKind::Mark => to_moment,
            LogKind::Reported if place_in_burst == 0 => 0.0,
            _ if to_moment < BURST_PENALTY && story.iter().any(|event| line.ends_with(&event.text)) => 0.0,
            _ => distance(&anchors, seconds).min(to_moment / 2.0) + BURST_PENALTY * f64::from(place_in_burst),
        };
        let distance_us =
            Duration::from_secs_f64(distance.min(1e9)).as_micros().try_into().unwrap_or(u64::MAX);
        column.kept.push(Candidate { distance_us, number, place: column.count, line: line.to_owned() });
        let limit = if node.is_some() { share } else { MAX_MARKS };
        if column.kept.len() > limit {
            column.kept.pop();
        }
        column.count += 1;
        number += 1;
    });

    let mut lines: Vec<_> =
        columns.into_iter().flat_map(|(node, column)| column.into_lines(node.as_deref())).collect();
    lines.sort_by_key(|(number, _)| *number);
    lines.into_iter().map(|(_, line)| line).collect()
}

impl Column {
    /// Returns the kept lines with their positions. Inserts a line such as "3 more lines in nodes.log"
    /// wherever others were dropped.
    fn into_lines(self, node: Option<&str>) -> Vec<(usize, LogLine)> {
        let mut kept = self.kept.into_vec();
        kept.sort_by_key(|candidate| candidate.place);
        let gap = |seconds, count: usize| {
            let noun = if node.is_some() { "more line" } else { "more mark" };
            let text = format!("{} in {FILE}", history::text::count(count, noun));
            shown(seconds, node, LogKind::Gap, &text, MAX_TEXT)
        };
        let mut lines: Vec<(usize, LogLine)> = Vec::new();
        let mut next = 0;
        for Candidate { number, place, line, .. } in &kept {
            let Some((seconds, node, kind, text)) = parse(line) else { continue };
            if *place > next {
                lines.push((*number, gap(seconds, place - next)));
            }
            lines.push((*number, shown(seconds, node, kind, text, MAX_TEXT)));
            next = place + 1;
        }
        if let Some((number, last)) = lines.last().filter(|_| self.count > next) {
            lines.push((*number, gap(last.seconds, self.count - next)));
        }
        lines
    }
}

/// Returns the distance from `time` to the nearest of `times`, which must be sorted.
fn distance(times: &[f64], time: f64) -> f64 {
    let next = times.partition_point(|other| *other < time);
    let neighbors = times[next.saturating_sub(1)..].iter().take(2);
    neighbors.map(|other| (other - time).abs()).fold(f64::MAX, f64::min)
}

/// Calls `visit` with each line in the time window, along with its time, node and kind.
fn for_each_line(
    path: &Path,
    window: &RangeInclusive<f64>,
    mut visit: impl FnMut(&str, f64, Option<&str>, LogKind),
) {
    let Ok(file) = File::open(path) else { return };
    for line in BufReader::new(file).lines().map_while(Result::ok) {
        match parse(&line) {
            Some((seconds, ..)) if seconds > *window.end() => return,
            Some((seconds, node, kind, _)) if window.contains(&seconds) => visit(&line, seconds, node, kind),
            _ => {}
        }
    }
}
