//! The syntax of `--nemesis`, such as `partition,kill:etcd.majority`.
//!
//! Parsing can't fail, because only the system knows which names and targets exist.
//! [`Faults::resolve`](crate::Faults::resolve) checks them.

use std::convert::Infallible;
use std::fmt;
use std::str::FromStr;

use crate::fault::kind::Kind;
use crate::ids::as_text;
use crate::roles::names_links;

/// The value of `--nemesis`. The empty list is written as `none`.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FaultList {
    /// The entries, in the user's order.
    pub entries: Vec<FaultEntry>,
}

/// One entry of a [`FaultList`], such as `kill` or `kill:db.leader`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FaultEntry {
    /// The name of a fault, or a keyword such as `all`.
    pub name: String,
    /// The part of the entry after the colon, such as `db.leader` or `app->db`.
    pub target: Option<String>,
}

impl FaultList {
    /// True if the list has this name without a target.
    pub fn contains(&self, name: &str) -> bool {
        self.entries.iter().any(|entry| entry.is(name))
    }

    /// True if the list is exactly `all`.
    pub fn is_all(&self) -> bool {
        self.entries.len() == 1 && self.contains("all")
    }
}

impl FaultEntry {
    /// Creates an entry.
    pub fn new(name: &str, target: Option<&str>) -> FaultEntry {
        FaultEntry { name: name.to_owned(), target: target.map(str::to_owned) }
    }

    /// True if the entry has this name and no target.
    pub fn is(&self, name: &str) -> bool {
        self.name == name && self.target.is_none()
    }

    /// Returns the generic kind that the entry names, if any.
    pub fn kind(&self) -> Option<Kind> {
        self.name.parse().ok()
    }

    /// True if the target is a set of links, such as `app->db`.
    pub fn targets_links(&self) -> bool {
        self.target.as_deref().is_some_and(names_links)
    }

    /// Returns the role in a target such as `db` or `db.leader`.
    pub fn role(&self) -> Option<&str> {
        if self.targets_links() { None } else { self.target.as_deref()?.split('.').next() }
    }
}

impl From<Vec<FaultEntry>> for FaultList {
    fn from(entries: Vec<FaultEntry>) -> FaultList {
        let is_none = matches!(&entries[..], [only] if only.is("none"));
        if is_none { FaultList::default() } else { FaultList { entries } }
    }
}

impl FromStr for FaultList {
    type Err = Infallible;

    fn from_str(text: &str) -> Result<FaultList, Infallible> {
        let entries = text.split(',').map(|entry| match entry.split_once(':') {
            Some((name, target)) => FaultEntry::new(name.trim(), Some(target.trim())),
            None => FaultEntry::new(entry.trim(), None),
        });
        Ok(entries.collect::<Vec<_>>().into())
    }
}

impl fmt::Display for FaultList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.entries.is_empty() {
            return f.write_str("none");
        }
        f.write_str(&itertools::join(&self.entries, ","))
    }
}

impl fmt::Display for FaultEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.target {
            Some(target) => write!(f, "{}:{target}", self.name),
            None => f.write_str(&self.name),
        }
    }
}

as_text!(FaultList);

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn list_is_saved_as_the_string_of_the_flag() {
        for text in ["none", "all", "", "kill,", "none,kill", "Kill:db.leader,partition:app->db", "kill:"] {
            let list: FaultList = serde_json::from_value(json!(text)).unwrap();
            assert_eq!(json!(list), text);
        }
    }

    #[test]
    fn entries_have_kinds_and_roles() {
        let Ok(list) = " Kill : db.leader, partition:app->db ,drain".parse::<FaultList>();
        let parts: Vec<_> = list.entries.iter().map(|entry| (entry.kind(), entry.role())).collect();
        assert_eq!(parts, [(Some(Kind::Kill), Some("db")), (Some(Kind::Partition), None), (None, None)]);
        assert!(list.contains("drain") && !list.contains("partition"));
    }
}
