//! Serves reads and subscriptions.
//!
//! A read can cover more events than fit in memory, so both reads and subscriptions fetch one page at a time.
//! The next page is prefetched while the current page is sent. The server therefore keeps at most two pages
//! in memory for each read, however slow the client is.
//!
//! A subscription is a read that doesn't stop at the last event. Instead, it waits for a notification and
//! continues from its cursor. The notification is cleared *before* each page is read, so an event that
//! arrives during the read triggers another read. Filtered subscriptions also send *checkpoints*, which tell
//! the client how far the server has scanned.
//!
//! Each page is authorized against the view that it is read from, so a read ends once its permission is
//! revoked.
//!
//! The `groups` module implements persistent subscriptions.

use std::collections::BTreeMap;
use std::iter;
use std::time::Duration;

use events::access::{AuthStore, Caller};
use events::cursor::{Absent, Begin, Request, Source};
use events::group::STREAM_PREFIX;
use events::links::{self, Item};
use events::{Archive, Cursor, Damaged, Expected, Files, Filter, Reply, State, StoreError, View};
use futures_util::stream::{self, Stream, StreamExt as _};
use node::Handle;
use raft::Wall;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use tonic::Status;
use wire::event_store::client::streams::read_req::options::{CountOption, FilterOption, StreamOption};
use wire::event_store::client::streams::read_req::{self, filter_options};
use wire::event_store::client::streams::read_resp::{self, Content};
use wire::event_store::client::streams::{ReadReq, ReadResp};
use wire::event_store::client::{StreamIdentifier, Timestamp};

use crate::convert;
use crate::errors::{Error, answered, broken, deleted};
use crate::files::{EventFiles, Job};
use crate::metrics::{Figures, Metric, Subscription};
use crate::notifier::{Listener, Notifier};

/// The interval at which an idle subscription checks for new events, even without a notification.
const POLL_INTERVAL: Duration = Duration::from_secs(30);
/// The default number of events between checkpoints.
const DEFAULT_CHECKPOINT_INTERVAL: u64 = 32;

/// True if the client needs to see all previously acknowledged writes, which is the default. A client that
/// opts out gets this node's local state, which may be stale.
pub(crate) fn requires_leader<T>(request: &tonic::Request<T>) -> bool {
    request
        .metadata()
        .get("requires-leader")
        .is_none_or(|value| !value.as_bytes().eq_ignore_ascii_case(b"false"))
}

/// Reads events on one node.
#[derive(Clone)]
pub(crate) struct Reader {
    handle: Handle<AuthStore>,
    news: Notifier,
    event_files: EventFiles,
    figures: Figures,
}

/// A job that reads one page of events from a snapshot of the store.
#[derive(Clone)]
struct PageJob {
    cursor: Cursor,
    view: View,
    now: Wall,
}

impl Job for PageJob {
    type Found = (Vec<Item>, bool);

    fn read(&mut self, archive: &Archive<impl Files>) -> Result<Self::Found, Damaged> {
        self.cursor.items(&self.view, archive, self.now)
    }

    fn uses_index(&self) -> bool {
        self.cursor.uses_index()
    }
}

/// A job that opens a cursor for a read. It also finds the position or revision of the last event in the
/// stream being read.
#[derive(Clone)]
struct Open {
    request: Request,
    view: View,
}

impl Job for Open {
    type Found = (Result<Cursor, Absent>, Option<u64>);

    fn read(&mut self, archive: &Archive<impl Files>) -> Result<Self::Found, Damaged> {
        let last = links::last_place(&self.view, archive, &self.request.source)?;
        Ok((Cursor::open(&self.view, archive, self.request.clone())?, last))
    }

    fn uses_index(&self) -> bool {
        links::is_computed(&self.view, &self.request.source)
    }
}

