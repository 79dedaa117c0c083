//! The names, statements and error codes that differ between SQL databases.

use workload::Isolation;

use super::session::StatementError;

/// A SQL dialect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Dialect {
    /// PostgreSQL, and databases with its protocol.
    Postgres,
    /// MySQL and MariaDB, and databases with their protocol.
    MySql,
}

/// A row to insert, or to update if it already exists.
pub(super) struct Upsert<'a> {
    pub(super) table: &'a str,
    /// The primary key's column names, separated by commas.
    pub(super) key: &'a str,
    /// The primary key's values, as SQL literals separated by commas.
    pub(super) row: &'a str,
    /// The expression for the `value` column of a new row.
    pub(super) new: &'a str,
    /// The expression for the new value of an existing row.
    pub(super) changed: &'a str,
}

impl Dialect {
    /// Returns the SQL that begins a transaction at this isolation level.
    ///
    /// Setting the level once per connection wouldn't work behind a pooler, which may use a different server
    /// connection for each transaction.
    pub(super) fn begin(self, level: Isolation) -> String {
        let level = level_name(level);
        match self {
            Dialect::Postgres => format!("BEGIN ISOLATION LEVEL {level}"),
            Dialect::MySql => format!("SET TRANSACTION ISOLATION LEVEL {level}; START TRANSACTION"),
        }
    }

    /// Wraps a statement so that one request runs it in its own transaction at this isolation level.
    pub(super) fn single(self, level: Isolation, sql: &str) -> String {
        let level = level_name(level);
        match self {
            Dialect::Postgres => format!("BEGIN ISOLATION LEVEL {level}; {sql}; COMMIT"),
            Dialect::MySql => format!("SET TRANSACTION ISOLATION LEVEL {level}; {sql}"),
        }
    }

    /// The statements that restore the standard commit behavior in a new session, in case the server is
    /// configured differently.
    pub(super) fn session_defaults(self) -> &'static [&'static str] {
        match self {
            Dialect::Postgres => &[],
            Dialect::MySql => &["SET autocommit = 1", "SET completion_type = 'NO_CHAIN'"],
        }
    }

    /// Raises PostgreSQL's statement timeout to one minute for `sql`. MySQL statements are unchanged.
    pub(super) fn with_long_timeout(self, sql: &str) -> String {
        match self {
            Dialect::Postgres => format!("SET LOCAL statement_timeout = '1min'; {sql}"),
            Dialect::MySql => sql.to_owned(),
        }
    }

    /// The query for the server's data directory.
    pub(super) fn data_directory(self) -> &'static str {
        match self {
            Dialect::Postgres => "SHOW data_directory",
            Dialect::MySql => "SELECT @@datadir",
        }
    }

    /// The definition of an auto-generated ID column.
    pub(super) fn generated_id(self) -> &'static str {
        match self {
            Dialect::Postgres => "id BIGSERIAL PRIMARY KEY",
            Dialect::MySql => "id BIGINT AUTO_INCREMENT PRIMARY KEY",
        }
    }

    pub(super) fn upsert(self, Upsert { table, key, row, new, changed }: &Upsert<'_>) -> String {
        let conflict = match self {
            Dialect::Postgres => format!("ON CONFLICT ({key}) DO UPDATE SET"),
            Dialect::MySql => "ON DUPLICATE KEY UPDATE".to_owned(),
        };
        format!("INSERT INTO {table} ({key}, value) VALUES ({row}, {new}) {conflict} value = {changed}")
    }

    /// Returns a statement that inserts a row unless its primary key already exists.
    pub(super) fn insert_new(self, table: &str, row: &str) -> String {
        match self {
            Dialect::Postgres => format!("INSERT INTO {table} VALUES ({row}) ON CONFLICT DO NOTHING"),
            Dialect::MySql => format!("INSERT IGNORE INTO {table} VALUES ({row})"),
        }
    }

    /// The statement that inserts a row with a generated ID. The response contains the ID.
    pub(super) fn new_id(self, table: &str) -> String {
        match self {
            Dialect::Postgres => format!("INSERT INTO {table} DEFAULT VALUES RETURNING id"),
            Dialect::MySql => format!("INSERT INTO {table} VALUES ()"),
        }
    }

    /// The SQL expression for the server's current time, in milliseconds.
    pub(super) fn now(self) -> &'static str {
        match self {
            Dialect::Postgres => "CAST(EXTRACT(EPOCH FROM clock_timestamp()) * 1000 AS BIGINT)",
            Dialect::MySql => "CAST(UNIX_TIMESTAMP(NOW(6)) * 1000 AS SIGNED)",
        }
    }

    /// True if this error proves that nothing was committed, whatever the statement was. After any other
    /// error the outcome is unknown. For example, a cancelled commit may have taken effect.
    pub(super) fn is_definite(self, code: &str) -> bool {
        let known: &[&str] = match self {
            Dialect::Postgres => &[
                "0A000", // not supported, such as the level serializable at a replica
                "23505", // another row has this key
                "25006", // read-only: a replica
                "25P02", // the transaction had failed before
                "40001", // not serializable
                "40P01", // deadlock
                "42501", // the user lacks a privilege
                "42P01", // no such table
                "53200", // no memory for another lock
                "53300", // too many connections
                "55P03", // a lock was not free
                "57P03", // starting or stopping
            ],
            Dialect::MySql => &[
                "1020", // changed since it was read
                "1040", // too many connections
                "1047", // not part of the cluster
                "1062", // another row has this key
                "1142", // the user lacks a privilege
                "1146", // no such table
                "1205", // a lock was not free in time
                "1213", // deadlock, or another node was first
                "1290", // read-only
                "1792", // the transaction is read-only
                "1836", // read-only
            ],
        };
        known.contains(&code)
    }

    /// True if this error only reports a conflict with another transaction.
    pub(super) fn is_conflict(self, code: &str) -> bool {
        match self {
            Dialect::Postgres => ["40001", "40P01"].contains(&code),
            Dialect::MySql => ["1020", "1205", "1213"].contains(&code),
        }
    }

    /// True if a statement was rejected because of a constraint, an invalid value, or user code such as a
    /// trigger.
    pub(super) fn is_about_data(self, failure: &StatementError) -> bool {
        let StatementError::Rejected { code, .. } = failure else { return false };
        match self {
            Dialect::Postgres => ["22", "23", "P0"].iter().any(|class| code.starts_with(class)),
            Dialect::MySql => ["1048", "1062", "1264", "1451", "1452", "1644", "1690", "3819", "4025"]
                .contains(&code.as_str()),
        }
    }

    /// Whether the server says that a table does not exist.
    pub(super) fn is_missing_table(self, failure: &StatementError) -> bool {
        let known: &[&str] = match self {
            Dialect::Postgres => &["42P01"],
            // 1932 means that the table's definition exists, but the storage engine doesn't have the table.
            Dialect::MySql => &["1146", "1932"],
        };
        matches!(failure, StatementError::Rejected { code, .. } if known.contains(&code.as_str()))
    }
}

fn level_name(level: Isolation) -> &'static str {
    match level {
        Isolation::ReadCommitted => "READ COMMITTED",
        Isolation::RepeatableRead | Isolation::SnapshotIsolation => "REPEATABLE READ",
        Isolation::Serializable | Isolation::StrictSerializable => "SERIALIZABLE",
    }
}

/// Quotes a string literal. Backslashes need no escaping, because the harness's keys contain none.
pub(super) fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
