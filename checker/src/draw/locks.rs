//! Computes the figure that shows which clients held a lock over time.

use checker_core::{Names, Witness};
use serde_json::{Value, json};

use crate::draw::impact::{Hold, Holds};

/// The figure centers on one hold (a period in which a client held the lock). It selects up to `BEFORE`
/// earlier holds, and up to `AFTER` holds counting from that hold.
const BEFORE: usize = 4;
const AFTER: usize = 24;

/// Returns the holds of one lock around the witness's overlap. Falls back to the first overlap, and then to
/// the first hold. Returns `null` if no client held a lock.
pub(super) fn figure(holds: &Holds, witness: Option<&Witness>, names: &Names) -> Value {
    let is_named = |hold: &&Hold| witness.is_some_and(|witness| witness.prefix_ends == hold.from.index);
    let overlap = holds.overlapping().find(is_named).or_else(|| holds.overlapping().next());
    let Some(subject) = overlap.or(holds.0.first()) else { return Value::Null };

    let of_lock: Vec<&Hold> = holds.0.iter().filter(|hold| hold.key == subject.key).collect();
    let place = of_lock.partition_point(|hold| hold.from < subject.from);
    let mut drawn = of_lock[place.saturating_sub(BEFORE)..of_lock.len().min(place + AFTER)].to_vec();
    // Drop the holds that begin after both overlapping holds have ended. They would stretch the time axis and
    // make the overlap hard to see.
    if let Some(earlier) = subject.overlaps {
        let end = subject.end().max(holds.0[earlier].end());
        drawn.retain(|hold| hold.from.index < end);
    }
    // An overlap is drawn with both of its holds, however early the first began.
    let overlapped: Vec<&Hold> = drawn.iter().filter_map(|hold| Some(&holds.0[hold.overlaps?])).collect();
    drawn.extend(overlapped);
    drawn.sort_by_key(|hold| hold.from);
    drawn.dedup();

    let data = |hold: &&Hold| {
        json!({
            "process": hold.process,
            "client": names.client(hold.process),
            "from": hold.from,
            "to": hold.to,
            "overlaps": hold.overlaps.and_then(|other| drawn.iter().position(|hold| **hold == holds.0[other])),
        })
    };
    json!({ "key": subject.key, "all": of_lock.len(), "holds": drawn.iter().map(data).collect::<Vec<Value>>() })
}
