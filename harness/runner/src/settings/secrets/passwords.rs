//! The passwords from a run's configuration, sorted by where they can be replaced without harm.
//!
//! A password such as `1` or `postgres` also occurs as ordinary text. Replacing it everywhere would garble a
//! log, and the gaps would reveal it. The less distinctive a password is, the more evidence we therefore need
//! that an occurrence really is the password.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use super::matcher::Matcher;
use super::with_long_lines;
use crate::classifier::is_password_name;

/// The length in bytes from which a password isn't ordinary data, even if it is only letters or only digits.
const LONG: usize = 12;
/// The maximum distance in bytes between the start of a name such as `password` and its value.
const MAX_LABEL: usize = 64;

#[derive(Default)]
pub(super) struct Passwords {
    /// Passwords that are replaced in all messages and logs.
    pub(super) distinctive: Matcher,
    /// Short words or numbers, such as `main` or `2024`. They are only redacted in text for display, not in
    /// text that the harness still parses.
    pub(super) weak: Matcher,
    /// Values that are only possibly secret. They are redacted like the weak passwords, but not in the names
    /// of requests, which must not depend on a guess.
    suspects: Matcher,
    /// Passwords such as `1`, which are only redacted where the text labels them as a password.
    trivial: BTreeSet<String>,
    /// Passwords that are replaced wherever they occur in an operation.
    in_operations: Matcher,
    /// The other passwords, each with the decision whether to replace it in operations. That decision is made
    /// at its first occurrence and never changes, so that equal values stay equal.
    undecided: HashMap<String, Option<bool>>,
}

impl Passwords {
    pub(super) fn add(&mut self, password: &str) {
        let is_plain = password.chars().all(char::is_alphabetic) || password.chars().all(char::is_numeric);
        with_long_lines(password).for_each(|part| self.distinctive.add(part));
        let words = if is_plain { &mut self.weak } else { &mut self.distinctive };
        words.add_word(password);

        // A short password of words, such as `in_stock`, may also be a field name or a status.
        let is_words = password.chars().all(|letter| letter.is_alphabetic() || "_-".contains(letter));
        if password.len() < LONG && (is_plain || is_words) {
            self.undecided.entry(password.to_owned()).or_default();
        } else {
            self.in_operations.add(password);
            self.in_operations.add_word(password);
        }
    }

    pub(super) fn add_suspect(&mut self, value: &str) {
        self.suspects.add(value);
        self.suspects.add_word(value);
    }

    pub(super) fn add_trivial(&mut self, password: &str) {
        if !password.is_empty() {
            self.trivial.insert(password.to_owned());
        }
    }

    pub(super) fn count(&self) -> usize {
        self.distinctive.count() + self.weak.count() + self.suspects.count() + self.trivial.len()
    }

    /// Returns the positions of the passwords that are only redacted in text for display.
    pub(super) fn find_for_display(&self, text: &str) -> Vec<Range<usize>> {
        let mut found = [self.weak.find(text), self.suspects.find(text)].concat();
        for password in &self.trivial {
            let ranges = text.match_indices(password).map(|(start, _)| start..start + password.len());
            found.extend(ranges.filter(|range| is_labeled(&text[..range.start], &text[range.end..])));
        }
        found
    }

    /// Returns the positions of the passwords in a string of an operation. `field` is the name of the field
    /// whose value the string is, or `None` if the string is a field name itself.
    pub(super) fn find_in_operation(&mut self, field: Option<&str>, text: &str) -> Vec<Range<usize>> {
        let mut found = self.in_operations.find(text);
        if let Some(field) = field
            && let Some(decision) = self.undecided.get_mut(text)
            && *decision.get_or_insert_with(|| is_password_name(field))
        {
            found.push(0..text.len());
        }
        found
    }
}

/// True if the surrounding text marks a word as a password, as in `ann:1@db`, `password=1` or `--pass 1`.
fn is_labeled(before: &str, after: &str) -> bool {
    if after.starts_with('@') && before.ends_with(':') {
        return true;
    }
    let is_separator = |letter: char| " =:\"'\\".contains(letter);
    let is_whole_value =
        after.chars().next().is_none_or(|next| next.is_whitespace() || "\"'\\,;&)]}".contains(next));
    if !is_whole_value || !before.ends_with(is_separator) {
        return false;
    }
    let label = &before[before.ceil_char_boundary(before.len().saturating_sub(MAX_LABEL))..];
    let head = label.trim_end_matches(is_separator);
    let name = head.rsplit(|letter: char| !letter.is_alphanumeric() && !"_-".contains(letter)).next();
    let name = name.unwrap_or_default();
    // Without `=` or `:`, accept only a flag or a directive. In `pass 1 of 3`, the word is just prose.
    let is_assigned = label[head.len()..].contains(['=', ':']) || name.starts_with('-') || name.len() > 4;
    is_assigned && is_password_name(name)
}
