//! Extracts the writes and deletions that a durability rule applies to from the history.

use std::collections::{BTreeMap, HashMap, HashSet};

use checker::proof;
use history::{Attempt, History, Operation as _};
use serde_json::Value;
use system_file::{Durability, OpField};
use workload::application::{Call, text_of};

use super::super::retries::first_invocation;
use super::value::{Id, passes_list, select};
use crate::settings::secrets::Secrets;

/// A value that an op has written, or may have written.
pub(super) struct Write {
    pub(super) id: Id,
    /// The original value, before normalization. It may be a secret.
    pub(super) text: String,
    /// The index of the op's first invocation.
    pub(super) invoked: u64,
    /// The index of the acknowledgement, if the op succeeded before the values were listed.
    pub(super) acknowledged: Option<u64>,
}

/// The parts of a history that a durability rule depends on.
#[derive(Default)]
pub(super) struct Writes {
    pub(super) all: Vec<Write>,
    /// The number of writes with each value.
    pub(super) counts: HashMap<Id, usize>,
    /// Pairs of positions in `all`, where two attempts of one op returned different values.
    pub(super) diverged: Vec<(usize, usize)>,
    /// The values that may have been deleted on purpose, by the ops in the rule's `unless` list.
    pub(super) removed: HashSet<Id>,
    /// The number of `unless` ops that may have deleted a value that we can't identify.
    pub(super) unknown_removals: usize,
    /// True if an op counted in `unknown_removals` may have deleted more than one value.
    pub(super) has_unknown_batch: bool,
    /// The history index of each event that begins or ends a fault.
    pub(super) faults: Vec<u64>,
    /// The first reason why some writes can't be checked.
    pub(super) doubt: Option<String>,
}

impl Writes {
    /// Collects the rule's writes and removals from the history. `listed_at` is the index at which the final
    /// op was invoked, if the rule has one.
    pub(super) fn new(
        history: &History<Call, Value>,
        rule: &Durability,
        listed_at: Option<u64>,
        secrets: &Secrets,
    ) -> Writes {
        let mut writes = Writes::default();
        for attempts in operations(history, &rule.acknowledged.op).values() {
            writes.add_operation(attempts, &rule.acknowledged, listed_at, secrets);
        }
        for field in &rule.unless {
            writes.add_removals(history, field, secrets);
        }

        let is_fault = |f: &str| {
            let descriptions = [proof::INVARIANTS, proof::ROLES, proof::CALLS, proof::COMMAND_OPS];
            !descriptions.contains(&f) && !f.starts_with("await")
        };
        writes.faults =
            history.nemesis.iter().filter(|line| is_fault(&line.f)).map(|line| line.index).collect();
        writes
    }

    /// Adds the values that one operation wrote. A value that appears in several of its retries counts as a
    /// single write.
    fn add_operation(
        &mut self,
        attempts: &[&Attempt<Call, Value>],
        field: &OpField,
        listed_at: Option<u64>,
        secrets: &Secrets,
    ) {
        let invoked = first_invocation(attempts[0]);
        let successes = attempts.iter().filter_map(|attempt| attempt.ret().and(attempt.completed));
        let acknowledged = successes.map(|completed| completed.index).min();
        let acknowledged = acknowledged.filter(|index| listed_at.is_none_or(|listed| *index < listed));

        let start = self.all.len();
        for attempt in attempts {
            let earlier = start..self.all.len();
            for (id, text) in values_of(attempt, field, secrets).unwrap_or_default() {
                if self.all[earlier.clone()].iter().any(|write| write.id == id) {
                    continue;
                }
                if !earlier.is_empty() {
                    self.diverged.push((start, self.all.len()));
                }
                *self.counts.entry(id.clone()).or_default() += 1;
                self.all.push(Write { id, text, invoked, acknowledged });
            }
        }

        // If an acknowledged op has no value to look for, the rule can't be decided. Allow that after a lost
        // response, because the retry may just return "already done".
        let has_lost_response = attempts.iter().any(|attempt| attempt.is_open());
        if acknowledged.is_some() && self.all.len() == start && !has_lost_response {
            self.doubt.get_or_insert_with(|| missing_field(field, invoked));
        }
    }

    fn add_removals(&mut self, history: &History<Call, Value>, field: &OpField, secrets: &Secrets) {
        let mut has_field = false;
        let mut without_field = Vec::new();
        let mut has_timed_out = false;
        let mut returns_lists = false;
        for (invoked, mut attempts) in operations(history, &field.op) {
            attempts.retain(|attempt| !attempt.failed());
            let mut names_value = false;
            let mut lacks_field = false;
            let mut has_lost_response = false;
            for attempt in attempts {
                returns_lists |= attempt.ret().is_some_and(|result| passes_list(result, &field.path));
                match values_of(attempt, field, secrets) {
                    Some(values) => {
                        has_field = true;
                        names_value |= !values.is_empty();
                        self.removed.extend(values.into_iter().map(|(id, _)| id));
                    }
                    None if attempt.is_open() => has_lost_response = true,
                    None => lacks_field = true,
                }
            }
            // After a lost response the removed value is unknown, unless a retry returned it.
            if has_lost_response && !names_value {
                has_timed_out = true;
                self.unknown_removals += 1;
            } else if lacks_field {
                without_field.push(invoked);
            }
        }
        self.has_unknown_batch |= has_timed_out && returns_lists;

        // A missing field is normal for an op that removed nothing, such as a pop from an empty queue. But if
        // no op has the field, the rule probably misspells it.
        if !has_field && let Some(first) = without_field.first() {
            self.doubt.get_or_insert_with(|| missing_field(field, *first));
            self.unknown_removals += without_field.len();
        }
    }
}

/// Groups the attempts of the ops with this name by their first invocation.
fn operations<'a>(
    history: &'a History<Call, Value>,
    op: &str,
) -> BTreeMap<u64, Vec<&'a Attempt<Call, Value>>> {
    let mut groups: BTreeMap<u64, Vec<_>> = BTreeMap::new();
    for attempt in attempts_of(history, op) {
        groups.entry(first_invocation(attempt)).or_default().push(attempt);
    }
    groups
}

pub(super) fn attempts_of<'a>(
    history: &'a History<Call, Value>,
    op: &str,
) -> impl DoubleEndedIterator<Item = &'a Attempt<Call, Value>> {
    history.attempts.iter().filter(move |attempt| attempt.op.invocation().f == op)
}

/// Returns a field's unredacted values, each in normalized and original form. Prefers an argument to a result
/// field of the same name, so that a service can't hide a loss by responding with a different value.
fn values_of(
    attempt: &Attempt<Call, Value>,
    field: &OpField,
    secrets: &Secrets,
) -> Option<Vec<(Id, String)>> {
    let is_argument = attempt.op.argument(&field.path[0]).is_some();
    let mut whole = if is_argument { attempt.op.invocation().value } else { attempt.ret()?.clone() };
    secrets.reveal(&mut whole);
    let values = select(&whole, &field.path).filter(|_| !whole.is_null())?;
    values.into_iter().map(|value| Some((Id::from_json(value)?, text_of(value)))).collect()
}

fn missing_field(field: &OpField, index: u64) -> String {
    format!(
        "the `{}` at index {index} succeeded, but neither its arguments nor its result have a string or number `{}`",
        field.op,
        field.path.join(".")
    )
}
