//! Simulated clients of the event store. They skip the network protocol, and make the same calls that
//! `event-store` makes to its replica.

mod consumers;
mod deletions;
mod on_disk;
mod projection;
mod queue;
mod read_models;
mod retry_budget;
mod server;
mod settings;

use std::hash::{Hash as _, Hasher as _};
use std::sync::Arc;

use checker::events::{ALL, Expected, Op, Ret, Seen};
use events::cursor::{Begin, Source};
use events::filter::Field;
use events::{
    Append, Archive, Bug, Command, Cursor, Event, EventId, Filter, Limits, NewEvent, Reply, Store,
    StoreError, View, Write,
};
use history::{Key, Line, Outcome};
use raft::Bugs;
use replica::{Call, Sessions};
use workload::Events;
use workload::store::{InvalidResponse, unanswered};

use crate::checks::digest::Digest;
use crate::run::settings::SimSettings;
use crate::system::{Machine, Next, Responder, Simulated};

use self::on_disk::{OnDisk, ReadError};
pub(crate) use self::queue::OnGroup;
use self::server::Server;
pub use self::settings::EventStoreSettings;

/// Coverage label: a projection skips an event that its rule had already partly applied.
const SKIPPED: &str = "event skipped";

impl Machine for Store {
    const HAS_PUBLISHED_SEEDS: bool = false;
    type Background = Server;
    type Second = ();

    fn situations(settings: &SimSettings) -> &'static [&'static str] {
        match settings.event_store {
            Some(EventStoreSettings { skips: true, .. }) => &[SKIPPED],
            Some(EventStoreSettings { deletes: true, .. }) => &deletions::ALL,
            _ => &[],
        }
    }

    /// Creates an empty store. If the run takes frequent snapshots, the store also uses small event files.
    fn initial(settings: &SimSettings, bugs: Bugs) -> Store {
        let limits = settings.snapshots.map(|(events, ..)| Limits { events, bytes: settings.segment_size });
        limits.map_or_else(Store::new, Store::with).with_bugs(bugs)
    }

    fn state(&self, sessions: &Sessions<Reply>) -> u64 {
        let mut digest = Digest::default();
        sessions.hash(&mut digest);
        self.hash_state(&mut digest);
        digest.finish()
    }

    /// Describes a write that creates, pauses or replaces a projection, which a client may make as a side
    /// effect of a query. Returns `None` for other calls.
    fn side_effect(call: &Call<()>) -> Option<String> {
        let Call::Write { command, .. } = call else { return None };
        let Ok(Command::Append(append)) = Command::decode(command.clone()) else { return None };
        let write = append.writes.first().filter(|write| write.stream == projections::registry::STREAM)?;
        let NewEvent { kind, data, .. } = write.events.first()?;
        let (kind, data) = (String::from_utf8_lossy(kind), String::from_utf8_lossy(data));
        let lines: Vec<&str> = data.lines().filter(|line| !line.is_empty()).collect();
        Some(format!("{kind} {}", lines.join("; ")))
    }

    fn probe_write(length: usize) -> Call<()> {
        let event = NewEvent { kind: "proof".into(), data: vec![0; length].into(), ..NewEvent::default() };
        let write = Write { stream: "$proof".into(), expected: events::Expected::Any, events: vec![event] };
        to_log(Append { writes: vec![write], checks: Vec::new() })
    }
}

fn to_log(append: Append) -> Call<()> {
    let number = append.writes[0].events.first().map_or(0, |event| u128::from_be_bytes(event.id.0));
    // Occasionally change the size limit of event files.
    let limits = match u64::try_from(number) {
        Ok(number) if number % 16 == 3 => Some(Limits { events: 8 + number % 64, ..Limits::default() }),
        _ => None,
    };
    Call::Write { request: None, command: Command::Append(append).encode(limits) }
}

/// The client's state while a call is in flight.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Open {
    /// The client is waiting for the response to the op's main call.
    Sent,
    /// The call reads local state to check an append's expected revision (`Bug::ExpectationBeforeLog`).
    Checking,
    /// The client is reading the stream to find out whether a rejected append had already been applied. The
    /// fields come from the rejection.
    Looking { last: Option<u64>, since: u64 },
}

fn id(event: u64) -> EventId {
    EventId(u128::from(event).to_be_bytes())
}

fn condition(expected: Expected) -> events::Expected {
    match expected {
        Expected::Any => events::Expected::Any,
        Expected::NoStream => events::Expected::NoStream,
        Expected::Exists => events::Expected::Exists,
        Expected::Exactly(revision) => events::Expected::Exactly(revision),
    }
}

