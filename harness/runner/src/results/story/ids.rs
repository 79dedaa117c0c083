//! Finds the IDs that operations generated or received, and decides which of them a violation refers to.
//!
//! A distinctive value such as a UUID identifies itself. A short one also needs a matching name, because
//! order 6 has nothing to do with user 6 or a quantity of 6. A value that is still ambiguous is ignored.

use std::collections::{BTreeSet, HashMap};

use itertools::Itertools as _;
use serde_json::Value;
use workload::application::{Argument, Finding, OpSpec, RETRY_OF, text_of};

use super::Op;
use crate::execution::invariants::Id;
use crate::logs::{IdMatcher, is_distinctive, noun};

/// The maximum length of an ID. Longer strings are treated as content.
const MAX_LENGTH: usize = 200;
/// The maximum number of later writes that may return the same value for it to still count as a unique ID. A
/// few repeats are allowed, because a buggy service may reuse an ID.
///
/// A more frequent value is probably shared, like a tenant ID. It is only traced if the violation has a
/// column with its name.
const MAX_REPEATS: usize = 4;
/// The minimum number of digits for a string to count as a random token instead of a name such as `worker-1`.
const MIN_TOKEN_DIGITS: usize = 4;

/// A string or number in the arguments or the result of an operation.
pub(super) struct Field {
    /// The keys that lead to the value, without list indexes.
    path: Vec<String>,
    pub(super) text: String,
    id: Id,
}

/// A possible ID, and the operation in which it first appeared.
pub(super) struct Origin<'a> {
    pub(super) op: &'a Op<'a>,
    pub(super) field: Field,
    is_generated: bool,
    /// True if the value looks like an ID. Other values, such as prices, are only traced if a durability
    /// invariant refers to them.
    is_id: bool,
    /// The number of later writes that returned the same value in the same field.
    repeats: usize,
}

/// An index of all possible IDs in a history. `origins` is ordered by operation.
pub(super) struct Ids<'a> {
    pub(super) origins: Vec<Origin<'a>>,
    by_value: HashMap<Id, Vec<usize>>,
    /// The names of result fields that hold several kinds of ID, such as the `id` of both users and orders.
    ambiguous: BTreeSet<String>,
}

/// The strength of the evidence that a column of a query result holds a certain ID, weakest first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fit {
    /// A guess: the values are equal, but the names don't confirm it. For example, the column is named
    /// `order_id`, and the field in the operation's result is just `id`.
    Assumed,
    Name,
    Value,
}

/// An ID that violates an invariant. `origin` is an index into `Ids::origins`, and `column` is the column of
/// the query result that contained the ID.
pub(super) struct Offender {
    pub(super) origin: usize,
    pub(super) column: Option<(String, Fit)>,
}

impl Offender {
    /// Returns the column's name if it is only a guess that the column holds this ID.
    pub(super) fn assumed_column(&self) -> Option<&str> {
        self.column.as_ref().filter(|(_, fit)| *fit == Fit::Assumed).map(|(name, _)| name.as_str())
    }
}

impl Field {
    pub(super) fn name(&self) -> &str {
        self.path.last().map_or("id", String::as_str)
    }
}

