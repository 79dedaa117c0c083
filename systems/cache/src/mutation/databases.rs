//! The mutations for databases other than 0. They need feature level 3, and only an unsharded cluster sends
//! them.
//!
//! A list of mutations starts in database 0, and each command's mutations end there. For example, a `SET` in
//! database 3 is sent as "select 3, put, select 0". So the mutations of several commands can be concatenated,
//! and a command in database 0 sends nothing extra.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Log, Mutation};
use crate::effect::Effect;

/// A change that involves two databases, or a switch to another database for the mutations that follow.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct DatabaseEffect(pub(crate) DatabaseOp);

/// The kinds of [`DatabaseEffect`]. New variants must go at the end, and need a new feature level.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub(crate) enum DatabaseOp {
    /// Selects the database for the mutations that follow, until the next `Select`.
    Select(u8),
    /// Exchanges the contents of two databases.
    Swap(u8, u8),
    /// Copies or moves the key `from` in the database `source` to `key` in the selected database.
    Import { source: u8, from: Bytes, key: Bytes, moves: bool },
}

impl DatabaseEffect {
    /// Returns an effect that changes the same key names, or `None` for `Select`. This is for code that
    /// ignores database numbers, such as client tracking.
    pub(crate) fn to_effect(&self) -> Option<Effect> {
        match self.0.clone() {
            DatabaseOp::Select(_) => None,
            DatabaseOp::Swap(..) => Some(Effect::Cleared),
            DatabaseOp::Import { from, key, moves, .. } => Some(Effect::Copied { key, from, moves }),
        }
    }
}

impl Mutation {
    pub(crate) fn select(database: usize) -> Mutation {
        Mutation::Database(DatabaseEffect(DatabaseOp::Select(to_byte(database))))
    }

    pub(crate) fn swap(one: usize, other: usize) -> Mutation {
        Mutation::Database(DatabaseEffect(DatabaseOp::Swap(to_byte(one), to_byte(other))))
    }

    pub(crate) fn import(source: usize, from: Bytes, key: Bytes, moves: bool) -> Mutation {
        Mutation::Database(DatabaseEffect(DatabaseOp::Import { source: to_byte(source), from, key, moves }))
    }

    /// Returns the database that this mutation selects, if any.
    pub(crate) fn selected(&self) -> Option<usize> {
        let Mutation::Database(DatabaseEffect(DatabaseOp::Select(database))) = self else { return None };
        Some(usize::from(*database))
    }
}

impl Log<'_> {
    /// Directs the next mutations to a database, until [`leave`](Log::leave) is called.
    pub(crate) fn enter(&mut self, database: usize) {
        if database != 0 {
            self.push(|| Mutation::select(database));
        }
    }

    /// Switches back to database 0. If no mutation was logged since [`enter`](Log::enter), removes the
    /// `Select` that `enter` added instead of adding a second `Select`.
    pub(crate) fn leave(&mut self, database: usize) {
        if database != 0
            && let Some(mutations) = &mut self.0
            && mutations.pop_if(|last| last.selected() == Some(database)).is_none()
        {
            mutations.push(Mutation::select(0));
        }
    }
}

fn to_byte(database: usize) -> u8 {
    u8::try_from(database).expect("there are only 16 databases")
}
