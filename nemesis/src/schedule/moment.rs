//! *Moments*: events inside a node, such as an fsync or a log line, that can trigger a fault.
//!
//! Most recovery bugs need a failure between two specific system calls, and a randomly timed fault almost
//! never hits that window. A step that is due can therefore wait for such a call. The node is held at the
//! call until the fault has been injected.

use std::fmt;
use std::time::Duration;

use rand::{Rng, RngExt as _};

use crate::aim::random::magnitude;
use crate::ids::NodeId;

/// How long a fault waits for a randomly chosen trigger, such as the node's next rename, before it is
/// injected anyway. The trigger may never occur.
const RANDOM_WAIT: Duration = Duration::from_secs(1);

/// The escape sequence for a literal `*` in a request's name, as in `SELECT \* FROM orders`.
pub(crate) const LITERAL_STAR: &str = r"\*";

/// An action by a node that a step can wait for.
#[derive(Clone, Copy, PartialEq, Eq, Debug, strum::Display)]
#[strum(serialize_all = "kebab-case")]
pub enum Activity {
    /// The node syncs a file or directory.
    Sync,
    /// The node renames a file or directory.
    Rename,
    /// The node writes to a file.
    Write,
    /// The node prints a line.
    Output,
    /// The node performs a kind of sync, rename or write that has been rare in this run, such as renaming a
    /// snapshot. A kind that an earlier `Rare` trigger has matched doesn't count again.
    Rare,
    /// The node sends a request to a node of another role.
    Request,
    /// The node is about to receive a response from a node of another role.
    Response,
}

/// An event inside a node that triggers a fault, such as the third sync of `*.wal`. Occurrences are counted
/// from when the step becomes due.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Moment {
    /// The action to wait for.
    pub activity: Activity,
    /// A path in the node's data directory, part of an output line, or a request's name. `*` matches any
    /// string.
    pub pattern: String,
    /// The occurrence to wait for, starting at 1.
    pub nth: u64,
    /// The node to watch, or `None` to watch the nodes that the fault targets.
    pub node: Option<NodeId>,
    /// The role that receives the request, or `None` for any role.
    pub peer: Option<String>,
    /// True if only an empty response matches, such as nil or zero rows.
    pub is_empty: bool,
    /// The timeout after which the fault is injected even though the moment hasn't occurred.
    pub max_wait: Option<Duration>,
}

impl Moment {
    /// Returns a random trigger: the node's next rename, or one of its next 16 syncs or writes.
    pub fn random(rng: &mut impl Rng) -> Moment {
        let (activity, nth) = match rng.random_range(0..4) {
            0 => (Activity::Rename, 1),
            1 => (Activity::Write, magnitude(1, 16, rng)),
            _ => (Activity::Sync, magnitude(1, 16, rng)),
        };
        Moment {
            activity,
            pattern: "*".to_owned(),
            nth,
            node: None,
            peer: None,
            is_empty: false,
            max_wait: Some(RANDOM_WAIT),
        }
    }

    /// Returns a random trigger: one of the node's next four syncs of any file.
    pub(crate) fn random_sync(rng: &mut impl Rng) -> Moment {
        Moment { activity: Activity::Sync, nth: rng.random_range(1..=4), ..Moment::random(rng) }
    }

    /// Picks one of the next ten rare file operations. Ten is about the number of writes, syncs and renames
    /// that it takes to replace a few files safely.
    pub(crate) fn random_rare(rng: &mut impl Rng) -> Moment {
        Moment { activity: Activity::Rare, nth: rng.random_range(1..=10), ..Moment::random(rng) }
    }

    /// Picks one of the next few lines of output, because a node tends to log when it does something unusual.
    pub(crate) fn random_line(rng: &mut impl Rng) -> Moment {
        Moment { activity: Activity::Output, nth: magnitude(1, 4, rng), ..Moment::random(rng) }
    }

    /// True if the moment is a request to another role, or its response.
    pub fn is_at_request(&self) -> bool {
        matches!(self.activity, Activity::Request | Activity::Response)
    }

