//! Limits the memory for responses that clients do not read.
//!
//! A response is fully encoded before it is sent, so it stays in memory if the client stops reading. Twenty
//! such clients with 40 MB each would cost the node almost a gigabyte. All but the smallest responses
//! therefore share a memory budget. A read whose response doesn't fit fails with an error that guarantees
//! that it had no effect. A write has already taken effect, so its response is sent regardless. A response
//! that is larger than the whole budget must reserve all of it.
//!
//! To keep a slow client from holding the budget forever, [`Connection`](crate::connection::Connection)
//! disconnects it and drops its pending responses. As a result, a client that reads less than a megabyte in
//! ten seconds can't receive a larger response.
//!
//! The reservation is attached to the encoded bytes, because the transport keeps them after the response
//! object is dropped. It is released when the bytes have been sent or the connection closes. A large response
//! is passed to the transport in chunks, each with its own share of the reservation.

use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Frame, SizeHint};
use prost::Message;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::body::Body;
use tonic::codegen::http::Extensions;
use tonic::{Response, Status};

use crate::auth::Client;
use crate::rejection;
use crate::services::LongCalls;

/// Responses of up to this many bytes don't count toward the memory budget for unsent responses. With about a
/// thousand streams per connection, they use at most 2 MiB per connection.
const SMALL: usize = 2 << 10;
/// The total size in bytes that unsent responses may use, not counting responses up to [`SMALL`].
const BUDGET: usize = 512 << 20;
/// The maximum size of a response in bytes, which is the same as in etcd.
pub(crate) const MAX_RESPONSE_SIZE: usize = i32::MAX as usize;
/// The number of bytes that each semaphore permit of the memory budget represents.
const UNIT: usize = 1 << 10;
/// The maximum size of a chunk that is passed to the transport.
const CHUNK_SIZE: usize = 256 << 10;

/// The memory budget that all unsent responses share.
#[derive(Clone, Debug)]
pub(crate) struct Budget {
    left: Arc<Semaphore>,
    /// The size of the full budget, in multiples of [`UNIT`].
    whole: usize,
}

impl Budget {
    pub(crate) fn new() -> Budget {
        Budget::with_limit(BUDGET)
    }

    pub(crate) fn with_limit(bytes: usize) -> Budget {
        Budget { left: Arc::new(Semaphore::new(bytes / UNIT)), whole: bytes / UNIT }
    }

    /// Reserves budget for a response. Fails if too little is left, or if the response is too large to send.
    pub(crate) fn answer<M: Message>(&self, unsent: &Arc<Unsent>, message: M) -> Result<Response<M>, Status> {
        let size = message.encoded_len();
        if size <= SMALL {
            return Ok(Response::new(message));
        }
        if size > MAX_RESPONSE_SIZE {
            return Err(rejection::unsendable(size, MAX_RESPONSE_SIZE));
        }
        let permit = self.reserve(size).ok_or_else(|| rejection::failed(replica::Failed::Busy))?;
        Ok(held(message, Reservation::new(Some(permit), size, Arc::clone(unsent))))
    }

    /// Wraps the response to a write that has already taken effect. Unlike `answer`, this succeeds even if
    /// the budget is used up.
    pub(crate) fn answer_always<M: Message>(
        &self,
        unsent: &Arc<Unsent>,
        message: M,
    ) -> Result<Response<M>, Status> {
        let size = message.encoded_len();
        if size <= SMALL {
            return Ok(Response::new(message));
        }
        if size > MAX_RESPONSE_SIZE {
            return Err(rejection::executed(size, MAX_RESPONSE_SIZE));
        }
        Ok(held(message, Reservation::new(self.reserve(size), size, Arc::clone(unsent))))
    }

    fn reserve(&self, size: usize) -> Option<OwnedSemaphorePermit> {
        let units = u32::try_from(size.div_ceil(UNIT).min(self.whole)).ok()?;
        Arc::clone(&self.left).try_acquire_many_owned(units).ok()
    }
}

fn held<M>(message: M, part: Reservation) -> Response<M> {
    let mut response = Response::new(message);
    response.extensions_mut().insert(Hold(Arc::new(Mutex::new(part))));
    response
}

