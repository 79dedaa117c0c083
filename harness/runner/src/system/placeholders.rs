//! Placeholders in the commands of a system file, such as `{port}`.
//!
//! A brace that does not begin a name in braces is left as it is, so an argument can contain JSON.

use std::collections::BTreeMap;

use history::meant_by;
use nemesis::{Link, NodeId};

use super::addresses::{ClusterMap, Links};

/// The placeholders for a node, beside `{n1}`, `{n2}` and so on.
const NAMES: [&str; 12] = [
    "address",
    ADVERTISED[0],
    ADVERTISED[1],
    "data",
    "host",
    "members",
    "node",
    "number",
    "peer-address",
    "peer-port",
    "peers",
    "port",
];
/// Where all other nodes reach this one.
const ADVERTISED: [&str; 2] = ["advertised-address", "advertised-port"];
/// The placeholders for a client program.
const CLIENT: [&str; 5] = ["address", "host", "node", "number", "port"];

/// The value of each placeholder.
pub(crate) struct Places(BTreeMap<String, String>);

impl Places {
    /// The values for a client of this node.
    pub(crate) fn of_client(node: NodeId, address: std::net::SocketAddr) -> Places {
        let values = [
            address.to_string(),
            address.ip().to_string(),
            node.to_string(),
            node.0.to_string(),
            address.port().to_string(),
        ];
        Places(CLIENT.into_iter().map(str::to_owned).zip(values).collect())
    }

    /// The values for the node itself. `member` is the form of a member in `{members}` and `{peers}`.
    pub(super) fn of_node(node: NodeId, map: &ClusterMap, links: Links, member: &str) -> Places {
        let endpoints = &map.nodes[&node];
        let Places(mut places) = Places::of_client(node, endpoints.client);
        // Other nodes are reached through the proxies, if there are any.
        let reached = |other: NodeId| match links {
            Links::PerDestination => map.advertised(other),
            Links::PerPair => {
                map.dial.get(&Link::new(node, other)).copied().unwrap_or(map.nodes[&other].peer)
            }
        };
        let each = |other: NodeId| Places::of_client(other, reached(other)).fill(member);
        let members = map.nodes.keys().copied();
        let advertised = map.advertised(node);
        let more = [
            (ADVERTISED[0], advertised.to_string()),
            (ADVERTISED[1], advertised.port().to_string()),
            ("data", endpoints.data().to_string_lossy().into_owned()),
            ("peer-address", endpoints.peer.to_string()),
            ("peer-port", endpoints.peer.port().to_string()),
            ("members", itertools::join(members.clone().map(each), ",")),
            ("peers", itertools::join(members.clone().filter(|other| *other != node).map(each), ",")),
        ];
        places.extend(more.map(|(name, value)| (name.to_owned(), value)));
        places.extend(members.map(|other| (other.to_string(), reached(other).to_string())));
        Places(places)
    }

    /// The text with all placeholders replaced. Unknown ones stay: they were refused when the file was read.
    pub(crate) fn fill(&self, text: &str) -> String {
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
}

/// Where a text with placeholders is used.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Where {
    /// In a command that starts or sets up a node, or in its environment.
    Node,
    /// In a command for a client or a check, or in the form of a member.
    Client,
}

/// The names of the placeholders in a text.
fn names(mut text: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        let (_, name, after) = next(text)?;
        text = after;
        Some(name)
    })
}

/// The highest node number that a text names, such as 3 for `{n3}`.
pub(super) fn highest_node(text: &str) -> Option<u16> {
    names(text).filter_map(|name| name.strip_prefix('n')?.parse().ok()).max()
}

/// Whether a text names the address by which all nodes know this one.
pub(super) fn advertises(text: &str) -> bool {
    names(text).any(|name| ADVERTISED.contains(&name))
}

/// Refuses a text with a placeholder that has no value there.
pub(super) fn check(text: &str, place: Where) -> Result<(), String> {
    let possible = if place == Where::Node { &NAMES[..] } else { &CLIENT[..] };
    for name in names(text) {
        let names_a_node = name.strip_prefix('n').is_some_and(|number| number.parse::<u16>().is_ok());
        let is_known = possible.contains(&name) || (names_a_node && place == Where::Node);
        if !is_known {
            let near = meant_by(name, possible).map(|near| format!("; did you mean `{{{near}}}`?"));
            let nodes = if place == Where::Node { " {n1} {n2} …" } else { "" };
            let known = itertools::join(possible.iter().map(|name| format!("{{{name}}}")), " ") + nodes;
            return Err(format!(
                "unknown placeholder `{{{name}}}`{} (known: {known})",
                near.unwrap_or_default()
            ));
        }
    }
    Ok(())
}

/// The first placeholder, with the text before and after it.
fn next(text: &str) -> Option<(&str, &str, &str)> {
    let mut from = 0;
    loop {
        let open = from + text[from..].find('{')?;
        let inside = &text[open + 1..];
        let length = inside.find(|c: char| !(c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-'));
        if let Some(length @ 1..) = length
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

    #[test]
    fn placeholders_are_replaced_and_other_braces_stay() {
        let places = Places::of_client(NodeId(2), ([127, 0, 0, 1], 7001).into());
        assert_eq!(places.fill("{node}: http://{host}:{port}/{{number}"), "n2: http://127.0.0.1:7001/{2");
        let json = r#"{"a": {"b": 1}, "{}": "{x y}"}"#;
        assert_eq!((places.fill(json), check(json, Where::Node)), (json.to_owned(), Ok(())));
    }

    #[test]
    fn unknown_placeholder_is_refused_with_the_nearest_match() {
        let said = check("--data={dta}", Where::Node).unwrap_err();
        assert!(
            said.starts_with("unknown placeholder `{dta}`; did you mean `{data}`? (known: {address} "),
            "{said}"
        );
        assert_eq!(check("{n3}", Where::Node), Ok(()));
        assert!(check("{data}", Where::Client).is_err(), "a client does not get the node's data folder");
    }
}
