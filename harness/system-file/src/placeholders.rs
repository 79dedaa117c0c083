//! Placeholders in the commands and templates of a system file, such as `{port}` and `{etcd.addresses}`.
//!
//! Braces that don't enclose a name are left unchanged, so an argument can contain JSON.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use history::meant_by;
use itertools::Itertools as _;
use nemesis::NodeId;

use crate::url::Host;

/// The placeholders that depend only on a node's identity and address. Only these are allowed in the `member`
/// template.
const OF_ADDRESS: [&str; 6] = ["address", "host", "index", "node", "number", "port"];
/// The placeholders for the address that a node advertises to its peers.
const ADVERTISED: [&str; 4] =
    ["advertised-address", "advertised-host", "advertised-port", ADVERTISED_SECOND_PORT];
pub(crate) const ADVERTISED_SECOND_PORT: &str = "advertised-second-port";
/// The per-node placeholders that aren't in `OF_ADDRESS` or `ADVERTISED`, apart from `{n1}`, `{n2}` and so
/// on.
const OF_NODE: [&str; 15] = [
    "addresses",
    "clients",
    "cluster",
    "config",
    "data",
    "first",
    "history",
    "members",
    "nodes",
    "peer-address",
    "peer-port",
    "peers",
    "program",
    "second-port",
    "workload",
];
/// The fields of a role, as in `{db.host}`.
const OF_ROLE: [&str; 6] = ["address", "addresses", "host", "members", "nodes", "port"];
/// The fields that can follow `each.` in a template.
const OF_EACH: [&str; 8] =
    ["address", "host", "index", "node", "number", "peer-address", "peer-port", "port"];

/// The value of each placeholder.
#[derive(Clone, Debug, Default)]
pub struct Placeholders(BTreeMap<String, String>);

impl Placeholders {
    /// Returns the values for a node at this address. `index` is the node's position in its role, starting at
    /// 1.
    pub fn of_address(node: NodeId, index: usize, address: SocketAddr) -> Placeholders {
        let mut values = Placeholders::default();
        values.set_address(&address.into());
        values.set("index", index);
        values.set("node", node);
        values.set("number", node.0);
        values
    }

    /// Sets `{address}`, `{host}` and `{port}`.
    pub fn set_address(&mut self, address: &Host) {
        self.set("address", address);
        self.set("host", &address.name);
        self.set("port", address.port);
    }

    /// Sets the value of the placeholder `{name}`.
    pub fn set(&mut self, name: &str, value: impl std::fmt::Display) {
        self.0.insert(name.to_owned(), value.to_string());
    }

    /// Returns the value of a placeholder.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    /// Adds the values of `other`, with a prefix before each name.
    pub fn add(&mut self, prefix: &str, other: &Placeholders) {
        self.0.extend(other.0.iter().map(|(name, value)| (format!("{prefix}{name}"), value.clone())));
    }

    /// Replaces each placeholder that has a value. Substitution is not recursive.
    pub fn fill(&self, text: &str) -> String {
        let mut out = String::with_capacity(text.len());
        let mut rest = text;
        while let Some((before, name, after)) = next(rest) {
            out.push_str(before);
            match self.0.get(name) {
                Some(value) => out.push_str(value),
                None => out.extend(["{", name, "}"]),
            }
            rest = after;
        }
        out + rest
    }

    /// Returns all values as environment variables, such as `HARNESS_PEER_PORT`. Unlike placeholders,
    /// variables can be quoted safely in a shell command.
    pub fn variables(&self) -> impl Iterator<Item = (String, &str)> {
        self.0.iter().map(|(name, value)| {
            let name = name.to_ascii_uppercase().replace(['-', '.'], "_");
            (format!("HARNESS_{name}"), value.as_str())
        })
    }
}

/// An error in a name or a placeholder.
#[derive(PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum BadName {
    #[error("the name `{0}` may contain only lower-case letters, digits, - and _")]
    Spelling(String),
    #[error("the name `{0}` may contain only letters, digits, - and _")]
    SpellingInOp(String),
    #[error("`{0}` is already a placeholder; choose another name")]
    Taken(String),
    #[error("`--set` cannot change an option named `{0}`, which is a flag; choose another name")]
    Flag(String),
    #[error("`{{{0}}}` repeats a line, so only a template can have it")]
    EachOutsideTemplate(String),
    #[error("a line can be repeated for the nodes of one role only")]
    EachOfSeveralRoles,
    #[error("unknown role in `{{{placeholder}}}` (known: {known})")]
    UnknownRole { placeholder: String, known: String },
    /// An unknown placeholder. `hint` suggests the nearest match, or lists the known placeholders.
    #[error("unknown placeholder `{{{placeholder}}}`{hint}")]
    UnknownPlaceholder { placeholder: String, hint: String },
}

