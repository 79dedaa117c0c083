//! Orders the time intervals (*zones*) during which a key held each value.
//!
//! Consider a register in which every value is written once. A write and the reads of its value form a
//! *cluster*. They are contiguous in any linearization, because an overwritten value never returns. Let `F`
//! be the cluster's first completion, and `S` its last invocation. If `F(X) < S(Y)`, some op of X completed
//! before some op of Y was invoked, so X must precede Y.
//!
//! ```text
//! forward (F < S)                            backward (S < F)
//!     ├──write──┤F                               ├────write────┤
//!                      S├──read──┤                   S├─────read────┤
//!                                                              F
//!     the value was there from F to S           it was there at some moment between S and F
//! ```
//!
//! The clusters can be ordered if and only if no two of them must each precede the other (Gibbons & Korach
//! 1997; the zones are from Anderson, Li et al.). To see why, take any longer cycle, and let X be its cluster
//! with the smallest `F`. Every other cluster Y follows some P with `F(P) < S(Y)`, so `F(X) < S(Y)` and X
//! must precede Y. But one such Y must also precede X, so those two conflict. Two zones conflict if both are
//! forward and overlap, or if a backward zone lies entirely inside a forward zone.
//!
//! To build the order, sort the forward zones by `S`, and place each backward zone at its `S`. If that point
//! is inside a forward zone, place the backward zone directly after it, which is possible because the
//! backward zone ends later. This takes one pass in ascending order of `S`, and visits each zone at most
//! twice.

use super::NONE;
use crate::testing::Mutant;

/// The first completion and the last invocation among the ops that wrote or read one value. Lines start at 1,
/// and line 0 precedes the history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Zone {
    /// The line of the first completion. [`NEVER`] if no op completed, in which case the value may never have
    /// been written.
    pub(crate) first_end: u32,
    /// The line on which the last op began.
    pub(crate) last_start: u32,
    /// The op that began last; [`NONE`] if there is none.
    pub(crate) last: u32,
}

/// The completion line of an op that never completes.
pub(super) const NEVER: u32 = u32::MAX;

impl Zone {
    /// A zone that contains no ops.
    pub(super) const EMPTY: Zone = Zone { first_end: NEVER, last_start: 0, last: NONE };

    /// True if an op in the zone completed, which proves that the key held the value.
    pub(super) fn happened(self) -> bool {
        self.first_end != NEVER
    }

    /// Adds an op. Ops may come in any order.
    pub(super) fn add(&mut self, span: u32, from: u32, to: u32) {
        self.first_end = self.first_end.min(to);
        if from >= self.last_start {
            self.last_start = from;
            self.last = span;
        }
    }

    /// Returns the zone that contains the ops of both zones.
    pub(super) fn and(self, other: Zone) -> Zone {
        let later = if other.last_start >= self.last_start { other } else { self };
        Zone { first_end: self.first_end.min(other.first_end), ..later }
    }
}

/// Converts a 0-based history index to a 1-based line. Returns `None` unless the line is below [`NEVER`].
pub(super) fn line(index: u64) -> Option<u32> {
    u32::try_from(index).ok()?.checked_add(1).filter(|&line| line != NEVER)
}

/// Returns the indexes of the zones in linearization order, omitting zones without a completed op. On
/// failure, returns two zones that must each precede the other.
///
/// `by_last_start` has the indexes of the zones with a completed op, in ascending order of `last_start`.
pub(super) fn arrange(
    zones: &[Zone],
    by_last_start: impl Iterator<Item = u32>,
    mutant: Mutant,
) -> Result<Vec<u32>, [u32; 2]> {
    let mut sequence =
        Arrangement { zones, mutant, placed: Vec::with_capacity(zones.len()), waiting: Vec::new() };
    let mut last_forward = None;
    for number in by_last_start {
        let zone = zones[number as usize];
        if zone.first_end > zone.last_start {
            sequence.waiting.push(number);
            continue;
        }
        if let Some(before) = last_forward.replace(number)
            && sequence.overlap(number, before)
        {
            return Err([before, number]);
        }
        sequence.place(number)?;
    }
    let Arrangement { mut placed, waiting, .. } = sequence;
    placed.extend(waiting);
    Ok(placed)
}

/// Returns the indexes of the zones with a completed op, in ascending order of `last_start`. Spans are in
/// invocation order, so indexing by span avoids a sort.
pub(super) fn by_last_start(zones: &[Zone], spans: usize) -> impl Iterator<Item = u32> {
    let mut starting = vec![NONE; spans];
    for (number, zone) in (0..).zip(zones) {
        if zone.happened() && zone.last != NONE {
            starting[zone.last as usize] = number;
        }
    }
    starting.into_iter().filter(|&number| number != NONE)
}

struct Arrangement<'z> {
    zones: &'z [Zone],
    mutant: Mutant,
    placed: Vec<u32>,
    /// The backward zones that haven't been placed yet. A zone is *backward* if all of its ops overlap
    /// (`last_start < first_end`), and otherwise *forward*.
    waiting: Vec<u32>,
}

impl Arrangement<'_> {
    /// True if the forward zone `zone` begins before the previous forward zone ends.
    fn overlap(&self, zone: u32, before: u32) -> bool {
        let slack = u32::from(self.mutant.is(Mutant::OverlapOffByOne));
        self.zones[zone as usize].first_end + slack < self.zones[before as usize].last_start
    }

    /// Appends the zone `forward` to the order. Each waiting zone goes before it if real time allows, and
    /// otherwise after it. Fails with the two conflicting zones if neither is possible.
    fn place(&mut self, forward: u32) -> Result<(), [u32; 2]> {
        let Zone { first_end, last_start, .. } = self.zones[forward as usize];
        let inside = self.waiting.partition_point(|&zone| self.zones[zone as usize].last_start < first_end);
        self.placed.extend(self.waiting.drain(..inside));
        self.placed.push(forward);
        for zone in self.waiting.drain(..) {
            if self.zones[zone as usize].first_end < last_start
                && !self.mutant.is(Mutant::AllowsBackwardInForward)
            {
                return Err([forward, zone]);
            }
            self.placed.push(zone);
        }
        Ok(())
    }
}
