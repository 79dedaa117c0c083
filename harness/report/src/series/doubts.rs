//! Explains why a series as a whole is *unknown*, for example because parts are missing, and what the user
//! can change.

use itertools::Itertools as _;

use crate::{Doubt, Synopsis, Totals};

/// The reason why the results of some seeds are missing or can't be used.
#[derive(Clone, Copy)]
pub(super) enum Gap {
    Stopped,
    NoParts,
    MissingPart,
    UnfinishedPart,
    DuplicatePart,
    ForeignPart,
}

impl Gap {
    fn headline_and_hint(self) -> (&'static str, &'static str) {
        match self {
            Gap::Stopped => {
                ("stopped before all runs had finished", "run the command again, and let it finish")
            }
            Gap::NoParts => ("nothing to merge", "name the --out directory of commands that ran with --part"),
            Gap::MissingPart => {
                ("some parts are missing", "run the missing parts with --part, then merge again")
            }
            Gap::UnfinishedPart => {
                ("some seeds haven't run yet", "repeat the command of a part to resume it")
            }
            Gap::DuplicatePart => ("a part was given twice", "merge only one copy of each part"),
            Gap::ForeignPart => {
                ("the parts don't belong together", "run all parts with the same flags and the same harness")
            }
        }
    }
}

/// Combines all reasons for an unknown verdict into one explanation. `gaps` holds the cause of each
/// [`Doubt::Incomplete`], in the same order.
pub(super) fn synopsis(doubts: &[Doubt], gaps: &[Gap], totals: &Totals) -> Option<Synopsis> {
    // Take the headline and the hint from the likeliest root cause: missing results, then a failed fault
    // command, then inconclusive runs.
    let (headline, hint) = match (gaps.first(), doubts.first()?) {
        (Some(gap), _) => gap.headline_and_hint(),
        (None, _) if doubts.iter().any(|doubt| has_failed_command(doubt, totals)) => (
            "a requested fault never took effect",
            "fix the failing command in the system file, or remove the fault from --nemesis",
        ),
        (None, _) if doubts.iter().any(|doubt| matches!(doubt, Doubt::Inconclusive { .. })) => {
            let own = totals.first_inconclusive.as_ref().and_then(|first| first.hint.as_deref());
            ("the runs tested too little", own.unwrap_or("inject fewer faults, or raise --time-limit"))
        }
        (None, Doubt::TooFewRuns { .. }) => {
            ("too few runs for a verdict", "raise --for, or give more --seeds")
        }
        (None, Doubt::UntestedWrites(_)) => {
            ("some writes were not tested", "raise --for; the report's table of requests lists all gaps")
        }
        (None, Doubt::UnkilledRoles(_)) => ("a role was never killed", "raise --for, or give more --seeds"),
        (None, Doubt::NoFailover) => (
            "no failover happened",
            "check the nodes' logs; if the system needs longer to elect a leader, raise --failover-timeout",
        ),
        (None, _) => (
            "a requested fault never took effect",
            "raise --time-limit, give more --seeds, or remove the fault from --nemesis",
        ),
    };
    let mut synopsis = Synopsis::new(headline);
    synopsis.hint = Some(hint.to_owned());

    let mut ineffective = Vec::new();
    for doubt in doubts {
        match doubt {
            Doubt::NoEffect(kind) => ineffective.push(format!("`{kind}`")),
            _ => synopsis.sentences.push(as_sentence(&doubt.to_string())),
        }
    }
    if !ineffective.is_empty() {
        synopsis.sentences.push(format!("{} had no effect in any run.", ineffective.iter().join(", ")));
    }
    Some(synopsis)
}

/// True if `doubt` is about a fault without effect, and one of that fault's commands failed. Such a failure
/// leaves a note with the signature `FAULT:COMMAND`.
fn has_failed_command(doubt: &Doubt, totals: &Totals) -> bool {
    let Doubt::NoEffect(kind) = doubt else { return false };
    totals.notes.keys().filter_map(|signature| signature.split_once(':')).any(|(fault, _)| fault == kind)
}

/// Adds a period, and capitalizes the first word unless it is something like a path or a number.
fn as_sentence(doubt: &str) -> String {
    let mut sentence = format!("{}.", doubt.trim_end_matches('.'));
    let first_word = doubt.split(' ').next().unwrap_or_default();
    if !first_word.is_empty() && first_word.bytes().all(|byte| byte.is_ascii_lowercase()) {
        sentence[..1].make_ascii_uppercase();
    }
    sentence
}
