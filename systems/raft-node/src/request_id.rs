//! Request IDs, which make writes safe to retry.
//!
//! etcd's API has no request IDs, so a client that retries after a timeout may write twice. This server
//! accepts the metadata `raft-node-request-id: <session>-<number>` on each write. The session is a random
//! hexadecimal number. Its writes are numbered from 1, and the first write opens the session. A retry with
//! the same ID gets a response but isn't executed again. See [`replica::sessions`].
//!
//! Earlier builds used the key `request-id`, which proxies and tracing libraries also set. Their IDs may be
//! shared by several writes, which must not be deduplicated. An ID under the old key is therefore only used
//! if it has the format above and its session is already open. It never opens a session and is never
//! rejected. The session lookup is linearizable, because a node that has just started may not have applied
//! its whole log.

use raft::{RequestId, SessionId};
use sha2::{Digest as _, Sha256};
use tonic::metadata::MetadataMap;

use crate::refusal::Rejected;

/// The gRPC metadata key under which a client sends a request ID.
pub const KEY: &str = "raft-node-request-id";
/// The metadata key that earlier builds used. Proxies and tracing libraries also set this key.
pub const OLD_KEY: &str = "request-id";

/// The request ID in a write's metadata, if any.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Given {
    /// The write has no request ID.
    Nothing,
    /// An ID under the metadata key `raft-node-request-id`.
    Id(RequestId),
    /// An ID under the legacy metadata key `request-id`. It is ignored unless its session is already open,
    /// because a proxy or a tracing library may have set it.
    IdIfOpen(RequestId),
}

impl Given {
    /// Hashes the user name into the session ID, so that a user can't get another user's cached response by
    /// reusing a request ID.
    pub(crate) fn scoped_to(self, user: &str) -> Given {
        let scope = |id: RequestId| {
            let hash = Sha256::new_with_prefix(id.session.0.to_le_bytes()).chain_update(user).finalize();
            let session = u64::from_le_bytes(*hash.first_chunk().expect("SHA-256 has 32 bytes"));
            RequestId { session: SessionId(session), ..id }
        };
        match self {
            Given::Nothing => Given::Nothing,
            Given::Id(id) => Given::Id(scope(id)),
            Given::IdIfOpen(id) => Given::IdIfOpen(scope(id)),
        }
    }
}

/// Reads the request ID from a write's metadata.
///
/// # Errors
/// The ID under [`KEY`] is malformed.
pub fn read(metadata: &MetadataMap) -> Result<Given, Rejected> {
    let text = |key| metadata.get(key).map(|value| String::from_utf8_lossy(value.as_encoded_bytes()));
    if let Some(text) = text(KEY) {
        return parse(&text).map(Given::Id).ok_or_else(|| Rejected::RequestId(text.into_owned()));
    }
    Ok(text(OLD_KEY).and_then(|text| parse(&text)).map_or(Given::Nothing, Given::IdIfOpen))
}

fn parse(text: &str) -> Option<RequestId> {
    let (session, seq) = text.split_once('-')?;
    let plain = |digits: &str, radix| digits.chars().all(|digit| digit.is_digit(radix));
    // Allow only digits, because the integer parsers would accept a leading `+`.
    if !plain(session, 16) || !plain(seq, 10) {
        return None;
    }
    let session = SessionId(u64::from_str_radix(session, 16).ok()?);
    let seq = seq.parse().ok().filter(|seq| *seq >= 1)?;
    Some(RequestId { session, seq })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn under(key: &'static str, text: &'static str) -> Result<Given, Rejected> {
        let mut metadata = MetadataMap::new();
        metadata.insert(key, text.parse().unwrap());
        read(&metadata)
    }

    const WRONG: [&str; 12] = [
        "",
        "5f",
        "5f-",
        "-1",
        "5f-0",
        "+5f-1",
        "5f-+1",
        "5g-1",
        "5f-1-1",
        "10000000000000000-1",
        " 5f-1",
        "6ba7b810-9dad-11d1-80b4-00c04fd430c8",
    ];

    #[test]
    fn id_round_trips() {
        let id = RequestId { session: SessionId(0x5f), seq: 12 };
        assert_eq!(under(KEY, "5f-12"), Ok(Given::Id(id)));
        assert_eq!(id.to_string(), "5f-12");
        let greatest = RequestId { session: SessionId(u64::MAX), seq: u64::MAX };
        assert_eq!(under(KEY, "ffffffffffffffff-18446744073709551615"), Ok(Given::Id(greatest)));
        assert_eq!(read(&MetadataMap::new()), Ok(Given::Nothing));
    }

    #[test]
    fn malformed_id_is_rejected() {
        for text in WRONG {
            assert_eq!(under(KEY, text), Err(Rejected::RequestId(text.to_owned())));
        }
    }

    #[test]
    fn id_under_old_key_is_never_rejected() {
        let id = RequestId { session: SessionId(0x5f), seq: 12 };
        assert_eq!(under(OLD_KEY, "5f-12"), Ok(Given::IdIfOpen(id)));
        for text in WRONG {
            assert_eq!(under(OLD_KEY, text), Ok(Given::Nothing), "{text}");
        }
    }

    #[test]
    fn new_key_takes_precedence_over_old_key() {
        let mut metadata = MetadataMap::new();
        metadata.insert(KEY, "5f-1".parse().unwrap());
        metadata.insert(OLD_KEY, "a-trace".parse().unwrap());
        assert_eq!(read(&metadata), Ok(Given::Id(RequestId { session: SessionId(0x5f), seq: 1 })));
    }
}
