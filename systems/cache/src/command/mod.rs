//! Commands, with the names, arguments and errors of Redis.
//!
//! The [`table`] maps each request to its handler. Stores work directly on the raw arguments. A [`Command`]
//! is a parsed, owned request. It is used for server commands, and by callers that store commands, such as
//! the model checker.

mod help;
pub(crate) mod options;
mod session;
pub mod table;
mod words;

use bytes::Bytes;

use self::options::Clock;
pub use self::session::{Client, Cluster, Hello, Mode, Preview, Request, TrackingOptions};
use self::table::{Help, Runner};
use crate::store::Millis;

/// A parsed command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Command {
    /// Reply with this string, or with `PONG`.
    Ping(Option<Bytes>),
    /// Reply with this string.
    Echo(Bytes),
    /// Read a key.
    Get(Bytes),
    /// Get the length of a value.
    Strlen(Bytes),
    /// Write a key.
    Set(Set),
    /// Append to a value.
    Append(Bytes, Bytes),
    /// Add to the number in a key.
    IncrBy(Bytes, i64),
    /// Remove keys.
    Del(Vec<Bytes>),
    /// Count the keys that exist. A repeated key counts repeatedly.
    Exists(Vec<Bytes>),
    /// Set the expiry time of a key.
    Expire(Bytes, Millis),
    /// Set the expiry time of a key, if the conditions in [`When`] hold.
    ExpireIf(Bytes, Millis, When),
    /// Read a key, and remove it.
    GetDel(Bytes),
    /// Read a key, and change its expiry time, if one is given.
    GetEx(Bytes, Option<Expires>),
    /// Read keys.
    MGet(Vec<Bytes>),
    /// Write keys.
    MSet {
        /// The keys.
        keys: Vec<Bytes>,
        /// The value for each key in `keys`.
        values: Vec<Bytes>,
    },
    /// Write a key if it does not exist.
    SetNx(Bytes, Bytes),
    /// Get the type of a value.
    Type(Bytes),
    /// Get the expiry time of a key, as a Unix time in the given unit.
    ExpireTime(Bytes, Unit),
    /// Remove the expiry time of a key.
    Persist(Bytes),
    /// Get the time until a key expires, in the given unit.
    Ttl(Bytes, Unit),
    /// Count the keys.
    DbSize,
    /// Remove all keys (`FLUSHALL` or `FLUSHDB`).
    FlushAll,
    /// Server information (`INFO`).
    Info,
    /// The named sections of `INFO`.
    InfoAbout(Vec<Bytes>),
    /// Get the server settings whose names match these patterns.
    Config(Vec<Bytes>),
    /// Describe all commands.
    Command,
    /// Count the supported commands.
    CommandCount,
    /// Describe the named commands.
    CommandInfo(Vec<Bytes>),
    /// Wait until enough replicas have acknowledged the earlier commands, or until the timeout.
    WaitFor {
        /// The number of replicas.
        replicas: usize,
        /// The timeout in milliseconds, or 0 for none.
        timeout: u64,
    },
    /// Select a database.
    Select(i64),
    /// Describe the server, and optionally switch the connection's protocol version.
    Hello(Hello),
    /// Reset the settings of the connection.
    Reset,
    /// A subcommand of `CLIENT`, about the connection.
    Client(Client),
    /// Subscribe to or unsubscribe from channels.
    Subscribe {
        /// True to subscribe, false to unsubscribe.
        is_on: bool,
        /// The channels. For `UNSUBSCRIBE`, an empty list means all channels.
        channels: Vec<Bytes>,
    },
    /// A subcommand of `CLUSTER`.
    Cluster(Cluster),
    /// List the subcommands of a command.
    Help(&'static Help),
    /// A no-op that replies `OK`.
    Nothing,
    /// Get the committed cluster state (`CACHE STATUS`).
    Status,
    /// Get a digest of each shard that this node holds (`CACHE DIGEST`).
    Digest,
    /// An administrative request for the cluster.
    Request(Request),
    /// Preview the data that would move if nodes were added or removed.
    Preview(Preview),
    /// End the connection.
    Quit,
    /// A command in the [`table`] that has no variant of its own.
    Other {
        /// The command's name, followed by its arguments.
        words: Vec<Bytes>,
        /// The arguments that are keys.
        keys: Vec<Bytes>,
    },
}

