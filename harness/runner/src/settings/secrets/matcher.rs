//! Finds known secrets in a string.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::{Bound, Range};

use super::encodings::{base64_spellings, for_each_decoding};

/// The minimum length in bytes for matching a secret as a substring. Shorter secrets occur by chance, so they
/// only match as whole words.
const MIN_LENGTH: usize = 8;
/// A truncated secret is recognized if this many bytes of it remain.
const PREFIX_LENGTH: usize = 12;
/// The minimum length in bytes of a prefix that is redacted in a request name. Random tokens often start with
/// shorter strings such as `a/` by chance, and redacting those would change names from run to run.
const MIN_NAME_PREFIX: usize = 4;

/// A set of secrets, indexed for fast searching in text.
#[derive(Default)]
pub(super) struct Matcher {
    long: Patterns,
    in_base64: Patterns,
    /// The short secrets, by their first character.
    words: BTreeMap<char, BTreeSet<String>>,
    /// All secrets in sorted order, for looking them up by prefix.
    sorted: BTreeSet<String>,
    /// The first [`PREFIX_LENGTH`] bytes of each longer secret, and the secrets that start with them.
    beginnings: Patterns,
    by_beginning: HashMap<Vec<u8>, Vec<Vec<u8>>>,
}

/// A set of byte strings to search for, each at least [`MIN_LENGTH`] bytes long.
///
/// Logs can be huge, so the search skips ahead as in the Wu-Manber algorithm. Adding a pattern must be cheap
/// too, because every response can add a token. Rebuilding an Aho-Corasick automaton each time would be
/// quadratic.
#[derive(Default)]
struct Patterns {
    /// The patterns, keyed by their last bytes because tokens often share a prefix.
    by_ending: HashMap<[u8; MIN_LENGTH], Vec<Vec<u8>>>,
    /// For each pair of bytes, the minimum distance from it to the end of a pattern.
    skips: Vec<u8>,
}

impl Patterns {
    /// Adds a pattern. Returns false if it is too short or already present.
    fn add(&mut self, pattern: &[u8]) -> bool {
        let Some(ending) = pattern.last_chunk() else { return false };
        let known = self.by_ending.entry(*ending).or_default();
        if known.iter().any(|known| known == pattern) {
            return false;
        }
        known.push(pattern.to_vec());
        self.skips.resize(1 << 16, u8::try_from(MIN_LENGTH - 1).expect("the length is small"));
        for (pair, distance) in ending.windows(2).rev().zip(0..) {
            let skip = &mut self.skips[pair[0] as usize * 256 + pair[1] as usize];
            *skip = (*skip).min(distance);
        }
        true
    }

    /// Returns the positions of all matches, ordered by their ends.
    fn find(&self, bytes: &[u8]) -> Vec<Range<usize>> {
        let skips = self.skips.as_slice();
        let mut found = Vec::new();
        let mut end = MIN_LENGTH;
        while end <= bytes.len() && !skips.is_empty() {
            let skip = skips[bytes[end - 2] as usize * 256 + bytes[end - 1] as usize];
            if skip == 0 {
                let candidates = self.by_ending.get(&bytes[end - MIN_LENGTH..end]).into_iter().flatten();
                let matches = candidates.filter(|pattern| bytes[..end].ends_with(pattern));
                found.extend(matches.map(|pattern| end - pattern.len()..end));
                end += 1;
            }
            end += skip as usize;
        }
        found
    }
}

impl Matcher {
    pub(super) fn is_empty(&self) -> bool {
        self.long.by_ending.is_empty() && self.words.is_empty()
    }

    /// Returns the number of secrets, including their decoded forms.
    pub(super) fn count(&self) -> usize {
        self.sorted.len()
    }

    /// Adds a short secret, which only matches as a whole word. Ignores secrets of `MIN_LENGTH` bytes or
    /// more.
    pub(super) fn add_word(&mut self, secret: &str) {
        if secret.len() < MIN_LENGTH
            && let Some(first) = secret.chars().next()
        {
            self.words.entry(first).or_default().insert(secret.to_owned());
            self.sorted.insert(secret.to_owned());
        }
    }

    /// Adds a secret that matches anywhere. Ignores secrets shorter than `MIN_LENGTH`.
    pub(super) fn add(&mut self, secret: &str) {
        // Add the secret's decoded forms too. A secret such as a cookie may already be encoded, and the
        // service may echo it decoded.
        for_each_decoding(secret, &mut |decoded| {
            if let Ok(text) = str::from_utf8(decoded.bytes)
                && self.long.add(decoded.bytes)
            {
                self.sorted.insert(text.to_owned());
                if let Some((beginning, [_, ..])) = decoded.bytes.split_at_checked(PREFIX_LENGTH) {
                    self.beginnings.add(beginning);
                    self.by_beginning.entry(beginning.to_vec()).or_default().push(decoded.bytes.to_vec());
                }
                for spelling in base64_spellings(decoded.bytes) {
                    self.in_base64.add(&spelling);
                }
            }
        });
    }

