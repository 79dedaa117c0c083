//! Reads the tables `[[invariant]]`.

use itertools::Itertools as _;
use serde::Deserialize;
use toml::Spanned;
use workload::application::Ops;

use super::durability::{DurabilityEntry, ListingEntry};
use super::reader::{Names, Reader};
use crate::application::{Application, InvariantSpec, Rule, Scope};
use crate::error::ParseError;

#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub(super) struct InvariantEntry {
    name: Spanned<String>,
    sql: Option<String>,
    on: Option<String>,
    every: Option<Spanned<String>>,
    eventually: Option<Spanned<String>>,
    command: Option<Spanned<Vec<String>>>,
    model: Option<Spanned<Vec<String>>>,
    key: Option<Spanned<String>>,
    ops: Option<Vec<Spanned<String>>>,
    acknowledged: Option<Spanned<String>>,
    appears_in: Option<ListingEntry>,
    unless: Option<Spanned<Names>>,
    exactly_once: Option<bool>,
}

impl InvariantEntry {
    pub(super) fn has_query(&self) -> bool {
        self.sql.is_some() || self.appears_in.as_ref().is_some_and(|listing| listing.sql.is_some())
    }

    /// Returns an error message if the invariant combines incompatible keys.
    fn conflict(&self) -> Option<&'static str> {
        let is_durability = self.acknowledged.is_some();
        if is_durability && self.sql.is_some() {
            Some(
                "with `acknowledged`, write the query as `appears-in.sql`; `sql` is for a query that must \
                 return no rows",
            )
        } else if !is_durability
            && (self.appears_in.is_some() || self.unless.is_some() || self.exactly_once.is_some())
        {
            Some("`appears-in`, `unless` and `exactly-once` need `acknowledged = \"OP.ARGUMENT\"`")
        } else if self.sql.is_none() && self.every.is_some() {
            Some("`every` is only for an invariant with `sql`")
        } else if !self.has_query() && self.on.is_some() {
            Some("`on` is only for an invariant with `sql` or `appears-in.sql`")
        } else if self.model.is_none() && (self.key.is_some() || self.ops.is_some()) {
            Some("`key` and `ops` are only for an invariant with `model`")
        } else if self.eventually.is_some() && (self.model.is_some() || self.every.is_some()) {
            Some(
                "`eventually` is for a rule that may be violated temporarily, so it cannot be combined \
                 with `every` or `model`",
            )
        } else {
            None
        }
    }
}

impl Reader<'_> {
    pub(super) fn invariants(
        &self,
        entries: Vec<InvariantEntry>,
        application: &Application,
    ) -> Result<Vec<InvariantSpec>, ParseError> {
        if let Some(name) = entries.iter().map(|entry| &entry.name).duplicates().next() {
            return Err(self.error(name.span(), "another invariant has the same name"));
        }
        entries.into_iter().map(|entry| self.invariant(entry, application)).collect()
    }

    fn invariant(
        &self,
        entry: InvariantEntry,
        application: &Application,
    ) -> Result<InvariantSpec, ParseError> {
        let ops = &*application.ops;
        let span = entry.name.span();
        let reject = |why| Err(self.error(span.clone(), why));
        if ops.is_empty() {
            return reject("an invariant needs custom ops: add an [op.NAME] table");
        }
        if let Some(why) = entry.conflict() {
            return reject(why);
        }
        let eventually = self.timeout(entry.eventually.as_ref())?;
        let rule = match (entry.sql, entry.command, entry.model, entry.acknowledged) {
            (Some(sql), None, None, None) => {
                Rule::Query { sql, on: entry.on, every: self.timeout(entry.every.as_ref())? }
            }
            (None, Some(command), None, None) => Rule::Program(self.command(command)?),
            (None, None, Some(model), None) => {
                Rule::Model { command: self.command(model)?, scope: self.scope(entry.ops, entry.key, ops)? }
            }
            (None, None, None, Some(acknowledged)) => {
                let keys = DurabilityEntry {
                    acknowledged,
                    appears_in: entry.appears_in.unwrap_or_default(),
                    on: entry.on,
                    unless: entry.unless,
                    exactly_once: entry.exactly_once.unwrap_or(false),
                };
                Rule::Durability(self.durability(keys, application)?)
            }
            _ => {
                return reject(
                    "an invariant needs exactly one of `sql`, `acknowledged`, `command` and `model`",
                );
            }
        };
        Ok(InvariantSpec { name: entry.name.into_inner(), rule, eventually })
    }

    /// Reads which ops a model invariant checks, and the argument (`key`) that partitions them. Rejects a
    /// checked op that lacks that argument, because it could change state that the model doesn't see.
    fn scope(
        &self,
        chosen: Option<Vec<Spanned<String>>>,
        key: Option<Spanned<String>>,
        ops: &Ops,
    ) -> Result<Scope, ParseError> {
        let known = ops.keys().map(String::as_str).collect_vec();
        for name in chosen.iter().flatten() {
            self.check_name("op", name.get_ref(), name.span(), &known)?;
        }
        let all = || ops.keys().cloned().collect_vec();
        let names = chosen.map_or_else(all, |names| names.into_iter().map(Spanned::into_inner).collect());
        if let Some(key) = &key
            && let Some(name) = names.iter().find(|name| !ops[*name].arguments.contains_key(key.get_ref()))
        {
            let why = format!(
                "the op `{name}` has no argument `{key}`; add it, or list the model's other ops in `ops`"
            );
            return Err(self.error(key.span(), why));
        }
        Ok(Scope { ops: names, key: key.map(Spanned::into_inner) })
    }
}