/// A decoded read request.
struct ReadOptions {
    request: Request,
    /// True if the client wants each event ID as two 64-bit integers instead of a string.
    ids_in_halves: bool,
    /// The number of events between two checkpoints.
    interval: u64,
    /// True if the response should end with the stream's last revision.
    wants_last: bool,
}

impl ReadOptions {
    /// Validates and decodes a read request.
    fn new(request: ReadReq) -> Result<ReadOptions, Error> {
        let missing = |what: &str| Error::Request(format!("the request has no {what}"));
        let options = request.options.ok_or_else(|| missing("options"))?;
        let is_back = options.read_direction() == read_req::ReadDirection::Backwards;
        let ids_in_halves = convert::wants_halves(options.uuid_option.as_ref());
        // A request without a limit on the number of events is a subscription.
        let max = match options.count_option {
            Some(CountOption::Count(max)) => Some(max),
            Some(CountOption::Subscription(_)) => None,
            None => return Err(missing("count")),
        };
        if max.is_none() && is_back {
            return Err(Error::Request("a subscription can only read forwards".to_owned()));
        }
        // A single stream is addressed by revision, and `$all` by position.
        let (source, begin) = match options.stream_option.ok_or_else(|| missing("stream"))? {
            StreamOption::Stream(stream) => {
                use read_req::stream_options::RevisionOption::{End, Revision, Start};
                let begin = match stream.revision_option {
                    Some(Start(_)) => Begin::Start,
                    Some(End(_)) => Begin::End,
                    Some(Revision(revision)) => Begin::At(revision),
                    None => return Err(missing("revision")),
                };
                (Source::Stream(convert::stream_name(stream.stream_identifier.as_ref())?), begin)
            }
            StreamOption::All(all) => {
                use read_req::all_options::AllOption::{End, Position, Start};
                let begin = match all.all_option {
                    Some(Start(_)) => Begin::Start,
                    Some(End(_)) => Begin::End,
                    // When reading backwards, the event at the given position is not included.
                    Some(Position(at)) if is_back => match at.commit_position.checked_sub(1) {
                        Some(last) => Begin::At(last),
                        None => Begin::Start,
                    },
                    Some(Position(at)) => Begin::At(at.commit_position),
                    None => return Err(missing("position")),
                };
                (Source::All, begin)
            }
        };
        // Only filtered subscriptions need checkpoints, because they can skip many events without sending
        // anything.
        let (filter, interval) = match options.filter_option {
            Some(FilterOption::Filter(given)) if source == Source::All => decode_filter(given)?,
            Some(FilterOption::Filter(_)) => {
                return Err(Error::Request("only reads of $all can have a filter".to_owned()));
            }
            _ => (None, u64::MAX),
        };
        // The stream's last revision is sent as an extra message, so only send it to clients that declare
        // support for it.
        let compatibility = options.control_option.map_or(0, |option| option.compatibility);
        let wants_last = compatibility > 0 && max.is_some() && source != Source::All;
        let request = Request {
            is_back,
            max,
            filter,
            resolves_links: options.resolve_links,
            ..Request::new(source, begin)
        };
        Ok(ReadOptions { request, ids_in_halves, interval, wants_last })
    }
}

/// Rejects reads of system streams that `KurrentDB` populates but this server doesn't. An empty response
/// would wrongly suggest that there are no such events.
pub(crate) fn check_served(view: &View, source: &Source) -> Result<(), Error> {
    const NAMES: [&str; 3] = ["$users", "$mem-node-state", "$mem-gossip"];
    const PREFIXES: [&str; 6] = ["$bc-", "$category-", "$stats-", "$scavenges-", "$user-", "$projections-"];
    let name = match source {
        Source::Stream(name) if view.state(name) == State::Missing => String::from_utf8_lossy(name),
        _ => return Ok(()),
    };
    let instead = if name.starts_with("$idx-") {
        "read $all with this name as the prefix of a filter on streams"
    } else if name.starts_with(STREAM_PREFIX) && name.ends_with("-checkpoint") {
        "the info of the group has its checkpoint"
    } else if NAMES.contains(&&*name) || PREFIXES.iter().any(|prefix| name.starts_with(prefix)) {
        "filter $all instead"
    } else {
        return Ok(());
    };
    Err(Error::Request(format!("the system stream `{name}` is not supported; {instead}")))
}

