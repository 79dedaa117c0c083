//! Reads the tables `[[invariant]]`.

use itertools::Itertools as _;
use serde::Deserialize;
use toml::Spanned;
use workload::application::Ops;

use super::reader::Reader;
use crate::application::{InvariantSpec, Rule};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct InvariantEntry {
    name: Spanned<String>,
    pub(super) sql: Option<String>,
    on: Option<String>,
    every: Option<Spanned<String>>,
    command: Option<Spanned<Vec<String>>>,
    model: Option<Spanned<Vec<String>>>,
    key: Option<Spanned<String>>,
}

impl Reader<'_> {
    pub(super) fn invariants(
        &self,
        entries: Vec<InvariantEntry>,
        ops: &Ops,
    ) -> Result<Vec<InvariantSpec>, String> {
        if let Some(name) = entries.iter().map(|entry| &entry.name).duplicates().next() {
            return Err(self.error(name.span(), "another invariant has the same name"));
        }
        entries.into_iter().map(|entry| self.invariant(entry, ops)).collect()
    }

    fn invariant(&self, entry: InvariantEntry, ops: &Ops) -> Result<InvariantSpec, String> {
        let InvariantEntry { name, sql, on, every, command, model, key } = entry;
        let refuse = |why| Err(self.error(name.span(), why));
        if ops.is_empty() {
            return refuse("an invariant needs ops of your own: add a table [op.NAME]");
        }
        if sql.is_none() && (on.is_some() || every.is_some()) {
            return refuse("`on` and `every` are only for an invariant with `sql`");
        }
        if let Some(key) = &key {
            if model.is_none() {
                return refuse("`key` is only for an invariant with `model`");
            }
            let arguments = ops.values().flat_map(|op| op.arguments.keys()).map(String::as_str);
            self.check_name("argument", key.get_ref(), key.span(), &arguments.unique().collect_vec())?;
        }
        let rule = match (sql, command, model) {
            (Some(sql), None, None) => Rule::Query { sql, on, every: self.timeout(every.as_ref())? },
            (None, Some(command), None) => Rule::Program(self.command(command)?),
            (None, None, Some(model)) => {
                Rule::Model { command: self.command(model)?, key: key.map(Spanned::into_inner) }
            }
            _ => return refuse("an invariant needs exactly one of `sql`, `command` and `model`"),
        };
        Ok(InvariantSpec { name: name.into_inner(), rule })
    }
}