    /// Returns the byte ranges of all secrets in `text`, in any supported encoding. The ranges may overlap.
    pub(super) fn find(&self, text: &str) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        if !self.is_empty() {
            for_each_decoding(text, &mut |decoded| {
                let bytes = decoded.bytes;
                let ranges = [self.long.find(bytes), self.find_in_base64(bytes), self.find_words(bytes)];
                found.extend(ranges.into_iter().flatten().map(|range| decoded.origin(range)));
            });
        }
        found
    }

    /// Returns each run of Base64 digits that encodes a secret, with or without other data.
    fn find_in_base64(&self, bytes: &[u8]) -> Vec<Range<usize>> {
        let is_digit = |byte: &&u8| byte.is_ascii_alphanumeric() || b"+/-_".contains(byte);
        let mut runs: Vec<Range<usize>> = Vec::new();
        for Range { start, end } in self.in_base64.find(bytes) {
            // Extend the match to the whole Base64 string. Skip matches inside the previous string, so that
            // it is scanned only once.
            if runs.last().is_none_or(|run| run.end < end) {
                let before = bytes[..start].iter().rev().take_while(is_digit).count();
                let after = bytes[end..].iter().take_while(is_digit).count();
                runs.push(start - before..end + after);
            }
        }
        runs
    }

    /// Returns the positions of the short secrets that are whole words.
    fn find_words(&self, bytes: &[u8]) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        if self.words.is_empty() {
            return found;
        }
        let mut offset = 0;
        // Search each valid UTF-8 chunk separately, because decoding an escape such as `%ff` can leave
        // invalid bytes.
        for chunk in bytes.utf8_chunks() {
            let text = chunk.valid();
            // A word can also start directly after `-p`, as in `mysql -pSECRET`.
            let is_start = |at: usize| !text[..at].trim_end_matches("-p").ends_with(char::is_alphanumeric);
            for (first, words) in &self.words {
                for (start, _) in text.match_indices(*first).filter(|(start, _)| is_start(*start)) {
                    for end in start + 1..start + MIN_LENGTH {
                        let is_secret = text.get(start..end).is_some_and(|word| words.contains(word));
                        if is_secret && !text[end..].starts_with(char::is_alphanumeric) {
                            found.push(offset + start..offset + end);
                        }
                    }
                }
            }
            offset += text.len() + chunk.invalid().len();
        }
        found
    }

    /// Returns the positions of secrets whose first number was replaced with `?`, such as `blue-?-falcon` for
    /// `blue-42-falcon`.
    pub(super) fn find_without_number(&self, text: &str) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        for secret in self.long.by_ending.values().flatten() {
            let Some(number) = secret.iter().position(u8::is_ascii_digit) else { continue };
            let (prefix, rest) = secret.split_at(number);
            let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
            let suffix = &rest[digits..];
            for (at, _) in text.match_indices('?') {
                if !text.as_bytes()[at + 1..].starts_with(suffix) {
                    continue;
                }
                let end = at + 1 + suffix.len();
                if text.as_bytes()[..at].ends_with(prefix) {
                    found.push(at - prefix.len()..end);
                } else if prefix.len() < suffix.len() {
                    // A request name drops a short prefix together with the number.
                    found.push(at..end);
                }
            }
        }
        found
    }

    /// Returns the positions of the prefixes of secrets that directly precede a `?` or `…` in a request name.
    /// For example, the secret `blue-x9k2` leaves `blue-?` in a name.
    pub(super) fn find_prefixes(&self, name: &str) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        for (end, gap) in name.match_indices(['?', '…']) {
            let after_gap = &name[end + gap.len()..];
            let is_prefix = |&start: &usize| {
                let starts_word = !name[..start].ends_with(char::is_alphanumeric);
                starts_word && end - start >= MIN_NAME_PREFIX && self.has_prefix(&name[start..end], after_gap)
            };
            let longest = name[..end].char_indices().map(|(start, _)| start).find(is_prefix);
            found.extend(longest.map(|start| start..end));
        }
        found
    }

    /// True if some secret starts with `prefix`, and agrees with any words in `after_gap`. For example, the
    /// name `blue-?-cart` can come from the secret `blue-42`, but not from `blue-42-falcon`.
    fn has_prefix(&self, prefix: &str, after_gap: &str) -> bool {
        const SEPARATORS: [char; 3] = ['-', '_', '.'];
        let following = self.sorted.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        following.map_while(|secret| secret.strip_prefix(prefix)).any(|rest| {
            let last_words = rest.find(SEPARATORS).map_or("", |at| &rest[at..]);
            !after_gap.starts_with(SEPARATORS) || after_gap.starts_with(last_words)
        })
    }

    /// Returns the positions of secrets whose end was cut off.
    pub(super) fn find_truncated(&self, text: &str) -> Vec<Range<usize>> {
        let mut found = Vec::new();
        for Range { start, end } in self.beginnings.find(text.as_bytes()) {
            let rest = &text.as_bytes()[start..];
            let common_length =
                |secret: &Vec<u8>| secret.iter().zip(rest).take_while(|(a, b)| a == b).count();
            if let Some(length) = self.by_beginning[&rest[..end - start]].iter().map(common_length).max() {
                found.push(start..text.floor_char_boundary(start + length));
            }
        }
        found
    }
}