/// Decodes a filter, and the number of events between two checkpoints.
fn decode_filter(given: read_req::FilterOptions) -> Result<(Option<Filter>, u64), Error> {
    let missing = || Error::Request("the filter specifies neither a stream nor a type".to_owned());
    let text = convert::filter_text(given.filter.ok_or_else(missing)?);
    let filter = text.compile().map_err(|why| Error::Request(why.to_string()))?;
    let window = match given.window {
        Some(filter_options::Window::Max(max)) => u64::from(max.max(1)),
        Some(filter_options::Window::Count(_)) | None => DEFAULT_CHECKPOINT_INTERVAL,
    };
    Ok((Some(filter), window * u64::from(given.checkpoint_interval_multiplier.max(1))))
}

impl Reader {
    pub(crate) fn new(
        handle: Handle<AuthStore>,
        news: Notifier,
        event_files: EventFiles,
        figures: Figures,
    ) -> Reader {
        Reader { handle, news, event_files, figures }
    }

    /// Returns this node's wall-clock time, which determines the age of events.
    pub(crate) fn now(&self) -> Wall {
        self.handle.clock().now().wall
    }

    /// Returns the handle for reading event files.
    pub(crate) fn event_files(&self) -> &EventFiles {
        &self.event_files
    }

    /// Returns a view of this node's state. With `is_fresh`, the view includes everything committed before
    /// the call. Otherwise it may be stale.
    pub(crate) async fn view(&self, is_fresh: bool) -> Result<View, Error> {
        let outcome = if is_fresh { self.handle.read(()).await } else { self.handle.stale(()).await };
        match answered(outcome)? {
            Reply::View(view) => Ok(view),
            other => Err(Error::Cluster {
                why: format!("unexpected response to a read: {other:?}"),
                is_unknown: false,
            }),
        }
    }

    /// Reads one page of events, starting at the cursor. `view` defaults to this node's current state.
    async fn page(self, caller: Caller, cursor: Cursor, view: Option<View>) -> Result<Read, Error> {
        let view = match view {
            Some(view) => view,
            None => self.view(false).await?,
        };
        view.authorize_read(&caller, cursor.source())?;
        // A plain read of a permanently deleted stream fails immediately. A subscription fails only after it
        // has delivered the remaining events.
        let end = match tombstone(&view, cursor.source()).filter(|_| !cursor.is_computed()) {
            Some(end) if !cursor.follows() => return Err(end),
            end => end,
        };
        let now = self.now();
        let mut job = PageJob { cursor, view, now };
        let (items, is_last) = self.event_files.read(&mut job).await?;
        let end = if is_last { end } else { None };
        Ok(Read { items, is_last, cursor: job.cursor, now, end })
    }

    /// Returns the position or revision of a source's last event, or `None` if the source is empty.
    pub(crate) async fn last_place(&self, view: &View, source: Source) -> Result<Option<u64>, Error> {
        let mut open = Open { request: Request::new(source, Begin::Start), view: view.clone() };
        Ok(self.event_files.read(&mut open).await?.1)
    }

    /// Rejects a subscription whose checkpoint is past the end of the stream. A client can hold such a
    /// checkpoint after the store is restored from an older backup. If the subscription were accepted, the
    /// subscriber would miss all new events up to that checkpoint.
    async fn check_checkpoint(&self, source: &Source, checkpoint: u64) -> Result<(), Status> {
        // On a lagging node, a valid checkpoint can appear to be past the end. Check again with an up-to-date
        // view.
        let view = self.view(true).await?;
        let last = self.last_place(&view, source.clone()).await?;
        if last >= Some(checkpoint) {
            return Ok(());
        }
        let end = last.map_or_else(|| "is empty".to_owned(), |last| format!("ends at {last}"));
        Err(Status::out_of_range(format!(
            "cannot subscribe after {checkpoint}: the stream {end}. This store was restored from a backup, and the \
             later events were lost; reset the subscriber's checkpoint"
        )))
    }

