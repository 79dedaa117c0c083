//! Reads the dependencies between transactions from the sentence of a witness.
//!
//! The phrases are those of the crate `transactions`. The tests of `harness check --html` keep the two in step.

use serde::Serialize;

/// In a proof by cases, this stands between an assumption and the dependencies that refute it.
pub(super) const SINCE: &str = ", there is a cycle, since ";

/// Why a transaction comes before another.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Why {
    /// The other one overwrote what it wrote.
    Write,
    /// The other one read what it wrote.
    Read,
    /// The other one overwrote what it read.
    Replaced,
    Session,
    Time,
    /// Several dependencies that the sentence leaves out.
    Omitted,
}

/// How sentences state each reason.
const PHRASES: [(Why, &str); 6] = [
    (Why::Write, "{one} wrote {key} before {next} did"),
    (Why::Read, "{one} wrote to {key} what {next} read"),
    (Why::Replaced, "{one} read {key} before {next} wrote it"),
    (Why::Session, "the same process ran {one} before {next}"),
    (Why::Time, "{one} ended before {next} began"),
    (Why::Omitted, "{key} more such steps lead from {one} to {next}"),
];

/// A lost update is a cycle, too: each transaction read the version that the other one replaced.
const LOST_UPDATE: &str = "{one} and {next} read the same version of {key}, and both wrote the next one";

/// A dependency between two named transactions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Edge<'a> {
    pub(super) why: Why,
    pub(super) one: &'a str,
    pub(super) next: &'a str,
    /// For [`Why::Omitted`], the number of dependencies.
    pub(super) key: &'a str,
}

/// The assumption of a case, followed by the dependencies that close its cycle.
pub(super) fn case(clause: &str) -> Option<Vec<Edge<'_>>> {
    let (start, refutation) = clause.split_once(SINCE)?;
    let (_, assumption) = start.rsplit_once("if ")?;
    Some([path(assumption)?, path(refutation)?].concat())
}

/// The dependencies of a proof without cases.
pub(super) fn cycle(proof: &str) -> Option<Vec<Edge<'_>>> {
    lost_update(proof).or_else(|| path(proof))
}

fn lost_update(proof: &str) -> Option<Vec<Edge<'_>>> {
    let edge = matching(Why::Replaced, LOST_UPDATE, proof)?;
    Some(vec![edge, Edge { one: edge.next, next: edge.one, ..edge }])
}

/// The dependencies in a list such as `a, b, and c`.
fn path(list: &str) -> Option<Vec<Edge<'_>>> {
    let phrases = list.split(", ").map(|phrase| phrase.strip_prefix("and ").unwrap_or(phrase));
    phrases.map(|phrase| PHRASES.iter().find_map(|&(why, pattern)| matching(why, pattern, phrase))).collect()
}

/// The dependency that a phrase states, if it has this pattern.
fn matching<'a>(why: Why, pattern: &str, phrase: &'a str) -> Option<Edge<'a>> {
    let mut edge = Edge { why, one: "", next: "", key: "" };
    let mut parts = pattern.split('{');
    let mut rest = phrase.strip_prefix(parts.next()?)?;
    for part in parts {
        let (field, following) = part.split_once('}')?;
        let (text, after) = if following.is_empty() { (rest, "") } else { rest.split_once(following)? };
        // The first mention of a transaction is followed by its index.
        let name = text.split(" (index ").next()?;
        match field {
            "one" => edge.one = name,
            "next" => edge.next = name,
            _ => edge.key = text,
        }
        rest = after;
    }
    rest.is_empty().then_some(edge)
}