/// The arguments of `SET`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Set {
    /// The key.
    pub(crate) key: Bytes,
    /// The value.
    pub(crate) value: Bytes,
    /// The key's expiry time after the write.
    pub(crate) expires: Expires,
    /// The condition for the write.
    pub(crate) condition: Condition,
    /// True if the command replies with the key's old value (`GET`).
    pub(crate) get: bool,
}

/// What a write does with the expiry time of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Expires {
    /// The key never expires.
    Never,
    /// The key expires at this time.
    At(Millis),
    /// The key keeps its expiry time.
    Keep,
}

/// The condition under which a key is written.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Condition {
    /// The key is always written.
    None,
    /// The key must not exist (`NX`).
    Absent,
    /// The key must exist (`XX`).
    Present,
    /// The key must have this value (`IFEQ`).
    Equals(Bytes),
}

/// The conditions under which the expiry time of a key changes. All that are set must hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "the options are independent")]
pub struct When {
    /// The key has no expiry time (`NX`).
    pub(crate) has_none: bool,
    /// The key has an expiry time (`XX`).
    pub(crate) has_one: bool,
    /// The new expiry time is later than the old expiry time (`GT`). This never holds for a key without an
    /// expiry time.
    pub(crate) later: bool,
    /// The new expiry time is earlier than the old expiry time, or the key had no expiry time (`LT`).
    pub(crate) earlier: bool,
}

/// The unit of a time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Unit {
    /// Seconds.
    Seconds,
    /// Milliseconds.
    Millis,
}

impl Unit {
    fn in_millis(self) -> i64 {
        match self {
            Unit::Seconds => 1000,
            Unit::Millis => 1,
        }
    }
}

