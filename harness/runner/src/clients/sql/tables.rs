//! The names and schemas of the SQL tables that a run creates.
//!
//! Table names contain a random number, so a run never touches the user's tables or sees an earlier run's
//! rows, and several runs can share a database. The prefix also keeps the names from being reserved words.

use super::dialect::Dialect;
use crate::cluster::foreign_data::new_prefix;

/// The names of the tables of all workloads.
pub(super) struct Tables {
    /// The common prefix of the table names.
    pub(super) prefix: String,
    pub(super) registers: String,
    pub(super) counters: String,
    pub(super) sets: String,
    pub(super) accounts: String,
    pub(super) lists: String,
    pub(super) locks: String,
    pub(super) ids: String,
}

/// A table and its columns.
pub(super) struct Definition<'a> {
    pub(super) name: &'a str,
    pub(super) columns: &'static str,
    /// The number of leading columns that form the primary key.
    pub(super) key_columns: usize,
}

impl Default for Tables {
    fn default() -> Tables {
        Tables::with_prefix(new_prefix())
    }
}

impl Tables {
    pub(super) fn with_prefix(prefix: String) -> Tables {
        let named = |name: &str| format!("{prefix}{name}");
        Tables {
            registers: named("registers"),
            counters: named("counters"),
            sets: named("sets"),
            accounts: named("accounts"),
            lists: named("lists"),
            locks: named("locks"),
            ids: named("ids"),
            prefix,
        }
    }

    /// Returns the definitions of all tables.
    pub(super) fn definitions(&self, dialect: Dialect) -> [Definition<'_>; 7] {
        let number = "id VARCHAR(64) PRIMARY KEY, value BIGINT NOT NULL";
        let account = "id VARCHAR(64), account INT, value BIGINT NOT NULL, PRIMARY KEY (id, account)";
        let lock = "id VARCHAR(64) PRIMARY KEY, holder BIGINT NOT NULL, expires BIGINT NOT NULL, token BIGINT NOT NULL";
        [
            (&self.registers, number, 1),
            (&self.counters, number, 1),
            (&self.sets, "id VARCHAR(64), element BIGINT, PRIMARY KEY (id, element)", 2),
            (&self.accounts, account, 2),
            (&self.lists, "id VARCHAR(64) PRIMARY KEY, value TEXT NOT NULL", 1),
            (&self.locks, lock, 1),
            (&self.ids, dialect.generated_id(), 1),
        ]
        .map(|(name, columns, key_columns)| Definition { name, columns, key_columns })
    }
}