    /// Handles a read or subscription request, and returns the stream of responses.
    pub(crate) async fn read(
        self,
        caller: Caller,
        request: ReadReq,
        is_fresh: bool,
    ) -> Result<impl Stream<Item = Result<ReadResp, Status>> + Send + use<>, Status> {
        let ReadOptions { mut request, ids_in_halves, interval, wants_last } = ReadOptions::new(request)?;
        let view = self.view(is_fresh).await?;
        let source = request.source.clone();
        // Authorize first, because the errors below would reveal whether the stream exists or is deleted.
        view.authorize_read(&caller, &source).map_err(Error::from)?;
        request.caller = caller.clone();
        // Fail early if the stream is unsupported or permanently deleted.
        check_served(&view, &source)?;
        if let Some(end) = tombstone(&view, &source).filter(|_| !links::is_computed(&view, &source)) {
            return Err(end.into());
        }
        // If the store was restored with a gap in positions, the subscriber may be resuming from a lost
        // event. Keep its starting point, to validate it below.
        let checkpoint = match (request.begin, request.max) {
            (Begin::At(checkpoint), None) if view.has_gaps() => Some(checkpoint),
            _ => None,
        };
        let mut open = Open { request, view };
        let (opened, last) = self.event_files.read(&mut open).await?;
        if let Some(checkpoint) = checkpoint
            && last < Some(checkpoint)
        {
            self.check_checkpoint(&source, checkpoint).await?;
        }
        let last = if wants_last { last } else { None };
        // Choose the first response: "not found" for a missing stream, or a confirmation for a subscription.
        let (first, cursor, follower) = match opened {
            Err(why) => (Some(absent(why, &source)?), None, None),
            Ok(cursor) if !cursor.follows() => (None, Some(cursor), None),
            Ok(cursor) => {
                let (followed, filter) = cursor.wakes_for();
                let follower = Follower {
                    news: self.news.listen(&followed, filter.as_ref()),
                    is_of_all: source == Source::All,
                    interval,
                    known: cursor.next(),
                    has_caught_up: false,
                    _counted: self.figures.subscription(),
                };
                let subscription_id = events::EventId(rand::random()).to_string();
                let first = Content::Confirmation(read_resp::SubscriptionConfirmation { subscription_id });
                (Some(first), Some(cursor), Some(follower))
            }
        };
        // A read's bounds and its first page must come from the same view. Otherwise a concurrent append and
        // truncation could hide every event within the bounds, although the stream was never empty.
        let first_page = match &cursor {
            Some(cursor) if !cursor.follows() => {
                Some(self.clone().page(caller.clone(), cursor.clone(), Some(open.view)).await)
            }
            _ => None,
        };
        // Produce the other pages lazily, so that the client sets the pace.
        let reading = cursor.map(|cursor| Reading {
            reader: self,
            caller,
            cursor,
            first_page,
            ahead: None,
            follower,
            ids_in_halves,
            last,
        });
        let pages = stream::unfold(reading, |reading| async move {
            let mut reading = reading?;
            match reading.next().await {
                Ok((messages, true)) => Some((messages, Some(reading))),
                Ok((messages, false)) => Some((messages, None)),
                Err(error) => Some((Box::new(iter::once(Err(error.into()))) as Messages, None)),
            }
        });
        let first = first.map(|content| Ok(ReadResp { content: Some(content) }));
        Ok(stream::iter(first).chain(pages.flat_map(stream::iter)))
    }
}

