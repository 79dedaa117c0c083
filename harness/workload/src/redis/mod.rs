//! Maps each op to a Redis command.
//!
//! Unlike [a store like etcd](crate::store), Redis has rich data types and atomic scripts. Ops therefore
//! don't have to read before they write, and never fail because of a conflict, except where `WATCH` itself is
//! tested.
//!
//! | Workload | Stored as | Changed by | Read by |
//! |---|---|---|---|
//! | register, cas-register | a string | `SET`; a script that compares | `GET` |
//! | set | a set | `SADD` | `SMEMBERS` |
//! | counter | a string | `INCRBY` | `GET` |
//! | unique-ids | a string | `INCR` | – |
//! | bank | a hash, with a field for each account | a script | `HGETALL` |
//! | cache-transactions | a string for each account | `WATCH` and `MULTI`; a script | `MGET` |
//! | list-append | a list for each key | a script | the same |
//! | list-queue | a list | `RPUSH`, `BLPOP` | – |
//! | set-queue | a set | `SADD`, `SPOP` | – |
//! | lock | a string that expires | `SET … NX PX`; scripts that compare, or count holders | – |
//!
//! `cache-server` speaks the same protocol. [`Dialect`] lists the differences.

mod banks;
mod growing;
mod list_append;
mod registers;
mod response;
mod string_banks;

use std::fmt::Display;
use std::str::FromStr;

use bytes::Bytes;
use history::Key;

use crate::generator::Workload;
pub use crate::queue::pops::pop_queue;
use crate::registry::{Entry, Via};
use crate::store::InvalidResponse;

pub use response::{DEFINITE, MAX_RESPONSE_SIZE, REDIRECTIONS, RedisResponse, RespError, is_definite, moved};

/// The command set that a server supports.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dialect {
    /// The commands of Redis 7.
    Redis,
    /// The commands of `cache-server`. A compare-and-set is `SET … IFEQ`, and the keys of a transaction share
    /// a hash tag.
    Cache,
}

impl Dialect {
    /// True if a server with this dialect can run the workload.
    pub fn supports(self, workload: &Entry) -> bool {
        let unsupported: &[&str] = match self {
            Dialect::Redis => &["async-set", "list-queue", "set-queue"],
            Dialect::Cache => &["bank"],
        };
        workload.offers(Via::Redis) && !unsupported.contains(&workload.name())
    }
}

/// A workload whose ops are Redis commands.
pub trait Commands: Workload {
    /// Returns the command that executes this op. The dialect must [support the workload](Dialect::supports).
    fn command(&self, op: &Self::Op, key: Option<&Key>, dialect: Dialect) -> Command;

    /// Returns another command for this op, to send after `cache-server` has rejected the usual command with
    /// `error`. This lets a workload run on older releases. It must return `None` unless the error proves
    /// that nothing was executed.
    fn fallback(&self, _op: &Self::Op, _key: Option<&Key>, _error: &str) -> Option<Command> {
        None
    }

    /// Converts the server's reply into the op's result.
    ///
    /// # Errors
    /// Fails on a reply that a correct server would never send.
    fn replied(&self, op: &Self::Op, reply: Reply) -> Result<Self::Ret, InvalidResponse>;

    /// Returns the commands to send between `MULTI` and `EXEC`, given the values of the watched keys. Called
    /// only if the op's command is `WATCH`. The reply to `EXEC` becomes the op's reply.
    ///
    /// # Errors
    /// Fails if the watched values are invalid.
    fn transaction(
        &self,
        _op: &Self::Op,
        _key: Option<&Key>,
        _watched: &Reply,
    ) -> Result<Vec<Command>, InvalidResponse> {
        Ok(Vec::new())
    }

    /// True if clients cache the values that they read until the server invalidates them.
    fn keeps_values(&self) -> bool {
        false
    }
}

/// A Redis command, ready to be sent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Command {
    /// The command's name, followed by its arguments.
    pub words: Vec<Bytes>,
    /// True if the command may modify data.
    pub changes: bool,
}

