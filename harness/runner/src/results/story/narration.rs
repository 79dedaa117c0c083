//! Describes what happened to an ID that violates an invariant, both in sentences and as a timeline of
//! operations, log lines and faults. The sentences state observations, and never claim a cause.

use std::time::Duration;

use checker::{Story, StoryEvent};
use history::text::count;
use itertools::Itertools as _;
use report::words::truncate;
use serde_json::Value;

use super::ids::Offender;
use super::ranking::{Baseline, FaultSpan, Relation, Suspect};
use super::{MAX_OFFENDERS, Sources, Trace};
use crate::logs::is_distinctive;

/// The maximum number of writes in a timeline. If there are more, the middle ones are omitted. `MAX_LINES`
/// limits log lines in the same way.
const MAX_OPS: usize = 6;
const MAX_LINES: usize = 40;
/// The maximum number of faults to show that overlap the timeline but aren't suspected causes.
const MAX_OTHER_FAULTS: usize = 4;
const MAX_MISSING_LINES: usize = 3;
/// If injecting a fault takes longer than this, the timeline also shows when the fault took effect.
const SLOW_INJECTION: Duration = Duration::from_millis(10);
/// Requests and responses are cut after this many characters.
const MAX_TEXT: usize = 200;
/// The maximum length of a sentence about a request fault, chosen to fit in two word-wrapped rows of the
/// terminal summary.
const MAX_SENTENCE: usize = 180;
const MIN_REQUEST_NAME: usize = 30;

pub(super) struct Narrator<'a> {
    pub(super) sources: &'a Sources<'a>,
    /// The operations and log lines of the offending ID to describe.
    pub(super) trace: &'a Trace<'a>,
    pub(super) offender: &'a Offender,
    /// The number of offending IDs that were traced. `others` is the number of non-offending IDs that were
    /// traced for comparison.
    pub(super) followed: usize,
    pub(super) others: usize,
    pub(super) baseline: &'a Baseline<'a>,
    pub(super) faults: &'a [FaultSpan],
    pub(super) suspects: &'a [Suspect],
    /// False if some of the nodes' output wasn't searched for the IDs.
    pub(super) is_complete: bool,
}