/// The state of one connection. It counts the response bytes that are waiting for the client, and the bytes
/// that the client has read.
#[derive(Debug, Default)]
pub(crate) struct Unsent {
    waiting: AtomicUsize,
    taken: AtomicUsize,
    /// The limit on this connection's long-running calls.
    pub(crate) long_calls: LongCalls,
    /// The client's identity. It is stored in this struct because tonic passes only one value from a
    /// connection to its requests.
    pub(crate) client: Client,
}

impl Unsent {
    pub(crate) fn new(client: Client) -> Unsent {
        Unsent { client, ..Unsent::default() }
    }

    /// Returns the counters of a request's connection. Call this early, so that the other extensions can be
    /// dropped while they are still in the CPU cache.
    pub(crate) fn from_request(request: &Extensions) -> Arc<Unsent> {
        request.get::<Arc<Unsent>>().cloned().unwrap_or_default()
    }

    pub(crate) fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    /// Returns the number of bytes that the client has read. Wraps around on overflow.
    pub(crate) fn taken(&self) -> usize {
        self.taken.load(Ordering::Relaxed)
    }
}

/// A share of the memory budget, held for `bytes` bytes of an unsent response. `permit` is `None` if the
/// response was accepted although the budget was used up.
#[derive(Debug)]
struct Reservation {
    permit: Option<OwnedSemaphorePermit>,
    bytes: usize,
    unsent: Arc<Unsent>,
}

impl Reservation {
    fn new(permit: Option<OwnedSemaphorePermit>, bytes: usize, unsent: Arc<Unsent>) -> Reservation {
        unsent.waiting.fetch_add(bytes, Ordering::Relaxed);
        Reservation { permit, bytes, unsent }
    }

    /// Splits off a reservation for up to `bytes` bytes.
    fn split(&mut self, bytes: usize) -> Reservation {
        let bytes = bytes.min(self.bytes);
        self.bytes -= bytes;
        let permit = self
            .permit
            .as_mut()
            .and_then(|permit| permit.split(permit.num_permits().saturating_sub(self.bytes.div_ceil(UNIT))));
        Reservation { permit, bytes, unsent: Arc::clone(&self.unsent) }
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.unsent.waiting.fetch_sub(self.bytes, Ordering::Relaxed);
        self.unsent.taken.fetch_add(self.bytes, Ordering::Relaxed);
    }
}

/// A response's reservation. Each chunk of the encoded body splits off its own share.
#[derive(Clone, Debug)]
struct Hold(Arc<Mutex<Reservation>>);

impl Hold {
    fn split(&self, bytes: usize) -> Reservation {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).split(bytes)
    }
}

/// Moves a response's reservation into its body, so that the budget is only released as the bytes are sent.
pub(crate) fn hold(mut response: http::Response<Body>) -> http::Response<Body> {
    match response.extensions_mut().remove::<Hold>() {
        None => response,
        Some(hold) => response.map(|body| Body::new(Held { body, hold, rest: Bytes::new() })),
    }
}

/// A response body that attaches a share of the reservation to each chunk.
struct Held {
    body: Body,
    hold: Hold,
    /// Encoded bytes that the transport has not received yet.
    rest: Bytes,
}

impl http_body::Body for Held {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Held>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(bytes) => self.rest = bytes,
                    Err(frame) => return Poll::Ready(Some(Ok(frame))),
                },
                other => return Poll::Ready(other),
            }
        }
        let max = self.rest.len().min(CHUNK_SIZE);
        let bytes = self.rest.split_to(max);
        let part = self.hold.split(bytes.len());
        Poll::Ready(Some(Ok(Frame::data(Bytes::from_owner(HeldBytes { bytes, _part: part })))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        if self.rest.is_empty() { self.body.size_hint() } else { SizeHint::default() }
    }
}

struct HeldBytes {
    bytes: Bytes,
    _part: Reservation,
}

