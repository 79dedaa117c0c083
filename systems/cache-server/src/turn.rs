//! Serves one connection: reads a chunk of its input, and executes the complete requests.

use std::mem;
use std::ops::Range;
use std::time::Duration;

use cache::command::Mode;
use cache::reply;
use cache::request::{self, Found, Malformed};
use cache::tracking::Tracking;
use smallvec::SmallVec;

use crate::commands::Turn;
use crate::connection::{Blocked, Connection};
use crate::engine::Engine;
use crate::invalidation;
use crate::relay::Route;

/// How long a command waits for the handover of its shard.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(5);
/// The capacity that the argument buffer keeps between requests.
const WORDS: usize = 1 << 10;
/// The maximum argument length for an unauthenticated client.
const MAX_UNAUTHENTICATED: usize = 16 << 10;

/// Progress through a client's input.
struct Progress {
    /// The number of input bytes that the executed requests consumed.
    done: usize,
    /// True if execution stopped before the input ran out, because too many replies are unsent or a command
    /// is blocked.
    has_more: bool,
}

/// Reads requests into `piece`, and executes them. Returns whether the connection is still open.
pub(crate) fn serve(turn: &mut Turn<'_>, piece: &mut [u8]) -> bool {
    let connection = &mut *turn.connection;
    if connection.needs_backlog() && connection.backlog.has_room() {
        // Don't spend backlog memory on an unauthenticated client.
        if connection.login.is_missing() || connection.read_ahead(piece).is_err() {
            return false;
        }
    }
    let mut left = connection.input.len() >= connection.min_request_length.max(1);
    let has_enough = connection.left && connection.input.len() >= piece.len();
    if connection.has_more() && !has_enough && !connection.is_behind() && connection.blocked.is_none() {
        match connection.read(piece) {
            Ok(Some(length)) if connection.input.is_empty() => {
                // Execute requests straight from the read buffer, and copy only the leftover bytes. Most
                // requests arrive complete.
                let progress = execute(turn, &piece[..length]);
                if !turn.connection.has_quit {
                    turn.connection.input.extend_from_slice(&piece[progress.done..length]);
                }
                left = progress.has_more;
            }
            Ok(Some(length)) => {
                connection.input.extend_from_slice(&piece[..length]);
                left = connection.input.len() >= connection.min_request_length;
            }
            // The client has closed its side. Still execute and reply to the requests that it has already
            // sent.
            Ok(None) => connection.closing = true,
            Err(_) => return false,
        }
    }
    if left && !turn.connection.input.is_empty() || turn.connection.retries() {
        let mut input = mem::take(&mut turn.connection.input);
        let progress = execute(turn, &input);
        if progress.done < input.len() && !turn.connection.has_quit {
            input.drain(..progress.done);
            turn.connection.input = input;
        }
        left = progress.has_more;
    }
    // Cancel a blocking command if the client has closed its side, because an element popped for it might be
    // lost.
    if let Some(ticket) = turn.connection.ticket()
        && (turn.connection.hung_up || turn.connection.closing)
    {
        turn.server.waiters.remove(ticket);
        turn.connection.blocked = None;
        turn.connection.quit();
        left = false;
    }
    turn.connection.left = left;
    true
}

/// Executes the complete requests in `bytes`.
fn execute(turn: &mut Turn<'_>, bytes: &[u8]) -> Progress {
    let mut from = turn.connection.replies.len();
    let may_wait = matches!(turn.server.engine, Engine::Cluster(_));
    invalidate(turn.connection, &mut turn.server.tracking, &mut from, may_wait);
    let mut parked = resume(turn);
    let mut progress = Progress { done: 0, has_more: true };
    // The number of upcoming requests whose data has been prefetched into the CPU cache.
    let mut ahead = 0;
    while !turn.connection.is_behind() && !turn.connection.has_quit && turn.connection.blocked.is_none() {
        let rest = &bytes[progress.done..];
        if ahead == 0 {
            ahead = turn.server.engine.read_ahead(turn.connection.database, rest).max(1);
        }
        ahead -= 1;
        match execute_next(turn, rest, parked.take()) {
            Ok(Found::Whole(length)) => {
                progress.done += length;
                turn.connection.min_request_length = 0;
            }
            Ok(Found::Part(min_request_length)) => {
                progress.has_more = false;
                turn.connection.min_request_length = min_request_length;
                break;
            }
            Err(malformed) => {
                reply::error(&mut turn.connection.replies, &malformed.to_string());
                turn.connection.quit();
            }
        }
        // Send invalidations after each request, except in broadcast mode, where Redis batches them for the
        // whole pipeline.
        let client = turn.server.tracking.client(turn.connection.number);
        if client.is_some_and(|client| !client.modes.contains(&Mode::Broadcast)) {
            invalidate(turn.connection, &mut turn.server.tracking, &mut from, may_wait);
        }
    }
    invalidate(turn.connection, &mut turn.server.tracking, &mut from, may_wait);
    if let (Some(wait), Engine::Cluster(cluster)) = (turn.wait.take(), &turn.server.engine) {
        turn.connection.hold(from, wait, cluster.now());
    }
    progress.has_more &= !turn.connection.has_quit;
    progress
}