/// Why a request is not a valid command.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CommandError {
    /// The command does not exist.
    #[error("ERR unknown command '{name}', with args beginning with: {arguments}")]
    Unknown {
        /// The name that the client sent.
        name: String,
        /// The request's first few arguments, quoted for the error message.
        arguments: String,
    },
    /// Too few or too many arguments.
    #[error("ERR wrong number of arguments for '{0}' command")]
    Count(String),
    /// An argument is unknown or misplaced.
    #[error("ERR syntax error")]
    Syntax,
    /// An argument or a stored value isn't a signed 64-bit integer.
    #[error("ERR value is not an integer or out of range")]
    Number,
    /// The argument of `DECRBY` is `i64::MIN`, which can't be negated.
    #[error("ERR decrement would overflow")]
    Overflow,
    /// The expiry time is out of range.
    #[error("ERR invalid expire time in '{0}' command")]
    Time(String),
    /// The command has no such option.
    #[error("ERR Unsupported option {0}")]
    Option(String),
    /// Options that exclude each other.
    #[error("ERR {0} options at the same time are not compatible")]
    Exclusive(&'static str),
    /// The command has no such subcommand.
    #[error("ERR unknown subcommand '{0}'. Try {1} HELP.")]
    Subcommand(String, &'static str),
    /// The protocol version is not a number.
    #[error("ERR Protocol version is not an integer or out of range")]
    Protocol,
    /// The protocol version does not exist.
    #[error("NOPROTO unsupported protocol version")]
    NoProtocol,
    /// `HELLO` has no such option.
    #[error("ERR Syntax error in HELLO option '{0}'")]
    Hello(String),
    /// The user name or the password is wrong.
    #[error("WRONGPASS invalid username-password pair or user is disabled.")]
    Password,
    /// The client sent `AUTH`, but no password is configured.
    #[error(
        "ERR AUTH <password> called without any password configured for the default user. Are you sure your \
         configuration is correct?"
    )]
    NoPassword,
    /// The name of a connection has an invalid character.
    #[error("ERR Client names cannot contain spaces, newlines or special characters.")]
    Name,
    /// `REDIRECT` was given twice.
    #[error("ERR A client can only redirect to a single other client")]
    Redirects,
    /// The timeout is negative.
    #[error("ERR timeout is negative")]
    Timeout,
    /// The command belongs to an unsupported type or feature.
    #[error("ERR unknown command '{0}': cache-server does not support {1}")]
    LeftOut(String, &'static str),
    /// Any other error. The string is the whole message, including a prefix such as `ERR`.
    #[error("{0}")]
    Other(&'static str),
}

impl Command {
    /// Returns the keys that the command reads or writes.
    pub fn keys(&self) -> &[Bytes] {
        match self {
            Command::Get(key)
            | Command::Strlen(key)
            | Command::Set(Set { key, .. })
            | Command::Append(key, _)
            | Command::IncrBy(key, _)
            | Command::Expire(key, _)
            | Command::ExpireIf(key, ..)
            | Command::GetDel(key)
            | Command::GetEx(key, _)
            | Command::SetNx(key, _)
            | Command::Type(key)
            | Command::ExpireTime(key, _)
            | Command::Persist(key)
            | Command::Ttl(key, _) => std::slice::from_ref(key),
            Command::Del(keys)
            | Command::Exists(keys)
            | Command::MGet(keys)
            | Command::MSet { keys, .. }
            | Command::Other { keys, .. } => keys,
            _ => &[],
        }
    }

    /// True for a read-only command on keys. Clients that [track](crate::tracking) keys may cache its result.
    pub(crate) fn reads(&self) -> bool {
        !self.keys().is_empty()
            && !matches!(self, Command::GetEx(..))
            && self.spec().is_some_and(|spec| spec.has(table::READS))
    }

    fn spec(&self) -> Option<&'static table::Spec> {
        table::named(self.words().first()?)
    }

    /// Parses a request of at least one word, received at the time `now`.
    ///
    /// # Errors
    /// The request is not a valid command. Most error messages match Redis's.
    pub fn parse(words: &[Bytes], now: Millis) -> Result<Command, CommandError> {
        let plain: Vec<&[u8]> = words.iter().map(|word| &**word).collect();
        let spec = table::find(&plain)?;
        let name = &words[0];
        let arguments = &words[1..];
        let lower = spec.name.as_bytes();
        let add = |key: &Bytes, number: Option<i64>| {
            number.map(|number| Command::IncrBy(key.clone(), number)).ok_or(CommandError::Number)
        };
        let clock = |name, unit, from| Clock { name, unit, from };
        let (seconds, millis, epoch) = (Unit::Seconds, Unit::Millis, Millis(0));
        Ok(match (lower, arguments) {
            (b"get", [key]) => Command::Get(key.clone()),
            (b"set", [key, value, ..]) => {
                let options = options::of_set(&plain[3..])?;
                let expires = options.expires("set", now)?.unwrap_or(Expires::Never);
                Command::Set(Set {
                    key: key.clone(),
                    value: value.clone(),
                    expires,
                    condition: options.condition,
                    get: options.get,
                })
            }
            (b"del" | b"unlink", [_, ..]) => Command::Del(arguments.to_vec()),
            (b"exists", [_, ..]) => Command::Exists(arguments.to_vec()),
            (b"append", [key, value]) => Command::Append(key.clone(), value.clone()),
            (b"strlen", [key]) => Command::Strlen(key.clone()),
            (b"incr", [key]) => add(key, Some(1))?,
            (b"decr", [key]) => add(key, Some(-1))?,
            (b"incrby", [key, by]) => add(key, integer(by))?,
            (b"decrby", [key, by]) => {
                let by = integer(by).ok_or(CommandError::Number)?;
                Command::IncrBy(key.clone(), by.checked_neg().ok_or(CommandError::Overflow)?)
            }
            (b"mget", [_, ..]) => Command::MGet(arguments.to_vec()),
            (b"mset", [_, _, ..]) if arguments.len().is_multiple_of(2) => {
                let (keys, values) =
                    arguments.chunks(2).map(|pair| (pair[0].clone(), pair[1].clone())).unzip();
                Command::MSet { keys, values }
            }
            (b"setnx", [key, value]) => Command::SetNx(key.clone(), value.clone()),
            (b"setex", [key, time, value]) => {
                set_until(key, value, clock("setex", seconds, now).positive(time)?)
            }
            (b"psetex", [key, time, value]) => {
                set_until(key, value, clock("psetex", millis, now).positive(time)?)
            }
            (b"getdel", [key]) => Command::GetDel(key.clone()),
            (b"getex", [key, ..]) => {
                Command::GetEx(key.clone(), options::of_getex(&plain[2..])?.expires("getex", now)?)
            }
            (b"type", [key]) => Command::Type(key.clone()),
            (b"expire", [key, ..]) => expire(key, &plain, clock("expire", seconds, now))?,
            (b"pexpire", [key, ..]) => expire(key, &plain, clock("pexpire", millis, now))?,
            (b"expireat", [key, ..]) => expire(key, &plain, clock("expireat", seconds, epoch))?,
            (b"pexpireat", [key, ..]) => expire(key, &plain, clock("pexpireat", millis, epoch))?,
            (b"ttl", [key]) => Command::Ttl(key.clone(), seconds),
            (b"pttl", [key]) => Command::Ttl(key.clone(), millis),
            (b"expiretime", [key]) => Command::ExpireTime(key.clone(), seconds),
            (b"pexpiretime", [key]) => Command::ExpireTime(key.clone(), millis),
            (b"persist", [key]) => Command::Persist(key.clone()),
            (b"dbsize", []) => Command::DbSize,
            (b"flushall" | b"flushdb", [] | [_]) => match arguments.first() {
                Some(how) if !how.eq_ignore_ascii_case(b"sync") && !how.eq_ignore_ascii_case(b"async") => {
                    return Err(CommandError::Syntax);
                }
                _ => Command::FlushAll,
            },
            (b"role" | b"acl", _) => Command::Other { words: words.to_vec(), keys: Vec::new() },
            _ if matches!(spec.runner, Runner::Server) && !spec.has(table::PUBSUB)
                || matches!(spec.name, "ping" | "echo" | "mset" | "subscribe" | "unsubscribe") =>
            {
                Command::about_server(lower, name, arguments)?
            }
            _ => Command::Other {
                words: words.to_vec(),
                keys: spec.keys(&plain).map(Bytes::copy_from_slice).collect(),
            },
        })
    }

    /// Parses commands about the server, the connection or the cluster.
    fn about_server(lower: &[u8], name: &Bytes, arguments: &[Bytes]) -> Result<Command, CommandError> {
        Ok(match (lower, arguments) {
            (b"ping", []) => Command::Ping(None),
            (b"ping", [text]) => Command::Ping(Some(text.clone())),
            (b"echo", [text]) => Command::Echo(text.clone()),
            (b"info", []) => Command::Info,
            (b"info", sections) => Command::InfoAbout(sections.to_vec()),
            (b"config", [what, names @ ..]) if what.eq_ignore_ascii_case(b"get") && !names.is_empty() => {
                Command::Config(names.to_vec())
            }
            (name, [what])
                if what.eq_ignore_ascii_case(b"help")
                    && let Some(help) = table::help(name) =>
            {
                Command::Help(help)
            }
            (b"config", [what, ..]) if !what.eq_ignore_ascii_case(b"get") => {
                return Err(CommandError::Subcommand(shown(what), "CONFIG"));
            }
            (b"config", [_]) => return Err(CommandError::Count("config|get".to_owned())),
            (b"command", [what]) if what.eq_ignore_ascii_case(b"count") => Command::CommandCount,
            (b"command", [what, names @ ..]) if what.eq_ignore_ascii_case(b"info") => {
                Command::CommandInfo(names.to_vec())
            }
            // Reply to `COMMAND DOCS` with an empty list. Clients work without the docs.
            (b"command", [what, ..]) if what.eq_ignore_ascii_case(b"docs") => {
                Command::CommandInfo(Vec::new())
            }
            (b"command", []) => Command::Command,
            (b"command", [what, ..]) => return Err(CommandError::Subcommand(shown(what), "COMMAND")),
            (b"cache", [what]) if what.eq_ignore_ascii_case(b"status") => Command::Status,
            (b"cache", [what]) if what.eq_ignore_ascii_case(b"digest") => Command::Digest,
            (b"cache", [what, options @ ..]) if what.eq_ignore_ascii_case(b"plan") => {
                Command::Preview(session::preview(options)?)
            }
            (b"cache" | b"cluster", arguments)
                if let Some(request) =
                    session::request(&[std::slice::from_ref(name), arguments].concat()) =>
            {
                Command::Request(request)
            }
            (b"cache", [what, ..]) if help::is_subcommand("CACHE", what) => return Err(CommandError::Syntax),
            (b"cache", [what, ..]) => return Err(CommandError::Subcommand(shown(what), "CACHE")),
            (b"wait", [replicas, timeout]) => match (integer(replicas), integer(timeout)) {
                (Some(replicas), Some(timeout @ 0..)) => Command::WaitFor {
                    replicas: replicas.try_into().unwrap_or(0),
                    timeout: timeout.unsigned_abs(),
                },
                (Some(_), Some(_)) => return Err(CommandError::Timeout),
                _ => return Err(CommandError::Number),
            },
            (b"select", [number]) => Command::Select(integer(number).ok_or(CommandError::Number)?),
            (b"hello", words) => Command::Hello(session::hello(words)?),
            (b"auth", [_]) => return Err(CommandError::NoPassword),
            (b"auth", [user, _]) if user == "default" => Command::Nothing,
            (b"auth", [_, _]) => return Err(CommandError::Password),
            (b"reset", []) => Command::Reset,
            (b"client", [_, ..]) => Command::Client(session::client(arguments)?),
            (b"subscribe", [_, ..]) => Command::Subscribe { is_on: true, channels: arguments.to_vec() },
            (b"unsubscribe", _) => Command::Subscribe { is_on: false, channels: arguments.to_vec() },
            (b"cluster", [_, ..]) => Command::Cluster(session::cluster(arguments)?),
            (b"asking" | b"readonly" | b"readwrite", []) => Command::Nothing,
            // Accept `FUNCTION FLUSH` as a no-op, because this server never has any functions to remove.
            (b"function", [what, ..]) if what.eq_ignore_ascii_case(b"flush") => Command::Nothing,
            (b"function", _) => return Err(CommandError::Other("ERR FUNCTION is not supported; use EVAL")),
            (b"quit", _) => Command::Quit,
            _ => return Err(CommandError::Count(shown(lower))),
        })
    }
}

