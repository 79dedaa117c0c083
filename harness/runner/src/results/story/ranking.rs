//! Ranks the faults of a run as possible causes of an invariant violation, by comparing them with the
//! operations and log lines of the offending IDs (for example, the IDs of lost orders).
//!
//! A fault that hit a request ranks first if the request or its response contained an offending ID.
//! Otherwise, timing decides.
//!
//! Overlap alone isn't enough. A job that dies with its worker logs nothing afterward, so the kill comes
//! after its last event. A retry can come a minute later, so many harmless faults lie between two events. The
//! other IDs of the run resolve both cases: they show which log lines are usual, and so where a trace stops
//! early or takes a detour. They also discount a fault that overlaps everything, such as a wrong clock.
//!
//! This is a heuristic. It only decides which faults a report names, and each [`Relation`] is an observed
//! fact.

use std::cmp::Reverse;
use std::time::Duration;

use itertools::Itertools as _;
use nemesis::{NodeId, Nodes, RequestFault};

use super::{LOG_PRECISION, Trace};
use crate::logs::Mention;

/// The extra time for which work on an ID is assumed to continue after its last event, on top of the typical
/// processing time.
const GRACE: Duration = Duration::from_secs(1);
/// A log line is *usual* if it appears for at least this percentage of the non-offending IDs, and for at
/// least `MIN_OTHERS` of them.
const USUAL_PERCENT: usize = 80;
const MIN_OTHERS: usize = 3;
/// The report mentions a fault for its timing only if its score is at least this percentage of the best
/// score.
const CITED_PERCENT: usize = 45;
const MAX_CITED: usize = 3;

// The weights of the evidence that links a fault to one ID.
const INTERRUPTED: usize = 16;
const DURING_UNUSUAL_EVENT: usize = 10;
const KILLED_SOON_AFTER: usize = 8;
const DURING_EVENT: usize = 4;
const ON_SAME_NODE: usize = 2;
const NEARBY: usize = 1;

/// A fault that began before the violation was seen.
pub(super) struct FaultSpan {
    pub(super) kind: String,
    /// The sender, peer and name of the request, if the fault hit one.
    pub(super) request: Option<[String; 3]>,
    /// A description with roles, such as `kill worker (n2)`.
    pub(super) label: String,
    pub(super) heal_label: String,
    pub(super) nodes: Nodes,
    pub(super) began: Duration,
    pub(super) effective: Duration,
    pub(super) heal_requested: Duration,
    pub(super) healed: Duration,
    pub(super) impact: Impact,
    pub(super) contents: Contents,
}

/// The IDs found in the request or response that a fault hit.
#[derive(Default)]
pub(super) struct Contents {
    /// The offending IDs that were found, as indexes into the list of their traces.
    pub(super) offenders: Vec<usize>,
    /// The number of non-offending IDs.
    pub(super) others: usize,
    pub(super) has_only_others: bool,
}

/// The effect that a fault can have on unfinished work.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Impact {
    Destroys,
    Delays,
    /// The effect is unknown: this is a clock fault, or a fault without an observed effect.
    Unclear,
}

/// The relation of a fault to the events of an ID.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Relation {
    Before,
    After,
    During,
    /// The fault stopped a node that had logged the ID.
    Logged,
    /// The fault hit a node while it was handling a write of the ID, and that write was never acknowledged.
    InFlight,
    /// The fault hit a request or response that contained the ID.
    Contained,
}

/// For each fault of the run, its relation to one ID and the weight of that evidence, or `None` if the fault
/// is unrelated to the ID.
type Links = Vec<Option<(Relation, usize)>>;

/// A fault that may have caused the violation. `fault` is its index in the run's list of faults.
pub(super) struct Suspect {
    pub(super) fault: usize,
    pub(super) score: usize,
    pub(super) relation: Relation,
    /// The offending IDs to which the fault has this `relation`, as indexes into the list of their traces.
    pub(super) traces: Vec<usize>,
}

/// The normal behavior of the system, derived from the traces of IDs that don't violate the invariant.
pub(super) struct Baseline<'a> {
    others: &'a [Trace<'a>],
    /// The log lines that most non-offending IDs have: an example of each line, and the number of IDs that
    /// have it.
    usual: Vec<(&'a Mention, usize)>,
    /// The time after its last event during which an ID may still be in progress.
    reach: Duration,
}

