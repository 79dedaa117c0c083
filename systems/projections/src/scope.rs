//! Key filters, which select the records of a projection's state to load, compute or return.

use crate::definition::Definition;

/// A filter on record keys.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Scope {
    /// All records.
    All,
    /// The record of this key.
    Key(String),
    /// The records whose keys have this prefix.
    Prefix(String),
}

impl Scope {
    /// True if `key` is in the scope.
    pub(crate) fn has(&self, key: &str) -> bool {
        match self {
            Scope::All => true,
            Scope::Key(only) => key == only,
            Scope::Prefix(prefix) => key.starts_with(&prefix[..]),
        }
    }

    /// Widens the scope to all records if the definition needs them to compute the selected records.
    #[must_use]
    pub fn for_definition(self, definition: &Definition) -> Scope {
        if definition.needs_all_records() { Scope::All } else { self }
    }

    /// Returns a lower bound for the keys in the scope.
    pub(crate) fn first(&self) -> &str {
        match self {
            Scope::All => "",
            Scope::Key(first) | Scope::Prefix(first) => first,
        }
    }
}