/// The roles and options of a file, which placeholders can refer to.
#[derive(Default)]
pub(crate) struct Known {
    roles: Vec<String>,
    options: Vec<String>,
}

impl Known {
    pub(crate) fn new(roles: Vec<String>, options: Vec<String>) -> Known {
        Known { roles, options }
    }

    pub(crate) fn options(&self) -> impl Iterator<Item = &str> {
        self.options.iter().map(String::as_str)
    }

    /// Adds the arguments of an op, for checking that op's command.
    pub(crate) fn with_arguments(&self, arguments: &[&str]) -> Known {
        let options = self.options().chain(arguments.iter().copied()).map(str::to_owned).collect();
        Known { roles: self.roles.clone(), options }
    }

    /// Rejects a name that a built-in placeholder or an option already has.
    pub(crate) fn check_unused(&self, name: &str) -> Result<(), BadName> {
        if built_in().contains(&name) || node_number(name).is_some() || self.options().contains(name) {
            return Err(BadName::Taken(name.to_owned()));
        }
        Ok(())
    }

    /// Rejects a name that can't be written in a placeholder.
    pub(crate) fn check_spelling(name: &str) -> Result<(), BadName> {
        if !name.is_empty() && name.chars().all(|letter| is_of_name(letter) && letter != '.') {
            return Ok(());
        }
        Err(BadName::Spelling(name.to_owned()))
    }

    /// Checks the name of an op or an argument. Capital letters are allowed, because many APIs use them.
    pub(crate) fn check_spelling_in_op(name: &str) -> Result<(), BadName> {
        Known::check_spelling(&name.to_ascii_lowercase()).map_err(|_| BadName::SpellingInOp(name.to_owned()))
    }

    /// Rejects a name that can't be written in a placeholder, or that a placeholder or a flag already uses.
    pub(crate) fn check_new_name(name: &str) -> Result<(), BadName> {
        Known::default().check_unused(name)?;
        if ["bug", "disk"].contains(&name) {
            return Err(BadName::Flag(name.to_owned()));
        }
        Known::check_spelling(name)
    }

    pub(crate) fn check_member(text: &str) -> Result<(), BadName> {
        let unknown = names(text).find(|name| !OF_ADDRESS.contains(name) && !name.contains(['.', '_']));
        unknown.map_or(Ok(()), |name| Err(unknown_placeholder(name, "", &OF_ADDRESS)))
    }

    /// Rejects unknown placeholders, and `each` placeholders, which only templates support.
    pub(crate) fn check(&self, text: &str) -> Result<(), BadName> {
        for name in names(text) {
            if each_role(name).is_some() {
                return Err(BadName::EachOutsideTemplate(name.to_owned()));
            }
            self.check_name(name)?;
        }
        Ok(())
    }

    /// Checks the placeholders in one line of a template. Skips `${name}`, which is common in configuration
    /// files.
    pub(crate) fn check_template(&self, line: &str) -> Result<(), BadName> {
        for name in names(line).filter(|name| !line.contains(&format!("${{{name}}}"))) {
            match each_role(name) {
                Some((role, _)) if !role.is_empty() && !self.has_role(role) => {
                    return Err(self.unknown_role(name));
                }
                Some((_, field)) if !OF_EACH.contains(&field) => {
                    return Err(unknown_placeholder(field, &name[..name.len() - field.len()], &OF_EACH));
                }
                Some(_) => {}
                None => self.check_name(name)?,
            }
        }
        if names(line).filter_map(each_role).map(|(role, _)| role).all_equal() {
            Ok(())
        } else {
            Err(BadName::EachOfSeveralRoles)
        }
    }

    fn check_name(&self, name: &str) -> Result<(), BadName> {
        if let Some((role, field)) = name.split_once('.') {
            return match self.has_role(role) {
                true if OF_ROLE.contains(&field) => Ok(()),
                true => Err(unknown_placeholder(field, &format!("{role}."), &OF_ROLE)),
                false if !self.roles.is_empty() && OF_ROLE.contains(&field) => Err(self.unknown_role(name)),
                // Accept any other dotted name, because it is probably another language's syntax, such as
                // `{self.name}` in Python.
                false => Ok(()),
            };
        }
        let mut known = built_in();
        known.extend(self.options.iter().map(String::as_str));
        let is_other_syntax = name.contains('_') && meant_by(name, &known[built_in().len()..]).is_none();
        if known.contains(&name) || node_number(name).is_some() || is_other_syntax {
            return Ok(());
        }
        known.push("n1");
        Err(unknown_placeholder(name, "", &known))
    }

    /// True if a placeholder such as `db.host` starts with the name of a role.
    pub(crate) fn has_role_of(&self, placeholder: &str) -> bool {
        placeholder.split_once('.').is_some_and(|(role, _)| self.has_role(role))
    }

