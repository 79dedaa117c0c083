//! The SQL for list-append transactions. Each list is one row, stored as a string with a space before each
//! element.
//!
//! A step can be written in several equivalent ways, which exercise different code paths in the database. The
//! first value that a transaction appends selects the style, so a report can reconstruct the statements.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use serde_json::Value;
use workload::Isolation;

use super::dialect::{Dialect, Upsert, quoted};

/// The SQL form that a list-append transaction uses to read a list.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Reads {
    Plain,
    /// A `SELECT … FOR UPDATE`, which locks the row.
    Locking,
    /// A condition that can't use an index, which forces a full scan.
    Scanning,
    /// An upsert that changes nothing if the list has the expected value, and so acts as a read.
    Comparing,
}

/// The SQL forms that a transaction uses for its steps.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Style {
    pub(super) reads: Reads,
    /// True if an append tries `UPDATE` first, and upserts only if there is no row.
    pub(super) updates: bool,
}

impl Style {
    /// Chooses the style for a transaction. A step looks like `["append", "k1", 5]`.
    pub(super) fn choose(dialect: Dialect, steps: &[Value]) -> Style {
        let value =
            steps.iter().find(|step| step[0] == "append").and_then(|step| step[2].as_i64()).unwrap_or(0);
        let reads = match value % 8 {
            1 => Reads::Locking,
            // Keep scans rare, because they conflict with every concurrent append.
            5 if value % 64 == 5 => Reads::Scanning,
            3 | 7 if dialect == Dialect::Postgres && steps.len() == 2 && steps[0][0] == "r" => {
                Reads::Comparing
            }
            _ => Reads::Plain,
        };
        // A single-step transaction is sent as one request, so it must be one statement.
        Style { reads, updates: value % 4 == 2 && steps.len() > 1 }
    }
}

/// The last value that any client saw for each list. [`Reads::Comparing`] uses it as the expected value.
#[derive(Default)]
pub(super) struct Known(Mutex<HashMap<String, String>>);

/// The maximum number of lists to remember.
const MAX_KNOWN_LISTS: usize = 1000;

impl Known {
    /// Returns the last seen value of a list, such as `" 1 2"`.
    pub(super) fn get(&self, key: &str) -> Option<String> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).get(key).cloned()
    }

    pub(super) fn insert(&self, key: &str, text: String) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= MAX_KNOWN_LISTS {
            known.clear();
        }
        known.insert(key.to_owned(), text);
    }
}

/// Returns the statements that append an element. The caller tries them in order until one changes a row.
pub(super) fn append(dialect: Dialect, table: &str, style: Style, key: &str, element: &Value) -> Vec<String> {
    let row = quoted(key);
    let update = style
        .updates
        .then(|| format!("UPDATE {table} SET value = CONCAT(value, ' {element}') WHERE id = {row}"));
    let upsert = dialect.upsert(&Upsert {
        table,
        key: "id",
        row: &row,
        new: &format!("' {element}'"),
        changed: &format!("CONCAT({table}.value, ' {element}')"),
    });
    update.into_iter().chain([upsert]).collect()
}

/// Returns the statement that reads a list.
pub(super) fn read(table: &str, key: &str, reads: Reads) -> String {
    match reads {
        Reads::Scanning => format!("SELECT value FROM {table} WHERE id LIKE {}", quoted(&format!("%{key}"))),
        Reads::Locking => format!("SELECT value FROM {table} WHERE id = {} FOR UPDATE", quoted(key)),
        Reads::Plain | Reads::Comparing => format!("SELECT value FROM {table} WHERE id = {}", quoted(key)),
    }
}

/// Returns an upsert that affects no row if the list equals `text`.
pub(super) fn compare(table: &str, key: &str, text: &str) -> String {
    let (key, text) = (quoted(key), quoted(text));
    format!(
        "INSERT INTO {table} (id, value) VALUES ({key}, '') \
         ON CONFLICT (id) DO UPDATE SET value = {table}.value WHERE {table}.value <> {text}"
    )
}

/// Returns the key of a transaction step, such as `k1` for `["append", "k1", 5]`.
pub(super) fn key_of(step: &Value) -> String {
    step[1].as_str().map_or_else(|| step[1].to_string(), str::to_owned)
}

/// Reconstructs a committed transaction's requests for a report, with the results as SQL comments.
pub(super) fn statements(
    dialect: Dialect,
    table: &str,
    level: Isolation,
    steps: &[Value],
    stays_open: u32,
) -> Vec<String> {
    let style = Style::choose(dialect, steps);
    let is_single = steps.len() == 1;
    let request = |sql: String| if is_single { dialect.single(level, &sql) } else { sql };
    let mut all = Vec::new();
    all.extend((!is_single).then(|| dialect.begin(level)));
    let mut waits = !is_single && stays_open > 0;
    for step in steps {
        let key = key_of(step);
        if step[0] == "append" {
            let mut ways = append(dialect, table, style, &key, &step[2]).into_iter().map(request);
            all.extend(ways.next());
            all.extend(ways.map(|sql| format!("{sql} -- if there was no row")));
            continue;
        }
        let elements =
            step[2].as_array().map(|all| itertools::join(all, " ")).filter(|text| !text.is_empty());
        let (sql, result) = match (elements.as_deref(), style.reads) {
            (Some(elements), Reads::Comparing) => {
                (compare(table, &key, &format!(" {elements}")), "changes nothing")
            }
            (elements, reads) => (read(table, &key, reads), elements.unwrap_or("no row")),
        };
        all.push(format!("{} -- {result}", request(sql)));
        if std::mem::take(&mut waits) {
            all.push(format!("-- stays open while others commit, {stays_open} at most"));
        }
    }
    all.extend((!is_single).then(|| "COMMIT".to_owned()));
    all
}
