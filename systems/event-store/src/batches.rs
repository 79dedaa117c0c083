//! The `BatchAppend` call. A client streams appends, each in one or more messages, and gets one response per
//! append.
//!
//! Each call runs in its own task, so appends finish even if the client doesn't read the responses.
//! Otherwise, such a client would hold on to the shared append memory and block other clients. An append only
//! starts once it has a slot in the response queue, which bounds the number of unread responses.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use bytes::Bytes;
use events::access::{AccessError, Caller};
use events::append::{Invalid, MAX_NAME_LENGTH};
use events::{EventId, Expected};
use futures_util::{Stream, StreamExt as _, future, stream};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::AbortOnDropHandle;
use tonic::{Status, Streaming};
use wire::event_store::client::streams::{
    BatchAppendReq, BatchAppendResp, ProposedMessage, batch_append_req, batch_append_resp,
};
use wire::event_store::client::{Empty, StreamIdentifier, Timestamp, Uuid, uuid};

use crate::convert;
use crate::errors::{Error, received};
use crate::expected;
use crate::incomplete::Share;
use crate::redirect::Redirect;
use crate::writing::{Place, Writer, place};

/// The maximum number of appends per call that are in progress or have an unread response.
const MAX_IN_FLIGHT: usize = 1024;
/// When commits are fast, a call yields after decoding this many appends, so that they can start committing.
const APPENDS_PER_YIELD: u64 = 20;
/// The maximum length of an invalid correlation ID that is still echoed in the error response.
const MAX_ID_LEN: usize = 64;

type BatchResult = Result<BatchAppendResp, Status>;

/// Executes a call's appends, and returns the response stream. Dropping the stream cancels the call.
pub(crate) fn answers(
    caller: Caller,
    messages: Streaming<BatchAppendReq>,
    writer: Writer,
    redirect: Redirect,
) -> impl Stream<Item = BatchResult> {
    let (sender, receiver) = mpsc::channel(MAX_IN_FLIGHT);
    let call = AbortOnDropHandle::new(tokio::spawn(run_call(caller, messages, writer, redirect, sender)));
    ReceiverStream::new(receiver).map(move |response| {
        let _call = &call;
        response
    })
}

async fn run_call(
    caller: Caller,
    messages: Streaming<BatchAppendReq>,
    writer: Writer,
    redirect: Redirect,
    responses: mpsc::Sender<BatchResult>,
) {
    let mut call = Call { messages, collected: Collected::new(&writer), begun: 0 };
    let writer = &writer;
    let redirect = &redirect;
    let responses = &responses;
    let appends = stream::try_unfold(&mut call, |call| async move {
        let ready = call.next(writer, responses).await?;
        Ok::<_, Status>(ready.map(|ready| (ready, call)))
    });
    // Start the appends in arrival order, and run them concurrently. An error ends the input, and is saved
    // for later.
    let mut error = None;
    let appends = appends.filter_map(|next| future::ready(next.map_err(|why| error = Some(why)).ok()));
    appends.for_each_concurrent(None, |ready| Box::pin(answer(&caller, writer, redirect, ready))).await;
    // An error ends the call, so send it after the responses to all earlier appends.
    if let Some(why) = error {
        // Ignore a send failure, which means that the client has disconnected.
        let _ = responses.send(Err(why)).await;
    }
}

/// Executes an append, and queues its response.
async fn answer(caller: &Caller, writer: &Writer, redirect: &Redirect, (batch, place, memory): Ready) {
    let response = match append(caller, writer, batch).await {
        Ok(response) => Ok(response),
        Err(why) => Err(Box::pin(redirect.apply(why)).await),
    };
    drop(memory);
    place.send(response);
}

/// An append with its response slot and its memory reservation. The batch is boxed, because each nested
/// future would otherwise hold a copy.
type Ready = (Box<Batch>, mpsc::OwnedPermit<BatchResult>, Option<tokio::sync::OwnedSemaphorePermit>);

/// The state for reading the request stream of one `BatchAppend` call.
struct Call {
    messages: Streaming<BatchAppendReq>,
    collected: Collected,
    /// How many appends have begun.
    begun: u64,
}

