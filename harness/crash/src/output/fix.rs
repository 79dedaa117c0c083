//! Says what to change in the program: the fsyncs to add, or why no fsync helps.

use history::text::count;
use itertools::Itertools as _;

use crate::fixes::{AddedSync, CombinedSyncs, SuggestedFix};

const STORE_ORDER: &str = "and make the next stores into mappings only after that";

/// The fsyncs to add for all failures together.
pub(super) struct Fix {
    /// The line above the list, such as `add these 2 fsyncs; with them, the check passes in all states`.
    pub(super) heading: String,
    /// One line per fsync, such as `fsync log after the write in op 5`.
    pub(super) calls: Vec<String>,
}

impl Fix {
    pub(super) fn new(combined: &CombinedSyncs) -> Fix {
        let (what, pronoun) = match combined.syncs.len() {
            1 => ("this fsync".to_owned(), "it"),
            number => (format!("these {number} fsyncs"), "them"),
        };
        let result = match &combined.verification {
            None => "the list was not verified as a whole".to_owned(),
            Some(verification) => match verification.remaining.as_slice() {
                [] => format!("with {pronoun}, the check passes in {}", extent(verification.is_complete)),
                [first, ..] => format!("even with {pronoun}, the check can fail: {}", first.summary()),
            },
        };
        Fix {
            heading: format!("add {what}; {result}"),
            calls: combined.syncs.iter().map(describe_call).collect(),
        }
    }
}

fn extent(is_complete: bool) -> &'static str {
    if is_complete { "all states" } else { "a sample of states" }
}

fn describe_call(sync: &AddedSync) -> String {
    let call = format!("fsync {} after the {} in {}", sync.target, sync.follows.noun(), describe_ops(sync));
    if sync.precedes_stores { format!("{call}, {STORE_ORDER}") } else { call }
}

/// Names the ops that a sync should follow, as in `op 5 and 2 similar ops`.
fn describe_ops(sync: &AddedSync) -> String {
    match sync.similar {
        0 => format!("op {}", sync.after + 1),
        similar => format!("op {} and {}", sync.after + 1, count(similar, "similar op")),
    }
}

/// Describes the fix for one kind of failure. Returns `None` if the search for a fix was skipped or
/// interrupted.
pub(super) fn describe_fix(fix: &SuggestedFix) -> Option<String> {
    let advice = match fix {
        SuggestedFix::Syncs { syncs, is_complete } => {
            let describe = |sync: &AddedSync| format!("{} after {}", sync.description, describe_ops(sync));
            let mut parts = syncs.iter().map(describe).join(", and ");
            if syncs.iter().any(|sync| sync.precedes_stores) {
                parts = format!("{parts}, {STORE_ORDER}");
            }
            return Some(format!("{parts} (prevents this failure in {})", extent(*is_complete)));
        }
        SuggestedFix::NothingLost { has_mappings: true } => {
            "no fsync helps, because the check fails even if nothing is lost. Make the change atomic"
        }
        SuggestedFix::NothingLost { has_mappings: false } => {
            "no fsync helps, because killing the program at this point leaves the same files. Make the change \
             atomic, for example by writing a new file, syncing it, and renaming it over the old one"
        }
        SuggestedFix::SyncEverything => {
            "an fsync after every op prevents it in the states that were checked, but no short list of fsyncs \
             was found"
        }
        SuggestedFix::NoSync => {
            "no fsync prevents it, not even one after every op. Make recovery detect incomplete writes, or make \
             the change atomic"
        }
        SuggestedFix::HiddenByMapping => {
            "sync the mapped file after its stores, and before you acknowledge them or rely on them. This is not \
             verified, because the harness cannot see when a store happens"
        }
        SuggestedFix::OutOfTime => "none was found in time; raise --reduce-for",
        SuggestedFix::NotSearched => return None,
    };
    Some(advice.to_owned())
}
