//! The functions that execute commands on a store. The [table](crate::command::table) maps command names to
//! them.
//!
//! Each function receives the arguments after the name, with the arity already checked. It either writes one
//! reply, or returns an error and changes nothing. All changes go through its [`Call`], which notifies
//! replicas and watchers.

pub(crate) mod bitmaps;
pub(crate) mod bits;
pub(crate) mod collections;
pub(crate) mod databases;
pub(crate) mod expiry;
pub(crate) mod hashes;
pub(crate) mod keys;
pub(crate) mod numbers;
mod sampling;
pub(crate) mod strings;
pub(crate) mod subsequence;

use bytes::Bytes;

use super::entries::{Entry, Kind, Place};
use super::fields::Packing;
use super::table::Table;
use super::{FULL, Millis, Store};
use crate::command::table::{self, Runner, Spec};
use crate::command::{CommandError, Expires};
use crate::effect::{Effect, Journal as _};
use crate::events::Classes;
use crate::mutation::{Log, Mutation};
use crate::reply::{self, Counted, Counts, Sink};
use crate::watches::Watches;

pub(crate) type Done = Result<(), CommandError>;

const WRONG_TYPE: CommandError =
    CommandError::Other("WRONGTYPE Operation against a key holding the wrong kind of value");

/// The state that a command needs in addition to the store.
#[derive(Debug)]
pub struct Context<'a> {
    /// The current time.
    pub now: Millis,
    /// The database that the client has selected.
    pub database: usize,
    /// The sink for the client's replies.
    pub out: Counted<'a>,
    /// The keys that clients watch.
    pub watches: &'a mut Watches,
    /// The size limits for packed hashes.
    pub packing: Packing,
    /// Overrides the check of whether the command may use more memory. A transaction or script sets this once
    /// for all of its commands. With `None`, the store checks its own limit.
    pub has_room: Option<bool>,
}

impl Context<'_> {
    /// Calls `work` with a default context, which uses database 0 and has no watched keys.
    pub(crate) fn plain<T>(now: Millis, sink: &mut impl Sink, work: impl FnOnce(&mut Context<'_>) -> T) -> T {
        let (counts, watches) = (&mut Counts::default(), &mut Watches::default());
        // Detect the sink's protocol version from how it encodes null.
        let end = sink.bytes().len();
        sink.nil();
        let speaks_resp3 = sink.bytes().drain(end..).as_slice() == b"_\r\n";
        let out = Counted { speaks_resp3, out: sink.bytes(), counts };
        let done = work(&mut Context {
            now,
            database: 0,
            out,
            watches,
            packing: Packing::default(),
            has_room: None,
        });
        (0..counts.hits + counts.misses).for_each(|number| sink.looked_up(number < counts.hits));
        done
    }
}

/// A command that is being executed.
pub(crate) struct Call<'a, 'b> {
    store: &'a mut Store,
    context: &'a mut Context<'b>,
    effects: Log<'a>,
    spec: &'a Spec,
    /// The maximum length of a value, in bytes.
    longest: usize,
}

impl Store {
    /// Executes a command that [`table::find`] has accepted, and writes its reply. Appends its changes to
    /// `mutations`, if given.
    pub fn run(
        &mut self,
        spec: &Spec,
        words: &[&[u8]],
        context: &mut Context<'_>,
        mutations: Option<&mut Vec<Mutation>>,
    ) {
        self.call_within(crate::request::MAX_STRING_SIZE, spec, words, context, mutations);
    }

    pub(crate) fn call_within(
        &mut self,
        longest: usize,
        spec: &Spec,
        words: &[&[u8]],
        context: &mut Context<'_>,
        mutations: Option<&mut Vec<Mutation>>,
    ) {
        let mut effects = Log(mutations);
        let has_room =
            context.has_room.unwrap_or_else(|| !self.is_over() || self.make_room(context.now, &mut effects));
        let mut call = Call { store: self, context, effects, spec, longest };
        call.enter(call.context.database);
        let done = match spec.runner {
            _ if !has_room && spec.has(table::GROWS) => Err(CommandError::Other(FULL)),
            Runner::Store(function) => function.0(&mut call, &words[1..]),
            _ => Err(CommandError::Other("ERR this command needs a server")),
        };
        call.effects.leave(call.context.database);
        if let Err(rejected) = done {
            reply::error(context.out.out, &rejected.to_string());
        }
    }
}