fn appended(key: Option<&Key>, expected: Expected, events: &[u64]) -> Append {
    let expected = condition(expected);
    let event = |event: &u64| NewEvent {
        id: id(*event),
        kind: "event".into(),
        data: event.to_string().into(),
        ..NewEvent::default()
    };
    let stream = key.map_or("", Key::as_str).to_owned().into();
    let write = Write { stream, expected, events: events.iter().map(event).collect() };
    Append { writes: vec![write], checks: Vec::new() }
}

/// Converts a stored event to its form in the history. Includes the stream name if `is_of_all` is set, for
/// reads of all streams.
fn seen(event: &Event, is_of_all: bool) -> Result<Seen, InvalidResponse> {
    let number = u128::from_be_bytes(event.sent.id.0);
    let stream = String::from_utf8_lossy(&event.stream);
    let number = match u64::try_from(number) {
        Ok(number) => number,
        // The store wrote this metadata event itself when a deleted stream was recreated.
        Err(_) if stream.starts_with("$$") => 0,
        Err(_) => return Err(InvalidResponse(format!("unexpected event {number}"))),
    };
    Ok(Seen {
        position: event.position,
        revision: event.revision,
        event: number,
        stream: is_of_all.then(|| Key::new(stream)),
    })
}

/// True for user streams and their metadata streams, and false for other system streams.
fn is_known(stream: &[u8]) -> bool {
    !stream.starts_with(b"$") || stream.starts_with(b"$$")
}

/// Reads a whole stream page by page, or only its newest `last` events, backwards.
fn read(
    view: &View,
    archive: &Archive<OnDisk>,
    stream: &Key,
    last: Option<u64>,
) -> Result<Vec<Seen>, ReadError> {
    let is_of_all = stream.as_str() == ALL;
    let source = if is_of_all { Source::All } else { Source::Stream(stream.as_str().to_owned().into()) };
    let begin = if last.is_some() { Begin::End } else { Begin::Start };
    let max = last.unwrap_or(u64::MAX);
    let Ok(mut cursor) = Cursor::read(view, source, begin, last.is_some(), max, None) else {
        return Ok(Vec::new());
    };
    let mut found = Vec::new();
    let mut next = 1;
    let now = view.last_time().unwrap_or_default();
    loop {
        let page = cursor.page(view, archive, now)?;
        for event in &page.events {
            // Check for gaps. Positions in the stream of all events are consecutive, as long as system events
            // are counted.
            if is_of_all && event.position != next {
                let why =
                    format!("a read of all events with position {} where {next} was due", event.position);
                return Err(InvalidResponse(why).into());
            }
            next += 1;
            if !is_of_all || is_known(&event.stream) {
                found.push(seen(event, is_of_all)?);
            }
        }
        if page.is_last {
            return Ok(found);
        }
    }
}

/// Returns the events that a subscription delivers until it has caught up.
fn follow(
    view: &View,
    archive: &Archive<OnDisk>,
    stream: &Key,
    after: Option<u64>,
    prefix: Option<&str>,
) -> Result<Ret, ReadError> {
    let is_of_all = stream.as_str() == ALL;
    let source = if is_of_all { Source::All } else { Source::Stream(stream.as_str().to_owned().into()) };
    let filter = Filter::prefixes(Field::Stream, vec![prefix.unwrap_or("k").to_owned().into()]);
    let begin = after.map_or(Begin::Start, Begin::At);
    let mut cursor = Cursor::follow(view, source, begin, is_of_all.then_some(filter));
    let mut events = Vec::new();
    let now = view.last_time().unwrap_or_default();
    loop {
        let page = cursor.page(view, archive, now)?;
        for event in &page.events {
            events.push(seen(event, is_of_all)?);
        }
        if page.is_last {
            return Ok(Ret::Followed { events: Arc::new(events), upto: cursor.done(), caught_up: true });
        }
    }
}

impl Simulated for Events {
    type Machine = Store;
    type Open = Open;

    fn begin(&self, op: &Op, key: Option<&Key>, bugs: Bugs) -> (Call<()>, Open) {
        match op {
            Op::Append { .. } if bugs.has(Bug::ExpectationBeforeLog) => (Call::Stale(()), Open::Checking),
            Op::Append { expected, events } => (to_log(appended(key, *expected, events)), Open::Sent),
            Op::Delete { event, expected, is_final } => {
                (deletions::delete(key, *event, *expected, *is_final), Open::Sent)
            }
            Op::SetMetadata { event, metadata } => {
                (to_log(deletions::described(key, *event, *metadata)), Open::Sent)
            }
            Op::Read { .. } | Op::Follow { .. } => (Call::Read(()), Open::Sent),
        }
    }

