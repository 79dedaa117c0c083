//! Sets and counters that are only eventually consistent, such as CRDTs and gossip.
//!
//! A read during the run may be arbitrarily stale, but must not include anything that was never added. After
//! the faults are healed, the nodes get time to converge. Every key is then read on every node, and these
//! *final* reads must include every acknowledged add.
//!
//! | op | invocation | completion |
//! |---|---|---|
//! | add | `"f":"add","value":7` | `"value":7` |
//! | read | `"f":"read","value":null` | `"value":[3,7]` of a set, `"value":10` of a counter |
//! | final read | `"f":"read","value":"final"`, or Jepsen's `:final? true` | the same |
//!
//! Session guarantees, such as monotonic reads, are out of scope.

mod counter;
mod generator;
mod set;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use checker::{Assessment, By, Caveat, Verdict, Witness};
use history::{Attempt, Invocation, Key, Operation, Unreadable};
use serde_json::Value;

pub(crate) use self::counter::definition as counter;
pub(crate) use self::set::definition as set;
use crate::messages::bad;
use crate::registry::Flag;

/// The `--settle` flag: the time allowed for convergence. The maximum is 40 s, because a run's final reads
/// must finish within a minute.
const SETTLE: Flag = Flag::seconds(
    "settle",
    "How long the healed nodes may take to converge before the final reads; without this flag, the run waits \
     for 10 to 40 s, until they have converged",
    MAX_SETTLE,
    MAX_SETTLE,
)
.without_default();
const MAX_SETTLE: u32 = 40;

/// The argument of a final read.
const FINAL: &str = "final";

/// Parses a read's invocation, and returns true if it is marked as a final read.
fn is_final(Invocation { f, value }: &Invocation) -> Result<bool, Unreadable> {
    match value {
        Value::Null => Ok(false),
        value if value == FINAL => Ok(true),
        _ => Err(bad("value", f, r#"null or "final" in its invocation"#, value)),
    }
}

fn ask_read(is_final: bool) -> Invocation {
    Invocation { f: "read".to_owned(), value: if is_final { FINAL.into() } else { Value::Null } }
}

/// The ops on one key, in the order of their invocations.
type Ops<'a, O> = Vec<&'a Attempt<O, <O as Operation>::Ret>>;

/// Checks each key independently. `check` returns the first violation on one key.
fn assess_keys<O: Operation>(
    attempts: &[Attempt<O, O::Ret>],
    mut check: impl FnMut(&Ops<'_, O>) -> Option<Witness>,
) -> Assessment {
    let mut keys: BTreeMap<Option<&Key>, Ops<'_, O>> = BTreeMap::new();
    for attempt in attempts {
        keys.entry(attempt.key.as_ref()).or_default().push(attempt);
    }
    let violations: Vec<Witness> = keys.values().filter_map(&mut check).collect();
    let first = violations.into_iter().min_by_key(|witness| witness.prefix_ends);
    let verdict = first
        .map_or(Verdict::Valid { linearization: None }, |first| Verdict::Invalid { witness: first.into() });

    // Add a caveat if a key has no successful final read, because lost adds on that key would go unnoticed.
    let reads = attempts.iter().filter(|attempt| attempt.op.is_read() && attempt.ret().is_some());
    let read: BTreeSet<_> =
        reads.filter(|read| read.op.invocation().value == FINAL).map(|read| read.key.as_ref()).collect();
    let mut assessment = Assessment::new(verdict, Vec::new());
    assessment.caveat = keys.keys().find(|key| !read.contains(*key)).map(|key| {
        let key = key.map_or_default(|key| format!(" of key {key}"));
        Caveat::Unchecked(format!("no final read{key} succeeded"))
    });
    assessment
}

fn witness<O: Operation>(sentence: String, ops: &[&Attempt<O, O::Ret>]) -> Witness {
    let by = By { engine: "the rules of eventual consistency".into(), since: "adds commute".into() };
    Witness::of_rule(by, sentence, ops)
}

/// Whether an add may have taken effect before a read ended.
fn may_precede<O, R>(add: &Attempt<O, R>, read: &Attempt<O, R>) -> bool {
    !add.failed() && read.completed.is_some_and(|end| add.invoked.index < end.index)
}
