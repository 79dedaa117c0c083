//! The numbers of nodes that a role can have.

use std::ops::RangeInclusive;

use crate::plan::MOST_NODES;

/// The key `node-limits`.
#[derive(Clone, Debug)]
pub(crate) struct NodeLimits {
    allowed: Vec<RangeInclusive<u16>>,
    /// Why other numbers are refused; may be empty.
    why: String,
}

impl Default for NodeLimits {
    fn default() -> NodeLimits {
        NodeLimits { allowed: vec![1..=MOST_NODES], why: String::new() }
    }
}

impl NodeLimits {
    pub(super) fn exactly(count: u16, why: &str) -> NodeLimits {
        NodeLimits { allowed: vec![count..=count], why: why.to_owned() }
    }

    /// Parses numbers and ranges, separated by commas.
    pub(super) fn parse(text: &str, why: String) -> Result<NodeLimits, String> {
        let number = |text: &str| text.trim().parse().ok().filter(|number| (1..=MOST_NODES).contains(number));
        let range = |part: &str| {
            let (low, high) = part.split_once('-').unwrap_or((part, part));
            Some(number(low)?..=number(high)?).filter(|range| !range.is_empty())
        };
        let allowed = text.split(',').map(range).collect::<Option<_>>().ok_or_else(|| {
            format!("`allowed` must list numbers or ranges from 1 to {MOST_NODES}, such as \"1, 3-7\"")
        })?;
        Ok(NodeLimits { allowed, why })
    }

    /// `preferred` if it is allowed, or else the first number that is.
    pub(super) fn or_first(&self, preferred: u16) -> u16 {
        if self.check(preferred).is_ok() { preferred } else { *self.allowed[0].start() }
    }

    pub(super) fn check(&self, count: u16) -> Result<(), String> {
        if self.allowed.iter().any(|range| range.contains(&count)) {
            return Ok(());
        }
        let separator = if self.why.is_empty() { "" } else { "; " };
        let describe = |range: &RangeInclusive<u16>| match (range.start(), range.end()) {
            (low, high) if low == high => low.to_string(),
            (low, high) => format!("{low} to {high}"),
        };
        let allowed = itertools::join(self.allowed.iter().map(describe), " or ");
        Err(format!("the number of nodes must be {allowed}, not {count}{separator}{}", self.why))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_numbers_are_allowed() {
        let limits = NodeLimits::parse("1, 4-6", "no quorum".to_owned()).unwrap();
        assert_eq!((0..8).filter(|count| limits.check(*count).is_ok()).collect::<Vec<_>>(), [1, 4, 5, 6]);
        assert_eq!(limits.check(2).unwrap_err(), "the number of nodes must be 1 or 4 to 6, not 2; no quorum");
        assert_eq!((limits.or_first(3), limits.or_first(5)), (1, 5));
        for wrong in ["", "0", "5-3", "1-99", "odd"] {
            assert!(NodeLimits::parse(wrong, String::new()).is_err(), "{wrong}");
        }
    }
}
