//! Searches for IDs in the bytes of the exchanges (requests and their responses) that faults have hit.
//!
//! A distinctive ID, such as a UUID, matches anywhere. A short ID such as 200 also occurs by chance, so it
//! must be a whole value, appear soon after its operation, and be absent from all exchanges before that
//! operation.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use itertools::Itertools as _;

use super::ids::Ids;
use crate::logs::is_distinctive;

/// How long after the operation that created a short ID the ID still counts as a match in network traffic.
/// This allows for time spent in a queue.
const SHORT_ID_LIFETIME: Duration = Duration::from_secs(10);

/// Returns, for each excerpt, the wanted IDs that it contains, as positions in `wanted`. An alias of an ID
/// counts as a match.
///
/// `wanted` holds indexes into `ids.origins`. `excerpts` holds the time and the bytes of each exchange,
/// ordered by time.
pub(super) fn search(
    ids: &Ids<'_>,
    wanted: &[usize],
    excerpts: &[(Duration, &[u8])],
) -> Vec<BTreeSet<usize>> {
    let mut patterns: HashMap<Vec<u8>, Vec<(usize, usize)>> = HashMap::new();
    for (position, origin) in wanted.iter().enumerate() {
        for alias in ids.with_aliases(*origin) {
            for pattern in encodings(&ids.origins[alias].field.text) {
                patterns.entry(pattern).or_default().push((position, alias));
            }
        }
    }
    let lengths: BTreeSet<usize> = patterns.keys().map(Vec::len).collect();

    let mut coincidences = BTreeSet::new();
    let mut results = Vec::new();
    for &(at, bytes) in excerpts {
        let mut found = BTreeSet::new();
        for (start, window) in lengths.iter().flat_map(|length| bytes.windows(*length).enumerate()) {
            for &(position, alias) in patterns.get(window).into_iter().flatten() {
                let origin = &ids.origins[alias];
                if is_distinctive(&origin.field.text) {
                    // Reject a match that a digit follows, so that `order-12` doesn't match `order-123`.
                    let is_prefix =
                        window.is_ascii() && bytes.get(start + window.len()).is_some_and(u8::is_ascii_digit);
                    if !is_prefix {
                        found.insert(position);
                    }
                } else if is_whole_value(bytes, start, window.len()) {
                    if at < origin.op.start() {
                        coincidences.insert(alias);
                    } else if at <= origin.op.end() + SHORT_ID_LIFETIME && !coincidences.contains(&alias) {
                        found.insert(position);
                    }
                }
            }
        }
        results.push(found);
    }
    results
}

/// Returns the forms that an ID can have on the wire. A single character is too common to search for.
fn encodings(id: &str) -> Vec<Vec<u8>> {
    if id.len() < 2 {
        return Vec::new();
    }
    let mut forms = vec![id.as_bytes().to_vec()];
    let hex = id.replace('-', "");
    if hex.len() == 32
        && let Ok(uuid) = u128::from_str_radix(&hex, 16)
    {
        forms.push(uuid.to_be_bytes().to_vec());
        forms.extend([id.to_lowercase(), id.to_uppercase(), hex].map(String::into_bytes));
    } else if let Ok(number) = id.parse::<u64>() {
        // Add PostgreSQL's binary encodings: a 4-byte length followed by the big-endian integer.
        let bytes = number.to_be_bytes();
        for width in [2_u8, 4, 8] {
            let (high, low) = bytes.split_at(usize::from(8 - width));
            if high.iter().all(|byte| *byte == 0) {
                forms.push([&[0, 0, 0, width][..], low].concat());
            }
        }
    }
    forms.into_iter().unique().collect()
}

/// True if the match at `start` is a complete value. False if it is part of a longer token, an address or a
/// time, or is protocol framing such as the length `$36` in Redis.
fn is_whole_value(bytes: &[u8], start: usize, length: usize) -> bool {
    let (before, rest) = bytes.split_at(start);
    let is_binary = rest[0] == 0;
    let follows_length = u32::try_from(length).is_ok_and(|length| before.ends_with(&length.to_be_bytes()));
    let is_joined = |byte: &u8| byte.is_ascii_alphanumeric() || b"$*.-".contains(byte);
    let is_delimited = !before.last().is_some_and(is_joined) && !rest.get(length).is_some_and(is_joined);
    let is_time_or_port = matches!(before, [.., b'0'..=b'9', b':']);
    let is_http_number = ["Length: ", "length: ", "HTTP/1.0 ", "HTTP/1.1 "]
        .iter()
        .any(|text| before.ends_with(text.as_bytes()));
    is_binary || follows_length || (is_delimited && !is_time_or_port && !is_http_number)
}
