//! Scans a history for the watch scenarios that the coverage report counts, such as a watch on a single key.

use std::collections::{BTreeMap, BTreeSet};

use checker::watch::{Event, Op, Received, Ret};
use history::{Kind, Line};
use workload::Watches;
use workload::store::{Request, StoreOps as _, Watch};

use super::run;

/// Coverage labels for the kind of watch that received events: a non-prefix range, an unbounded range, or a
/// single key.
const RANGE: &str = "range watched";
const OPEN_RANGE: &str = "open range watched";
const ONE_KEY: &str = "single key watched";
/// Coverage label: a watcher received a progress notification that it hadn't requested.
const PERIODIC: &str = "periodic progress";
/// Coverage label: a watch started exactly at a compaction revision, and received a deletion at that
/// revision.
const DELETION: &str = "compacted at deletion";

pub(super) const SITUATIONS: &[&str] = &[RANGE, OPEN_RANGE, ONE_KEY, PERIODIC, DELETION];

pub(super) fn situations(lines: &[Line<Op, Ret>]) -> Vec<&'static str> {
    let mut open = BTreeMap::new();
    let mut compacted = BTreeSet::new();
    let mut situations = Vec::new();
    for line in lines {
        let Line::Client(seen) = line else { continue };
        if let Kind::Invoke(op) = &seen.kind {
            open.insert(seen.process, Watches::default().begin(op, seen.key.as_ref()).0);
            continue;
        }
        match (open.remove(&seen.process), &seen.kind) {
            (Some(Request::Compact(revision)), Kind::Ok(_)) => {
                compacted.insert(revision.0.cast_unsigned());
            }
            (Some(Request::Watch(watch)), Kind::Ok(Ret::Received(Received { from, events, progress }))) => {
                let is_deletion_at_start =
                    |Event(revision, _, value): &Event| revision == from && value.is_none();
                if compacted.contains(from) && events.iter().any(is_deletion_at_start) {
                    situations.push(DELETION);
                }
                if progress.is_some() && !watch.requests_progress {
                    situations.push(PERIODIC);
                }
                if !events.is_empty() {
                    situations.extend(shape(watch));
                }
            }
            _ => {}
        }
    }
    situations
}

/// Classifies a watch by its key range. Returns `None` for a prefix watch.
fn shape(watch: Watch) -> Option<&'static str> {
    match run(watch.keys) {
        kv::Keys::One(_) => Some(ONE_KEY),
        kv::Keys::From(_) => Some(OPEN_RANGE),
        range @ kv::Keys::Between(..) => {
            (range != kv::Keys::with_prefix(range.first().clone())).then_some(RANGE)
        }
    }
}
