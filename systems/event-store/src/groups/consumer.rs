//! Serves the gRPC stream of one consumer: sends events, and receives acks and nacks.

use std::sync::Arc;

use events::group::{Action, ConsumerId, Delivery, GroupId};
use futures_util::{Stream, StreamExt as _, stream};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};
use wire::event_store::client::groups::read_req::{self, nack};
use wire::event_store::client::groups::{ReadReq, ReadResp, read_resp};
use wire::event_store::client::streams::read_resp::{ReadEvent, SubscriptionConfirmation};

use super::dropped;
use super::info::Client;
use super::task::{Connection, Message};
use crate::convert;
use crate::errors::exception;

/// Registers a consumer with its group's background task. Returns the consumer's gRPC response stream: a
/// confirmation, followed by events.
pub(super) async fn connect(
    (inbox, wake): (mpsc::Sender<Message>, Arc<Notify>),
    (id, options, client): (GroupId, read_req::Options, Client),
    requests: Streaming<ReadReq>,
) -> Result<impl Stream<Item = Result<ReadResp, Status>>, Status> {
    // Connect and disconnect the consumer in one spawned task, so that a cancelled call can't leave the
    // consumer registered.
    let (reply, connection) = oneshot::channel();
    let capacity = usize::try_from(options.buffer_size).unwrap_or(0);
    let consumer_task = tokio::spawn(serve_consumer(inbox, (capacity, client), requests, reply));
    let connection =
        connection.await.map_err(|_| Status::unavailable("the group or its leader has changed"))?;
    let Connection { pages, error, .. } = connection.ok_or_else(|| full(&id))?;

    let confirmation = SubscriptionConfirmation { subscription_id: id.to_string() };
    let confirmation = read_resp::Content::SubscriptionConfirmation(confirmation);
    let ids_in_halves = convert::wants_halves(options.uuid_option.as_ref());
    let events = ReceiverStream::new(pages).flat_map(move |page| {
        // Wake the group's task, because the channel now has room for another page.
        wake.notify_one();
        stream::iter(page).map(move |delivery| event(delivery, ids_in_halves))
    });
    let contents = stream::iter([confirmation]).chain(events);
    let end = stream::once(async move {
        match error.await {
            Ok(error) => Some(Err(error)),
            // End without an error if the client closed its request stream. A client does that just before it
            // cancels the call, and would report any error that arrived in between.
            Err(_) if matches!(consumer_task.await, Ok(Some(Departure::Voluntary))) => None,
            Err(_) => Some(Err(dropped(&id))),
        }
    });
    let end = end.filter_map(std::future::ready);
    Ok(contents.map(|content| Ok(ReadResp { content: Some(content) })).chain(end))
}

/// Why a consumer was disconnected.
enum Departure {
    /// The consumer closed its request stream.
    Voluntary,
    Dropped,
}

/// Connects a consumer, forwards its acks and nacks to the group's task until it leaves, and then disconnects
/// it. Returns `None` if the group is full or its task has ended.
async fn serve_consumer(
    inbox: mpsc::Sender<Message>,
    (capacity, client): (usize, Client),
    mut requests: Streaming<ReadReq>,
    reply: oneshot::Sender<Option<Connection>>,
) -> Option<Departure> {
    let (sender, connection) = oneshot::channel();
    inbox.send(Message::Connect(capacity, client, sender)).await.ok()?;
    let connection = connection.await.ok()?;
    let consumer = connection.as_ref().map(|connection| connection.id);
    // Sending fails if the call was cancelled. The request stream then ends, and the code below disconnects
    // the consumer.
    let _ = reply.send(connection);

    let consumer = consumer?;
    let departure = loop {
        let request = tokio::select! {
            request = requests.message() => request,
            () = inbox.closed() => return None,
        };
        let response = match request {
            Ok(Some(request)) => answer(consumer, request),
            Ok(None) => break Departure::Voluntary,
            Err(_) => None,
        };
        let Some(response) = response else { break Departure::Dropped };
        inbox.send(response).await.ok()?;
    };
    inbox.send(Message::Disconnect(consumer)).await.ok()?;
    Some(departure)
}

/// Decodes an ack or a nack. Returns `None` if the request is invalid.
fn answer(consumer: ConsumerId, request: ReadReq) -> Option<Message> {
    let (ids, action) = match request.content? {
        read_req::Content::Ack(ack) => (ack.ids, Action::Finish),
        read_req::Content::Nack(nack) => match nack.action() {
            nack::Action::Unknown | nack::Action::Retry => (nack.ids, Action::Retry),
            // Treat `Stop` like `Skip`. In `KurrentDB`, `Stop` only drops the events, and the consumer stays
            // connected.
            nack::Action::Skip | nack::Action::Stop => (nack.ids, Action::Finish),
            nack::Action::Park => (nack.ids, Action::Park(nack.reason)),
        },
        read_req::Content::Options(_) => return None,
    };
    let events = ids.iter().map(|id| convert::id(Some(id)).ok()).collect::<Option<_>>()?;
    Some(Message::Answer(consumer, events, action))
}

fn event(Delivery { item, retries, .. }: Delivery, ids_in_halves: bool) -> read_resp::Content {
    let commit_position = Some(item.event().position);
    let ReadEvent { event, link, .. } = convert::read_event(item, ids_in_halves);
    let retry_count = Some(convert::signed(retries));
    read_resp::Content::Event(read_resp::ReadEvent { event, link, commit_position, retry_count })
}

/// Returns the error for a group that has reached its consumer limit. Clients match on the start of the
/// message.
fn full(GroupId { source, name, .. }: &GroupId) -> Status {
    let message = format!("Maximum subscriptions reached for subscription group {name} on stream {source}.");
    let more = [("stream-name", source.clone()), ("group-name", name.clone())];
    exception(Code::FailedPrecondition, "maximum-subscribers-reached", message, more)
}