impl Call {
    /// Returns the next append that is ready to execute, or `None` at the end of the call.
    ///
    /// # Errors
    /// Fails if a message can't be received or decoded, or if incomplete appends use too much
    /// memory.
    async fn next(
        &mut self,
        writer: &Writer,
        responses: &mpsc::Sender<BatchResult>,
    ) -> Result<Option<Ready>, Status> {
        let Call { messages, collected, begun } = self;
        // Yield periodically, so that the start of a burst of appends can commit while the rest is decoded.
        // Splitting a burst costs extra fsyncs, so do it only if commits are fast.
        *begun += 1;
        if begun.is_multiple_of(APPENDS_PER_YIELD) && writer.commits_quickly() {
            tokio::task::yield_now().await;
        }
        loop {
            let message = collected.share.wait(messages.message()).await?;
            let Some(message) = message.map_err(|why| received(why, writer.max))? else { return Ok(None) };
            let Some(mut batch) = collected.add(message)?.map(Box::new) else { continue };
            // Preparing a metadata write can wait for the cluster. Finish it before reading the next append,
            // which could otherwise overtake this append.
            if batch.rejection.is_none() {
                batch.rejection = prepare_metadata(writer, &batch).await.err();
            }
            // Reserve memory last, so that an append never holds a reservation while waiting for its client.
            let ready = async {
                let place = responses.clone().reserve_owned().await.ok()?;
                Some((place, writer.reserve_memory(batch.size).await))
            };
            let Some((place, memory)) = collected.share.wait(ready).await? else { return Ok(None) };
            collected.share.set(collected.size);
            return Ok(Some((batch, place, memory)));
        }
    }
}

/// If the batch writes stream metadata (to a `$$` stream), enables the cluster-wide deletion features that
/// this metadata relies on. Call this before appending the batch.
async fn prepare_metadata(writer: &Writer, batch: &Batch) -> Result<(), Error> {
    let Some(options) = &batch.options else { return Ok(()) };
    let stream = options.stream_identifier.as_ref();
    let Some(subject) = stream.and_then(|stream| stream.stream_name.strip_prefix(b"$$")) else {
        return Ok(());
    };
    let metadata: Vec<_> = batch.sent.iter().map(|event| (subject, &event.data)).collect();
    let limit = time_limit(writer, options).unwrap_or(Duration::MAX);
    let prepared = Box::pin(timeout(limit, writer.deletion_features.before_metadata(&metadata))).await;
    prepared.unwrap_or_else(|_| Err(late("the deadline had passed, so nothing was appended")))
}

/// Returns how long an append may take from now on, if the client set a deadline.
fn time_limit(writer: &Writer, options: &batch_append_req::Options) -> Option<Duration> {
    let Some(Timestamp { seconds, nanos }) = options.absolute_deadline else {
        return options.deadline.map(convert::duration);
    };
    let since_epoch = convert::duration(wire::event_store::client::Duration { seconds, nanos });
    Some(since_epoch.saturating_sub(writer.wall_time()))
}

/// The error for a missed deadline.
fn late(why: &str) -> Error {
    Error::Cluster { why: why.to_owned(), is_unknown: true }
}

/// Appends the events of a complete batch, and returns the response.
///
/// # Errors
/// Fails without appending if no leader is known. This must end the call, because clients don't try another
/// node if the error is inside a response. An invalid login also ends the call, because clients only send
/// credentials when they open one.
async fn append(caller: &Caller, writer: &Writer, mut batch: Box<Batch>) -> BatchResult {
    use batch_append_resp::ExpectedStreamPosition as Echo;
    use batch_append_resp::success::{CurrentRevisionOption, PositionOption};
    let mut options = batch.options.take().unwrap_or_default();
    let expected = expected!(
        options.expected_stream_position,
        batch_append_req::options::ExpectedStreamPosition,
        StreamPosition
    );
    let echo = expected.as_ref().ok().map(|expected| match *expected {
        Expected::Any => Echo::Any(Empty {}),
        Expected::NoStream => Echo::NoStream(Empty {}),
        Expected::Exists => Echo::StreamExists(Empty {}),
        Expected::Exactly(revision) => Echo::StreamPosition(revision),
    });
    // Copy the name, because a slice would keep the whole message in memory until the client reads the
    // response.
    let name = options.stream_identifier.as_ref().map(|stream| &stream.stream_name);
    let name = name.filter(|name| name.len() <= MAX_NAME_LENGTH);
    let name = name.map_or_else(Bytes::new, |name| Bytes::copy_from_slice(name));
    let done = async {
        if let Some(rejection) = batch.rejection.take() {
            return Err(rejection);
        }
        let expected = expected?;
        let stream = convert::stream_name(options.stream_identifier.take().as_ref())?;
        writer.outputs.check_client(&stream)?;
        let mut events = Vec::with_capacity(batch.sent.len());
        for sent in std::mem::take(&mut batch.sent) {
            events.push(convert::new_event(sent)?);
        }
        let appended = pin!(writer.append_prepared(caller, stream, expected, events));
        match time_limit(writer, &options) {
            Some(Duration::ZERO) => Err(late("the deadline had passed, so nothing was appended")),
            Some(limit) => {
                let done = timeout(limit, appended).await;
                done.unwrap_or_else(|_| Err(late("no response before the client's deadline")))
            }
            None => appended.await,
        }
    };
    let success = |(revision, position): Place| batch_append_resp::Success {
        current_revision_option: Some(match revision {
            Some(revision) => CurrentRevisionOption::CurrentRevision(revision),
            None => CurrentRevisionOption::NoStream(Empty {}),
        }),
        position_option: Some(PositionOption::Position(place(position))),
    };
    let result = match done.await {
        Ok(appended) => batch_append_resp::Result::Success(success(appended)),
        Err(error @ Error::Cluster { is_unknown: false, .. }) if !writer.has_leader() => {
            return Err(error.into());
        }
        Err(error @ Error::Access(AccessError::NotLoggedIn | AccessError::LoginRevoked)) => {
            return Err(error.into());
        }
        Err(error) => batch_append_resp::Result::Error(error.into_part()),
    };
    Ok(BatchAppendResp {
        correlation_id: batch.correlation,
        // Include the stream name even in an error response, because some clients require it.
        stream_identifier: Some(StreamIdentifier { stream_name: name }),
        expected_stream_position: echo,
        result: Some(result),
    })
}

