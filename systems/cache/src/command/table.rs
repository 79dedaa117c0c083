//! The table of all commands, with each command's name, arity, key positions, flags and handler.
//!
//! Command dispatch, cluster routing and the reply to `COMMAND` all use this table. To add a command, write
//! its handler and add a line to [`TABLE`].

mod list;

use std::time::Duration;

pub use self::list::TABLE;
pub use super::help::{Help, help};
use super::options::StreamRead;
use super::{CommandError, integer, options, shown};
use crate::store::commands::collections::streams;
use crate::store::commands::{Call, Done, keys};

/// The command reads keys and never changes them.
pub const READS: u16 = 1;
/// The command may change keys.
pub const WRITES: u16 = 1 << 1;
/// The command is rejected when the store is out of memory.
pub const GROWS: u16 = 1 << 2;
/// The command's running time is at most proportional to the size of its arguments and reply.
pub const FAST: u16 = 1 << 3;
/// The command's second argument is a key count, followed by the keys.
pub const COUNTED_KEYS: u16 = 1 << 4;
/// The command isn't allowed in scripts.
pub const NO_SCRIPT: u16 = 1 << 5;
/// The command isn't allowed in transactions.
pub const NO_MULTI: u16 = 1 << 6;
/// The command is allowed before authentication.
pub const NO_AUTH: u16 = 1 << 7;
/// The command runs immediately, even after `MULTI`. It isn't allowed in scripts.
pub const IMMEDIATE: u16 = 1 << 8 | NO_SCRIPT;
/// A list, set or sorted set command.
pub const COLLECTION: u16 = 1 << 9;
/// If the command's reply is null, the server blocks the client until one of the keys changes.
pub const BLOCKS: u16 = 1 << 10;
/// A pub/sub command.
pub const PUBSUB: u16 = 1 << 11;
/// A stream command.
pub const STREAM: u16 = 1 << 12;
/// The command's keys follow `STREAMS`, and it only blocks if it has the `BLOCK` option.
const STREAM_READ: u16 = STREAM | BLOCKS;
const ADDS: u16 = WRITES | GROWS;

const NO_KEY: [i64; 3] = [0, 0, 0];
const ONE_KEY: [i64; 3] = [1, 1, 1];
const SECOND: [i64; 3] = [2, 2, 1];
const TWO_KEYS: [i64; 3] = [1, 2, 1];
const ALL_KEYS: [i64; 3] = [1, -1, 1];
const ALL_BUT_FIRST: [i64; 3] = [2, -1, 1];
const ALL_BUT_LAST: [i64; 3] = [1, -2, 1];
const PAIRS: [i64; 3] = [1, -1, 2];

/// An internal single-key `EXISTS` for `WATCH`. It doesn't update the key's access time or the hit and miss
/// counters.
pub const PEEK: &Spec = &store("exists", 2, ONE_KEY, FAST, keys::peek);

/// An internal variant of `TYPE` that doesn't update the key's access time or the hit and miss counters.
pub const PEEK_TYPE: &Spec = &store("type", 2, ONE_KEY, FAST, keys::peek_type);

/// An internal command that returns a stream's last ID as a bulk string. It is used to resolve `$` in
/// `XREAD`.
pub const PEEK_LAST_ID: &Spec = &store("xread", 2, ONE_KEY, FAST, streams::peek_last_id);

/// Unsupported features, each with the names of its most common commands. These commands get an error that
/// names the missing feature.
const UNSUPPORTED: [(&str, &str); 5] = [
    ("sorting", "sort sort_ro"),
    ("consumer groups", "xack xautoclaim xclaim xgroup xpending xreadgroup"),
    ("stream metadata commands", "xinfo xsetid"),
    ("geo commands", "geoadd geopos geodist geosearch georadius"),
    ("HyperLogLog", "pfadd pfcount pfmerge"),
];

/// An entry in the command table.
#[derive(Debug)]
pub struct Spec {
    /// The name, in lower case.
    pub name: &'static str,
    /// The number of words in a request, including the name. A negative number is a minimum.
    pub arity: i64,
    /// The positions of the first and the last key (counted from the end if negative), and the distance
    /// between keys.
    pub positions: [i64; 3],
    flags: u16,
    /// The component that executes the command.
    pub runner: Runner,
    pub(crate) combine: Option<Combine>,
    /// The position of the `numkeys` argument, which gives the number of keys that follow it. 0 if the
    /// command has no such argument.
    key_count_at: usize,
}

/// The component that executes a command. All except `Store` need a connection, so they only work in a
/// server.
#[derive(Clone, Copy, Debug)]
pub enum Runner {
    /// The store, which calls this handler from [`Store::run`](crate::Store::run).
    Store(Function),
    /// The connection's transaction state, for commands such as `MULTI` and `EXEC`.
    Transaction,
    /// The Lua interpreter.
    Script,
    /// The server itself, for connection, pub/sub and admin commands such as `HELLO` and `CONFIG`.
    Server,
}

/// A function that executes a command on a store.
#[derive(Clone, Copy, Debug)]
pub struct Function(pub(crate) fn(&mut Call<'_, '_>, &[&[u8]]) -> Done);

/// How a cluster node merges the per-shard replies to a command that covers all shards, such as `DBSIZE`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Combine {
    Status,
    Sum,
    List,
    Any,
    Scan,
}

const fn spec(name: &'static str, arity: i64, positions: [i64; 3], flags: u16, runner: Runner) -> Spec {
    Spec {
        name,
        arity,
        positions,
        flags,
        runner,
        combine: None,
        key_count_at: if flags & COUNTED_KEYS == 0 { 0 } else { 2 },
    }
}

