//! The table of all commands: name, number of arguments, keys, whether they write, and what executes them.
//!
//! Servers, the router of a cluster and the reply to `COMMAND` read it. A new command is one line here, and one function.

pub use super::help::{Help, help};
use super::{Refused, integer, shown};
use crate::store::commands::{
    Call, Done, bits, databases, expiry, hashes, keys, numbers, strings, subsequence,
};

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
const ADDS: u16 = WRITES | GROWS;

const NO_KEY: [i64; 3] = [0, 0, 0];
const ONE_KEY: [i64; 3] = [1, 1, 1];
const SECOND: [i64; 3] = [2, 2, 1];
const TWO_KEYS: [i64; 3] = [1, 2, 1];
const ALL_KEYS: [i64; 3] = [1, -1, 1];
const PAIRS: [i64; 3] = [1, -1, 2];

/// All commands.
pub const TABLE: &[Spec] = &[
    // Strings
    store("get", 2, ONE_KEY, READS | FAST, strings::get),
    store("set", -3, ONE_KEY, ADDS | FAST, strings::set),
    store("append", 3, ONE_KEY, ADDS | FAST, strings::append),
    store("getbit", 3, ONE_KEY, READS | FAST, bits::getbit),
    store("getdel", 2, ONE_KEY, WRITES | FAST, strings::getdel),
    store("getex", -2, ONE_KEY, WRITES | FAST, strings::getex),
    store("getrange", 4, ONE_KEY, READS, strings::getrange),
    store("getset", 3, ONE_KEY, ADDS | FAST, strings::getset),
    store("lcs", -3, TWO_KEYS, READS, subsequence::lcs),
    store("mget", -2, ALL_KEYS, READS, strings::mget),
    store("mset", -3, PAIRS, ADDS, strings::mset),
    store("msetnx", -3, PAIRS, ADDS, strings::msetnx),
    store("psetex", 4, ONE_KEY, ADDS | FAST, strings::psetex),
    store("setbit", 4, ONE_KEY, ADDS, bits::setbit),
    store("bitfield", -2, ONE_KEY, ADDS, bits::bitfield),
    store("setex", 4, ONE_KEY, ADDS | FAST, strings::setex),
    store("setnx", 3, ONE_KEY, ADDS | FAST, strings::msetnx),
    store("setrange", 4, ONE_KEY, ADDS, strings::setrange),
    store("strlen", 2, ONE_KEY, READS | FAST, strings::strlen),
    store("substr", 4, ONE_KEY, READS, strings::getrange),
    store("decr", 2, ONE_KEY, ADDS | FAST, numbers::decr),
    store("decrby", 3, ONE_KEY, ADDS | FAST, numbers::decr),
    store("incr", 2, ONE_KEY, ADDS | FAST, numbers::incr),
    store("incrby", 3, ONE_KEY, ADDS | FAST, numbers::incr),
    store("incrbyfloat", 3, ONE_KEY, ADDS | FAST, numbers::incrbyfloat),
    // Hashes
    store("hdel", -3, ONE_KEY, WRITES | FAST, hashes::hdel),
    store("hexists", 3, ONE_KEY, READS | FAST, hashes::hexists),
    store("hget", 3, ONE_KEY, READS | FAST, hashes::hget),
    store("hgetall", 2, ONE_KEY, READS, hashes::hgetall),
    store("hincrby", 4, ONE_KEY, ADDS | FAST, hashes::hincrby),
    store("hincrbyfloat", 4, ONE_KEY, ADDS | FAST, hashes::hincrbyfloat),
    store("hkeys", 2, ONE_KEY, READS, hashes::hkeys),
    store("hlen", 2, ONE_KEY, READS | FAST, hashes::hlen),
    store("hmget", -3, ONE_KEY, READS | FAST, hashes::hmget),
    store("hmset", -4, ONE_KEY, ADDS | FAST, hashes::hmset),
    store("hrandfield", -2, ONE_KEY, READS, hashes::hrandfield),
    store("hscan", -3, ONE_KEY, READS, hashes::hscan),
    store("hset", -4, ONE_KEY, ADDS | FAST, hashes::hset),
    store("hsetnx", 4, ONE_KEY, ADDS | FAST, hashes::hsetnx),
    store("hstrlen", 3, ONE_KEY, READS | FAST, hashes::hstrlen),
    store("hvals", 2, ONE_KEY, READS, hashes::hvals),
    // Keys of any type
    store("copy", -3, TWO_KEYS, ADDS, keys::copy),
    store("del", -2, ALL_KEYS, WRITES, keys::del),
    store("exists", -2, ALL_KEYS, READS | FAST, keys::exists),
    store("memory", -2, SECOND, READS, keys::memory),
    store("move", 3, ONE_KEY, WRITES, keys::move_key),
    store("object", -2, SECOND, READS, keys::object),
    store("rename", 3, TWO_KEYS, WRITES, keys::rename),
    store("renamenx", 3, TWO_KEYS, WRITES, keys::renamenx),
    store("touch", -2, ALL_KEYS, READS | FAST, keys::exists),
    store("type", 2, ONE_KEY, READS | FAST, keys::kind),
    store("unlink", -2, ALL_KEYS, WRITES, keys::del),
    store("expire", -3, ONE_KEY, WRITES | FAST, expiry::expire),
    store("expireat", -3, ONE_KEY, WRITES | FAST, expiry::expireat),
    store("expiretime", 2, ONE_KEY, READS | FAST, expiry::expiretime),
    store("persist", 2, ONE_KEY, WRITES | FAST, expiry::persist),
    store("pexpire", -3, ONE_KEY, WRITES | FAST, expiry::pexpire),
    store("pexpireat", -3, ONE_KEY, WRITES | FAST, expiry::pexpireat),
    store("pexpiretime", 2, ONE_KEY, READS | FAST, expiry::pexpiretime),
    store("pttl", 2, ONE_KEY, READS | FAST, expiry::pttl),
    store("ttl", 2, ONE_KEY, READS | FAST, expiry::ttl),
    // No key
    store("dbsize", 1, NO_KEY, READS, databases::dbsize).of_all_shards(Combine::Sum),
    store("flushall", -1, NO_KEY, WRITES, databases::flushall).of_all_shards(Combine::Status),
    store("flushdb", -1, NO_KEY, WRITES, databases::flushdb).of_all_shards(Combine::Status),
    store("keys", 2, NO_KEY, READS, databases::keys).of_all_shards(Combine::List),
    store("randomkey", 1, NO_KEY, READS, databases::randomkey).of_all_shards(Combine::Any),
    store("scan", -2, NO_KEY, READS, databases::scan).of_all_shards(Combine::Scan),
    store("swapdb", 3, NO_KEY, WRITES, databases::swapdb),
    store("echo", 2, NO_KEY, FAST, databases::ping),
    store("ping", -1, NO_KEY, FAST, databases::ping),
    store("time", 1, NO_KEY, FAST, databases::time),
    // Transactions and scripts
    spec("discard", 1, NO_KEY, AT_ONCE, Runner::Transaction),
    spec("exec", 1, NO_KEY, AT_ONCE, Runner::Transaction),
    spec("multi", 1, NO_KEY, AT_ONCE, Runner::Transaction),
    spec("unwatch", 1, NO_KEY, NO_SCRIPT, Runner::Transaction),
    spec("watch", -2, ALL_KEYS, AT_ONCE, Runner::Transaction),
    spec("eval", -3, NO_KEY, COUNTED_KEYS | NO_SCRIPT, Runner::Script),
    spec("eval_ro", -3, NO_KEY, COUNTED_KEYS | NO_SCRIPT | READS, Runner::Script),
    spec("evalsha", -3, NO_KEY, COUNTED_KEYS | NO_SCRIPT, Runner::Script),
    spec("evalsha_ro", -3, NO_KEY, COUNTED_KEYS | NO_SCRIPT | READS, Runner::Script),
    spec("script", -2, NO_KEY, NO_SCRIPT, Runner::Script),
    // The connection, the server and the cluster
    spec("asking", 1, NO_KEY, FAST, Runner::Server),
    spec("auth", -2, NO_KEY, NO_SCRIPT | NO_AUTH, Runner::Server),
    spec("cache", -2, NO_KEY, NO_SCRIPT | NO_MULTI, Runner::Server),
    spec("client", -2, NO_KEY, NO_SCRIPT, Runner::Server),
    spec("cluster", -2, NO_KEY, NO_SCRIPT | NO_MULTI, Runner::Server),
    spec("command", -1, NO_KEY, 0, Runner::Server),
    spec("config", -2, NO_KEY, NO_SCRIPT, Runner::Server),
    spec("function", -2, NO_KEY, NO_SCRIPT, Runner::Server),
    spec("hello", -1, NO_KEY, NO_SCRIPT | NO_AUTH, Runner::Server),
    spec("info", -1, NO_KEY, 0, Runner::Server),
    spec("quit", -1, NO_KEY, AT_ONCE | NO_AUTH, Runner::Server),
    spec("readonly", 1, NO_KEY, FAST, Runner::Server),
    spec("readwrite", 1, NO_KEY, FAST, Runner::Server),
    spec("reset", 1, NO_KEY, AT_ONCE | NO_AUTH, Runner::Server),
    spec("select", 2, NO_KEY, FAST, Runner::Server),
    spec("slowlog", -2, NO_KEY, 0, Runner::Server),
    spec("subscribe", -2, NO_KEY, NO_SCRIPT | NO_MULTI, Runner::Server),
    spec("unsubscribe", -1, NO_KEY, NO_SCRIPT | NO_MULTI, Runner::Server),
    spec("wait", 3, NO_KEY, NO_SCRIPT, Runner::Server),
    // New commands go here, because `COMMANDS` is a fixed-size prefix of this table.
    spec("role", 1, NO_KEY, FAST | NO_SCRIPT, Runner::Server),
];

