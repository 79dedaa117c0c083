//! Detects misspelled field names.
//!
//! Recorders may add custom fields, but ignoring a typo is dangerous. With `Key` instead of `key`, all
//! registers would be treated as one, and contradictory results could look valid. An unknown field is
//! therefore rejected if it resembles a field that the line lacks. Other unknown fields are skipped and
//! reported by [`Reader::unknown_fields`].
//!
//! [`Reader::unknown_fields`]: crate::Reader::unknown_fields

use strsim::osa_distance;

/// Field names that other recorders use, each paired with our name.
const OTHER_NAMES: [(&str, &str); 4] = [("k", "key"), ("register", "key"), ("v", "value"), ("val", "value")];

/// Returns the name in `missing` that `unknown` most likely misspells. Works for field names and op names.
pub fn meant_by<'a>(unknown: &str, missing: &[&'a str]) -> Option<&'a str> {
    let is_letter_or_digit = |c: &char| c.is_alphanumeric();
    let unknown: String = unknown.chars().filter(is_letter_or_digit).flat_map(char::to_lowercase).collect();
    let other = OTHER_NAMES.iter().find(|(name, _)| *name == unknown).map(|&(_, field)| field);
    let alike = |field: &&&str| {
        let max = if field.len() < 3 { 0 } else { field.len().div_ceil(3).min(2) };
        osa_distance(&unknown, field) <= max || other == Some(**field)
    };
    missing.iter().filter(alike).min_by_key(|field| osa_distance(&unknown, field)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn meant_by_finds_misspelt_fields() {
        let missing = ["process", "type", "f", "key", "value", "result"];
        for (unknown, field) in [
            ("Key", "key"),
            ("keys", "key"),
            (" key ", "key"),
            ("k", "key"),
            ("vlaue", "value"),
            ("Value", "value"),
            ("proces", "process"),
            ("TYPE", "type"),
            ("F", "f"),
        ] {
            assert_eq!(meant_by(unknown, &missing), Some(field), "{unknown}");
        }
        for unknown in ["latency", "client", "id", "op", "exception", "debug"] {
            assert_eq!(meant_by(unknown, &missing), None, "{unknown}");
        }
        assert_eq!(meant_by("Key", &["value"]), None, "the line has a key");
    }
}
