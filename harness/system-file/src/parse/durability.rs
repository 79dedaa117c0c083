//! Parses a durability invariant, which has the key `acknowledged`. Rejects rules that could miss a lost
//! write or report a false loss.

use itertools::Itertools as _;
use serde::Deserialize;
use toml::Spanned;
use workload::application::{Argument, OpSpec};

use super::reader::{Names, Reader};
use super::sql_text::{self, Part};
use crate::application::{Application, Durability, Listing, OpField};
use crate::error::ParseError;
use crate::placeholders::names_in_op;

/// The unvalidated TOML keys of one durability invariant.
pub(super) struct DurabilityEntry {
    pub(super) acknowledged: Spanned<String>,
    pub(super) appears_in: ListingEntry,
    pub(super) on: Option<String>,
    pub(super) unless: Option<Spanned<Names>>,
    pub(super) exactly_once: bool,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, expecting = "`appears-in.sql = \"SELECT …\"` or `appears-in.op = \"FINAL-OP\"`")]
pub(super) struct ListingEntry {
    pub(super) sql: Option<Spanned<String>>,
    op: Option<Spanned<String>>,
}

impl Reader<'_> {
    pub(super) fn durability(
        &self,
        entry: DurabilityEntry,
        application: &Application,
    ) -> Result<Durability, ParseError> {
        let DurabilityEntry { acknowledged: text, appears_in, on, unless, exactly_once } = entry;
        let acknowledged = self.written_field(&text, application)?;
        let name = &acknowledged.path[0];
        if can_repeat(&application.ops[&acknowledged.op], name) {
            let why = format!(
                "two ops can have the same `{name}`, so one could hide the loss of the other; use an \
                 argument that is \"unique\" or \"uuid\", or a string that contains such an argument"
            );
            return Err(self.error(text.span(), why));
        }

        let listing = match (appears_in.sql, appears_in.op) {
            (Some(sql), None) => Listing::Query { sql: self.listing_query(sql, exactly_once)?, on },
            (None, Some(op)) => Listing::FinalOp(self.final_field(&op, application)?),
            _ => {
                let why = "`acknowledged` needs either `appears-in.sql = \"SELECT …\"` or `appears-in.op = \"FINAL-OP\"`";
                return Err(self.error(text.span(), why));
            }
        };

        let mut removals = Vec::new();
        if let Some(unless) = unless {
            for text in unless.get_ref().as_slice() {
                let field = self.written_field(&Spanned::new(unless.span(), text.clone()), application)?;
                if field.to_string() == acknowledged.to_string() {
                    let why = "this would exempt every write; `unless` names the op that removes a value";
                    return Err(self.error(unless.span(), why));
                }
                removals.push(field);
            }
        }
        Ok(Durability { acknowledged, listing, unless: removals, exactly_once })
    }

    fn op_field(&self, text: &Spanned<String>, application: &Application) -> Result<OpField, ParseError> {
        let mut path = text.get_ref().split('.').map(str::to_owned);
        let op = path.next().unwrap_or_default();
        self.check_name("op", &op, text.span(), &application.ops.keys().map(String::as_str).collect_vec())?;
        let field = OpField { op, path: path.collect() };

        // Validate the field name only if the op declares its result fields with `take`. Without that key,
        // the fields aren't known until the op runs.
        let requests = application.http.ops.get(&field.op).into_iter().flatten();
        let mut known =
            requests.flat_map(|request| &request.take).map(|(name, _)| name.as_str()).collect_vec();
        if let Some(name) = field.path.first().filter(|name| *name != "*")
            && !known.is_empty()
        {
            known.extend(application.ops[&field.op].arguments.keys().map(String::as_str));
            self.check_name("field", name, text.span(), &known)?;
        }
        Ok(field)
    }

    /// Parses an `OP.FIELD` reference to the value that an op adds or removes. Rejects read-only ops.
    fn written_field(
        &self,
        text: &Spanned<String>,
        application: &Application,
    ) -> Result<OpField, ParseError> {
        let field = self.op_field(text, application)?;
        let name = &field.op;
        let why = if application.ops[name].only_reads {
            format!("the op `{name}` only reads; name an op that writes, or give it `only-reads = false`")
        } else if field.path.is_empty() {
            let example = application.ops[name].arguments.keys().next().map_or("id", String::as_str);
            format!(
                "name the argument or the field of the result that has the value, such as \"{name}.{example}\""
            )
        } else {
            return Ok(field);
        };
        Err(self.error(text.span(), why))
    }

    fn final_field(&self, text: &Spanned<String>, application: &Application) -> Result<OpField, ParseError> {
        let field = self.op_field(text, application)?;
        if !application.ops[&field.op].is_final {
            let why = format!("the op `{}` needs `final = true`, so that it runs after all writes", field.op);
            return Err(self.error(text.span(), why));
        }
        Ok(field)
    }

    fn listing_query(&self, sql: Spanned<String>, exactly_once: bool) -> Result<String, ParseError> {
        let words = outer_words(sql.get_ref());
        let has = |phrase: &[&str]| words.windows(phrase.len()).any(|window| window == phrase);
        let why = if has(&["LIMIT"]) || has(&["FETCH", "FIRST"]) || has(&["FETCH", "NEXT"]) {
            "the query must return all values, or writes would look lost; remove LIMIT or FETCH"
        } else if exactly_once && has(&["SELECT", "DISTINCT"]) {
            "the query would hide the duplicates that `exactly-once` looks for; remove DISTINCT"
        } else {
            return Ok(sql.into_inner());
        };
        Err(self.error(sql.span(), why))
    }
}

/// True if `name` is an argument that can have the same value in two invocations of `op`. Returns false for
/// result fields, whose uniqueness is checked during the run.
fn can_repeat(op: &OpSpec, name: &str) -> bool {
    let is_unique = |name: &str| matches!(op.arguments.get(name), Some(Argument::Unique | Argument::Uuid));
    match op.arguments.get(name) {
        Some(Argument::Text(text)) => !names_in_op(text).any(is_unique),
        Some(_) => !is_unique(name),
        None => false,
    }
}

/// Returns the words of a query in upper case, without those in quotes, comments and parentheses.
fn outer_words(sql: &str) -> Vec<String> {
    let mut outer = String::new();
    let mut depth = 0;
    // Assume MySQL syntax, because the dialect isn't known yet. The choice only matters for unusual quoting.
    for part in sql_text::parts(sql, false) {
        let Part::Code(code) = part else { continue };
        for letter in code.chars().chain([' ']) {
            depth += i32::from(letter == '(') - i32::from(letter == ')');
            outer.push(if depth == 0 && letter != ')' { letter } else { ' ' });
        }
    }
    outer.split_whitespace().map(str::to_uppercase).collect()
}
