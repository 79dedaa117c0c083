//! Recognizes hundreds of IDs in a line of text in one pass.
//!
//! A *distinctive* ID, such as a UUID, matches wherever it is a whole word. Any other ID needs a label in
//! front of it: order 6 matches `order_id=6`, `order #6` and `/orders/6`, but not `took 6 ms` or `user_id=6`.

use std::collections::HashMap;
use std::ops::Range;

use itertools::Itertools as _;

/// The characters that may stand between a label and its value.
const SEPARATORS: [char; 12] = [' ', '=', ':', '"', '\'', '\\', '#', '/', '(', '>', '_', '-'];
/// The minimum length of a long ID. A long ID that consists only of letters still matches without a label. A
/// long ID also matches if a suffix such as `-2` follows it.
const LONG_ID: usize = 16;
const LOG_LEVELS: [&str; 6] = ["trace", "debug", "info", "warn", "warning", "error"];

#[derive(Default)]
pub(crate) struct IdMatcher {
    /// The patterns, indexed by one of their words, so that matching a line takes one lookup per word.
    by_word: HashMap<String, Vec<Pattern>>,
}

struct Pattern {
    id: usize,
    text: String,
    /// The byte offset in `text` of the word that is the pattern's key in `by_word`.
    offset: usize,
    /// The labels, such as `order`, of which one must precede the value. `None` if the value is distinctive
    /// enough to match anywhere.
    labels: Option<Vec<String>>,
}

impl IdMatcher {
    /// Adds a value to search for, whose matches are reported under the index `id`. `names` are the names of
    /// the fields that hold the value.
    pub(crate) fn add(&mut self, id: usize, value: &str, names: &[String]) {
        let labels = (!is_distinctive(value)).then(|| names.iter().map(|name| noun(name)).collect_vec());
        for text in spellings(value) {
            let rarest = words(&text).max_by_key(|(_, word)| (word.contains(char::is_numeric), word.len()));
            let Some((offset, word)) = rarest else { continue };
            let patterns = self.by_word.entry(word.to_owned()).or_default();
            patterns.push(Pattern { id, text, offset, labels: labels.clone() });
        }
    }

    /// Returns the index of each ID that occurs in the line, with the byte range of its first match.
    pub(crate) fn find(&self, line: &str) -> Vec<(usize, Range<usize>)> {
        let mut found = Vec::new();
        for (start, word) in words(line) {
            let Some(patterns) = self.by_word.get(word) else { continue };
            found.extend(
                patterns.iter().filter_map(|pattern| Some((pattern.id, pattern.locate(line, start)?))),
            );
        }
        found.sort_by_key(|(id, _)| *id);
        found.dedup_by_key(|(id, _)| *id);
        found
    }
}

impl Pattern {
    fn locate(&self, line: &str, word_start: usize) -> Option<Range<usize>> {
        let (before, rest) = line.split_at_checked(word_start.checked_sub(self.offset)?)?;
        let after = rest.strip_prefix(&self.text)?;
        if before.ends_with(is_in_word) || after.starts_with(is_in_word) {
            return None;
        }
        // Reject a short ID that is only part of a longer value, like the 6 in `6.5`, `6:30` or `item-6-2`.
        let continues =
            after.strip_prefix(['.', ':', '-', '_']).is_some_and(|rest| rest.starts_with(char::is_numeric));
        if continues && self.text.len() < LONG_ID {
            return None;
        }
        if self.labels.as_ref().is_some_and(|labels| !ends_with_label(before, labels)) {
            return None;
        }
        Some(before.len()..before.len() + self.text.len())
    }
}

fn ends_with_label(text: &str, labels: &[String]) -> bool {
    let (earlier, name, separator) = split_last_name(text);
    // Reject `order -6`, in which the `-` is a minus sign, but accept `order-6`.
    if separator.len() > 1 && separator.ends_with('-') {
        return false;
    }
    let label = noun(name);
    if label == "id" {
        return labels.contains(&owner(earlier).unwrap_or(label));
    }
    // Accept a plural label only in a path: `/orders/6` is an order, but `orders: 6` is a count.
    let singular = if separator == "/" { label.strip_suffix('s') } else { None };
    labels.iter().any(|known| *known == label || Some(known.as_str()) == singular)
}

