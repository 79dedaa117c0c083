//! The initial members of a cluster, as listed in `--initial-cluster`.
//!
//! A member has a name, chosen by its operator, and a [`NodeId`]. The initial members are numbered 1, 2, … in
//! name order, so that they all assign the same IDs without coordination. A member that is added later gets
//! the next ID from the cluster.

use std::collections::BTreeMap;

use raft::NodeId;

/// An initial member of a cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Member {
    /// The member's node ID.
    pub node: NodeId,
    /// The member's name.
    pub name: String,
    /// The URLs at which other members connect to this member.
    pub peer_urls: Vec<String>,
}

/// The initial members of a cluster, and the cluster's name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Members {
    token: String,
    members: Vec<Member>,
}

/// Why a list of members cannot be used.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BadMembers {
    /// An item has no name or no address.
    #[error("{0:?} is not of the form name=http://host:port")]
    Item(String),
    /// There are more members than node IDs.
    #[error("too many members ({0}); the maximum is 65535")]
    TooMany(usize),
}

impl Members {
    /// Parses `n1=http://…,n2=http://…`. A name that is listed twice has two addresses.
    pub fn parse(token: &str, list: &str) -> Result<Members, BadMembers> {
        let mut urls: BTreeMap<&str, Vec<String>> = BTreeMap::new();
        for item in list.split(',').filter(|item| !item.is_empty()) {
            match item.split_once('=') {
                Some((name, url)) if !name.is_empty() && !url.is_empty() => {
                    urls.entry(name).or_default().push(url.to_owned());
                }
                _ => return Err(BadMembers::Item(item.to_owned())),
            }
        }
        let too_many = BadMembers::TooMany(urls.len());
        let members = (1..=u16::MAX).zip(&urls).map(|(number, (name, peer_urls))| Member {
            node: NodeId(number),
            name: (*name).to_owned(),
            peer_urls: peer_urls.clone(),
        });
        let members: Vec<Member> = members.collect();
        if members.len() < urls.len() {
            Err(too_many)
        } else {
            Ok(Members { token: token.to_owned(), members })
        }
    }

    /// Iterates over the members in node ID order.
    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.members.iter()
    }

    /// The member with this name.
    pub fn named(&self, name: &str) -> Option<&Member> {
        self.members.iter().find(|member| member.name == name)
    }

    /// The cluster's name.
    pub fn token(&self) -> &str {
        &self.token
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_are_numbered_by_sorted_name() {
        let one = Members::parse("t", "b=http://h:2,a=http://h:1,c=http://h:3").unwrap();
        let other = Members::parse("t", "c=http://h:3,b=http://h:2,a=http://h:1").unwrap();
        assert_eq!(one, other);
        assert_eq!(one.named("b").unwrap().node, NodeId(2));
        assert_eq!(one.named("d"), None);
    }

    #[test]
    fn name_listed_twice_has_two_addresses() {
        let members = Members::parse("t", "a=http://h:1,a=http://h:2").unwrap();
        assert_eq!(members.named("a").unwrap().peer_urls, ["http://h:1", "http://h:2"]);
        assert_eq!(members.iter().count(), 1);
    }

    #[test]
    fn item_without_name_or_address_is_named_in_the_error() {
        for bad in ["a", "=http://h:1", "a="] {
            let list = format!("b=http://h:2,{bad}");
            assert_eq!(Members::parse("t", &list), Err(BadMembers::Item(bad.to_owned())));
        }
    }
}
