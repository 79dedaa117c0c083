//! The table of all commands: name, number of arguments, keys, whether they write, and what executes them.
//!
//! Servers, the router of a cluster and the reply to `COMMAND` read it. A new command is one line in
//! [`TABLE`], and one function.

mod list;

use std::time::Duration;

pub use self::list::TABLE;
pub use super::help::{Help, help};
use super::options::StreamRead;
use super::{Refused, integer, options, shown};
pub use crate::released::{COMMANDS, Known, known};
use crate::store::commands::collections::streams;
use crate::store::commands::{Call, Done, keys};

/// It reads keys, and never changes one.
pub const READS: u16 = 1;
/// It may change keys.
pub const WRITES: u16 = 1 << 1;
/// It is refused when the memory is used up.
pub const GROWS: u16 = 1 << 2;
/// It takes no longer than to receive its arguments and to send its reply.
pub const FAST: u16 = 1 << 3;
/// Its second argument is the number of keys, which follow.
pub const COUNTED_KEYS: u16 = 1 << 4;
/// A script cannot call it.
pub const NO_SCRIPT: u16 = 1 << 5;
/// A transaction cannot have it.
pub const NO_MULTI: u16 = 1 << 6;
/// It needs no password.
pub const NO_AUTH: u16 = 1 << 7;
/// It is not queued after `MULTI`, and a script cannot call it.
pub const AT_ONCE: u16 = 1 << 8 | NO_SCRIPT;
/// It belongs to lists, sets or sorted sets.
pub const COLLECTION: u16 = 1 << 9;
/// If its reply is null, a server lets the client wait until one of its keys changes.
pub const BLOCKS: u16 = 1 << 10;
/// It belongs to pub/sub.
pub const PUBSUB: u16 = 1 << 11;
/// It belongs to streams.
pub const STREAM: u16 = 1 << 12;
/// Its keys follow the word `STREAMS`, and it blocks only with the option `BLOCK`.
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

/// `EXISTS` for one key, which does not count as a use of it. `WATCH` needs that; clients cannot send it.
pub const PEEK: &Spec = &store("exists", 2, ONE_KEY, FAST, keys::peek);

/// `TYPE` for internal use. Like [`PEEK`], it doesn't count as a use of the key.
pub const PEEK_TYPE: &Spec = &store("type", 2, ONE_KEY, FAST, keys::peek_type);

/// An internal command that returns the ID for which `$` stands in `XREAD`, as a bulk string.
pub const PEEK_LAST_ID: &Spec = &store("xread", 2, ONE_KEY, FAST, streams::peek_last_id);

/// The most common commands of the data types that are not supported.
const LEFT_OUT: [(&str, &str); 5] = [
    ("sorting", "sort sort_ro"),
    ("consumer groups", "xack xautoclaim xclaim xgroup xpending xreadgroup"),
    ("stream metadata commands", "xinfo xsetid"),
    ("geo commands", "geoadd geopos geodist geosearch georadius"),
    ("HyperLogLog", "pfadd pfcount pfmerge"),
];

/// A line of the table.
#[derive(Debug)]
pub struct Spec {
    /// The name, in lower case.
    pub name: &'static str,
    /// As [`Known::arity`].
    pub arity: i64,
    /// As [`Known::keys`].
    pub positions: [i64; 3],
    flags: u16,
    /// What executes it.
    pub runner: Runner,
    pub(crate) combine: Option<Combine>,
    /// The position of an argument that counts the keys after it, or 0 if there is none.
    key_count_at: usize,
}

/// What executes a command. All but the first need a connection, which only a server has.
#[derive(Clone, Copy, Debug)]
pub enum Runner {
    /// This function, through [`Store::run`](crate::Store::run).
    Store(Function),
    /// The transaction of the connection.
    Transaction,
    /// The interpreter of scripts.
    Script,
    /// The server.
    Server,
}

/// A function that executes a command on a store.
#[derive(Clone, Copy, Debug)]
pub struct Function(pub(crate) fn(&mut Call<'_, '_>, &[&[u8]]) -> Done);