impl FaultSpan {
    pub(super) fn overlaps(&self, from: Duration, to: Duration) -> bool {
        self.began <= to && from <= self.healed
    }

    fn affects_one_connection(&self) -> bool {
        self.request.is_some() && self.kind != RequestFault::Kill.name()
    }

    /// True if the fault hit a request that contained only non-offending IDs. Never true for a kill, which
    /// also destroys the sender's concurrent work.
    fn is_unrelated(&self) -> bool {
        self.contents.has_only_others && self.affects_one_connection()
    }

    /// Scores this fault by the number of offending IDs in the bytes that it hit. Faults of the same kind at
    /// the same request are counted together.
    fn content_score(&self, faults: &[FaultSpan]) -> usize {
        if self.contents.offenders.is_empty() {
            return 0;
        }
        let equal = faults.iter().filter(|other| other.kind == self.kind && other.request == self.request);
        let offenders = equal.clone().flat_map(|fault| &fault.contents.offenders).unique().count();
        let others: usize = equal.map(|fault| fault.contents.others).sum();
        // Scale by the share of offenders, because a response that lists every ID says little.
        let score = (offenders * offenders * 1000).div_ceil(offenders + others);
        if self.impact == Impact::Destroys { score } else { score.div_ceil(2) }
    }

    fn is_active_at(&self, time: Duration) -> bool {
        self.overlaps(time.saturating_sub(LOG_PRECISION), time)
    }
}