impl Origin<'_> {
    /// Returns a key that is equal for IDs of the same kind: the operation's name, the field's path, and
    /// whether the client generated the value.
    pub(super) fn kind(&self) -> (&str, &[String], bool) {
        (&self.op.f, &self.field.path, self.is_generated)
    }

    fn is_rare_id(&self) -> bool {
        self.is_id && self.repeats <= MAX_REPEATS
    }

    /// Returns the possible names of the entity that a field named `id` identifies. For example, returns
    /// `order` for `order.id`, or for an `id` in the result of `create_order`.
    fn owners(&self) -> Vec<String> {
        if noun(self.field.name()) != "id" {
            return Vec::new();
        }
        let parent = self.field.path.iter().rev().nth(1);
        // Ignore generic wrapper keys, because they don't name the entity.
        let parent = parent.filter(|name| !["data", "result"].contains(&name.as_str()));
        let owner = parent.cloned().or_else(|| words(&self.op.f).pop()).unwrap_or_default();
        [owner.as_str(), owner.trim_end_matches('s')]
            .into_iter()
            .filter(|name| !name.is_empty())
            .map(noun)
            .collect()
    }

    fn is_named(&self, column: &str) -> bool {
        noun(column) == noun(self.field.name()) || self.owners().contains(&noun(column))
    }

    fn fit(&self, column: &str) -> Option<Fit> {
        if is_distinctive(&self.field.text) {
            return Some(Fit::Value);
        }
        if self.is_named(column) {
            return Some(Fit::Name);
        }
        // Guess from the operation's name whether its `id` can belong in this column. A one-word name such as
        // `checkout` fits any ID column. `book_seat` fits `booking_id`, but `create_order` doesn't fit
        // `user_id`.
        let wanted = noun(column);
        let op_words = words(&self.op.f);
        let may_return = op_words.len() == 1 || op_words.iter().any(|word| wanted.starts_with(word.as_str()));
        let is_plausible =
            wanted == "id" || (noun(self.field.name()) == "id" && is_id_name(column) && may_return);
        is_plausible.then_some(Fit::Assumed)
    }
}