/// A successful Redis reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    /// A string, or a status such as `OK`.
    Text(Bytes),
    /// An integer.
    Integer(i64),
    /// A missing value.
    Nil,
    /// An array of replies.
    List(Vec<Reply>),
}

impl Command {
    /// A command that changes nothing.
    pub(crate) fn reading<const N: usize>(words: [&str; N]) -> Command {
        Command { words: words.map(word).into(), changes: false }
    }

    /// A command that may change something.
    pub(crate) fn changing<const N: usize>(words: [&str; N]) -> Command {
        Command { words: words.map(word).into(), changes: true }
    }

    /// Builds an `EVAL` command that runs a Lua script with these keys and arguments.
    pub(crate) fn script(
        text: &'static str,
        keys: &[&str],
        arguments: impl IntoIterator<Item = String>,
    ) -> Command {
        let count = keys.len().to_string();
        let words = ["EVAL", text, &count].into_iter().chain(keys.iter().copied()).map(word);
        Command { words: words.chain(arguments.into_iter().map(Bytes::from)).collect(), changes: true }
    }
}

fn word(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

impl Reply {
    /// Checks that the reply is `OK`.
    fn ok(&self) -> Result<(), InvalidResponse> {
        if *self == Reply::Text(Bytes::from_static(b"OK")) { Ok(()) } else { Err(self.is_not("OK")) }
    }

    pub(crate) fn integer(&self) -> Result<i64, InvalidResponse> {
        match self {
            Reply::Integer(number) => Ok(*number),
            other => Err(other.is_not("a number")),
        }
    }

    /// Parses the reply to a conditional command. `OK` or 1 means that it was applied, and nil or 0 that it
    /// wasn't.
    pub(crate) fn done(&self) -> Result<bool, InvalidResponse> {
        if *self == Reply::Nil { Ok(false) } else { self.ok().map(|()| true).or_else(|_| self.truth()) }
    }

    /// Parses 0 or 1 as a boolean.
    fn truth(&self) -> Result<bool, InvalidResponse> {
        match self {
            Reply::Integer(number @ 0..=1) => Ok(*number == 1),
            other => Err(other.is_not("zero or one")),
        }
    }

    /// Like `written`, but returns `None` for nil.
    fn number<N: FromStr>(&self) -> Result<Option<N>, InvalidResponse> {
        if *self == Reply::Nil { Ok(None) } else { self.written().map(Some) }
    }

    /// Parses a number that a client stored as a string.
    pub(crate) fn written<N: FromStr>(&self) -> Result<N, InvalidResponse> {
        let number = match self {
            Reply::Text(text) => str::from_utf8(text).ok().and_then(|text| text.parse().ok()),
            _ => None,
        };
        number.ok_or_else(|| self.is_not("a number that a client wrote"))
    }

    /// Returns the space-separated words of a string, or the elements of a list.
    pub(crate) fn words(&self) -> Result<Vec<Reply>, InvalidResponse> {
        Ok(match self {
            Reply::Nil => Vec::new(),
            Reply::Text(text) => text
                .split(|byte| *byte == b' ')
                .filter(|word| !word.is_empty())
                .map(|word| Reply::Text(Bytes::copy_from_slice(word)))
                .collect(),
            other => other.list()?.to_vec(),
        })
    }

    fn list(&self) -> Result<&[Reply], InvalidResponse> {
        match self {
            Reply::List(replies) => Ok(replies),
            other => Err(other.is_not("a list")),
        }
    }

    pub(crate) fn is_not(&self, expected: impl Display) -> InvalidResponse {
        InvalidResponse(format!("something other than {expected}: `{}`", self.describe()))
    }

    /// Formats the reply for an error message, as in `["a", 1, nil]`.
    fn describe(&self) -> String {
        match self {
            Reply::Text(bytes) => format!("\"{}\"", bytes.escape_ascii()),
            Reply::Integer(number) => number.to_string(),
            Reply::Nil => "nil".to_owned(),
            Reply::List(items) => {
                format!("[{}]", items.iter().map(Reply::describe).collect::<Vec<_>>().join(", "))
            }
        }
    }
}
