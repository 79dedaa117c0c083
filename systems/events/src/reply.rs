//! The state machine's replies to commands and queries, and their binary encoding.

use bytes::{Buf as _, BufMut as _, Bytes};

use crate::codec::{Malformed, get_list, get_short, put_list, put_short};
use crate::view::View;

/// The reply to a log entry or a query.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub enum Reply {
    /// The command succeeded. For example, the events were appended, or the stream was deleted.
    Done {
        /// The last revision of each written stream, in the order of the writes. None for a stream without
        /// events.
        revisions: Vec<Option<u64>>,
        /// The position of the last appended event. If the command appended nothing, the store's latest
        /// position.
        position: u64,
    },
    /// The command was rejected, and nothing has changed.
    Refused(StoreError),
    /// The members of the cluster have changed.
    Members,
    /// The current state, as the reply to a query.
    View(View),
}

/// The reason why a command was rejected.
#[derive(Clone, PartialEq, Eq, Hash, Debug, thiserror::Error)]
pub enum StoreError {
    /// A stream is not in the expected state.
    #[error("stream {} is not as expected: its last revision is {}", .stream.escape_ascii(), shown(*.last))]
    Unexpected {
        /// The name of the stream.
        stream: Bytes,
        /// The revision of its last event, if it has any.
        last: Option<u64>,
        /// The first revision after the stream was last deleted; 0 if it never was.
        since: u64,
    },
    /// The command can't be applied to a deleted stream.
    #[error("stream {} is deleted", .0.escape_ascii())]
    Deleted(Bytes),
    /// The log entry is not a valid command.
    #[error("the command {0}")]
    Malformed(Malformed),
}

fn shown(last: Option<u64>) -> String {
    last.map_or_else(|| "none".to_owned(), |last| last.to_string())
}

fn put_last(last: Option<u64>, out: &mut Vec<u8>) {
    out.put_u8(last.is_some().into());
    out.put_u64_le(last.unwrap_or(0));
}

fn get_last(from: &mut Bytes) -> Result<Option<u64>, Malformed> {
    let is_there = from.try_get_u8()? != 0;
    let last = from.try_get_u64_le()?;
    Ok(is_there.then_some(last))
}

impl Reply {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Reply::Done { revisions, position } => {
                out.put_u8(0);
                put_list(revisions, out, |last, out| put_last(*last, out));
                out.put_u64_le(*position);
            }
            Reply::Refused(StoreError::Unexpected { stream, last, since }) => {
                out.put_u8(1);
                put_short(stream, out);
                put_last(*last, out);
                out.put_u64_le(*since);
            }
            // Replies are only encoded to serve retried requests, which don't need the details of the
            // decoding error.
            Reply::Refused(StoreError::Malformed(_)) => out.put_u8(2),
            Reply::Members => out.put_u8(3),
            Reply::Refused(StoreError::Deleted(stream)) => {
                out.put_u8(4);
                put_short(stream, out);
            }
            Reply::View(_) => unreachable!("only queries return a view"),
        }
    }

    pub(crate) fn decode(from: &mut Bytes) -> Result<Reply, Malformed> {
        Ok(match from.try_get_u8()? {
            0 => Reply::Done { revisions: get_list(from, get_last)?, position: from.try_get_u64_le()? },
            1 => Reply::Refused(StoreError::Unexpected {
                stream: get_short(from)?,
                last: get_last(from)?,
                since: from.try_get_u64_le()?,
            }),
            2 => Reply::Refused(StoreError::Malformed(Malformed::Unknown("format"))),
            3 => Reply::Members,
            4 => Reply::Refused(StoreError::Deleted(get_short(from)?)),
            // Kind 5 is an access error, which only `AuthStore` decodes.
            _ => return Err(Malformed::Unknown("kind")),
        })
    }
}
