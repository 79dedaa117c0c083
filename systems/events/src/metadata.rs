//! The metadata of a stream, which decides which of its events are visible, and who may access them.
//!
//! The metadata of the stream `orders` is the last event of the stream `$$orders`, a JSON object.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use raft::Wall;
use serde_json::value::{RawValue, to_raw_value};

use crate::access::Acl;

/// The prefix that turns the name of a stream into the name of its metadata stream.
const METADATA: &[u8] = b"$$";
/// The type of events that hold metadata.
pub(crate) const METADATA_TYPE: &[u8] = b"$metadata";
/// The value of `$tb` (truncate before) that marks a stream as soft-deleted, as in `KurrentDB`.
pub(crate) const DELETED: u64 = i64::MAX as u64;

/// Maps the metadata stream `$$orders` to `orders`. Returns `None` if `stream` is not a metadata stream.
pub(crate) fn described(stream: &[u8]) -> Option<&[u8]> {
    stream.strip_prefix(METADATA)
}

/// Returns the name of a stream's metadata stream: `$$orders` for `orders`.
pub(crate) fn describing(stream: &[u8]) -> Bytes {
    [METADATA, stream].concat().into()
}

/// The parsed `$acl` key of a stream's metadata. Clients can store an invalid ACL while authentication is
/// off, so that case is a variant and not a parse error. The other metadata keys still apply.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) enum StreamAcl {
    #[default]
    Missing,
    Valid(Arc<Acl>),
    Invalid,
}

/// A stream's parsed metadata, which determines the visible events and who may access them.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Rules {
    /// `$tb`: only events from this revision on are visible.
    pub(crate) truncate_before: u64,
    /// `$maxCount`: only this many of the last events are visible.
    pub(crate) max_count: Option<u64>,
    /// `$maxAge`: only events younger than this are visible, in seconds.
    pub(crate) max_age: Option<u64>,
    pub(crate) acl: StreamAcl,
    /// The metadata as JSON.
    text: Bytes,
}

type Object = BTreeMap<String, Box<RawValue>>;

impl Rules {
    /// Decodes metadata.
    ///
    /// # Errors
    /// The metadata is invalid, for the returned reason.
    pub(crate) fn parse(text: &Bytes) -> Result<Rules, String> {
        let all: Object =
            serde_json::from_slice(text).map_err(|why| format!("is not a JSON object ({why})"))?;
        let number = |name: &str| -> Result<Option<u64>, String> {
            let Some(value) = all.get(name) else { return Ok(None) };
            serde_json::from_str(value.get())
                .map_err(|_| format!("has {name}: {value}, which is not a non-negative integer"))
        };
        let acl = match all.get("$acl") {
            None => StreamAcl::Missing,
            Some(json) => {
                Acl::parse(json.get()).map_or(StreamAcl::Invalid, |acl| StreamAcl::Valid(Arc::new(acl)))
            }
        };
        Ok(Rules {
            truncate_before: number("$tb")?.unwrap_or(0),
            max_count: number("$maxCount")?,
            max_age: number("$maxAge")?,
            acl,
            text: text.clone(),
        })
    }

    /// Parses the data of a committed metadata event. Invalid metadata is treated as empty.
    pub(crate) fn from_metadata(text: &Bytes) -> Rules {
        // Copy the bytes, because a slice would keep the whole log entry in memory.
        Rules::parse(&Bytes::copy_from_slice(text)).unwrap_or_default()
    }

    /// The metadata as JSON.
    pub(crate) fn text(&self) -> &[u8] {
        &self.text
    }

    /// Returns the metadata with `$tb` set to `before`.
    pub(crate) fn truncated(&self, before: u64) -> Bytes {
        let mut all: Object = serde_json::from_slice(&self.text).unwrap_or_default();
        all.insert("$tb".to_owned(), to_raw_value(&before).expect("a number is JSON"));
        serde_json::to_vec(&all).expect("a map of JSON values serializes").into()
    }

    /// Returns the metadata with only the keys that the store itself uses.
    pub(crate) fn without_custom_keys(&self) -> Bytes {
        let mut all: Object = serde_json::from_slice(&self.text).unwrap_or_default();
        all.retain(|key, _| matches!(key.as_str(), "$tb" | "$maxCount" | "$maxAge" | "$acl"));
        serde_json::to_vec(&all).expect("the values were parsed as JSON").into()
    }

    pub(crate) fn is_deleted(&self) -> bool {
        self.truncate_before == DELETED
    }

    /// The first visible revision of a stream whose last revision is `last`. Age is not considered.
    pub(crate) fn first(&self, last: u64) -> u64 {
        let kept = self.max_count.map_or(0, |max| (last + 1).saturating_sub(max));
        self.truncate_before.max(kept)
    }

    /// Whether an event with this timestamp is too old to be visible.
    pub(crate) fn is_old(&self, stamp: Wall, now: Wall) -> bool {
        let age = Wall(now.0.saturating_sub(stamp.0)).0 / 1_000_000_000;
        self.max_age.is_some_and(|max| age >= max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn truncation_keeps_other_metadata() {
        let text = Bytes::from_static(br#"{"$maxCount": 3, "price": 1.10, "$acl": {"$r": "all"}}"#);
        let rules = Rules::parse(&text).unwrap();
        assert_eq!(rules.truncated(7), r#"{"$acl":{"$r": "all"},"$maxCount":3,"$tb":7,"price":1.10}"#);
        assert_eq!((rules.first(9), rules.first(1)), (7, 0));
        assert_eq!(Rules::default().truncated(DELETED), r#"{"$tb":9223372036854775807}"#);
    }

    #[test]
    fn invalid_metadata_is_rejected() {
        for (text, why) in [
            ("", "is not a JSON object"),
            ("[1]", "is not a JSON object"),
            (r#"{"$maxCount": -1}"#, "has $maxCount: -1, which is not a non-negative integer"),
            (r#"{"$maxAge": "1h"}"#, r#"has $maxAge: "1h", which is not a non-negative integer"#),
        ] {
            let found = Rules::parse(&Bytes::from(text)).unwrap_err();
            assert!(found.starts_with(why), "{text}: {found}");
        }
    }
}