impl AsRef<[u8]> for HeldBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body::Body as _;
    use wire::etcdserverpb::PutRequest;

    fn message(size: usize) -> PutRequest {
        PutRequest { value: vec![0; size].into(), ..PutRequest::default() }
    }

    fn is_rejected(budget: &Budget, size: usize) -> bool {
        budget.answer(&Arc::default(), message(size)).is_err()
    }

    #[test]
    fn response_beyond_the_budget_is_rejected() {
        let (budget, unsent) = (Budget::with_limit(1 << 20), Arc::default());
        let first = budget.answer(&unsent, message(600 << 10)).unwrap();
        assert!(unsent.waiting() > 600 << 10);
        let rejected = budget.answer(&unsent, message(600 << 10)).unwrap_err();
        assert_eq!(rejected.message(), "etcdserver: too many requests");
        assert!(budget.answer(&unsent, message(100)).is_ok(), "small responses are not counted");
        drop(first);
        assert_eq!(unsent.waiting(), 0);
        assert!(budget.answer(&unsent, message(600 << 10)).is_ok());
    }

    #[test]
    fn many_small_responses_are_counted() {
        let (budget, unsent) = (Budget::with_limit(1 << 20), Arc::default());
        let answers: Vec<_> =
            (0..1024).map_while(|_| budget.answer(&unsent, message(16 << 10)).ok()).collect();
        assert!(answers.len() < 64, "{} responses of 16 KiB in a budget of 1 MiB", answers.len());
    }

    #[test]
    fn response_to_a_write_is_counted_but_never_rejected() {
        let (budget, unsent) = (Budget::with_limit(1 << 20), Arc::default());
        let answers: Vec<_> =
            (0..3).map(|_| budget.answer_always(&unsent, message(600 << 10)).unwrap()).collect();
        assert!(unsent.waiting() > 1800 << 10);
        assert!(is_rejected(&budget, 600 << 10), "the first response used up the budget");
        drop(answers);
        assert_eq!(unsent.waiting(), 0);
        assert!(!is_rejected(&budget, 1000 << 10));
    }

    /// Builds an HTTP response with a reservation and a body of `size` bytes, as the gRPC server would.
    fn response(budget: &Budget, unsent: &Arc<Unsent>, size: usize) -> http::Response<Body> {
        let (_, _, extensions) = budget.answer(unsent, message(size)).unwrap().into_parts();
        let whole = Body::new(http_body_util::Full::new(Bytes::from(vec![7; size])));
        let mut response = http::Response::new(whole);
        *response.extensions_mut() = extensions;
        hold(response)
    }

    async fn piece(response: &mut http::Response<Body>) -> Bytes {
        let frame = std::future::poll_fn(|context| Pin::new(response.body_mut()).poll_frame(context)).await;
        frame.unwrap().unwrap().into_data().unwrap()
    }

    #[tokio::test]
    async fn response_larger_than_the_budget_needs_all_of_it() {
        let (budget, unsent) = (Budget::with_limit(1 << 20), Arc::default());
        let other = budget.answer(&unsent, message(16 << 10)).unwrap();
        assert!(is_rejected(&budget, 2 << 20));
        drop(other);
        let mut response = response(&budget, &unsent, 2 << 20);
        while unsent.waiting() > 600 << 10 {
            assert!(is_rejected(&budget, 500 << 10), "{} bytes are waiting", unsent.waiting());
            piece(&mut response).await;
        }
        assert!(!is_rejected(&budget, 400 << 10), "the rest needs only a part of the budget");
    }

    #[tokio::test]
    async fn bytes_hold_their_budget_after_the_body_is_dropped() {
        let (budget, unsent) = (Budget::with_limit(1 << 20), Arc::default());
        let mut response = response(&budget, &unsent, CHUNK_SIZE);
        let bytes = piece(&mut response).await;
        drop(response);
        assert_eq!(bytes.len(), CHUNK_SIZE);
        assert!(is_rejected(&budget, 900 << 10), "the bytes are still being sent");
        drop(bytes);
        assert!(!is_rejected(&budget, 900 << 10));
    }

    #[tokio::test]
    async fn long_response_releases_its_budget_in_pieces() {
        let (budget, unsent) = (Budget::with_limit(1 << 20), Arc::default());
        let mut response = response(&budget, &unsent, 3 * CHUNK_SIZE + 1);
        for taken in 0..3 {
            assert_eq!(unsent.taken(), taken * CHUNK_SIZE);
            assert_eq!(piece(&mut response).await.len(), CHUNK_SIZE);
        }
        assert!(!is_rejected(&budget, 3 * CHUNK_SIZE), "three pieces have been sent");
        assert!(!response.body().is_end_stream());
        assert_eq!(piece(&mut response).await.len(), 1);
        assert!(response.body().is_end_stream());
        drop(response);
        assert_eq!(unsent.waiting(), 0);
        assert!(!is_rejected(&budget, (1 << 20) - 64));
    }
}