    fn has_role(&self, name: &str) -> bool {
        self.roles.iter().any(|role| role == name)
    }

    fn unknown_role(&self, placeholder: &str) -> BadName {
        let known = if self.roles.is_empty() { "none".to_owned() } else { self.roles.join(", ") };
        BadName::UnknownRole { placeholder: placeholder.to_owned(), known }
    }
}

fn built_in() -> Vec<&'static str> {
    [&OF_ADDRESS[..], &ADVERTISED, &OF_NODE].concat()
}

fn unknown_placeholder(name: &str, prefix: &str, known: &[&str]) -> BadName {
    let braced = |name: &str| format!("{{{prefix}{name}}}");
    let hint = match meant_by(name, known) {
        Some(near) => format!("; did you mean `{}`?", braced(near)),
        None => format!(" (known: {})", known.iter().copied().sorted().map(braced).join(" ")),
    };
    BadName::UnknownPlaceholder { placeholder: format!("{prefix}{name}"), hint }
}

/// Splits a placeholder such as `db.each.host` into its role and field. The role is empty for `each.host`.
/// Returns `None` if there is no `each`.
pub(crate) fn each_role(name: &str) -> Option<(&str, &str)> {
    match name.strip_prefix("each.") {
        Some(field) => Some(("", field)),
        None => name.split_once(".each."),
    }
}

/// Returns the placeholder names in a command or a template. Names with capitals, as in `${HOME}`, don't
/// count.
pub(crate) fn names(text: &str) -> impl Iterator<Item = &str> {
    names_in_op(text).filter(|name| name.chars().all(is_of_name))
}

/// Returns the placeholder names in an op's HTTP request or SQL statement. These names may contain capitals.
pub(crate) fn names_in_op(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let (_, name, after) = next(text)?;
        text = after;
        Some(name)
    })
}

/// The number of the node that a placeholder names: 3 for `n3`.
pub fn node_number(name: &str) -> Option<u16> {
    name.strip_prefix('n')?.parse().ok()
}

/// True if this placeholder refers to the address that a node advertises to its peers.
pub(crate) fn is_advertised(name: &str) -> bool {
    ADVERTISED.contains(&name)
}

fn is_of_name(letter: char) -> bool {
    letter.is_ascii_lowercase() || letter.is_ascii_digit() || "-_.".contains(letter)
}

/// Finds the first placeholder, and returns (text before, name, text after).
fn next(text: &str) -> Option<(&str, &str, &str)> {
    let mut from = 0;
    loop {
        let open = from + text[from..].find('{')?;
        let inside = &text[open + 1..];
        if let Some(length @ 1..) = inside.find(|letter: char| !is_of_name(letter.to_ascii_lowercase()))
            && inside[length..].starts_with('}')
        {
            return Some((&text[..open], &inside[..length], &inside[length + 1..]));
        }
        from = open + 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn known() -> Known {
        Known::new(vec!["db".to_owned()], vec!["sync_mode".to_owned()])
    }

    #[test]
    fn placeholders_are_replaced_and_other_braces_stay() {
        let values = Placeholders::of_address(NodeId(2), 1, ([127, 0, 0, 1], 7001).into());
        assert_eq!(values.fill("{node}: http://{host}:{port}/{{number}"), "n2: http://127.0.0.1:7001/{2");
        let other_syntax = r#"{"a": {"b": 1}, "{}": "{x y}"} f"{self.name} {line_count}""#;
        assert_eq!(values.fill(other_syntax), other_syntax);
        assert_eq!(known().check(other_syntax), Ok(()));
    }

    #[test]
    fn unknown_placeholder_is_rejected_with_the_nearest_match() {
        for (text, expected) in [
            ("--data={dta}", "unknown placeholder `{dta}`; did you mean `{data}`?"),
            ("{sync_mod}", "unknown placeholder `{sync_mod}`; did you mean `{sync_mode}`?"),
            ("{db.hots}", "unknown placeholder `{db.hots}`; did you mean `{db.host}`?"),
            ("{etcd.members}", "unknown role in `{etcd.members}` (known: db)"),
            ("{db.each.host}", "`{db.each.host}` repeats a line, so only a template"),
        ] {
            let error = known().check(text).unwrap_err().to_string();
            assert!(error.starts_with(expected), "{text}: {error}");
        }
        assert_eq!(known().check("{n3} {sync_mode} {db.addresses}"), Ok(()));
    }

    #[test]
    fn variables_are_named_for_a_shell() {
        let mut values = Placeholders::default();
        values.set("my-db.host", "a b");
        assert_eq!(values.variables().collect_vec(), [("HARNESS_MY_DB_HOST".to_owned(), "a b")]);
    }
}