impl<'a> Ids<'a> {
    pub(super) fn new(ops: &'a [Op<'a>]) -> Ids<'a> {
        let mut origins: Vec<Origin<'_>> = Vec::new();
        let mut by_value: HashMap<Id, Vec<usize>> = HashMap::new();
        for origin in ops.iter().flat_map(origins_in) {
            let equal = by_value.entry(origin.field.id.clone()).or_default();
            if let Some(first) = equal.iter().find(|index| origins[**index].kind() == origin.kind()) {
                // Don't count a retry as a repeat, because it is expected to have the IDs of its first
                // attempt.
                let is_retry = origin.op.arguments.get(RETRY_OF).is_some();
                origins[*first].repeats += usize::from(origin.op.is_write && !is_retry);
            } else if equal.is_empty() || !is_distinctive(&origin.field.text) {
                equal.push(origins.len());
                origins.push(origin);
            }
        }

        // A field that other operations take as an argument is an ID, whatever its name.
        let specs = ops.iter().unique_by(|op| &op.f).filter_map(|op| op.spec);
        let sources = specs.flat_map(OpSpec::sources).collect_vec();
        for origin in &mut origins {
            origin.is_id |= sources.iter().any(|source| is_source(origin, *source));
        }
        let received = origins.iter().filter(|origin| !origin.is_generated).unique_by(|origin| origin.kind());
        let ambiguous = received.map(|origin| noun(origin.field.name())).duplicates().collect();
        Ids { origins, by_value, ambiguous }
    }

    /// Returns the IDs that a violation refers to. `named` are the operations that it lists.
    pub(super) fn offenders(&self, violation: &Finding, named: &[&Op<'_>]) -> Vec<Offender> {
        if !violation.rows.is_empty() {
            // Only durability violations have an `anomaly`. Their first listed operation is a write, so
            // consider only values from that type of operation.
            let write = violation.anomaly.and(named.first());
            let is_eligible = |origin: &Origin<'_>, column: &str| match write {
                Some(write) => write.f == origin.op.f,
                None => origin.is_rare_id() || (origin.is_id && origin.is_named(column)),
            };
            let offenders = violation.rows.iter().filter_map(|row| self.find_in_row(row, &is_eligible));
            return offenders.unique_by(|offender| offender.origin).collect();
        }

        // A violation from a checker program or a model has no rows. Look for IDs in its message, and then in
        // the operations that it lists.
        let mut matcher = IdMatcher::default();
        for (index, origin) in self.origins.iter().enumerate() {
            if origin.is_rare_id() && violation.reason.contains(&origin.field.text) {
                matcher.add(index, &origin.field.text, &self.labels(origin));
            }
        }
        let mut found = matcher.find(&violation.reason).into_iter().map(|(index, _)| index).collect_vec();
        for op in named {
            // Take the newest ID that the operation used, because it is the most specific: for example, the
            // order instead of its customer.
            let used =
                self.used_by(op, op.is_write).into_iter().filter(|index| self.origins[*index].is_rare_id());
            found.extend(used.rev().max_by_key(|index| self.origins[*index].op.invoked.index));
        }
        let found = found.into_iter().unique_by(|index| self.origins[*index].op.invoked.index);
        found.map(|origin| Offender { origin, column: None }).collect()
    }

    fn find_in_row(
        &self,
        row: &[(String, String)],
        is_eligible: &dyn Fn(&Origin<'_>, &str) -> bool,
    ) -> Option<Offender> {
        let cells = row.iter().filter_map(|(column, text)| {
            let equal = self.by_value.get(&Id::from_text(text))?.iter().copied();
            let eligible = equal.filter(|index| is_eligible(&self.origins[*index], column));
            let fits = eligible.filter_map(|index| Some((self.origins[index].fit(column)?, index)));
            let best = fits.max_set_by_key(|(fit, _)| *fit);
            let (fit, origin) = *best.first()?;
            let is_clear = best.iter().map(|(_, index)| self.origins[*index].kind()).all_equal();
            is_clear.then_some((fit, origin, column))
        });
        let cells = cells.collect_vec();
        // A row may contain several IDs, such as an order's and its customer's, so pick the row's own ID.
        // Prefer the `id` column if its operation sent another of the row's IDs as an argument. Otherwise,
        // prefer the newest ID that is not a guess.
        let (fit, origin, column) = cells.iter().copied().max_by_key(|(fit, index, column)| {
            let origin = &self.origins[*index];
            let sent = self.used_by(origin.op, false);
            let has_sent_owner = cells.iter().any(|(_, other, _)| other != index && sent.contains(other));
            let is_own = noun(column) == "id" && has_sent_owner;
            (is_own, *fit != Fit::Assumed, origin.op.invoked.index, origin.is_rare_id(), *fit)
        })?;
        Some(Offender { origin, column: Some((column.clone(), fit)) })
    }

    /// Returns the IDs in an operation's arguments, and optionally in its result, as indexes into `origins`.
    pub(super) fn used_by(&self, op: &Op<'_>, includes_result: bool) -> Vec<usize> {
        let result = if includes_result { fields(&op.result) } else { Vec::new() };
        let mut used: Vec<usize> = Vec::new();
        for field in fields(&op.arguments).into_iter().chain(result) {
            let source = argument(op, &field).and_then(Argument::source);
            let name = noun(field.name());
            let is_same = |origin: &Origin<'_>| {
                is_distinctive(&field.text)
                    || (origin.op.f == op.f && origin.field.path == field.path)
                    || source.is_some_and(|source| is_source(origin, source))
                    || self.labels(origin).contains(&name)
            };
            let equal = self.by_value.get(&field.id).into_iter().flatten();
            used.extend(equal.filter(|index| is_same(&self.origins[**index])));
        }
        used
    }

    /// Returns the words that can label a short ID in a log line or message, such as `order` in `order 6`.
    pub(super) fn labels(&self, origin: &Origin<'_>) -> Vec<String> {
        let name = noun(origin.field.name());
        let mut labels = origin.owners();
        if name != "id" || !self.ambiguous.contains(&name) {
            labels.push(name);
        }
        labels
    }

    /// Returns `index` and the indexes of other IDs for the same entity. For example, a client may choose a
    /// reference for its order, while the logs only have the number that the service returned.
    pub(super) fn with_aliases(&self, index: usize) -> Vec<usize> {
        let invoked = self.origins[index].op.invoked.index;
        let start = self.origins.partition_point(|origin| origin.op.invoked.index < invoked);
        let end = self.origins.partition_point(|origin| origin.op.invoked.index <= invoked);
        let is_batch = !self.origins[start..end].iter().map(Origin::kind).all_unique();
        let is_alias = |other: &usize| {
            let origin = &self.origins[*other];
            // Accept only specific values as aliases. A result such as `worker-1` or `sha256` may occur once
            // in the history, but still appear in log lines about other IDs.
            let has_many_digits = origin.field.text.matches(char::is_numeric).count() >= MIN_TOKEN_DIGITS;
            let is_specific = origin.is_generated || is_id_name(origin.field.name()) || has_many_digits;
            !is_batch && origin.is_id && origin.repeats == 0 && is_specific
        };
        (start..end).filter(|other| *other == index || is_alias(other)).collect()
    }
}

