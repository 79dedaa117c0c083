//! Finds known secrets in a text.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;

use super::encodings::{base64_digit, decode_base64, for_each_decoding};

/// A shorter secret could be a part of any text, so it is not searched for within other words.
pub(super) const MIN_LENGTH: usize = 8;
/// A truncated secret is recognized if this many bytes of it remain.
const PREFIX_LENGTH: usize = 12;

/// The known secrets.
#[derive(Default)]
pub(super) struct Matcher {
    /// The long secrets, by their last bytes: tokens often begin alike.
    by_ending: HashMap<[u8; MIN_LENGTH], Vec<Vec<u8>>>,
    short: BTreeSet<String>,
}

impl Matcher {
    pub(super) fn is_empty(&self) -> bool {
        self.by_ending.is_empty()
    }

    /// Adds a secret for [`Matcher::find_short`], if it is short.
    pub(super) fn add_short(&mut self, secret: &str) {
        if (1..MIN_LENGTH).contains(&secret.len()) {
            self.short.insert(secret.to_owned());
        }
    }

    /// Adds a secret, unless it is short.
    pub(super) fn add(&mut self, secret: &str) {
        // A secret may already be encoded, as cookies often are. Then the service may repeat its decoded form.
        for_each_decoding(secret, &mut |decoded| {
            let Some(ending) = decoded.bytes.last_chunk() else { return };
            let secrets = self.by_ending.entry(*ending).or_default();
            if str::from_utf8(decoded.bytes).is_ok() && !secrets.iter().any(|known| known == decoded.bytes) {
                secrets.push(decoded.bytes.to_vec());
            }
        });
    }

    /// Returns the positions of the long secrets, in any encoding. They may overlap.
    pub(super) fn find(&self, text: &str) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        if !self.by_ending.is_empty() {
            for_each_decoding(text, &mut |decoded| {
                let ranges = self.find_plain(decoded.bytes).chain(self.find_in_base64(decoded.bytes));
                found.extend(ranges.map(|range| decoded.origin(range)));
            });
        }
        found
    }

    fn find_plain(&self, bytes: &[u8]) -> impl Iterator<Item = Range<usize>> {
        (MIN_LENGTH..=bytes.len()).filter_map(|end| {
            let before = &bytes[..end];
            let candidates = self.by_ending.get(before.last_chunk::<MIN_LENGTH>()?)?;
            let length = candidates.iter().filter(|secret| before.ends_with(secret)).map(Vec::len).max()?;
            Some(end - length..end)
        })
    }

    /// Returns each run of Base64 digits that encodes a secret, with or without other data.
    fn find_in_base64(&self, bytes: &[u8]) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        let mut start = 0;
        for run in bytes.split(|byte| base64_digit(*byte).is_none()) {
            // The encoded data may begin later than the run, for example after the `/` of a path.
            let has_secret = |offset| self.find_plain(&decode_base64(&run[offset..])).next().is_some();
            if run.len() > MIN_LENGTH && (0..4).any(has_secret) {
                found.push(start..start + run.len());
            }
            start += run.len() + 1;
        }
        found
    }

    /// Returns the positions of short secrets that are whole words.
    pub(super) fn find_short(&self, text: &str) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        if self.short.is_empty() {
            return found;
        }
        let starts = text.char_indices().map(|(start, _)| start);
        for start in starts.filter(|start| !text[..*start].ends_with(char::is_alphanumeric)) {
            for end in start + 1..start + MIN_LENGTH {
                let is_secret = text.get(start..end).is_some_and(|word| self.short.contains(word));
                if is_secret && !text[end..].starts_with(char::is_alphanumeric) {
                    found.push(start..end);
                }
            }
        }
        found
    }

    /// Returns the positions of secrets whose end was cut off.
    pub(super) fn find_truncated(&self, text: &str) -> Vec<Range<usize>> {
        let mut by_beginning: HashMap<&[u8], Vec<&[u8]>> = HashMap::new();
        for secret in self.by_ending.values().flatten().filter(|secret| secret.len() > PREFIX_LENGTH) {
            by_beginning.entry(&secret[..PREFIX_LENGTH]).or_default().push(secret);
        }
        let mut found = Vec::new();
        for (start, beginning) in text.as_bytes().windows(PREFIX_LENGTH).enumerate() {
            let rest = &text.as_bytes()[start..];
            let common_length = |secret: &&[u8]| secret.iter().zip(rest).take_while(|(a, b)| a == b).count();
            if let Some(length) = by_beginning.get(beginning).into_iter().flatten().map(common_length).max() {
                found.push(start..text.floor_char_boundary(start + length));
            }
        }
        found
    }
}
