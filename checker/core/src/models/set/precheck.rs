//! Checks each element of a set separately, in one pass. This precheck also works if a value is added
//! repeatedly, which the set's fast decision rule doesn't support.
//!
//! A read must show every element that was acknowledged or read before it began. It must not show an element
//! whose first add began after the read ended.

use std::collections::BTreeSet;
use std::sync::Arc;

use rustc_hash::{FxHashMap, FxHashSet};

use crate::engine::events::{Event, events};
use crate::engine::meter::{Meter, Reserved, Stop};
use crate::engine::rules::{Precheck, Violation};
use crate::set::{Op, Ret, Set};
use crate::span::Span;
use crate::testing::Mutant;

pub(super) static PRECHECK: Precheck<Set> = Precheck {
    name: "elements",
    since: "a set has exactly the elements that were added",
    property: "every read has all elements that were acknowledged or read before it, and only elements that were added",
    find,
};

/// The memory that `find` reserves per op, in bytes.
const BYTES: usize = 64;

#[expect(clippy::trivially_copy_pass_by_ref, reason = "all prechecks have this signature")]
fn find(
    _: &Set,
    initial: &Arc<BTreeSet<u64>>,
    spans: &[Span<'_, Op>],
    meter: &Meter,
) -> Result<Option<Violation>, Stop> {
    let _reserved = Reserved::new(meter, spans.len(), BYTES)?;
    let mut possible: FxHashSet<u64> = initial.iter().copied().collect();
    let mut certain = possible.clone();
    // The elements known to be in the set, in the order of discovery. Each comes with the add or read that
    // proves its presence, or `None` for an initial element.
    let mut proofs: Vec<(u64, Option<u32>)> = initial.iter().map(|&element| (element, None)).collect();
    // For each read in flight, the length of `proofs` at its invocation. The read must return those elements.
    let mut due: FxHashMap<u32, usize> = FxHashMap::default();

    for event in events(&mut spans.iter().map(|span| (span.from(), span.to())), Mutant::None) {
        let (Event::Invoked(op) | Event::Acknowledged(op)) = event;
        let span = &spans[op as usize];
        match (event, span.attempt.op, span.ret()) {
            (Event::Invoked(_), Op::Add(element), _) => {
                possible.insert(element);
            }
            (Event::Invoked(_), Op::Read, _) => {
                due.insert(op, proofs.len());
            }
            (Event::Acknowledged(_), Op::Add(element), _) => {
                if certain.insert(element) {
                    proofs.push((element, Some(op)));
                }
            }
            (Event::Acknowledged(_), Op::Read, Some(Ret::Elements(shown))) => {
                let due = &proofs[..due.remove(&op).expect("the read was invoked")];
                if let Some((_, proof)) = due.iter().find(|(element, _)| !shown.contains(element)) {
                    return Ok(Some(Violation { culprit: op, others: Vec::from_iter(*proof), since: None }));
                }
                for &element in shown.iter() {
                    if !possible.contains(&element) {
                        return Ok(Some(Violation { culprit: op, others: Vec::new(), since: None }));
                    }
                    if certain.insert(element) {
                        proofs.push((element, Some(op)));
                    }
                }
            }
            (Event::Acknowledged(_), Op::Read, _) => {}
        }
    }
    Ok(None)
}
