//! Compares the users of a cluster's nodes. Each node reads its own ACL file, so an operator's update can
//! miss some nodes.
//!
//! The comparison needs `ACL LIST`. A digest in `INFO` would work with fewer permissions, but anyone who
//! could read it could also use it to guess passwords offline.

use std::collections::{BTreeMap, BTreeSet};

use super::client::{Client, ClientError, Reply};

/// The maximum number of users that are named in warnings.
const MAX_NAMED: usize = 10;

/// The result of asking one node for its users.
#[derive(Clone, Debug)]
pub(super) enum Users {
    /// The rules of each user, by name. They contain password hashes, so they are never printed.
    Listed(BTreeMap<String, String>),
    /// The login doesn't have the permission to list users.
    Forbidden,
    /// The node rejected the credentials that `--node` accepted.
    LoginRejected,
    /// The node responded to `INFO`, but then failed to list its users.
    Failed,
    /// The node is unreachable, which the table already shows, or it runs a release without users.
    Unknown,
}

impl Users {
    pub(super) fn fetch(client: &mut Client) -> Users {
        let parse = |line: Reply| {
            let line = line.into_text().ok()?;
            let (name, rules) = line.strip_prefix("user ")?.split_once(' ')?;
            Some((name.to_owned(), rules.to_owned()))
        };
        match client.call(&["ACL", "LIST"]) {
            Ok(Reply::Array(lines)) => Users::Listed(lines.into_iter().filter_map(parse).collect()),
            Err(error @ ClientError::Server(_)) => Users::from_error(&error),
            Ok(_) | Err(_) => Users::Failed,
        }
    }

    pub(super) fn from_error(error: &ClientError) -> Users {
        match error {
            ClientError::WrongPassword | ClientError::NeedsPassword => Users::LoginRejected,
            ClientError::Server(message) if message.starts_with("NOPERM") => Users::Forbidden,
            _ => Users::Unknown,
        }
    }
}

/// Returns warnings about ACL users that differ between nodes. `nodes` pairs each node's name with its users.
pub(super) fn warnings(nodes: &[(String, Users)]) -> Vec<String> {
    let mut warnings = Vec::new();
    let mut listed = Vec::new();
    let mut forbidden = Vec::new();
    let mut rejected = Vec::new();
    for (node, users) in nodes {
        let node = node.escape_debug().to_string();
        match users {
            Users::Listed(users) => listed.push((node, users)),
            Users::Forbidden => forbidden.push(node),
            Users::LoginRejected => rejected.push(node),
            Users::Failed => {
                warnings.push(format!("the users of {node} were not compared, because ACL LIST failed"));
            }
            Users::Unknown => {}
        }
    }

    let names: BTreeSet<&String> = listed.iter().flat_map(|(_, users)| users.keys()).collect();
    let mut differences: Vec<String> =
        names.into_iter().filter_map(|name| compare_user(name, &listed)).collect();
    if differences.len() > MAX_NAMED {
        let more = differences.split_off(MAX_NAMED).len();
        differences.push(format!("and {more} more"));
    }
    if !rejected.is_empty() {
        differences.push(format!("your login is rejected by {}", rejected.join(", ")));
    }
    if !forbidden.is_empty() && !listed.is_empty() {
        differences.push(format!("your login has fewer permissions on {}", forbidden.join(", ")));
    }

    if !differences.is_empty() {
        let advice = "Give every node the same --requirepass or ACL file. After editing the file, run ACL LOAD on each.";
        warnings.push(format!("the nodes have different users: {}. {advice}", differences.join("; ")));
    } else if forbidden.len() > 1 {
        warnings.push(
            "the nodes' users were not compared, because that needs the permission +acl|list".to_owned(),
        );
    }
    warnings
}

/// Describes how one user differs between the nodes, if it does.
fn compare_user(name: &str, nodes: &[(String, &BTreeMap<String, String>)]) -> Option<String> {
    let having: Vec<(&str, &String)> =
        nodes.iter().filter_map(|(node, users)| Some((node.as_str(), users.get(name)?))).collect();
    if having.len() < nodes.len() {
        let nodes: Vec<&str> = having.iter().map(|(node, _)| *node).collect();
        return Some(format!("{name:?} exists only on {}", nodes.join(", ")));
    }
    let (first, expected) = having.first()?;
    let others: Vec<&str> =
        having.iter().filter(|(_, rules)| rules != expected).map(|(node, _)| *node).collect();
    (!others.is_empty())
        .then(|| format!("{name:?} has different rules on {first} than on {}", others.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(users: &[(&str, &str)]) -> Users {
        Users::Listed(users.iter().map(|(name, rules)| ((*name).to_owned(), (*rules).to_owned())).collect())
    }

    fn compare(users: [Users; 3]) -> String {
        let nodes: Vec<_> = ["n1", "n2", "n3"].map(str::to_owned).into_iter().zip(users).collect();
        warnings(&nodes).concat()
    }

    #[test]
    fn differences_are_named_without_their_rules() {
        let old = || listed(&[("admin", "on #1"), ("intern", "on #2"), ("shop", "on #3")]);
        assert_eq!(compare([old(), old(), Users::Unknown]), "");
        assert_eq!(
            compare([listed(&[("admin", "on #1"), ("shop", "on #4")]), old(), old()]),
            "the nodes have different users: \"intern\" exists only on n2, n3; \"shop\" has different rules on n1 \
             than on n2, n3. Give every node the same --requirepass or ACL file. After editing the file, run ACL \
             LOAD on each."
        );
        assert!(compare([old(), old(), Users::Forbidden]).contains("fewer permissions on n3"));
    }

    #[test]
    fn missing_permission_is_not_taken_for_agreement() {
        assert!(
            compare([Users::Forbidden, Users::Forbidden, Users::Forbidden]).contains("were not compared")
        );
    }
}