/// Guesses which entity a bare `id` refers to, given the text before it. For example, the result is `user` in
/// `user id=6`, `user created id=6` and `{"user":{"age":3,"id":6}}`.
fn owner(text: &str) -> Option<String> {
    let mut depth = 0;
    let object_start = text.rfind(|letter: char| {
        depth += i32::from(letter == '}') - i32::from(letter == '{');
        depth < 0
    });
    let text = &text[..object_start.unwrap_or(text.len())];
    let (mut earlier, mut name, _) = split_last_name(text.trim_end_matches(['.', '[', ' ']));
    if name.ends_with("ed") && !name.ends_with("eed") {
        (earlier, name, _) = split_last_name(earlier);
    }
    let name = noun(name);
    let is_value = earlier.ends_with('=') || !name.starts_with(char::is_alphabetic);
    (!is_value && !LOG_LEVELS.contains(&name.as_str())).then_some(name)
}

/// Splits `paid order_id=` into `paid `, `order_id` and `=`.
fn split_last_name(text: &str) -> (&str, &str, &str) {
    let named = text.trim_end_matches(SEPARATORS);
    let earlier =
        named.trim_end_matches(|letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '-'));
    (earlier, &named[earlier.len()..], &text[named.len()..])
}

/// Returns `order` for `order_id`, `orderId` and `Order`. A bare `id` stays as it is.
pub(crate) fn noun(name: &str) -> String {
    let name = name.to_lowercase().replace(['_', '-'], "");
    name.strip_suffix("id").filter(|stem| stem.len() > 2).unwrap_or(&name).to_owned()
}

/// True if a value, such as a UUID, is unlikely to appear in a log by chance.
pub(crate) fn is_distinctive(value: &str) -> bool {
    let has_digit = value.contains(char::is_numeric);
    let has_letter = value.contains(char::is_alphabetic);
    let is_time_or_prose =
        value.contains(' ') || (value.starts_with(char::is_numeric) && value.contains(':'));
    match (has_digit, has_letter) {
        _ if is_time_or_prose => false,
        (true, true) => value.len() >= 6,
        (true, false) => value.chars().filter(char::is_ascii_digit).count() >= 10 && !value.contains('.'),
        (false, _) => value.len() >= LONG_ID && value.chars().all(char::is_alphabetic),
    }
}

/// Returns the forms in which a value may be logged. A UUID has four: upper or lower case, with or without
/// hyphens.
fn spellings(value: &str) -> Vec<String> {
    let digits = value.replace('-', "");
    if digits.len() != 32 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return vec![value.to_owned()];
    }
    let hyphenated = [0..8, 8..12, 12..16, 16..20, 20..32].map(|group| &digits[group]).join("-");
    [digits, hyphenated].iter().flat_map(|text| [text.to_lowercase(), text.to_uppercase()]).collect()
}

fn is_in_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric()
}

/// Returns each run of letters and digits with its position.
fn words(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut next = 0;
    text.as_bytes().split(|byte| !byte.is_ascii_alphanumeric()).filter_map(move |word| {
        let start = next;
        next += word.len() + 1;
        (!word.is_empty()).then(|| (start, &text[start..start + word.len()]))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asserts that the ID `value` of the field `name` is found in all `matching` lines and in none of the
    /// `others`. Both lists are separated by `|`.
    #[track_caller]
    fn assert_matches(name: &str, value: &str, matching: &str, others: &str) {
        let mut matcher = IdMatcher::default();
        matcher.add(0, value, &[name.to_owned()]);
        let lines = matching.split('|').chain(others.split('|'));
        assert_eq!(lines.filter(|line| !matcher.find(line).is_empty()).join("|"), matching);
    }

    #[test]
    fn short_id_needs_its_label() {
        assert_matches(
            "order_id",
            "6",
            r#"order 6: paid|é orderId=6,|{"order": {"id": 6}}|PUT /orders/6/pay|Order #6.|order id 6|order created id=6|order-6"#,
            "6|took 6 ms|user_id=6|id=6|order 60|order 6.5|order -6|orders: 6|reorder 6|order 7 try 6|é6",
        );
        assert_matches(
            "id",
            "6",
            r#"INFO saved id=6|status=ok id=6|{"user":{},"id":6}|{"id":6}|id 6 is lost"#,
            r#"pid=6|thread id 6|user.id=6|request-id: 6|Client id=6|user created id=6|{"user":{"age":3,"id":6}}"#,
        );
    }

    #[test]
    fn distinctive_id_matches_as_a_whole_word() {
        assert_matches("ref", "item-6", "lost item-6.|job_item-6", "item-60|item-6-2|subitem-6|éééé-6");
        assert_matches(
            "ref",
            "0a1b2c3d-0000-4000-8000-00000000abcd",
            "job[0A1B2C3D-0000-4000-8000-00000000ABCD]|key:0a1b2c3d00004000800000000000abcd",
            "ffffffff-0000-4000-8000-00000000abcd",
        );
    }
}
