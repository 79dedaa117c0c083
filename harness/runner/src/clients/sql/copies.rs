//! Detects diverged SQL replicas by comparing the test tables on all nodes.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use nemesis::NodeId;

use super::dialect::Dialect;
use super::session::{Session, StatementError};
use super::tables::Tables;

/// The non-key columns of each row, by table and primary key. A missing table has no entry.
pub(super) type Rows<'a> = BTreeMap<&'a str, BTreeMap<String, String>>;

/// Reads all rows of the run's tables from one node.
pub(super) async fn rows<'a>(
    session: &mut dyn Session,
    dialect: Dialect,
    tables: &'a Tables,
) -> Result<Rows<'a>, StatementError> {
    let mut all = Rows::new();
    for table in tables.definitions(dialect) {
        let select = dialect.with_long_timeout(&format!("SELECT * FROM {}", table.name));
        let response = match session.run(&select).await {
            Err(failure) if dialect.is_missing_table(&failure) => continue,
            response => response?,
        };
        let rows = response.rows.iter().map(|row| {
            let mut columns = row.iter().map(|column| column.as_deref().unwrap_or("NULL").trim());
            (columns.by_ref().take(table.key_columns).join(", "), columns.join(", "))
        });
        all.insert(table.name, rows.collect());
    }
    Ok(all)
}

/// Describes the first table or row that differs between two nodes, or returns `None` if all nodes agree.
pub(super) fn difference(nodes: &[(NodeId, Rows<'_>)]) -> Option<String> {
    nodes.iter().tuple_windows().find_map(|((one, here), (other, there))| {
        let table = first_difference(here, there)?;
        let (here, there) = match (here.get(table), there.get(table)) {
            (Some(here), Some(there)) => (here, there),
            (Some(_), None) => return Some(format!("{one} has the table {table}, and {other} has lost it")),
            (None, _) => return Some(format!("{other} has the table {table}, and {one} has lost it")),
        };
        let row = first_difference(here, there)?;
        let [here, there] = [here, there].map(|rows| match rows.get(row).map(String::as_str) {
            None => "missing".to_owned(),
            Some("") => "present".to_owned(),
            Some(values) => format!("`{values}`"),
        });
        Some(format!("row `{row}` of {table} is {here} on {one}, and {there} on {other}"))
    })
}

/// The first key that has different values, or that only one of the maps has.
fn first_difference<'a, K: Ord, V: PartialEq>(
    here: &'a BTreeMap<K, V>,
    there: &'a BTreeMap<K, V>,
) -> Option<&'a K> {
    here.keys().chain(there.keys()).find(|key| here.get(*key) != there.get(*key))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_row_that_differs_is_named() {
        let node = |number, lists: &[(&str, &str)]| {
            let rows = lists.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
            (NodeId(number), Rows::from([("lists", rows.collect())]))
        };
        let with_third =
            |third| difference(&[node(1, &[("a", "1 2")]), node(2, &[("a", "1 2")]), node(3, third)]);
        assert_eq!(with_third(&[("a", "1 2")]), None);
        assert_eq!(with_third(&[("a", "1")]).unwrap(), "row `a` of lists is `1 2` on n2, and `1` on n3");
        assert_eq!(
            with_third(&[("a", "1 2"), ("b", "3")]).unwrap(),
            "row `b` of lists is missing on n2, and `3` on n3"
        );
    }

    #[test]
    fn missing_table_differs_from_an_empty_one() {
        let empty = |number| (NodeId(number), Rows::from([("lists", BTreeMap::new())]));
        let missing = |number| (NodeId(number), Rows::new());
        assert_eq!(
            difference(&[empty(1), missing(2)]).unwrap(),
            "n1 has the table lists, and n2 has lost it"
        );
        assert_eq!(
            difference(&[missing(1), empty(2)]).unwrap(),
            "n2 has the table lists, and n1 has lost it"
        );
    }
}
