//! Builds the calls that delete a stream or set its metadata, and finds deletion scenarios in a history for
//! coverage reporting.

use std::collections::BTreeMap;

use checker::events::{Expected, Metadata, Op, Ret};
use events::{Append, Command, NewEvent, Write};
use history::{Key, Kind, Line, Process};
use replica::Call;

use super::{condition, id};

/// Coverage label: a deleted stream is written again.
const WRITTEN_AGAIN: &str = "stream written again";
/// Coverage label: an append from before a stream's deletion is retried after the deletion.
const REPEATED: &str = "old append repeated";
/// Coverage label: a read of a whole stream starts after revision 0, because earlier events were deleted or
/// truncated.
const HIDDEN: &str = "events hidden";

/// The situations that this module detects.
pub(super) const ALL: [&str; 3] = [WRITTEN_AGAIN, REPEATED, HIDDEN];

fn name(key: Option<&Key>) -> &str {
    key.map_or("", Key::as_str)
}

/// The call that deletes a stream.
pub(super) fn delete(key: Option<&Key>, event: u64, expected: Expected, is_final: bool) -> Call<()> {
    let stream = name(key).to_owned().into();
    let delete = events::Delete { stream, expected: condition(expected), is_final, id: id(event) };
    Call::Write { request: None, command: Command::Delete(delete).encode(None) }
}

/// The append that sets the metadata of a stream.
pub(super) fn described(key: Option<&Key>, event: u64, metadata: Metadata) -> Append {
    let event = NewEvent {
        id: id(event),
        kind: "$metadata".into(),
        is_json: true,
        data: metadata.value().to_string().into(),
        ..NewEvent::default()
    };
    let stream = format!("$${}", name(key)).into();
    Append {
        writes: vec![Write { stream, expected: events::Expected::Any, events: vec![event] }],
        checks: Vec::new(),
    }
}

/// Returns one entry for each time that a situation in [`ALL`] occurs in the history.
pub(super) fn situations(lines: &[Line<Op, Ret>]) -> Vec<&'static str> {
    let mut open: BTreeMap<Process, (&Key, &Op, Option<u64>)> = BTreeMap::new();
    // The position of the last known deletion of each stream.
    let mut deleted: BTreeMap<&Key, u64> = BTreeMap::new();
    let mut occurred = Vec::new();
    for line in lines {
        let Line::Client(seen) = line else { continue };
        match &seen.kind {
            Kind::Invoke(op) => {
                if let Some(key) = &seen.key {
                    open.insert(seen.process, (key, op, deleted.get(key).copied()));
                }
            }
            Kind::Ok(ret) => match (open.get(&seen.process), ret) {
                (Some((key, Op::Delete { .. }, _)), Ret::Changed { position }) => {
                    deleted.insert(key, *position);
                }
                (Some((_, Op::Append { .. }, Some(deleted))), Ret::Appended { position, .. }) => {
                    occurred.push(if position > deleted { WRITTEN_AGAIN } else { REPEATED });
                }
                (Some((_, Op::Read { last: None }, _)), Ret::Events(events))
                    if events.first().is_some_and(|first| first.revision > 0 && first.stream.is_none()) =>
                {
                    occurred.push(HIDDEN);
                }
                _ => {}
            },
            _ => {}
        }
    }
    occurred
}
