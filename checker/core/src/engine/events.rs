//! The invocations and acknowledgements of one key's ops, in history order.

use crate::evidence::certificate::small;
use crate::testing::Mutant;

/// An event of the history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Event {
    /// The op with this number is invoked.
    Invoked(u32),
    /// The op with this number is acknowledged.
    Acknowledged(u32),
}

/// Returns the events of `ops` in history order. Each op is a pair of its invocation line and its
/// acknowledgement line. The ops must be sorted by invocation, so only the acknowledgements of in-flight ops
/// need sorting here.
pub(crate) fn events(
    ops: &mut dyn ExactSizeIterator<Item = (u64, Option<u64>)>,
    mutant: Mutant,
) -> Vec<Event> {
    let mut events = Vec::with_capacity(2 * ops.len());
    // The (acknowledgement line, op number) of each in-flight op, latest first, so that the earliest can be
    // popped.
    let mut ends: Vec<(u64, u32)> = Vec::new();
    for (number, (from, to)) in ops.enumerate() {
        let number = small(number);
        while let Some((_, ended)) = ends.pop_if(|(end, _)| ended_before(*end, from, mutant)) {
            events.push(Event::Acknowledged(ended));
        }
        events.push(Event::Invoked(number));
        if let Some(end) = to {
            let place = ends.partition_point(|&(other, _)| other > end);
            ends.insert(place, (end, number));
        }
    }
    events.extend(ends.into_iter().rev().map(|(_, ended)| Event::Acknowledged(ended)));
    events
}

/// True if an op acknowledged at line `end` must take effect before an op invoked at line `from`.
fn ended_before(end: u64, from: u64, mutant: Mutant) -> bool {
    end < from && !mutant.is(Mutant::DropsRealTime)
}