impl Narrator<'_> {
    /// Returns sentences about the suspected faults and the ID's most relevant log line, for the finding's
    /// summary.
    pub(super) fn sentences(&self) -> Vec<String> {
        let mut sentences = self.assumption().into_iter().collect_vec();
        sentences.extend(self.fault_sentences());
        // If one request fault was injected repeatedly, it already explains the finding. Omit the log line to
        // leave room in the summary.
        if self.repeated_request_fault().is_some() {
            return sentences;
        }
        let unusual = self.trace.work().filter(|line| !self.baseline.is_usual(line)).last();
        if let Some(line) = unusual.or_else(|| self.trace.work().last()) {
            let node = self.sources.names.node(line.node);
            sentences.push(format!(
                "At {:.2} s, {node} logged about an offending ID: {}",
                line.at.as_secs_f64(),
                line.text
            ));
        }
        sentences
    }

    /// Returns the first fault if there were several faults, all of the same kind and all injected into the
    /// same type of request.
    pub(super) fn repeated_request_fault(&self) -> Option<&FaultSpan> {
        let [first, _, ..] = self.faults else { return None };
        let are_equal = self.faults.iter().map(|fault| (&fault.kind, &fault.request)).all_equal();
        (first.request.is_some() && are_equal).then_some(first)
    }

    fn fault_sentences(&self) -> Vec<String> {
        if let Some(first) = self.repeated_request_fault() {
            let sentence = format!("One fault was injected {} times: {}.", self.faults.len(), first.label);
            return vec![shorten_request(&sentence, request_name(first))];
        }
        if let Some(best) = self.suspects.first()
            && best.relation == Relation::Contained
        {
            return vec![content_sentence(&self.faults[best.fault])];
        }
        let mut sentences = Vec::new();
        for (rank, suspect) in self.suspects.iter().enumerate() {
            sentences.push(format!("{}: {}.", self.introduce(rank), self.cite(suspect)));
            // Stop after the first fault that targets a request. Such faults have long descriptions, and the
            // summary would be truncated if it listed several.
            if self.faults[suspect.fault].request.is_some() {
                break;
            }
        }
        if self.suspects.is_empty() && !self.faults.is_empty() {
            sentences.push("No fault stands out by its timing.".to_owned());
        }
        sentences
    }

    fn assumption(&self) -> Option<String> {
        let column = self.offender.assumed_column()?;
        let origin = self.trace.origin;
        Some(format!(
            "This report assumes that the column `{column}` holds the `{}` of `{}`.",
            origin.field.name(),
            origin.op.f
        ))
    }

    /// Returns the phrase that introduces the suspected fault with this rank, such as "The next best match".
    fn introduce(&self, rank: usize) -> String {
        let suspect = &self.suspects[rank];
        let is_tied = |other: &Suspect| other.score == suspect.score;
        let Some(previous) = self.suspects[..rank].last() else {
            let tied = if self.suspects.get(1).is_some_and(is_tied) { "tied for " } else { "" };
            return match self.faults.len() {
                1 => "The only fault so far".to_owned(),
                all => format!("Of {all} faults, {tied}the best match by timing"),
            };
        };
        let fault = &self.faults[suspect.fault];
        if self.faults[previous.fault].overlaps(fault.began, fault.healed) {
            "Another fault was active at the same time, so the two may have acted together".to_owned()
        } else if is_tied(previous) {
            "An equally good match".to_owned()
        } else {
            "The next best match".to_owned()
        }
    }

    fn cite(&self, suspect: &Suspect) -> String {
        let fault = &self.faults[suspect.fault];
        let clause = self.sources.circumstances.describe_fault(&fault.kind, fault.began);
        let clause = clause.unwrap_or_else(|| fault.label.clone());
        let relation = match suspect.relation {
            // Say "overlapped" instead of "hit", because the request that got the fault may have been for a
            // different ID.
            Relation::InFlight if fault.request.is_some() => "overlapped an operation on",
            Relation::InFlight => "hit a request in flight for",
            Relation::Contained => "hit an exchange that contained",
            Relation::Logged => "hit a node that had logged",
            Relation::During => "overlapped the work on",
            Relation::After => "followed the last recorded work on",
            Relation::Before => "ended just before the work on",
        };
        format!("{clause}. This fault {relation} {}", self.ids(suspect.traces.len()))
    }

    fn ids(&self, number: usize) -> String {
        match self.followed {
            1 => "the offending ID".to_owned(),
            MAX_OFFENDERS => format!("{number} of {MAX_OFFENDERS} sampled offending IDs"),
            all => format!("{number} of {all} offending IDs"),
        }
    }

    pub(super) fn story(&self) -> Story {
        let mut story = Story {
            name: self.trace.origin.field.name().to_owned(),
            value: history::printable(&self.trace.origin.field.text).into_owned(),
            id_count: self.followed,
            fault_ids: self.suspects.iter().map(|suspect| suspect.fault).collect(),
            ..Story::default()
        };

        let overlapping =
            self.faults.iter().positions(|fault| fault.overlaps(self.trace.start(), self.trace.end()));
        let other_faults = overlapping.filter(|id| !story.fault_ids.contains(id)).collect_vec();
        for id in story.fault_ids.iter().chain(ends(&other_faults, MAX_OTHER_FAULTS)) {
            story.events.extend(self.fault_events(*id));
        }
        let (requests, responses) = self.op_events();
        story.events.extend(requests);
        let origin = self.trace.origin.op;
        for line in ends(&self.trace.log.lines, MAX_LINES) {
            // Never show a log line before the write that created the ID. Log times are coarse, and could
            // otherwise reverse the order.
            let at = if origin.is_write { line.at.max(origin.start()) } else { line.at };
            story.events.push(event(at, self.sources.names.node(line.node), line.text.clone()));
        }
        story.events.extend(responses);
        story.events.sort_by_key(|event| event.at_ms);
        story.notes = self.notes(other_faults.len());
        let mut shown_faults = story.events.iter().filter_map(|event| event.fault_id);
        if shown_faults.any(|id| self.faults[id].request.is_some()) {
            story.notes.push("The faults in this timeline may have hit requests for other IDs.".to_owned());
        }
        story
    }

    fn fault_events(&self, id: usize) -> Vec<StoryEvent> {
        let FaultSpan { label, heal_label, began, effective, heal_requested, .. } = &self.faults[id];
        // Show the heal at the time it was requested, because a node can resume work before the heal is
        // confirmed.
        let mut stages = vec![(*began, label.clone()), (*heal_requested, heal_label.clone())];
        // Also show when a slow injection took effect. On a busy machine, a process can keep working for a
        // while after the kill was requested.
        if *effective > *began + SLOW_INJECTION {
            stages.insert(1, (*effective, format!("in effect: {label}")));
        }
        let events = stages.into_iter().map(|(at, text)| event(at, "fault".to_owned(), text));
        events.update(|event| event.fault_id = Some(id)).collect()
    }

    /// Returns the timeline events for the ID's operations, as `(requests, responses)`.
    fn op_events(&self) -> (Vec<StoryEvent>, Vec<StoryEvent>) {
        let names = self.sources.names;
        let json = |value: &Value| if value.is_null() { String::new() } else { format!(" {value}") };
        let mut requests = Vec::new();
        let mut responses = Vec::new();
        for op in self.shown_ops() {
            let stage = |at, text: String| {
                let text = (self.sources.output.conceal)(&text);
                let mut event =
                    event(at, names.client(op.process), truncate(&history::printable(&text), MAX_TEXT));
                event.op = Some(op.invoked.index);
                event
            };
            let to = op.node.map_or_default(|node| format!(" to {}", names.node(node)));
            requests.push(stage(op.start(), format!("request{to}: {}{}", op.f, json(&op.arguments))));
            if op.completed.is_some() {
                responses.push(stage(op.end(), format!("{} → {}{}", op.f, op.outcome, json(&op.result))));
            }
        }
        (requests, responses)
    }

    /// Returns the operations to show in the timeline: up to `MAX_OPS` writes, and the first and last read.
    fn shown_ops(&self) -> Vec<&super::Op<'_>> {
        let (writes, reads): (Vec<_>, Vec<_>) = self.trace.ops.iter().copied().partition(|op| op.is_write);
        ends(&writes, MAX_OPS).chain(ends(&reads, 2)).copied().collect()
    }

    fn notes(&self, other_faults: usize) -> Vec<String> {
        let Trace { origin, ops, log, .. } = self.trace;
        let mut notes = self.assumption().into_iter().collect_vec();
        if self.sources.is_capped {
            notes.push(
                "The query reached its row limit, so there are no known good IDs to compare with.".to_owned(),
            );
        }
        if !self.is_complete {
            notes.push(
                "Some output of the nodes was not searched, because it was too large or unreadable."
                    .to_owned(),
            );
        } else if !log.has_dropped_shapes {
            for (line, ids) in self.baseline.missing(self.trace, Duration::MAX).iter().take(MAX_MISSING_LINES)
            {
                notes.push(format!(
                    "Not found for this ID, but logged for {ids} of {} other IDs: a line like \"{}\" from {}.",
                    self.others,
                    line.text,
                    self.sources.names.node(line.node)
                ));
            }
        }
        if log.total == 0 {
            notes.push("No log line with this ID was found.".to_owned());
        }
        if !is_distinctive(&origin.field.text) {
            notes.push(
                "This ID is short, so it only matches log lines in which it follows its name.".to_owned(),
            );
        }
        let omitted = [
            (ops.len() - self.shown_ops().len(), "more operation"),
            (log.total - log.lines.len().min(MAX_LINES), "more log line"),
            (other_faults.saturating_sub(MAX_OTHER_FAULTS), "more overlapping fault"),
        ];
        let omitted = omitted.iter().filter(|(number, _)| *number > 0);
        let omitted = omitted.map(|(number, what)| count(number, what)).join(", ");
        if !omitted.is_empty() {
            notes.push(format!("Not shown: {omitted}."));
        }
        notes
    }
}

