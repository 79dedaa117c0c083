//! Blocking commands, such as `BLPOP`, `BLMOVE` and `XREAD`.
//!
//! The store executes these commands without blocking, and replies with null if there is nothing to pop. The
//! server then withholds that reply and remembers the command. After each request that changes one of its
//! keys, the server executes the command again, for the longest-waiting client first. No other request runs
//! in between, so the push and the pop are replicated in the same record. `XREAD` removes nothing, so one
//! entry wakes all of its waiters.
//!
//! Waiting is not replicated. The reply to a woken client is held until the replicas acknowledge, like any
//! other reply, and so is the null reply after a timeout. A client whose shard moves gets `MOVED`, and has
//! popped nothing.

mod waiters;

use std::time::Duration;

use bytes::Bytes;
use cache::command::table::{self, Spec};
use cache::replication::AdmissionError;
use cache::reply;
use cache::slots::slot;

use self::waiters::Waiter;
pub(crate) use self::waiters::{Ticket, Waiters};
use crate::commands::{Turn, denied_request};
use crate::connection::Blocked;
use crate::server::Server;

/// How long a blocking command's timeout is postponed if its shard is being handed over to another node.
const HANDOVER_RETRY: Duration = Duration::from_millis(10);
/// The default `COUNT` of an `XREAD` that has been woken, as in Redis.
const WOKEN_READ_COUNT: &[u8] = b"1000";

fn is_null(reply: &[u8]) -> bool {
    matches!(reply, b"*-1\r\n" | b"$-1\r\n" | b"_\r\n")
}

fn is_move(spec: &Spec) -> bool {
    matches!(spec.name, "blmove" | "brpoplpush")
}

/// Returns the key type that a blocking command operates on, encoded as a reply to `TYPE`.
fn wanted_type(spec: &Spec) -> &'static [u8] {
    match spec.name {
        "xread" => b"+stream\r\n",
        name if name.starts_with("bz") => b"+zset\r\n",
        _ => b"+list\r\n",
    }
}

/// Rewrites a blocking command so that it uses only `key`. Its other keys may have a wrong type by now.
fn restricted_to<'a>(key: &'a [u8], spec: &Spec, words: &'a [Bytes]) -> Vec<&'a [u8]> {
    let words: Vec<&[u8]> = words.iter().map(|word| &**word).collect();
    match spec.name {
        _ if is_move(spec) => words,
        "blmpop" | "bzmpop" => {
            let options = &words[3 + spec.keys(&words).count()..];
            [&[words[0], words[1], b"1", key], options].concat()
        }
        "xread" => {
            let count = spec.keys(&words).count();
            let (options, streams) = words[1..].split_at(words.len() - 1 - 2 * count);
            let index =
                streams.iter().position(|other| *other == key).expect("the client waits for this key");
            [&[words[0], b"count", WOKEN_READ_COUNT], options, &[key, streams[count + index]]].concat()
        }
        _ => vec![words[0], key, words[words.len() - 1]],
    }
}

impl Turn<'_> {
    /// Executes a blocking command outside of transactions and scripts.
    pub(crate) fn blocking_command(
        &mut self,
        spec: &'static Spec,
        words: &[&[u8]],
    ) -> Result<(), AdmissionError> {
        if !spec.may_block(words) {
            return self.store_command(spec, words);
        }
        let earlier_wait = self.wait.clone();
        if self.try_pop(spec, words)? {
            return Ok(());
        }
        let saved_words = self.words_for_retry(spec, words)?;
        // Drop the replication wait that this attempt added, because its reply was discarded.
        self.wait = earlier_wait;
        let sources = spec.keys(words).take(if is_move(spec) { 1 } else { usize::MAX });
        let keys: Vec<Bytes> = sources.map(Bytes::copy_from_slice).collect();
        let waiter = Waiter {
            place: self.place,
            spec,
            words: saved_words,
            database: self.connection.database,
            deadline: spec.timeout(words).map(|timeout| self.server.monotonic_time() + timeout),
            term: self.term(&keys[0]),
            keys,
        };
        self.connection.blocked = Some(Blocked::Keys(self.server.waiters.add(waiter)));
        self.server.select_events();
        Ok(())
    }

    /// Copies a request that is about to wait. Each `$` of `XREAD` is replaced with the stream's current last
    /// ID, because a later attempt would otherwise skip the entry that woke it. A `+` stays, because it
    /// asks for the last entry at the time of the reply, as in Redis.
    fn words_for_retry(&mut self, spec: &Spec, words: &[&[u8]]) -> Result<Vec<Bytes>, AdmissionError> {
        let mut saved: Vec<Bytes> = words.iter().copied().map(Bytes::copy_from_slice).collect();
        if spec.has(table::STREAM) {
            let first_id = words.len() - spec.keys(words).count();
            for (position, key) in (first_id..).zip(spec.keys(words)) {
                if words[position] == b"$" {
                    let last_id = self.peek(table::PEEK_LAST_ID, self.connection.database, key)?;
                    saved[position] = Bytes::copy_from_slice(reply::header(&last_id).1.trim_ascii_end());
                }
            }
        }
        Ok(saved)
    }

    /// Executes a blocking command once. Returns false, and writes no reply, if there is nothing to pop.
    fn try_pop(&mut self, spec: &Spec, words: &[&[u8]]) -> Result<bool, AdmissionError> {
        let start = self.connection.replies.len();
        self.store_command(spec, words)?;
        let has_replied = !is_null(&self.connection.replies[start..]);
        if !has_replied {
            self.connection.replies.truncate(start);
        }
        Ok(has_replied)
    }
}