fn origins_in<'a>(op: &'a Op<'a>) -> Vec<Origin<'a>> {
    let arguments = fields(&op.arguments);
    let is_echo = |field: &Field| {
        let mut equal = arguments.iter().filter(|sent| sent.id == field.id);
        equal.any(|sent| {
            sent.name() == field.name() || argument(op, sent).and_then(Argument::source).is_some()
        })
    };
    let mut received =
        if op.spec.is_some_and(|spec| spec.is_final) { Vec::new() } else { fields(&op.result) };
    // Drop results that only echo an argument. Also drop short values from reads, because they may be the IDs
    // of earlier writes and would be mistaken for new IDs.
    received.retain(|field| !is_echo(field) && (op.is_write || is_distinctive(&field.text)));

    let generated =
        arguments.into_iter().filter(|field| op.spec.is_some_and(|spec| is_generated(spec, field.name())));
    let generated = generated.map(|field| Origin { op, field, is_generated: true, is_id: true, repeats: 0 });
    let received = received.into_iter().map(|field| {
        let is_token = is_distinctive(&field.text) && field.text.contains(char::is_alphabetic);
        Origin { op, is_id: is_token || is_id_name(field.name()), field, is_generated: false, repeats: 0 }
    });
    generated.chain(received).collect()
}

fn argument<'a>(op: &Op<'a>, field: &Field) -> Option<&'a Argument> {
    op.spec?.arguments.get(field.path.first()?)
}

fn is_generated(spec: &OpSpec, name: &str) -> bool {
    let is_unique = |argument: &Argument| matches!(argument, Argument::Unique | Argument::Uuid);
    match spec.arguments.get(name) {
        Some(Argument::Text(text)) => {
            spec.arguments.iter().any(|(name, part)| is_unique(part) && text.contains(&format!("{{{name}}}")))
        }
        argument => argument.is_some_and(is_unique),
    }
}

fn is_source(origin: &Origin<'_>, (f, path): (&str, &[String])) -> bool {
    origin.op.f == f && path.iter().filter(|step| step.parse::<usize>().is_err()).eq(&origin.field.path)
}

fn is_id_name(name: &str) -> bool {
    words(name)
        .last()
        .is_some_and(|last| ["id", "ids", "key", "number", "pk", "ref"].contains(&last.as_str()))
}

/// Splits `create_order` or `createOrder` into lowercase words.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && spaced.ends_with(char::is_lowercase) {
            spaced.push(' ');
        }
        spaced.push(if letter.is_alphanumeric() { letter } else { ' ' });
    }
    spaced.split_whitespace().map(str::to_lowercase).collect()
}

fn fields(value: &Value) -> Vec<Field> {
    match value {
        Value::Array(elements) => elements.iter().flat_map(fields).collect(),
        Value::Object(entries) => {
            let mut all = Vec::new();
            for (key, part) in entries {
                for mut field in fields(part) {
                    field.path.insert(0, key.clone());
                    all.push(field);
                }
            }
            all
        }
        _ => {
            let field = Id::from_json(value).map(|id| Field { path: Vec::new(), text: text_of(value), id });
            field.into_iter().filter(|field| (1..=MAX_LENGTH).contains(&field.text.len())).collect()
        }
    }
}