fn set_until(key: &Bytes, value: &Bytes, at: Millis) -> Command {
    let (key, value, expires) = (key.clone(), value.clone(), Expires::At(at));
    Command::Set(Set { key, value, expires, condition: Condition::None, get: false })
}

/// Truncates client input for quoting in an error message.
pub fn shown(text: &[u8]) -> String {
    String::from_utf8_lossy(&text[..text.len().min(128)]).into_owned()
}

fn expire(key: &Bytes, words: &[&[u8]], clock: Clock<'_>) -> Result<Command, CommandError> {
    let when = options::of_expire(&words[3..])?;
    let at = clock.any(words[2])?;
    Ok(if when == When::default() {
        Command::Expire(key.clone(), at)
    } else {
        Command::ExpireIf(key.clone(), at, when)
    })
}

/// Parses an integer as Redis does: without a plus sign and without leading zeros.
pub fn integer(text: &[u8]) -> Option<i64> {
    let is_plain = text.len() <= 20 && matches!(text, b"0" | [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..]);
    is_plain.then(|| str::from_utf8(text).ok()?.parse().ok())?
}

/// Parses an integer argument like `integer`, but returns Redis's error on failure.
pub fn number(text: &[u8]) -> Result<i64, CommandError> {
    integer(text).ok_or(CommandError::Number)
}