/// `EXISTS` for one key, which does not count as a use of it. `WATCH` needs that; clients cannot send it.
pub const PEEK: &Spec = &store("exists", 2, ONE_KEY, FAST, keys::peek);

/// The commands that clients use for what a cache does not have.
const LEFT_OUT: [(&str, &str); 5] = [
    ("lists", "lpush rpush lpop rpop blpop brpop llen lrange lindex ltrim lrem lmove"),
    ("sets", "sadd srem smembers sismember scard spop sscan"),
    (
        "sorted sets",
        "zadd zrem zcard zcount zscore zincrby zrange zrangebyscore zremrangebyscore zremrangebyrank",
    ),
    ("streams", "xadd xread xreadgroup xrange xgroup xlen"),
    ("channels", "publish psubscribe"),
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
}

/// What executes a command. All but the first need a connection, which only a server has.
#[derive(Clone, Copy, Debug)]
pub enum Runner {
    /// This function, through [`Store::call`](crate::Store::call).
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
    Spec { name, arity, positions, flags, runner, combine: None }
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
        (0..).zip(names).filter(|(bit, _)| self.has(1 << bit)).map(|(_, name)| name)
    }

    /// Those words of a request that are keys.
    pub fn keys<'a, 'b>(&self, words: &'a [&'b [u8]]) -> impl Iterator<Item = &'b [u8]> + use<'a, 'b> {
        let [first, last, step] =
            self.positions.map(|position| usize::try_from(position).unwrap_or(words.len() - 1));
        let keys = if self.has(COUNTED_KEYS) {
            integer(words[2]).and_then(|count| words[3..].get(..count.try_into().ok()?))
        } else {
            words.get(first..=last).filter(|_| first > 0)
        };
        keys.unwrap_or_default().iter().step_by(step.max(1)).copied()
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

