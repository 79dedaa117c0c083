//! Reads the tables `[[invariant]]`.

use itertools::Itertools as _;
use serde::Deserialize;
use toml::Spanned;
use workload::application::Ops;

use super::reader::Reader;
use crate::application::{InvariantSpec, Rule, Scope};
use crate::error::ParseError;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct InvariantEntry {
    name: Spanned<String>,
    pub(super) sql: Option<String>,
    on: Option<String>,
    every: Option<Spanned<String>>,
    eventually: Option<Spanned<String>>,
    command: Option<Spanned<Vec<String>>>,
    model: Option<Spanned<Vec<String>>>,
    key: Option<Spanned<String>>,
    ops: Option<Vec<Spanned<String>>>,
}

impl Reader<'_> {
    pub(super) fn invariants(
        &self,
        entries: Vec<InvariantEntry>,
        ops: &Ops,
    ) -> Result<Vec<InvariantSpec>, ParseError> {
        if let Some(name) = entries.iter().map(|entry| &entry.name).duplicates().next() {
            return Err(self.error(name.span(), "another invariant has the same name"));
        }
        entries.into_iter().map(|entry| self.invariant(entry, ops)).collect()
    }

    fn invariant(&self, entry: InvariantEntry, ops: &Ops) -> Result<InvariantSpec, ParseError> {
        let InvariantEntry { name, sql, on, every, eventually, command, model, key, ops: chosen } = entry;
        let refuse = |why| Err(self.error(name.span(), why));
        if ops.is_empty() {
            return refuse("an invariant needs ops of your own: add a table [op.NAME]");
        }
        if sql.is_none() && (on.is_some() || every.is_some()) {
            return refuse("`on` and `every` are only for an invariant with `sql`");
        }
        if model.is_none() && (key.is_some() || chosen.is_some()) {
            return refuse("`key` and `ops` are only for an invariant with `model`");
        }
        if eventually.is_some() && (model.is_some() || every.is_some()) {
            return refuse(
                "`eventually` is for a rule that may be broken meanwhile, so not for `every` or `model`",
            );
        }
        let eventually = self.timeout(eventually.as_ref())?;
        let rule = match (sql, command, model) {
            (Some(sql), None, None) => Rule::Query { sql, on, every: self.timeout(every.as_ref())? },
            (None, Some(command), None) => Rule::Program(self.command(command)?),
            (None, None, Some(model)) => {
                Rule::Model { command: self.command(model)?, scope: self.scope(chosen, key, ops)? }
            }
            _ => return refuse("an invariant needs exactly one of `sql`, `command` and `model`"),
        };
        Ok(InvariantSpec { name: name.into_inner(), rule, eventually })
    }

    /// An op without the key could change what the model does not see, so it must be left out on purpose.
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
