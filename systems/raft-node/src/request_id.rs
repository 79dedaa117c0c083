//! Request IDs, which make writes safe to retry.
//!
//! etcd's API has no request IDs, so a client that retries after a timeout may write twice. This server
//! accepts the metadata `raft-node-request-id: <session>-<number>` on each write. The session is a random
//! hexadecimal number. Its writes are numbered from 1, and the first write opens the session. A retry with
//! the same ID gets a response but isn't executed again. See [`replica::sessions`].

use raft::{RequestId, SessionId};
use sha2::{Digest as _, Sha256};
use tonic::metadata::MetadataMap;

use crate::rejection::Rejected;

/// The gRPC metadata key under which a client sends a request ID.
pub const KEY: &str = "raft-node-request-id";

/// Hashes the user name into the session ID, so that a user can't get another user's cached response by
/// reusing a request ID.
pub(crate) fn scoped_to(id: RequestId, user: &str) -> RequestId {
    let hash = Sha256::new_with_prefix(id.session.0.to_le_bytes()).chain_update(user).finalize();
    let session = u64::from_le_bytes(*hash.first_chunk().expect("SHA-256 has 32 bytes"));
    RequestId { session: SessionId(session), ..id }
}

/// Reads the request ID from a write's metadata.
///
/// # Errors
/// The ID under [`KEY`] is malformed.
pub(crate) fn read(metadata: &MetadataMap) -> Result<Option<RequestId>, Rejected> {
    let Some(value) = metadata.get(KEY) else { return Ok(None) };
    let text = String::from_utf8_lossy(value.as_encoded_bytes());
    parse(&text).map(Some).ok_or_else(|| Rejected::RequestId(text.into_owned()))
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

    fn read_text(text: &'static str) -> Result<Option<RequestId>, Rejected> {
        let mut metadata = MetadataMap::new();
        metadata.insert(KEY, text.parse().unwrap());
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
        assert_eq!(read_text("5f-12"), Ok(Some(id)));
        assert_eq!(id.to_string(), "5f-12");
        let greatest = RequestId { session: SessionId(u64::MAX), seq: u64::MAX };
        assert_eq!(read_text("ffffffffffffffff-18446744073709551615"), Ok(Some(greatest)));
        assert_eq!(read(&MetadataMap::new()), Ok(None));
    }

    #[test]
    fn malformed_id_is_rejected() {
        for text in WRONG {
            assert_eq!(read_text(text), Err(Rejected::RequestId(text.to_owned())));
        }
    }
}