impl<'a> Baseline<'a> {
    pub(super) fn new(others: &'a [Trace<'a>]) -> Baseline<'a> {
        let lines = others.iter().flat_map(|trace| trace.work().unique_by(|line| &line.shape)).collect_vec();
        let counts = lines.iter().counts_by(|line| &line.shape);
        let counted = lines.iter().unique_by(|line| &line.shape).map(|line| (*line, counts[&line.shape]));
        let usual =
            counted.filter(|(_, count)| *count >= MIN_OTHERS && count * 100 >= others.len() * USUAL_PERCENT);
        // A single trace may lack a step or log it late, so order the lines by their mean position.
        let usual = usual.sorted_by_cached_key(|(usual, count)| {
            let positions =
                others.iter().filter_map(|trace| trace.work().position(|line| line.shape == usual.shape));
            positions.sum::<usize>() * 1000 / count
        });
        // Estimate the processing time from the lower quartile. Faults delay many IDs, so the median would be
        // too high.
        let lengths = others.iter().map(|trace| trace.end().saturating_sub(trace.start()));
        let length = lengths.sorted().nth(others.len() / 4).unwrap_or_default();
        Baseline { others, usual: usual.collect(), reach: length + GRACE }
    }

    pub(super) fn is_usual(&self, line: &Mention) -> bool {
        self.usual.iter().any(|(usual, _)| usual.shape == line.shape)
    }

    /// Returns the log lines that most non-offending IDs have, but that `trace` lacks up to the time `until`.
    /// Each line comes with the number of IDs that have it.
    pub(super) fn missing(&self, trace: &Trace<'_>, until: Duration) -> Vec<(&'a Mention, usize)> {
        let has = |usual: &Mention| {
            trace.log.lines.iter().any(|line| line.at <= until && line.shape == usual.shape)
        };
        self.usual.iter().copied().filter(|(usual, _)| !has(usual)).collect()
    }

    /// Returns the faults that most likely caused the violation, best match first.
    pub(super) fn suspects(&self, offenders: &[Trace<'_>], faults: &[FaultSpan]) -> Vec<Suspect> {
        let relate_all =
            |traces: &[Trace<'_>]| traces.iter().map(|trace| self.relate(trace, faults)).collect_vec();
        let of_offenders = relate_all(offenders);
        let of_others = relate_all(self.others);

        let mut scored = Vec::new();
        for fault in 0..faults.len() {
            // Give a fault partial credit for the IDs that are strongly linked to its repetitions. For
            // example, if nine kills of the API each lose one order, each kill also scores for the other
            // eight orders.
            let is_strong = |weight: &usize| *weight >= KILLED_SOON_AFTER;
            let weight = |links: &Links, fault: usize| links[fault].map_or(0, |(_, weight)| weight);
            let mut repetitions = Vec::new();
            if of_offenders.iter().any(|links| is_strong(&weight(links, fault))) {
                repetitions.extend(faults.iter().positions(|other| other.label == faults[fault].label));
            }
            let supported = |links: &Links| {
                let support = repetitions.iter().map(|other| weight(links, *other)).filter(is_strong).max();
                weight(links, fault).max(support.unwrap_or_default() * 3 / 4)
            };
            let mean =
                |traces: &[Links]| traces.iter().map(supported).sum::<usize>() * 1000 / traces.len().max(1);

            // Subtract only half of the score for non-offending IDs, because even the responsible fault
            // leaves most IDs that it overlaps intact.
            let score = mean(&of_offenders).saturating_sub(mean(&of_others) / 2);
            let contained = &faults[fault].contents.offenders;
            if !contained.is_empty() {
                scored.push(Suspect {
                    fault,
                    score,
                    relation: Relation::Contained,
                    traces: contained.clone(),
                });
                continue;
            }
            let links = of_offenders
                .iter()
                .enumerate()
                .filter_map(|(trace, links)| Some((links[fault]?, trace)))
                .collect_vec();
            let weights = links.iter().map(|(link, _)| *link).into_grouping_map().sum();
            if let Some((relation, _)) =
                weights.into_iter().max_by_key(|(relation, weight)| (*weight, *relation))
            {
                let traces =
                    links.iter().filter(|((own, _), _)| *own == relation).map(|(_, trace)| *trace).collect();
                scored.push(Suspect { fault, score, relation, traces });
            }
        }
        select_cited(scored, faults)
    }

    fn relate(&self, trace: &Trace<'_>, faults: &[FaultSpan]) -> Links {
        let start = trace.start();
        let end = trace.end();
        let unusual = self.unusual_times(trace);
        let mut links = Vec::new();
        // Track the nodes killed since the trace ended, because only a node's first kill can destroy the work
        // that it had in memory.
        let mut killed = Nodes::new();
        for fault in faults {
            let mut link = None;
            if fault.overlaps(start, end) {
                link = Some((Relation::During, overlap_weight(trace, fault, &unusual)));
            } else if fault.healed < start && start <= fault.healed + GRACE {
                link = Some((Relation::Before, NEARBY));
            } else if fault.began > end && fault.began <= end + self.reach {
                link = Some((Relation::After, NEARBY));
            }
            if fault.impact == Impact::Destroys && fault.effective >= start {
                let is_first = !fault.nodes.is_subset(&killed);
                if fault.began > end {
                    let is_soon = is_first && fault.began <= self.deadline(end, faults);
                    link = Some((Relation::After, if is_soon { KILLED_SOON_AFTER } else { NEARBY }));
                    if !fault.affects_one_connection() {
                        killed.extend(&fault.nodes);
                    }
                }
                if is_first && let Some(relation) = self.interruption(trace, fault, faults) {
                    link = Some((relation, INTERRUPTED));
                }
            }
            links.push(link);
        }

        // Lower the weight of the faults that began after the ID's last event, if another fault is a better
        // explanation. That fault either interrupted the work on the ID, or coincided with unusual events in
        // work that later finished.
        let strongest = links.iter().flatten().map(|(_, weight)| *weight).max().unwrap_or_default();
        let has_finished = !self.usual.is_empty() && self.missing(trace, end).is_empty();
        if strongest == INTERRUPTED || (has_finished && strongest >= DURING_UNUSUAL_EVENT) {
            for (_, weight) in links.iter_mut().flatten().filter(|(relation, _)| *relation == Relation::After)
            {
                *weight = NEARBY;
            }
        }
        links
    }

    /// Returns the times at which something unusual happened to an ID: an uncommon log line, or a write that
    /// didn't succeed. If expected log lines are missing, also returns the time of the ID's last event.
    fn unusual_times(&self, trace: &Trace<'_>) -> Vec<Duration> {
        let mut times = trace.work().filter(|line| !self.is_usual(line)).map(|line| line.at).collect_vec();
        times.extend(trace.writes().filter(|op| !op.is_ok).map(super::Op::end));
        if !self.missing(trace, Duration::MAX).is_empty() {
            times.push(trace.end());
        }
        times
    }

    /// Returns the latest time at which work may still have been in progress after `last_seen`. A fault that
    /// was active at `last_seen` can delay the work until it is healed.
    fn deadline(&self, last_seen: Duration, faults: &[FaultSpan]) -> Duration {
        let delays =
            faults.iter().filter(|fault| fault.impact != Impact::Unclear && fault.is_active_at(last_seen));
        delays.map(|fault| fault.healed).fold(last_seen + self.reach, Duration::max)
    }

    /// Returns the evidence that a node was working on the ID when this fault stopped it.
    fn interruption(&self, trace: &Trace<'_>, fault: &FaultSpan, faults: &[FaultSpan]) -> Option<Relation> {
        let is_hit = |node: NodeId| fault.nodes.contains(&node);
        let requests = trace.writes().filter(|op| op.node.is_some_and(is_hit)).collect_vec();
        if requests.iter().any(|op| !op.is_ok && op.start() <= fault.effective && fault.began <= op.end()) {
            return Some(Relation::InFlight);
        }

        let stopped = fault.effective + LOG_PRECISION;
        let earlier = trace.work().filter(|line| line.at <= stopped).collect_vec();
        let latest = earlier.last()?.at;
        let own = earlier.iter().rfind(|line| is_hit(line.node))?;
        let missing = self.missing(trace, stopped);
        let owes_line = missing.iter().any(|(usual, _)| is_hit(usual.node));
        // Check whether the node was the last to log the ID. This doesn't count if it acknowledged the write,
        // because it has then probably passed the work on.
        let was_last = own.at + LOG_PRECISION >= latest && !requests.iter().any(|op| op.is_ok);
        let is_unfinished = self.usual.is_empty() || !missing.is_empty();
        let was_working = owes_line || (was_last && is_unfinished);
        (was_working && fault.began <= self.deadline(latest, faults)).then_some(Relation::Logged)
    }
}

/// Selects the suspected faults to mention in the report, best match first.
fn select_cited(mut suspects: Vec<Suspect>, faults: &[FaultSpan]) -> Vec<Suspect> {
    suspects.sort_by_cached_key(|suspect| {
        let fault = &faults[suspect.fault];
        (Reverse(fault.content_score(faults)), fault.is_unrelated(), Reverse(suspect.score))
    });
    let related = suspects.iter().filter(|suspect| !faults[suspect.fault].is_unrelated());
    let best = related.map(|suspect| suspect.score).max().unwrap_or_default();
    suspects.retain(|suspect| {
        suspect.relation == Relation::Contained
            || (suspect.score > 0 && suspect.score * 100 >= best * CITED_PERCENT)
    });
    // List repetitions of the same fault at the same request only once, so that the reducer gets distinct
    // faults to try.
    let distinct = suspects.into_iter().unique_by(|suspect| {
        let fault = &faults[suspect.fault];
        (&fault.kind, &fault.request, fault.request.is_none().then_some(suspect.fault))
    });
    distinct.take(MAX_CITED).collect()
}

fn overlap_weight(trace: &Trace<'_>, fault: &FaultSpan, unusual: &[Duration]) -> usize {
    // Give the lowest weight to a fault that intercepted a request before the ID existed. That request can't
    // be about this ID, however long it was delayed.
    if fault.affects_one_connection() && fault.began < trace.start() {
        return NEARBY;
    }
    let weight = if unusual.iter().any(|time| fault.is_active_at(*time)) {
        DURING_UNUSUAL_EVENT
    } else if trace.work().any(|line| fault.is_active_at(line.at))
        || trace.writes().any(|op| fault.overlaps(op.start(), op.end()))
    {
        DURING_EVENT
    } else {
        NEARBY
    };
    let mut nodes = trace.work().map(|line| line.node).chain(trace.writes().filter_map(|op| op.node));
    let weight = if nodes.any(|node| fault.nodes.contains(&node)) { weight + ON_SAME_NODE } else { weight };
    if fault.impact == Impact::Unclear { weight.div_ceil(2) } else { weight }
}