/// Returns the error to report if the source is a permanently deleted stream.
fn tombstone(view: &View, source: &Source) -> Option<Error> {
    match source {
        Source::Stream(name) if view.state(name) == State::Tombstoned => {
            Some(Error::Refused(StoreError::Deleted(name.clone()), Expected::Any))
        }
        _ => None,
    }
}

fn absent(why: Absent, source: &Source) -> Result<Content, Status> {
    match (why, source) {
        (Absent::Tombstoned, Source::Stream(name)) => Err(deleted(name)),
        (_, Source::Stream(name)) => {
            let stream_identifier = Some(StreamIdentifier { stream_name: name.clone() });
            Ok(Content::StreamNotFound(read_resp::StreamNotFound { stream_identifier }))
        }
        (_, Source::All) => Err(Status::internal("all events are always there")),
    }
}

/// A read or a subscription in progress.
struct Reading {
    reader: Reader,
    caller: Caller,
    cursor: Cursor,
    /// The first page of a plain read, until it is sent.
    first_page: Option<Result<Read, Error>>,
    /// The task that prefetches the next page while the current page is sent.
    ahead: Option<AbortOnDropHandle<Result<Read, Error>>>,
    /// The subscription state, or `None` for a plain read.
    follower: Option<Follower>,
    ids_in_halves: bool,
    /// The stream's last revision, if it should be sent after the events.
    last: Option<u64>,
}

/// The result of reading a page.
struct Read {
    items: Vec<Item>,
    /// True if this page reached the end of the available events.
    is_last: bool,
    /// The cursor for the next page.
    cursor: Cursor,
    /// The time of the read.
    now: Wall,
    /// The error that ends a subscription whose stream was permanently deleted.
    end: Option<Error>,
}

/// The state of a subscription. It is used to wait for events, and to decide when to send checkpoints and the
/// "caught up" message.
struct Follower {
    /// Notifies the subscription when there may be new events.
    news: Listener,
    is_of_all: bool,
    /// The number of events between checkpoints, or `u64::MAX` if checkpoints are disabled.
    interval: u64,
    /// The position just after the last checkpoint, or the starting position if no checkpoint has been sent.
    /// The client knows that it has all matching events before this position.
    known: u64,
    has_caught_up: bool,
    _counted: Subscription,
}

/// Responses that are built lazily as they are sent.
type Messages = Box<dyn Iterator<Item = Result<ReadResp, Status>> + Send>;

impl Reading {
    /// Reads the next page.
    fn read(&mut self) -> impl Future<Output = Result<Read, Error>> + Send + use<> {
        // Clear the notification before taking the view. An event that arrives too late for the view then
        // sets the notification again, and wakes the subscription.
        if let Some(follower) = &mut self.follower {
            follower.news.mark_unchanged();
        }
        self.reader.clone().page(self.caller.clone(), self.cursor.clone(), None)
    }