fn request_name(fault: &FaultSpan) -> &str {
    fault.request.as_ref().map_or("", |[_, _, name]| name.as_str())
}

/// Describes a fault that hit a request or response containing an offending ID.
fn content_sentence(fault: &FaultSpan) -> String {
    let name = request_name(fault);
    let place = if name.starts_with("COMMIT after ") { "transaction" } else { "exchange" };
    let at = fault.began.as_secs_f64();
    let sentence = format!("At {at:.2} s, {}. That {place} contained an offending ID.", fault.label);
    shorten_request(&sentence, name)
}

/// Shortens the request's name in a sentence, so that a summary doesn't cut off the outcome.
fn shorten_request(sentence: &str, name: &str) -> String {
    let room = MAX_SENTENCE.saturating_sub(sentence.chars().count() - name.chars().count());
    sentence.replacen(name, &truncate(name, room.max(MIN_REQUEST_NAME)), 1)
}

fn event(at: Duration, source: String, text: String) -> StoryEvent {
    // Round to the nearest millisecond, as `nodes.log` does.
    let at_ms = (at + Duration::from_micros(500)).as_millis().try_into().unwrap_or(u64::MAX);
    StoryEvent { at_ms, source, text, op: None, fault_id: None }
}

/// Returns at most `max` items, half from each end.
fn ends<T>(items: &[T], max: usize) -> impl Iterator<Item = &T> {
    let (head, rest) = items.split_at(items.len().min(max / 2));
    head.iter().chain(rest.iter().tail(max / 2))
}