    /// True if a line, path or request matches. A pattern without a slash also matches the last part of a
    /// path.
    pub fn matches(&self, text: &str) -> bool {
        if self.is_at_request() {
            // Names never contain control characters, so NUL can represent a literal `*`.
            let pattern = self.pattern.replace(LITERAL_STAR, "\0");
            let name = text.replace('*', "\0");
            return matches_whole(&pattern, &name)
                || endpoint(&name).is_some_and(|url| matches_whole(&pattern, url));
        }
        if self.activity == Activity::Output {
            return matches_whole(&format!("*{}*", self.pattern), text);
        }
        let name = text.rsplit('/').next().unwrap_or(text);
        matches_whole(&self.pattern, text) || matches_whole(&self.pattern, name)
    }

    /// Formats this trigger as the value of a step's `on` field, such as `{ sync = "*.wal", nth = 3 }`.
    pub(crate) fn to_toml(&self, name_of: impl Fn(NodeId) -> String) -> String {
        let pattern = toml::Value::String(self.pattern.clone());
        let node = self.node.map(name_of).map_or_default(|node| format!(", node = \"{node}\""));
        let peer = self.peer.as_ref().map_or_default(|peer| format!(", peer = \"{peer}\""));
        let empty = if self.is_empty { ", empty = true" } else { "" };
        format!("{{ {} = {pattern}{peer}{empty}, nth = {}{node} }}", self.activity, self.nth)
    }
}

impl fmt::Display for Moment {
    /// Formats the moment as in ``sync 3 of `*.wal` `` or ``line 1 with `snapshot` on n2``.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Moment { activity, pattern, nth, .. } = self;
        match activity {
            Activity::Output => write!(f, "line {nth} with `{pattern}`")?,
            Activity::Rare => write!(f, "rare operation {nth} on `{pattern}`")?,
            Activity::Response if self.is_empty => write!(f, "empty response {nth} to `{pattern}`")?,
            Activity::Response => write!(f, "response {nth} to `{pattern}`")?,
            _ => write!(f, "{activity} {nth} of `{pattern}`")?,
        }
        if let Some(peer) = &self.peer {
            write!(f, " at {peer}")?;
        }
        self.node.map_or(Ok(()), |node| write!(f, " on {node}"))
    }
}

/// Returns the pattern that matches only the request with this name.
pub(crate) fn literal_pattern(name: &str) -> String {
    name.replace('*', LITERAL_STAR)
}

/// Returns the method and path of an HTTP request that is named after its operation, such as `POST /rpc` for
/// `POST /rpc (append)`.
fn endpoint(name: &str) -> Option<&str> {
    let (endpoint, _) = name.split_once(" (")?;
    is_http(endpoint).then_some(endpoint)
}

/// True if this is the name of an HTTP request, such as `GET /orders`.
pub(crate) fn is_http(name: &str) -> bool {
    name.split_once(' ').is_some_and(|(_, path)| path.starts_with('/'))
}

fn matches_whole(pattern: &str, text: &str) -> bool {
    let Some((first, pattern)) = pattern.split_once('*') else { return pattern == text };
    let (middle, last) = pattern.rsplit_once('*').unwrap_or(("", pattern));
    let Some(between) = text.strip_prefix(first).and_then(|rest| rest.strip_suffix(last)) else {
        return false;
    };
    middle.split('*').try_fold(between, |rest, part| Some(rest.split_once(part)?.1)).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn matches(activity: Activity, pattern: &str, text: &str) -> bool {
        Moment {
            activity,
            pattern: pattern.to_owned(),
            nth: 1,
            node: None,
            peer: None,
            is_empty: false,
            max_wait: None,
        }
        .matches(text)
    }

    #[test]
    fn pattern_matches_a_path_or_its_last_part() {
        for pattern in ["*", "*.wal", "0-1.wal", "member/*", "member/wal/0-1.wal", "m*/w*/*-*l"] {
            assert!(matches(Activity::Sync, pattern, "member/wal/0-1.wal"), "{pattern}");
        }
        for pattern in ["wal", "wal/*", "*.snap", "0-1.wal*wal", "*1*0*"] {
            assert!(!matches(Activity::Sync, pattern, "member/wal/0-1.wal"), "{pattern}");
        }
    }

    #[test]
    fn pattern_matches_a_part_of_a_line() {
        assert!(matches(Activity::Output, "saved*index", "12:00 saved snapshot at index 7"));
        assert!(!matches(Activity::Output, "index*saved", "12:00 saved snapshot at index 7"));
    }
}
