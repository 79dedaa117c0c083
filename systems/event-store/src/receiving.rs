//! Buffers the incoming messages of a gRPC call until they are complete.
//!
//! The gRPC library allocates memory for a whole message as soon as it reads the length, even if the client
//! never sends the rest. We therefore forward only complete messages, and account for the buffered bytes as
//! [incomplete](crate::incomplete).

use std::mem::take;

use axum::body::{Body, BodyDataStream};
use bytes::Bytes;
use futures_util::stream::{self, Fuse};
use futures_util::{StreamExt as _, TryStreamExt as _};

use crate::incomplete::Share;

/// The size of a message header: a one-byte compression flag and a four-byte length.
const HEADER: usize = 5;
/// The memory overhead of each buffered chunk, in bytes.
const PART: usize = 64;

/// Tracks the gRPC message boundaries in a request body.
#[derive(Default)]
struct Progress {
    /// The bytes of the next header that have arrived so far.
    header: Vec<u8>,
    /// The length of the current message, in bytes. `missing` of those bytes haven't arrived yet.
    length: usize,
    missing: usize,
}

impl Progress {
    /// Consumes `bytes`, and returns how many of them belong to complete messages.
    fn advance(&mut self, bytes: &[u8]) -> usize {
        let (mut at, mut complete) = (0, 0);
        while at < bytes.len() {
            let rest = &bytes[at..];
            if self.missing > 0 {
                let part = rest.len().min(self.missing);
                at += part;
                self.missing -= part;
            } else {
                let part = rest.len().min(HEADER - self.header.len());
                self.header.extend_from_slice(&rest[..part]);
                at += part;
                let Ok(length) = self.header.get(1..).unwrap_or_default().try_into() else { break };
                self.header.clear();
                self.length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);
                self.missing = self.length;
            }
            if self.missing == 0 {
                complete = at;
            }
        }
        complete
    }
}

/// Buffers the request body of one gRPC call until each message is complete.
struct Call {
    parts: Fuse<BodyDataStream>,
    progress: Progress,
    /// The buffered chunks of the current message.
    held: Vec<Bytes>,
    /// The memory used by `held`, in bytes.
    size: usize,
    share: Share,
    /// The maximum message length. The service rejects longer messages.
    longest: usize,
}

impl Call {
    /// Returns the next complete messages in their original chunks, or `None` at the end of the body.
    async fn next(&mut self) -> Option<Result<Vec<Bytes>, axum::Error>> {
        loop {
            let mut part = match self.share.wait(self.parts.next()).await {
                Ok(Some(Ok(part))) => part,
                Ok(Some(Err(why))) => return Some(Err(why)),
                // Forward a truncated message, so that the service reports the error.
                Ok(None) => return Some(take(&mut self.held)).filter(|held| !held.is_empty()).map(Ok),
                Err(given_up) => return Some(Err(axum::Error::new(given_up))),
            };
            let complete = self.progress.advance(&part);
            let is_too_long = self.progress.missing > 0 && self.progress.length > self.longest;
            let passed = part.split_to(if is_too_long { part.len() } else { complete });
            let mut ready = Vec::new();
            if !passed.is_empty() {
                ready = take(&mut self.held);
                self.size = 0;
                ready.push(passed);
            }
            if !part.is_empty() {
                self.size += PART + part.len();
                self.held.push(part);
            }
            self.share.set(self.size);
            if !ready.is_empty() {
                return Some(Ok(ready));
            }
        }
    }
}

/// Wraps a request body so that it yields each message only once the message is complete.
pub(crate) fn whole_messages(body: Body, share: Share, longest: usize) -> Body {
    let parts = body.into_data_stream().fuse();
    let call = Call { parts, progress: Progress::default(), held: Vec::new(), size: 0, share, longest };
    let messages = stream::unfold(call, |mut call| async { call.next().await.map(|next| (next, call)) });
    Body::from_stream(
        messages.map_ok(|parts| stream::iter(parts.into_iter().map(Ok::<_, axum::Error>))).try_flatten(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::incomplete::Incomplete;

    #[tokio::test]
    async fn messages_are_passed_on_when_they_are_complete() {
        // Four gRPC messages, each with a five-byte header: an empty message, two messages of two bytes, and
        // the start of a message that exceeds the size limit.
        let sent = [0, 0, 0, 0, 0, 0, 0, 0, 0, 2, 7, 8, 0, 0, 0, 0, 2, 9, 9, 0, 0, 0, 1, 0, 1, 1, 1];
        for size in 1..=sent.len() {
            let parts: Vec<_> = sent.chunks(size).map(|part| Ok::<_, axum::Error>(part.to_vec())).collect();
            let body = Body::from_stream(stream::iter(parts));
            let progress = Progress::default();
            let (parts, share) = (body.into_data_stream().fuse(), Incomplete::default().share());
            let mut call = Call { parts, progress, held: Vec::new(), size: 0, share, longest: 100 };
            let mut received = Vec::new();
            while let Some(parts) = call.next().await {
                received.extend(parts.unwrap().concat());
                let is_whole = [5, 12, 19].contains(&received.len()) || received.len() >= 24;
                assert!(is_whole, "{} bytes in parts of {size}", received.len());
            }
            assert_eq!(received, sent, "in parts of {size}");
        }
    }
}