    /// Returns the next responses, and a flag that is true if more may follow.
    async fn next(&mut self) -> Result<(Messages, bool), Error> {
        loop {
            let read = if let Some(page) = self.first_page.take() {
                page
            } else if let Some(ahead) = self.ahead.take() {
                ahead.await.map_err(|why| broken(&why))?
            } else {
                self.read().await
            };
            let Read { items: events, is_last, cursor, now, end } = read?;
            self.cursor = cursor;
            self.reader.figures.add(Metric::Read, events.len());
            // Prefetch the next page while this page is sent.
            if !is_last {
                self.ahead = Some(AbortOnDropHandle::new(tokio::spawn(self.read())));
            }
            // A subscription also sends progress messages: checkpoints between the events, and a checkpoint
            // or a "caught up" message after them.
            let mut reports = Vec::new();
            let mut due = BTreeMap::new();
            if let Some(follower) = &mut self.follower {
                due = follower.checkpoints(&events, now);
                reports.extend(follower.reports(&self.cursor, is_last, now));
            }
            // A plain read ends with its last page, but a subscription continues until its stream is
            // permanently deleted.
            let has_more = end.is_none() && (self.follower.is_some() || !is_last);
            if !has_more && end.is_none() {
                reports.extend(self.last.map(Content::LastStreamPosition));
            }
            // A filter can leave a page empty. In that case, keep reading unless there is something else to
            // send.
            if !events.is_empty() || !reports.is_empty() || !has_more {
                let ids_in_halves = self.ids_in_halves;
                let event = move |item: Item| {
                    let checkpoint = due.remove(&item.event().position);
                    iter::once(Content::Event(convert::read_event(item, ids_in_halves))).chain(checkpoint)
                };
                let contents = events.into_iter().flat_map(event).chain(reports);
                let messages = contents.map(|content| Ok(ReadResp { content: Some(content) }));
                let messages = messages.chain(end.map(|end| Err(end.into())));
                return Ok((Box::new(messages), has_more));
            }
            if is_last && let Some(follower) = &mut self.follower {
                // Wait for new events. The timeout ensures progress even without a notification.
                let checkpoint = follower.known.saturating_add(follower.interval);
                let _ = timeout(POLL_INTERVAL, follower.news.changed(checkpoint)).await;
            }
        }
    }
}

/// Builds a checkpoint, which tells the client that it has all matching events up to this position.
fn checkpoint(position: u64, now: Wall) -> Content {
    let (commit_position, prepare_position) = (position, position);
    let timestamp = Some(timestamp(now));
    Content::Checkpoint(read_resp::Checkpoint { commit_position, prepare_position, timestamp })
}

fn timestamp(now: Wall) -> Timestamp {
    Timestamp {
        seconds: i64::try_from(now.0 / 1_000_000_000).unwrap_or(i64::MAX),
        nanos: i32::try_from(now.0 % 1_000_000_000).unwrap_or(0),
    }
}

impl Follower {
    /// Returns the checkpoints to insert between the events of a page, keyed by the position of the preceding
    /// event.
    fn checkpoints(&mut self, items: &[Item], now: Wall) -> BTreeMap<u64, Content> {
        let mut due = BTreeMap::new();
        for event in items.iter().map(Item::event) {
            if self.interval != u64::MAX && event.position + 1 >= self.known.saturating_add(self.interval) {
                self.known = event.position + 1;
                due.insert(event.position, checkpoint(event.position, now));
            }
        }
        due
    }

    /// Returns the messages that follow a page's events: a checkpoint if one is due, and a "caught up"
    /// message the first time that the subscription reaches the end.
    fn reports(
        &mut self,
        cursor: &Cursor,
        is_last: bool,
        now: Wall,
    ) -> impl Iterator<Item = Content> + use<> {
        let next = cursor.next();
        let catches_up = is_last && !self.has_caught_up;
        self.has_caught_up |= catches_up;
        let timestamp = Some(timestamp(now));
        let last = cursor.done().unwrap_or(0);
        let place = read_resp::Position { commit_position: last, prepare_position: last };
        // Send a checkpoint after scanning `interval` events, or when the subscription first catches up. Skip
        // the checkpoint if the cursor hasn't moved since the previous checkpoint.
        let scanned = next.saturating_sub(self.known);
        let is_due = self.interval != u64::MAX && scanned > 0 && (catches_up || scanned >= self.interval);
        if is_due {
            self.known = next;
        }
        let checkpoint = is_due.then(|| checkpoint(last, now));
        // The "caught up" message has a revision for a single stream, and a position for `$all`.
        let revision = (!self.is_of_all && next > 0).then(|| i64::try_from(last).unwrap_or(i64::MAX));
        let caught_up = catches_up.then(|| {
            Content::CaughtUp(read_resp::CaughtUp {
                timestamp,
                stream_revision: revision,
                position: self.is_of_all.then_some(place),
            })
        });
        checkpoint.into_iter().chain(caught_up)
    }
}