impl<'b> Call<'_, 'b> {
    /// Switches to another database.
    fn select(&mut self, database: usize) {
        self.effects.leave(self.context.database);
        self.enter(database);
    }

    fn enter(&mut self, database: usize) {
        self.effects.enter(database);
        self.context.database = database;
        self.store.table_mut(database).now = self.store.eviction.note(self.context.now);
    }

    fn table(&mut self) -> &mut Table {
        self.store.table_mut(self.context.database)
    }

    /// Borrows the table and the reply sink together, so that values can be copied straight into a reply.
    fn both(&mut self) -> (&Table, &mut Counted<'b>) {
        (self.store.table_mut(self.context.database), &mut self.context.out)
    }

    fn out(&mut self) -> &mut Counted<'b> {
        &mut self.context.out
    }

    fn entry(&mut self, place: Place) -> Entry<'_> {
        self.table().get(place)
    }

    /// Returns a key's location without marking the key as used. If the key has expired, removes it and
    /// returns `None`. Removals move other entries, so a location is only valid until the next change or
    /// lookup.
    fn peek(&mut self, key: &[u8]) -> Option<Place> {
        let (now, table) = (self.context.now, self.table());
        let place = table.find(key)?;
        if table.get(place).has_expired(now) {
            table.remove(place);
            self.effects.note(|| Effect::Expired(copy(key)));
            self.notify(Classes::EXPIRED, "expired", key);
            return None;
        }
        Some(place)
    }

    /// Looks up a key like `peek`, and marks it as used.
    fn find(&mut self, key: &[u8]) -> Option<Place> {
        self.peek(key).inspect(|place| self.table().touch(*place))
    }

    /// Looks up a key like `find`, and counts a hit or a miss.
    fn read(&mut self, key: &[u8]) -> Option<Place> {
        let found = self.find(key);
        self.out().looked_up(found.is_some());
        if found.is_none() {
            self.notify(Classes::MISS, "keymiss", key);
        }
        found
    }

    /// Looks up a string with `find`, and returns its value and the reply sink.
    fn string(
        &mut self,
        find: impl FnOnce(&mut Self, &[u8]) -> Option<Place>,
        key: &[u8],
    ) -> Result<(Option<&[u8]>, &mut Counted<'b>), CommandError> {
        let found = find(self, key);
        let (table, out) = self.both();
        match found.map(|place| table.get(place)) {
            Some(entry) if entry.kind() != Kind::String => Err(WRONG_TYPE),
            entry => Ok((entry.map(Entry::value), out)),
        }
    }

    /// Reports a change to the clients that `WATCH` the key, and logs its effect for replication.
    fn changed(&mut self, key: &[u8], effect: impl FnOnce() -> Effect) {
        self.context.watches.touch(self.context.database, key);
        self.effects.note(effect);
    }

    /// Records a keyspace event, if its class is enabled.
    fn notify(&mut self, class: Classes, event: &'static str, key: &[u8]) {
        self.store.recorder.record(class, event, self.context.database, key);
    }

    /// Records the event `new` for a key that is about to be written, unless the key exists.
    fn notify_if_new(&mut self, key: &[u8]) {
        if self.store.recorder.wanted.contains(Classes::NEW) && self.peek(key).is_none() {
            self.notify(Classes::NEW, "new", key);
        }
    }

    /// Records the event `del` if the key no longer exists, which happens when its last member is removed.
    fn notify_if_gone(&mut self, key: &[u8]) {
        if self.store.recorder.wanted.contains(Classes::GENERIC) && self.table().find(key).is_none() {
            self.notify(Classes::GENERIC, "del", key);
        }
    }

    /// Applies an effect with the same code that replicas use, and records it.
    fn apply(&mut self, key: &[u8], effect: Effect) {
        self.notify_if_new(key);
        self.table().apply(&effect);
        self.changed(key, || effect);
    }

    fn put(&mut self, key: &[u8], value: &[u8], expires: Expires) {
        self.notify_if_new(key);
        let expires = self.table().put(key, value, expires);
        self.changed(key, || Effect::Put { key: copy(key), value: copy(value), expires });
    }

    /// Removes a key. Returns whether it existed.
    fn remove(&mut self, key: &[u8]) -> bool {
        let Some(place) = self.peek(key) else { return false };
        self.table().remove(place);
        self.changed(key, || Effect::Removed(copy(key)));
        true
    }

    /// Removes a key like [`remove`](Call::remove), and records the event `del`.
    fn delete(&mut self, key: &[u8]) -> bool {
        let existed = self.remove(key);
        if existed {
            self.notify(Classes::GENERIC, "del", key);
        }
        existed
    }

    #[expect(clippy::unnecessary_wraps, reason = "it is the last step of a command")]
    fn status(&mut self, text: &str) -> Done {
        reply::status(self.out().out, text);
        Ok(())
    }

    #[expect(clippy::unnecessary_wraps, reason = "it is the last step of a command")]
    fn integer(&mut self, number: impl TryInto<i64>) -> Done {
        reply::integer(self.out().out, number.try_into().unwrap_or(i64::MAX));
        Ok(())
    }

    #[expect(clippy::unnecessary_wraps, reason = "it is the last step of a command")]
    fn text(&mut self, text: Option<&[u8]>) -> Done {
        self.out().text_or_nil(text);
        Ok(())
    }
}

fn copy(bytes: &[u8]) -> Bytes {
    Bytes::copy_from_slice(bytes)
}

/// Splits the arguments into pairs. If their number is odd, returns an arity error for the command `name`.
fn pairs<'a, 'b>(name: &str, arguments: &'a [&'b [u8]]) -> Result<&'a [[&'b [u8]; 2]], CommandError> {
    match arguments.as_chunks() {
        (pairs, []) => Ok(pairs),
        _ => Err(CommandError::Count(name.to_owned())),
    }
}
