//! Describes a workload's tables and transaction settings for SQL databases. The runner has the SQL
//! statements.

use checker::bank::Bank;
use transactions::Isolation;

/// The settings for executing an op on a SQL database.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Terms {
    /// The table that the op uses.
    pub table: Table,
    /// The isolation level to request for transactions.
    pub isolation: Isolation,
    /// The number of other transactions that should commit while the op's transaction stays open.
    pub stays_open: u32,
}

/// The table that a workload's ops use.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Table {
    /// A value for each key.
    Registers,
    /// Elements of sets.
    Sets,
    /// A sum for each key.
    Counters,
    /// Rows with ids that the database chooses.
    Ids,
    /// Account balances. The `Bank` gives the number of accounts, their opening balance and the overdraft
    /// rule.
    Accounts(Bank),
    /// A list for each key, as text.
    Lists,
    /// The holders of locks.
    Locks {
        /// A lock's TTL in milliseconds.
        expiry_ms: u64,
        /// True if each holder gets an increasing fencing token.
        fencing: bool,
    },
}