    fn situations(lines: &[Line<Op, Ret>]) -> Vec<&'static str> {
        deletions::situations(lines)
    }

    fn answered(
        &self,
        op: &Op,
        key: Option<&Key>,
        open: Open,
        changes: bool,
        outcome: replica::CallOutcome<Reply>,
        responder: Option<Responder<'_, Store>>,
    ) -> Result<Next<Self>, InvalidResponse> {
        let is_read = matches!(open, Open::Looking { .. });
        let reply = match outcome {
            replica::CallOutcome::Done(reply) => reply,
            // A failed call normally means that the op had no effect. But if the call was the read that
            // follows a rejected append, the append's outcome is still unknown.
            replica::CallOutcome::Failed(why) if !is_read => {
                return Ok(Next::Over(Outcome::Fail(why.to_string())));
            }
            replica::CallOutcome::Failed(why) => return Ok(Next::Over(Outcome::Info(why.to_string()))),
            replica::CallOutcome::Unknown(why) => {
                return Ok(Next::Over(unanswered(changes || is_read, why.to_string())));
            }
            other => return Err(InvalidResponse(format!("{other:?}"))),
        };
        // Treat the call as unanswered if the server process has exited, because it can no longer read the
        // events from its files.
        if matches!(reply, Reply::View(_)) && responder.is_none() {
            return Ok(Next::Over(unanswered(changes || is_read, "the connection broke".to_owned())));
        }
        let archive = Archive::new(OnDisk::new(responder.map(|responder| responder.disk)));
        let ret = match (op, open, reply) {
            (Op::Append { expected, events }, Open::Checking, Reply::View(view)) => {
                return match appended(key, *expected, events).checked_before_log(&view) {
                    Ok(append) => Ok(Next::Again(to_log(append), Open::Sent)),
                    Err(rejection) => rejected(&rejection),
                };
            }
            (Op::Delete { .. }, _, Reply::Done { position, .. }) => Ok(Ret::Changed { position }),
            (Op::Delete { .. } | Op::SetMetadata { .. }, _, Reply::Refused(rejection)) => {
                return match rejection {
                    StoreError::Unexpected { last, .. } => Ok(Next::Over(Outcome::Ok(Ret::Refused { last }))),
                    other => rejected(&other),
                };
            }
            (Op::Append { .. } | Op::SetMetadata { .. }, Open::Sent, Reply::Done { revisions, position }) => {
                match revisions[..] {
                    [Some(revision)] => Ok(Ret::Appended { revision, position }),
                    _ => {
                        return Err(InvalidResponse(format!(
                            "an append returned the revisions {revisions:?}"
                        )));
                    }
                }
            }
            (Op::Append { .. }, Open::Sent, Reply::Refused(rejection)) => return rejected(&rejection),
            (Op::Append { expected, events }, Open::Looking { last, since }, Reply::View(view)) => {
                let append = appended(key, *expected, events);
                view.done_before(&archive, &append.writes[0], since).map_err(ReadError::from).map(|done| {
                    match done {
                        Some((revision, position)) => Ret::Appended { revision, position },
                        None => Ret::Refused { last },
                    }
                })
            }
            (Op::Read { last }, _, Reply::View(view)) => {
                let stream = key.ok_or_else(|| InvalidResponse("a read without a stream".to_owned()))?;
                read(&view, &archive, stream, *last).map(|events| Ret::Events(Arc::new(events)))
            }
            (Op::Follow { after, prefix }, _, Reply::View(view)) => {
                let stream =
                    key.ok_or_else(|| InvalidResponse("a subscription without a stream".to_owned()))?;
                follow(&view, &archive, stream, *after, prefix.as_deref())
            }
            (_, _, other) => return Err(InvalidResponse(format!("{other:?}"))),
        };
        Ok(Next::Over(match ret.map_err(|error| error.outcome(archive.files())) {
            Ok(ret) => Outcome::Ok(ret),
            // The read that checks whether a rejected append had already been applied failed, so the append's
            // outcome is unknown.
            Err(Ok(Outcome::Fail(why))) if is_read => Outcome::Info(why),
            Err(outcome) => outcome?,
        }))
    }
}

/// Handles a rejected write. After a revision mismatch, a read checks whether the append had already been
/// applied.
fn rejected(rejection: &StoreError) -> Result<Next<Events>, InvalidResponse> {
    match rejection {
        StoreError::Unexpected { last, since, .. } => {
            Ok(Next::Again(Call::Read(()), Open::Looking { last: *last, since: *since }))
        }
        StoreError::Deleted(_) => Ok(Next::Over(Outcome::Ok(Ret::Gone))),
        StoreError::Malformed(_) => Err(InvalidResponse(rejection.to_string())),
    }
}