impl Server {
    /// Runs `attempt` on a blocked client's connection. The client is unblocked if `attempt` returns true,
    /// meaning that it wrote a reply, or fails with an error other than `AdmissionError::Later`.
    fn resume(
        &mut self,
        ticket: Ticket,
        attempt: impl FnOnce(&mut Turn<'_>) -> Result<bool, AdmissionError>,
    ) {
        let Some(place) = self.waiters.get_mut(ticket).map(|waiter| waiter.place) else { return };
        let Some(mut connection) = self.connections[place].take() else { return };
        let start = connection.replies.len();
        let now = self.now();
        let mut turn = Turn::new(self, &mut connection, place, now);
        let has_replied = match attempt(&mut turn) {
            Ok(has_replied) => has_replied,
            Err(AdmissionError::Later) => false,
            Err(rejection) => {
                turn.reply_with_error(&rejection);
                true
            }
        };
        if has_replied {
            if let Some((wait, cluster)) = turn.wait.take().zip(self.engine.cluster()) {
                connection.hold(start, wait, cluster.now());
                self.holding.insert(place);
            }
            connection.blocked = None;
            self.waiters.remove(ticket);
            self.woken.push(place);
        }
        self.connections[place] = Some(connection);
    }

    /// Serves the clients that wait for a key, in the order in which they blocked, until the key is empty.
    pub(crate) fn wake(&mut self, database: usize, key: &Bytes) {
        let mut previous = Ticket::default();
        let mut exists = true;
        while exists && let Some(ticket) = self.waiters.next_for(database, key, previous) {
            previous = ticket;
            let Some(waiter) = self.waiters.get_mut(ticket) else { continue };
            let (spec, words) = (waiter.spec, waiter.words.clone());
            self.resume(ticket, |turn| {
                // Skip a client that has disconnected, because an element popped for it would be lost.
                if turn.connection.hung_up {
                    return Ok(false);
                }
                // Keep the client blocked if the key has the wrong type, such as a string for `BLPOP`.
                let found = turn.peek(table::PEEK_TYPE, database, key)?;
                exists = found != b"+none\r\n";
                Ok(found == wanted_type(spec) && turn.try_pop(spec, &restricted_to(key, spec, &words))?)
            });
        }
    }

    /// Retries all blocked commands. This is needed after `SWAPDB`, which changes keys without keyspace
    /// events.
    pub(crate) fn wake_all(&mut self) {
        for ticket in self.waiters.tickets() {
            self.wake_keys_of(ticket);
        }
    }

    fn wake_keys_of(&mut self, ticket: Ticket) {
        let Some(waiter) = self.waiters.get_mut(ticket) else { return };
        let database = waiter.database;
        for key in waiter.keys.clone() {
            self.wake(database, &key);
        }
    }

    /// Ends a wait with an error if the client may no longer run its command.
    pub(crate) fn reauthorize_waiter(&mut self, ticket: Ticket) {
        let Some(waiter) = self.waiters.get_mut(ticket) else { return };
        let Some(connection) = &self.connections[waiter.place] else { return };
        let words: Vec<&[u8]> = waiter.words.iter().map(|word| &**word).collect();
        if let Err(denied) = connection.login.check(waiter.spec, &words) {
            let rejection = denied_request(denied, &words);
            self.resume(ticket, |_| Err(rejection));
        }
    }

    /// Unblocks the clients whose shard this node no longer serves, with an error such as `MOVED`.
    pub(crate) fn redirect_waiters(&mut self) {
        for ticket in self.waiters.tickets() {
            let Some((waiter, cluster)) = self.waiters.get_mut(ticket).zip(self.engine.cluster()) else {
                continue;
            };
            let key = &waiter.keys[0];
            let term = cluster.node.term(cluster.node.shard_of(key));
            match cluster.node.admit(slot(key), waiter.spec.writes()) {
                Err(rejection) => self.resume(ticket, |_| Err(rejection)),
                // The shard's primary term has changed, so retry the command. Another primary may have added
                // elements in between.
                Ok(()) if term != waiter.term => {
                    waiter.term = term;
                    self.wake_keys_of(ticket);
                }
                Ok(()) => {}
            }
        }
    }

    /// Unblocks a client with `error`, or with a null reply if there is none. Returns false if the wait no
    /// longer exists, or must continue because its shard is being handed over.
    pub(crate) fn unblock(&mut self, ticket: Ticket, error: Option<AdmissionError>) -> bool {
        let Some(waiter) = self.waiters.get_mut(ticket) else { return false };
        let (database, key) = (waiter.database, waiter.keys[0].clone());
        self.resume(ticket, |turn| {
            error.map_or(Ok(()), Err)?;
            // The null reply implies that the keys are empty, which a deposed primary can't know. Read a key,
            // so that the reply is held until the replicas confirm this node as primary.
            turn.peek(table::PEEK, database, &key)?;
            turn.connection.write_null_array();
            Ok(true)
        });
        self.waiters.get_mut(ticket).is_none()
    }

    /// Ends the waits whose timeout has passed.
    pub(crate) fn time_out_waiters(&mut self) {
        while let Some((deadline, ticket)) = self.waiters.next_deadline() {
            let now = self.monotonic_time();
            if deadline > now {
                return;
            }
            if !self.unblock(ticket, None) {
                self.waiters.postpone(ticket, now + HANDOVER_RETRY);
            }
        }
    }

    /// Returns how long the event loop may sleep before the next timeout.
    pub(crate) fn until_next_timeout(&self) -> Option<Duration> {
        let (deadline, _) = self.waiters.next_deadline()?;
        Some(self.clock.true_wait(deadline.saturating_sub(self.monotonic_time())))
    }

    fn monotonic_time(&self) -> Duration {
        Duration::from_nanos(self.clock.now().mono.0)
    }
}