/// Unblocks the connection if possible. If its next request was waiting for a handover, returns the time at
/// which that wait began.
fn resume(turn: &mut Turn<'_>) -> Option<Duration> {
    match turn
        .connection
        .blocked
        .take_if(|blocked| matches!(blocked, Blocked::Handover(_) | Blocked::Replicas(_)))?
    {
        Blocked::Handover(since) => return Some(since),
        Blocked::Replicas(waiting) => waiting.answer(turn.connection, turn.server.engine.cluster()?),
        Blocked::Status | Blocked::Keys(_) | Blocked::FailedLogin => {}
    }
    None
}

/// Executes the first request in `bytes`, if it is complete. A request that must wait isn't consumed, so its
/// length is reported as 0.
fn execute_next(turn: &mut Turn<'_>, bytes: &[u8], parked: Option<Duration>) -> Result<Found, Malformed> {
    let typed = request::is_typed(bytes).then(|| request::typed(bytes)).transpose()?;
    let mut words = SmallVec::<&[u8], 8>::new();
    let longest =
        if turn.connection.login.is_missing() { MAX_UNAUTHENTICATED } else { turn.server.engine.longest() };
    let found = match &typed {
        Some(None) => return Ok(Found::Part(bytes.len() + 1)),
        Some(Some((line, length))) => {
            words.extend(line.iter().map(|word| &**word));
            Found::Whole(*length)
        }
        None => match find(turn.connection, bytes, longest, &mut turn.server.words)? {
            part @ Found::Part(_) => return Ok(part),
            whole @ Found::Whole(_) => {
                turn.server.words.iter().for_each(|word| words.push(&bytes[word.clone()]));
                whole
            }
        },
    };
    let now =
        |turn: &mut Turn<'_>| turn.server.engine.cluster().map_or(Duration::ZERO, |cluster| cluster.now());
    let waited = parked.map_or(Duration::ZERO, |since| now(turn).saturating_sub(since));
    let is_local = matches!(turn.connection.route, Route::Direct(_)) || turn.choose_route(&words, waited);
    if is_local && turn.request(&words, waited <= HANDOVER_TIMEOUT) {
        return Ok(found);
    }
    turn.connection.blocked = Some(Blocked::Handover(parked.unwrap_or(now(turn))));
    Ok(Found::Whole(0))
}

/// Parses the next request. If it is incomplete, keeps the arguments found so far.
fn find(
    connection: &mut Connection,
    bytes: &[u8],
    longest: usize,
    words: &mut Vec<Range<usize>>,
) -> Result<Found, Malformed> {
    words.clear();
    // Release the memory that a large request needed.
    words.shrink_to(WORDS);
    if !connection.words.is_empty() {
        *words = mem::take(&mut connection.words);
    }
    let found = request::find(bytes, longest, words)?;
    if matches!(found, Found::Part(_)) && !words.is_empty() {
        connection.words = mem::take(words);
    }
    Ok(found)
}

/// Sends this client's pending invalidations, unless it redirects them. `from` is the offset of its newest
/// replies, and `may_wait` is true if they may be held for replication.
fn invalidate(connection: &mut Connection, tracking: &mut Tracking, from: &mut usize, may_wait: bool) {
    if tracking.client(connection.number).is_none_or(|client| client.redirect.is_some()) {
        return;
    }
    let notices = tracking.take(connection.number);
    // RESP2 clients only receive invalidations through a redirect.
    if connection.speaks_resp3
        && let Some(client) = tracking.client(connection.number)
    {
        invalidation::send_to_current(connection, &notices, &client.prefixes, from, may_wait);
    }
}
