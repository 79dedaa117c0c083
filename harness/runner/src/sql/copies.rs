//! Compares the tables of all nodes.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use nemesis::NodeId;

use super::session::{Failure, Session};

/// Each table, and how many of its columns are the primary key.
const TABLES: [(&str, usize); 7] =
    [("registers", 1), ("counters", 1), ("sets", 2), ("accounts", 2), ("lists", 1), ("locks", 1), ("ids", 1)];

/// The other columns of each row, by table and primary key.
pub(super) type Rows = BTreeMap<(&'static str, String), String>;

/// All rows of a node.
pub(super) async fn rows(session: &mut dyn Session) -> Result<Rows, Failure> {
    let mut rows = Rows::new();
    for (table, key) in TABLES {
        for row in session.run(&format!("SELECT * FROM {table}")).await?.rows {
            let mut columns = row.iter().map(|column| column.as_deref().unwrap_or("NULL").trim());
            rows.insert((table, columns.by_ref().take(key).join(", ")), columns.join(", "));
        }
    }
    Ok(rows)
}

/// The first row that differs between two nodes.
pub(super) fn difference(nodes: &[(NodeId, Rows)]) -> Option<String> {
    nodes.iter().tuple_windows().find_map(|((one, here), (other, there))| {
        let row = here.keys().chain(there.keys()).find(|row| here.get(*row) != there.get(*row))?;
        let shown = |rows: &Rows| match rows.get(row).map(String::as_str) {
            None => "missing".to_owned(),
            Some("") => "present".to_owned(),
            Some(values) => format!("`{values}`"),
        };
        Some(format!(
            "row `{}` of {} is {} on {one}, and {} on {other}",
            row.1,
            row.0,
            shown(here),
            shown(there)
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_row_that_differs_is_named() {
        let node = |number, lists: &[(&str, &str)]| {
            let rows = lists.iter().map(|(key, value)| (("lists", (*key).to_owned()), (*value).to_owned()));
            (NodeId(number), rows.collect())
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
}
