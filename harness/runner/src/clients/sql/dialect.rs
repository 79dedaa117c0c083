//! Where the databases differ: names, statements and error codes.

use workload::Isolation;

use super::session::Failure;

/// The SQL of a database.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Dialect {
    /// PostgreSQL, and databases with its protocol.
    Postgres,
    /// MySQL and MariaDB, and databases with their protocol.
    MySql,
}

/// A row that is written whether it exists or not.
pub(super) struct Upsert<'a> {
    pub(super) table: &'a str,
    /// The columns of the primary key; the column `value` follows.
    pub(super) key: &'a str,
    /// The values of the key.
    pub(super) row: &'a str,
    /// The value of a new row.
    pub(super) new: &'a str,
    /// The value of a row that exists.
    pub(super) changed: &'a str,
}

impl Dialect {
    /// Begins a transaction at this level.
    ///
    /// A level that is set once for a connection would not hold behind a pooler, which may lend another connection to the
    /// server for each transaction.
    pub(super) fn begin(self, level: Isolation) -> String {
        let level = level_name(level);
        match self {
            Dialect::Postgres => format!("BEGIN ISOLATION LEVEL {level}"),
            Dialect::MySql => format!("SET TRANSACTION ISOLATION LEVEL {level}; START TRANSACTION"),
        }
    }

    /// A statement as a transaction of its own at this level, in one request.
    pub(super) fn single(self, level: Isolation, sql: &str) -> String {
        let level = level_name(level);
        match self {
            Dialect::Postgres => format!("BEGIN ISOLATION LEVEL {level}; {sql}; COMMIT"),
            Dialect::MySql => format!("SET TRANSACTION ISOLATION LEVEL {level}; {sql}"),
        }
    }

    /// Restores the defaults of a new session that decide when a transaction ends. The server may have others.
    pub(super) fn session_defaults(self) -> &'static [&'static str] {
        match self {
            Dialect::Postgres => &[],
            Dialect::MySql => &["SET autocommit = 1", "SET completion_type = 'NO_CHAIN'"],
        }
    }

    /// A statement that the server does not cancel as early as those of clients.
    pub(super) fn with_long_timeout(self, sql: &str) -> String {
        match self {
            Dialect::Postgres => format!("SET LOCAL statement_timeout = '1min'; {sql}"),
            Dialect::MySql => sql.to_owned(),
        }
    }

    /// Asks for the folder with the files of the server.
    pub(super) fn data_folder(self) -> &'static str {
        match self {
            Dialect::Postgres => "SHOW data_directory",
            Dialect::MySql => "SELECT @@datadir",
        }
    }

    /// The column of an id that the database chooses.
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

    /// Inserts a row unless there is one with this key.
    pub(super) fn insert_new(self, table: &str, row: &str) -> String {
        match self {
            Dialect::Postgres => format!("INSERT INTO {table} VALUES ({row}) ON CONFLICT DO NOTHING"),
            Dialect::MySql => format!("INSERT IGNORE INTO {table} VALUES ({row})"),
        }
    }

    /// Inserts a row whose id the database chooses. The answer contains that id.
    pub(super) fn new_id(self, table: &str) -> String {
        match self {
            Dialect::Postgres => format!("INSERT INTO {table} DEFAULT VALUES RETURNING id"),
            Dialect::MySql => format!("INSERT INTO {table} VALUES ()"),
        }
    }

    /// The clock of the server, in milliseconds.
    pub(super) fn now(self) -> &'static str {
        match self {
            Dialect::Postgres => "CAST(EXTRACT(EPOCH FROM clock_timestamp()) * 1000 AS BIGINT)",
            Dialect::MySql => "CAST(UNIX_TIMESTAMP(NOW(6)) * 1000 AS SIGNED)",
        }
    }

    /// Whether a server with this error has certainly committed nothing, whatever the statement was. All other errors
    /// leave it open: a commit that was cancelled may have happened.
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

    /// Whether this error only means that another transaction was in the way.
    pub(super) fn is_conflict(self, code: &str) -> bool {
        match self {
            Dialect::Postgres => ["40001", "40P01"].contains(&code),
            Dialect::MySql => ["1020", "1205", "1213"].contains(&code),
        }
    }

    /// Whether a constraint, a value or the user's own code in the database has refused a statement.
    pub(super) fn is_about_data(self, failure: &Failure) -> bool {
        let Failure::Refused { code, .. } = failure else { return false };
        match self {
            Dialect::Postgres => ["22", "23", "P0"].iter().any(|class| code.starts_with(class)),
            Dialect::MySql => ["1048", "1062", "1264", "1451", "1452", "1644", "1690", "3819", "4025"]
                .contains(&code.as_str()),
        }
    }

    /// Whether the server says that a table does not exist.
    pub(super) fn is_missing_table(self, failure: &Failure) -> bool {
        let known: &[&str] = match self {
            Dialect::Postgres => &["42P01"],
            // With the second code, only the definition of the table is left.
            Dialect::MySql => &["1146", "1932"],
        };
        matches!(failure, Failure::Refused { code, .. } if known.contains(&code.as_str()))
    }
}

fn level_name(level: Isolation) -> &'static str {
    match level {
        Isolation::ReadCommitted => "READ COMMITTED",
        Isolation::RepeatableRead | Isolation::SnapshotIsolation => "REPEATABLE READ",
        Isolation::Serializable | Isolation::StrictSerializable => "SERIALIZABLE",
    }
}

/// A text in quotes. Keys are the harness's own, and contain no backslash.
pub(super) fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