const fn store(
    name: &'static str,
    arity: i64,
    positions: [i64; 3],
    flags: u16,
    function: fn(&mut Call<'_, '_>, &[&[u8]]) -> Done,
) -> Spec {
    spec(name, arity, positions, flags, Runner::Store(Function(function)))
}

impl Spec {
    const fn of_all_shards(self, combine: Combine) -> Spec {
        Spec { combine: Some(combine), ..self }
    }

    const fn with_key_count_at(self, position: usize) -> Spec {
        Spec { key_count_at: position, ..self }
    }

    /// True if the command has all of the given flags.
    pub const fn has(&self, flags: u16) -> bool {
        self.flags & flags == flags
    }

    /// True if the command may change keys.
    pub const fn writes(&self) -> bool {
        self.has(WRITES)
    }

    /// Returns the Redis names of the command's flags.
    pub fn flag_names(&self) -> impl Iterator<Item = &'static str> {
        let names =
            ["readonly", "write", "denyoom", "fast", "movablekeys", "noscript", "no_multi", "no_auth"];
        let flags =
            self.flags | if self.key_count_at > 0 || self.has(STREAM_READ) { COUNTED_KEYS } else { 0 };
        let names = (0..).zip(names).chain([(BLOCKS.ilog2(), "blocking"), (PUBSUB.ilog2(), "pubsub")]);
        names.filter(move |(bit, _)| flags >> bit & 1 == 1).map(|(_, name)| name)
    }

    /// Returns the keys in a request.
    pub fn keys<'a, 'b>(&self, words: &'a [&'b [u8]]) -> impl Iterator<Item = &'b [u8]> + use<'a, 'b> {
        let [first, last, step] = self.positions.map(|position| {
            let distance = usize::try_from(position.unsigned_abs()).unwrap_or(0);
            if position < 0 { words.len() - distance } else { distance }
        });
        let fixed = if first > 0 { words.get(first..=last) } else { None };
        let counted = match self.key_count_at {
            0 if self.has(STREAM_READ) => Some(StreamRead::split(&words[1..]).keys),
            0 => None,
            at => integer(words[at]).and_then(|count| words[at + 1..].get(..count.try_into().ok()?)),
        };
        fixed.unwrap_or_default().iter().step_by(step.max(1)).chain(counted.unwrap_or_default()).copied()
    }

    /// True if a request may [block](BLOCKS) until one of its keys has data. `XREAD` only blocks with the
    /// `BLOCK` option.
    pub fn may_block(&self, words: &[&[u8]]) -> bool {
        if self.has(STREAM_READ) {
            StreamRead::split(&words[1..]).block().is_some()
        } else {
            self.has(BLOCKS)
        }
    }

    /// Returns how long a valid request for a [blocking](BLOCKS) command may wait, or `None` if there is no
    /// limit.
    pub fn timeout(&self, words: &[&[u8]]) -> Option<Duration> {
        if self.has(STREAM_READ) {
            let millis = integer(StreamRead::split(&words[1..]).block()?)?;
            return (millis > 0).then(|| Duration::from_millis(millis.unsigned_abs()));
        }
        let position = if self.key_count_at > 0 { 1 } else { words.len() - 1 };
        options::timeout(words[position]).ok().filter(|timeout| !timeout.is_zero())
    }
}

/// Looks up the command for a request, which must not be empty.
///
/// # Errors
/// Fails if the command is unknown or has the wrong number of arguments.
pub fn find(words: &[&[u8]]) -> Result<&'static Spec, CommandError> {
    let spec = named(words[0]).ok_or_else(|| unknown(words))?;
    let (has, needs) = (words.len() as u64, spec.arity.unsigned_abs());
    if has == needs || spec.arity < 0 && has > needs {
        Ok(spec)
    } else {
        Err(CommandError::Count(spec.name.to_owned()))
    }
}

#[cold]
fn unknown(words: &[&[u8]]) -> CommandError {
    let name = shown(words[0]);
    match UNSUPPORTED
        .iter()
        .find(|(_, names)| names.split(' ').any(|known| known.eq_ignore_ascii_case(&name)))
    {
        Some((what, _)) => CommandError::LeftOut(name, what),
        None => CommandError::Unknown {
            name,
            arguments: words[1..]
                .iter()
                .take(8)
                .flat_map(|word| ["'".into(), shown(word), "' ".into()])
                .collect(),
        },
    }
}

/// Looks up a command by name, ignoring case.
pub fn named(name: &[u8]) -> Option<&'static Spec> {
    let mut candidates = (hash(name)..).map_while(|place| INDEX[place % INDEX_SLOTS]);
    candidates.find(|spec| name.eq_ignore_ascii_case(spec.name.as_bytes()))
}

const INDEX_SLOTS: usize = 512;

/// A hash table of the commands by name. It uses linear probing and is built at compile time.
static INDEX: [Option<&Spec>; INDEX_SLOTS] = {
    let mut index = [None; INDEX_SLOTS];
    let mut left = TABLE;
    while let [spec, rest @ ..] = left {
        let mut place = hash(spec.name.as_bytes());
        while index[place % INDEX_SLOTS].is_some() {
            place += 1;
        }
        index[place % INDEX_SLOTS] = Some(spec);
        left = rest;
    }
    index
};

/// Hashes a name case-insensitively, by using only the low five bits of a letter.
const fn hash(name: &[u8]) -> usize {
    let [first, second, .., last] = *name else { return 0 };
    first as usize % 32 * 67 + second as usize % 32 * 29 + last as usize % 32 * 7 + name.len()
}