/// An append that arrives in one or more messages.
#[derive(Default)]
struct Batch {
    correlation: Option<Uuid>,
    options: Option<batch_append_req::Options>,
    sent: Vec<ProposedMessage>,
    size: usize,
    /// The error, if the append was rejected early. Its events are then discarded.
    rejection: Option<Error>,
}

/// The approximate size of a message in memory, without its events.
const MESSAGE: usize = 256;

impl Batch {
    fn add(&mut self, message: BatchAppendReq, max: usize) {
        self.correlation = message.correlation_id;
        if self.options.is_none() {
            self.options = message.options;
            let name = self.options.as_ref().and_then(|options| options.stream_identifier.as_ref());
            self.size += name.map_or(0, |name| name.stream_name.len());
        }
        if self.rejection.is_some() {
            return;
        }
        // Add a fixed overhead per message, so that messages without events also count toward the limit.
        self.size += MESSAGE + message.proposed_messages.iter().map(weight).sum::<usize>();
        if self.sent.is_empty() {
            self.sent = message.proposed_messages;
        } else {
            self.sent.extend(message.proposed_messages);
        }
        // Reject early only at twice the limit, because `size` is an estimate. The exact size is checked once
        // the append is complete.
        if self.size > 2 * max {
            self.reject(Invalid::Size { size: self.size, max }.into());
        }
    }

    fn reject(&mut self, why: Error) {
        let events: usize = self.sent.iter().map(weight).sum();
        self.size = self.size.saturating_sub(events);
        self.rejection = Some(why);
        self.sent = Vec::new();
    }
}

/// The appends of a call that are not complete yet.
struct Collected {
    /// The maximum size of an append, in bytes.
    max: usize,
    open: BTreeMap<EventId, Batch>,
    /// The total size of the incomplete appends, in bytes.
    size: usize,
    /// This call's share of the node's memory for incomplete appends.
    share: Share,
}

impl Collected {
    fn new(writer: &Writer) -> Collected {
        Collected { max: writer.max, open: BTreeMap::new(), size: 0, share: writer.incomplete.share() }
    }

    /// Adds a message to its append, and returns the append once it is complete. Rejecting an append doesn't
    /// affect the others.
    ///
    /// # Errors
    /// Fails if too many appends are incomplete, which ends the call.
    fn add(&mut self, message: BatchAppendReq) -> Result<Option<Batch>, Error> {
        let max = self.max;
        let number = match convert::id(message.correlation_id.as_ref()) {
            Ok(number) => number,
            Err(why) => {
                let is_short = |id: &Uuid| !matches!(&id.value, Some(uuid::Value::String(text)) if text.len() > MAX_ID_LEN);
                let correlation = message.correlation_id.filter(is_short);
                return Ok(Some(Batch { correlation, rejection: Some(why), ..Batch::default() }));
            }
        };
        if message.is_final {
            let mut batch = self.open.remove(&number).unwrap_or_default();
            self.size -= batch.size;
            batch.add(message, max);
            // Keep counting a complete append's memory while it waits to execute.
            self.share.set(self.size + batch.size);
            return Ok(Some(batch));
        }
        self.change(number, |batch| batch.add(message, max));
        self.share.set(self.size);
        // The call has buffered too much. Reject this append instead of waiting for memory, because waiting
        // would block the messages that complete the other appends.
        if self.size > 4 * max {
            let why = "this call has too much data in incomplete appends: finish some appends first";
            self.change(number, |batch| batch.reject(Error::Request(why.into())));
            self.share.set(self.size);
        }
        if self.size > 4 * max {
            Err(Error::Request("too many appends are incomplete".into()))
        } else {
            Ok(None)
        }
    }

    fn change(&mut self, number: EventId, change: impl FnOnce(&mut Batch)) {
        let batch = self.open.entry(number).or_default();
        self.size -= batch.size;
        change(batch);
        self.size += batch.size;
    }
}

/// The approximate size of an event in memory, in bytes.
pub(crate) fn weight(sent: &ProposedMessage) -> usize {
    let pairs: usize = sent.metadata.iter().map(|pair| pair.key.len() + pair.value.len()).sum();
    64 + pairs + sent.custom_metadata.len() + sent.data.len()
}