/// The description of a command for clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Known {
    /// Its name.
    pub name: &'static str,
    /// The number of words, including the name. A negative number is a minimum.
    pub arity: i64,
    /// `readonly`, `write`, or `fast` if it does neither.
    pub flag: &'static str,
    /// The position of the first key, that of the last one (counted from the end if negative), and the distance between
    /// keys.
    pub keys: [i64; 3],
}

/// The first 100 commands of [`TABLE`]. The length is part of this constant's type, so later commands are missing.
pub const COMMANDS: [Known; 100] = {
    let mut all = [Known { name: "", arity: 0, flag: "", keys: NO_KEY }; 100];
    let mut line = 0;
    while line < all.len() {
        let spec = &TABLE[line];
        let flag = if spec.writes() {
            "write"
        } else if spec.has(READS) {
            "readonly"
        } else {
            "fast"
        };
        all[line] = Known { name: spec.name, arity: spec.arity, flag, keys: spec.positions };
        line += 1;
    }
    all
};

/// Finds a lowercase name in [`COMMANDS`]. Use [`named`] to search all commands.
pub fn known(name: &[u8]) -> Option<&'static Known> {
    COMMANDS.iter().find(|known| known.name.as_bytes() == name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_have_different_names() {
        let names: std::collections::BTreeSet<&str> = TABLE.iter().map(|spec| spec.name).collect();
        assert_eq!(names.len(), TABLE.len());
    }
}
