//! Extracts the surviving values for a durability check, from a query's rows or a final op's result.

use std::collections::HashMap;

use history::History;
use itertools::Itertools as _;
use serde_json::Value;
use system_file::{Durability, OpField};
use workload::application::{Call, text_of};

use super::value::{Id, passes_list, quote, select};
use super::writes::attempts_of;
use crate::cluster::interface::invariant::{MAX_LISTED_ROWS, Row};
use crate::cluster::interface::pagination::Pagination;
use crate::settings::secrets::Secrets;

/// The values that one node returned for a durability check.
#[derive(Default)]
pub(super) struct Listing {
    /// The origin of the values, for messages, such as "the result of `list`".
    pub(super) source: String,
    counts: HashMap<Id, usize>,
    /// The number of values, including duplicates.
    pub(super) entries: usize,
    /// The last value, quoted for a message.
    pub(super) example: Option<String>,
    /// The index at which the final op was invoked. `None` for a query.
    pub(super) final_op: Option<u64>,
    /// True if the final op read from only one of several nodes, so a missing value may still exist on
    /// another.
    pub(super) omits_nodes: bool,
    /// The evidence, if any, that the final op's result is paginated.
    pub(super) sign_of_more: Option<String>,
}

impl Listing {
    pub(super) fn count(&self, id: &Id) -> usize {
        self.counts.get(id).copied().unwrap_or_default()
    }

    pub(super) fn from_rows(
        source: String,
        rows: &[Row],
        rule: &Durability,
        secrets: &Secrets,
    ) -> Result<Listing, String> {
        if rows.len() >= MAX_LISTED_ROWS {
            return Err(format!(
                "its query returns {MAX_LISTED_ROWS} rows or more; select only the rows of the run"
            ));
        }
        let Some(first) = rows.first() else { return Ok(Listing { source, ..Listing::default() }) };
        let column = value_column(first, rule)?;
        let strings = || rows.iter().filter_map(|row| row[column].1.as_deref());
        Ok(Listing {
            source,
            counts: strings().map(Id::from_text).counts(),
            entries: strings().count(),
            example: strings().next_back().map(|text| quote(&first[column].0, text, secrets)),
            ..Listing::default()
        })
    }

    /// Builds a listing from the last invocation of the final op. An earlier result wouldn't show the loss of
    /// later writes.
    pub(super) fn from_final_op(
        history: &History<Call, Value>,
        field: &OpField,
        pagination: Pagination,
        secrets: &Secrets,
    ) -> Result<Listing, String> {
        let op = &field.op;
        let last = attempts_of(history, op).next_back();
        let Some((attempt, recorded)) = last.and_then(|attempt| Some((attempt, attempt.ret()?))) else {
            return Err(format!("the final `{op}` did not succeed"));
        };
        let mut result = recorded.clone();
        secrets.reveal(&mut result);

        let not_a_list = || {
            format!(
                "`{field}` does not lead to a list of strings or numbers in {:.120}; correct the path in `appears-in.op`",
                recorded.to_string()
            )
        };
        let values =
            select(&result, &field.path).filter(|_| is_list(&result, &field.path)).ok_or_else(not_a_list)?;
        let ids: Vec<Id> =
            values.iter().map(|value| Id::from_json(value).ok_or_else(not_a_list)).try_collect()?;

        // Look for pagination fields in the result too, because a client program reports no HTTP response.
        let mut signs = [pagination, Pagination::from_body(&result)].into_iter();
        let name = field.path.last().map_or("", String::as_str);
        Ok(Listing {
            source: format!("the result of the final `{op}`"),
            entries: ids.len(),
            example: values.last().map(|value| quote(name, &text_of(value), secrets)),
            final_op: Some(attempt.invoked.index),
            omits_nodes: history.attempts.iter().any(|other| other.node != attempt.node),
            sign_of_more: signs.find_map(|pagination| pagination.sign_of_more_than(ids.len())),
            counts: ids.into_iter().counts(),
        })
    }
}

/// Returns the position of the only column, or of the column that is named like the acknowledged value.
fn value_column(row: &Row, rule: &Durability) -> Result<usize, String> {
    if row.len() == 1 {
        return Ok(0);
    }
    let name = rule.acknowledged.path.last().map_or("", String::as_str);
    row.iter().position(|(column, _)| column.eq_ignore_ascii_case(name)).ok_or_else(|| {
        format!(
            "its query returns {} columns; select only the column with the values, or name it `{name}`",
            row.len()
        )
    })
}

/// True if `path` selects a list. False for a single value or an empty result, such as the body of a 204
/// response.
fn is_list(result: &Value, path: &[String]) -> bool {
    // Accept a `null` field too, because Go, for example, serializes an empty list that way.
    let mut fields = path.iter().scan(result, |value, step| {
        *value = value.get(step)?;
        Some(*value)
    });
    passes_list(result, path) || fields.any(Value::is_null)
}
