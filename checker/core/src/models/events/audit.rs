//! Validates the checker's assumptions: every op names its stream, and event IDs are unique.

use history::{Attempt, History};
use rustc_hash::FxHashMap;

use super::facts::is_of_all;
use super::{ALL, Op, Ret};
use crate::interface::Caveat;

/// Reports the first op that violates an assumption.
pub(super) fn audit(history: &History<Op, Ret>) -> Option<Caveat> {
    let mut added_by: FxHashMap<u64, &Attempt<Op, Ret>> = FxHashMap::default();
    history.attempts.iter().find_map(|attempt| {
        let why = misplaced(attempt).or_else(|| {
            attempt.op.events().iter().find_map(|event| {
                let earlier = added_by.insert(*event, attempt)?;
                let line = earlier.invoked.index;
                let is_repeated =
                    line != attempt.invoked.index && earlier.op == attempt.op && earlier.key == attempt.key;
                (!is_repeated).then(|| {
                    format!("adds event {event} again, and does not repeat the whole op at index {line}")
                })
            })
        })?;
        Some(Caveat::Uncheckable(format!("the op at index {} {why}", attempt.invoked.index)))
    })
}

/// Returns the reason if the op's key is missing, or inconsistent with the op or its response.
fn misplaced(attempt: &Attempt<Op, Ret>) -> Option<String> {
    let Some(key) = &attempt.key else { return Some("needs its stream as its key".to_owned()) };
    if is_of_all(key) {
        return (!attempt.op.events().is_empty()).then(|| format!("changes `{ALL}`, which can only be read"));
    }
    if matches!(attempt.op, Op::Follow { prefix: Some(_), .. }) {
        return Some(format!("has a prefix, which selects streams only in `{ALL}`"));
    }
    let (Ret::Events(events) | Ret::Followed { events, .. }) = attempt.ret()? else { return None };
    let other = events.iter().filter_map(|seen| seen.stream.as_ref()).find(|stream| *stream != key)?;
    Some(format!("reads {key}, and its response names the stream {other}"))
}
