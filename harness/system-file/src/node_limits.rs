//! The allowed node counts of a role.

use std::ops::RangeInclusive;

/// The maximum number of nodes. The limit is low because n nodes need n·(n-1) proxies.
pub const MAX_NODES: u16 = 15;

/// The node counts that a role allows, from the `node-limits` key.
#[derive(Clone, Debug)]
pub struct NodeLimits {
    allowed: Vec<RangeInclusive<u16>>,
    /// The reason why other counts are rejected. May be empty.
    why: String,
}

/// The error for a malformed `node-limits.allowed` value.
#[derive(Debug, thiserror::Error)]
#[error("`allowed` must list numbers or ranges from 1 to {MAX_NODES}, such as \"1, 3-7\"")]
pub(crate) struct BadLimits;

/// A role cannot have this many nodes.
#[derive(Debug, thiserror::Error)]
#[error("the number of nodes must be {allowed}, not {count}{}{why}", if why.is_empty() { "" } else { "; " })]
pub struct BadNodeCount {
    count: u16,
    allowed: String,
    why: String,
}

impl Default for NodeLimits {
    fn default() -> NodeLimits {
        NodeLimits { allowed: vec![RangeInclusive::new(1, MAX_NODES)], why: String::new() }
    }
}

impl NodeLimits {
    pub(crate) fn exactly(count: u16, why: &str) -> NodeLimits {
        NodeLimits { allowed: vec![RangeInclusive::new(count, count)], why: why.to_owned() }
    }

    /// Parses numbers and ranges, separated by commas.
    pub(crate) fn parse(text: &str, why: String) -> Result<NodeLimits, BadLimits> {
        let number = |text: &str| text.trim().parse().ok().filter(|number| (1..=MAX_NODES).contains(number));
        let range = |part: &str| {
            let (low, high) = part.split_once('-').unwrap_or((part, part));
            Some(number(low)?..=number(high)?).filter(|range| !range.is_empty())
        };
        let allowed = text.split(',').map(range).collect::<Option<_>>().ok_or(BadLimits)?;
        Ok(NodeLimits { allowed, why })
    }

    /// Returns `preferred` if it is allowed, or otherwise the first allowed count.
    pub(crate) fn or_first(&self, preferred: u16) -> u16 {
        if self.check(preferred).is_ok() { preferred } else { *self.allowed[0].start() }
    }

    /// Rejects a node count that is not allowed.
    pub fn check(&self, count: u16) -> Result<(), BadNodeCount> {
        if self.allowed.iter().any(|range| range.contains(&count)) {
            return Ok(());
        }
        let describe = |range: &RangeInclusive<u16>| match (range.start(), range.end()) {
            (low, high) if low == high => low.to_string(),
            (low, high) => format!("{low} to {high}"),
        };
        let allowed = itertools::join(self.allowed.iter().map(describe), " or ");
        Err(BadNodeCount { count, allowed, why: self.why.clone() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_numbers_are_allowed() {
        let limits = NodeLimits::parse("1, 4-6", "no quorum".to_owned()).unwrap();
        assert_eq!((0..8).filter(|count| limits.check(*count).is_ok()).collect::<Vec<_>>(), [1, 4, 5, 6]);
        assert_eq!(
            limits.check(2).unwrap_err().to_string(),
            "the number of nodes must be 1 or 4 to 6, not 2; no quorum"
        );
        assert_eq!((limits.or_first(3), limits.or_first(5)), (1, 5));
        for wrong in ["", "0", "5-3", "1-99", "odd"] {
            assert!(NodeLimits::parse(wrong, String::new()).is_err(), "{wrong}");
        }
    }
}