/// How the replies of all shards become one.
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

    /// Whether it has all these flags.
    pub const fn has(&self, flags: u16) -> bool {
        self.flags & flags == flags
    }

    /// Whether it may change keys.
    pub const fn writes(&self) -> bool {
        self.has(WRITES)
    }

    /// Its flags with the names of Redis.
    pub fn flag_names(&self) -> impl Iterator<Item = &'static str> {
        let names =
            ["readonly", "write", "denyoom", "fast", "movablekeys", "noscript", "no_multi", "no_auth"];
        let flags =
            self.flags | if self.key_count_at > 0 || self.has(STREAM_READ) { COUNTED_KEYS } else { 0 };
        let names = (0..).zip(names).chain([(BLOCKS.ilog2(), "blocking"), (PUBSUB.ilog2(), "pubsub")]);
        names.filter(move |(bit, _)| flags >> bit & 1 == 1).map(|(_, name)| name)
    }

    /// Those words of a request that are keys.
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

    /// True if a request asks to [wait](BLOCKS) for its keys.
    pub fn may_block(&self, words: &[&[u8]]) -> bool {
        if self.has(STREAM_READ) {
            StreamRead::split(&words[1..]).block().is_some()
        } else {
            self.has(BLOCKS)
        }
    }

    /// Returns how long a valid request for a [blocking](BLOCKS) command may wait, or `None` if there is no limit.
    pub fn timeout(&self, words: &[&[u8]]) -> Option<Duration> {
        if self.has(STREAM_READ) {
            let millis = integer(StreamRead::split(&words[1..]).block()?)?;
            return (millis > 0).then(|| Duration::from_millis(millis.unsigned_abs()));
        }
        let position = if self.key_count_at > 0 { 1 } else { words.len() - 1 };
        options::timeout(words[position]).ok().filter(|timeout| !timeout.is_zero())
    }
}

/// The command of a request of at least one word.
///
/// # Errors
/// There is no such command, or it has another number of arguments.
pub fn find(words: &[&[u8]]) -> Result<&'static Spec, Refused> {
    let spec = named(words[0]).ok_or_else(|| unknown(words))?;
    let (has, needs) = (words.len() as u64, spec.arity.unsigned_abs());
    if has == needs || spec.arity < 0 && has > needs {
        Ok(spec)
    } else {
        Err(Refused::Count(spec.name.to_owned()))
    }
}

#[cold]
fn unknown(words: &[&[u8]]) -> Refused {
    let name = shown(words[0]);
    match LEFT_OUT.iter().find(|(_, names)| names.split(' ').any(|known| known.eq_ignore_ascii_case(&name))) {
        Some((what, _)) => Refused::LeftOut(name, what),
        None => Refused::Unknown {
            name,
            arguments: words[1..]
                .iter()
                .take(8)
                .flat_map(|word| ["'".into(), shown(word), "' ".into()])
                .collect(),
        },
    }
}

/// The command with this name, in any case.
pub fn named(name: &[u8]) -> Option<&'static Spec> {
    let mut candidates = (hash(name)..).map_while(|place| INDEX[place % PLACES]);
    candidates.find(|spec| name.eq_ignore_ascii_case(spec.name.as_bytes()))
}

const PLACES: usize = 512;

/// A hash table of the names, with linear probing.
static INDEX: [Option<&Spec>; PLACES] = {
    let (mut index, mut left) = ([None; PLACES], TABLE);
    while let [spec, rest @ ..] = left {
        let mut place = hash(spec.name.as_bytes());
        while index[place % PLACES].is_some() {
            place += 1;
        }
        (index[place % PLACES], left) = (Some(spec), rest);
    }
    index
};

/// The low five bits of a letter are the same in both cases.
const fn hash(name: &[u8]) -> usize {
    let [first, second, .., last] = *name else { return 0 };
    first as usize % 32 * 67 + second as usize % 32 * 29 + last as usize % 32 * 7 + name.len()
}
