//! The functions through which a script reaches its [`Host`].
//!
//! The functions are created once, but the host exists only during a run, so they find it in a thread-local.

use std::time::Instant;
use std::{fmt, mem};

use cache::command::table;
use mlua::{BorrowedBytes, Error, Lua, LuaString, MultiValue, Result, Table, Value, Variadic};
use smallvec::SmallVec;

use crate::lua::hook::{INSTRUCTIONS, Pace};
use crate::lua::{CHUNK, Host, MEMORY, sha1, values};

/// An upper bound on the ratio of a Lua value's memory use to its RESP size.
const GROWTH: usize = 64;

scoped_tls_hkt::scoped_thread_local!(pub(crate) static mut RUNNING: for<'a> &'a mut (dyn Current + 'a));

/// A running script.
pub(crate) struct Running<'a> {
    host: &'a mut dyn Host,
    pub(crate) state: State,
}

#[derive(Default)]
pub(crate) struct State {
    /// True if the script has selected RESP3 for command replies.
    pub(crate) speaks_resp3: bool,
    /// The reason that the host aborted the script.
    pub(crate) ended: Option<&'static str>,
    /// The line at which the script failed.
    pub(crate) line: Option<usize>,
    pub(crate) pace: Pace,
    /// True if the memory limit has been lifted for this script.
    pub(crate) is_unlimited: bool,
    /// How often [`step`] was called.
    steps: u32,
    buffer: Vec<u8>,
}

/// Erases the lifetime of [`Running`], so that it can be stored in a thread-local.
pub(crate) trait Current {
    fn parts(&mut self) -> (&mut dyn Host, &mut State);
}

impl Running<'_> {
    pub(crate) fn new(host: &mut dyn Host) -> Running<'_> {
        Running { host, state: State::default() }
    }
}

impl Current for Running<'_> {
    fn parts(&mut self) -> (&mut dyn Host, &mut State) {
        (self.host, &mut self.state)
    }
}

pub(crate) fn with<T>(work: impl FnOnce(&mut dyn Host, &mut State) -> T) -> T {
    RUNNING.with(|running| {
        let (host, state) = running.parts();
        work(host, state)
    })
}

/// An error reply, with its code, that `redis.call` raises.
#[derive(Debug)]
struct Reply(String);

impl fmt::Display for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Reply {}

/// Returns a table of the Rust functions that `sandbox.lua` builds a script's environment from.
pub(crate) fn functions(lua: &Lua) -> Result<Table> {
    let sha1hex = |_: &Lua, text: Option<LuaString>| {
        Ok(sha1(&text.ok_or(Error::runtime("wrong number of arguments"))?.as_bytes()))
    };
    let setresp = |_: &Lua, version: u8| {
        with(|_, state| state.speaks_resp3 = version == 3);
        if matches!(version, 2 | 3) { Ok(()) } else { Err(Error::runtime("RESP version must be 2 or 3.")) }
    };
    let log = |_: &Lua, line: LuaString| {
        with(|host, _| host.log(&line.to_string_lossy()));
        Ok(())
    };
    let created = Instant::now();
    lua.create_table_from([
        ("is_allowed", lua.create_function(is_allowed)?),
        ("clock", lua.create_function(move |_, ()| Ok(created.elapsed().as_secs_f64()))?),
        ("may_go_on", lua.create_function(|_, ()| may_go_on())?),
        ("call", lua.create_function(|lua, words| call(lua, &words, true))?),
        ("pcall", lua.create_function(|lua, words| call(lua, &words, false))?),
        ("sha1hex", lua.create_function(sha1hex)?),
        ("setresp", lua.create_function(setresp)?),
        ("log", lua.create_function(log)?),
        ("raised", lua.create_function(raised)?),
        ("caught", lua.create_function(caught)?),
        ("failed", lua.create_function(|lua, error| Ok(failed(lua, error)))?),
    ])
}

/// Asks the host whether the script's user may run a command. Returns `None` if there is no such command.
#[expect(clippy::unnecessary_wraps, clippy::needless_pass_by_value, reason = "Lua functions have this type")]
fn is_allowed(_: &Lua, words: Variadic<LuaString>) -> Result<Option<bool>> {
    let words: Vec<BorrowedBytes> = words.iter().map(LuaString::as_bytes).collect();
    let words: Vec<&[u8]> = words.iter().map(|word| &**word).collect();
    let spec = words.first().and_then(|name| table::named(name));
    Ok(spec.map(|_| with(|host, _| host.is_allowed(&words))))
}

pub(crate) fn may_go_on() -> Result<()> {
    with(|host, state| {
        state.ended = state.ended.or_else(|| host.may_go_on().err());
        state.ended.map_or(Ok(()), |why| Err(Error::runtime(why)))
    })
}

/// Lifts the memory limit if the script [must finish](Host::must_finish).
pub(crate) fn update_memory_limit(lua: &Lua) -> Result<()> {
    if with(|host, state| host.must_finish() && !mem::replace(&mut state.is_unlimited, true)) {
        lua.set_memory_limit(0)?;
    }
    Ok(())
}

/// True if a buffer of this size would exceed the running script's memory limit.
pub(crate) fn exceeds_memory_limit(bytes: usize) -> bool {
    bytes > MEMORY && !is_unlimited()
}

fn is_unlimited() -> bool {
    with(|_, state| state.is_unlimited)
}

/// Counts one iteration of a Rust loop like a script instruction, and periodically checks whether the script
/// must be aborted.
pub(crate) fn step() -> Result<()> {
    let steps = with(|_, state| {
        state.steps = state.steps.wrapping_add(1);
        state.steps
    });
    if steps.is_multiple_of(INSTRUCTIONS) { may_go_on() } else { Ok(()) }
}

/// Implements `redis.call` and `redis.pcall`. An error reply is raised as a Lua error if `raises` is true,
/// and returned otherwise.
fn call(lua: &Lua, words: &MultiValue, raises: bool) -> Result<Value> {
    enum Word {
        Text(BorrowedBytes),
        Number(String),
    }
    may_go_on()?;
    let word = |value: &Value| match value {
        Value::String(text) => Some(Word::Text(text.as_bytes())),
        other => values::number(other).map(|number| Word::Number(values::with_digits(number, 17))),
    };
    let words: Option<SmallVec<Word, 6>> = words.iter().map(word).collect();
    let mut reply = with(|host, state| {
        let mut out = mem::take(&mut state.buffer);
        match words.as_deref() {
            None => cache::reply::error(
                &mut out,
                "ERR Lua redis lib command arguments must be strings or integers",
            ),
            Some([]) => cache::reply::error(
                &mut out,
                "ERR Please specify at least one argument for this redis lib call",
            ),
            Some(words) => {
                let words = words.iter().map(|word| match word {
                    Word::Text(text) => &**text,
                    Word::Number(text) => text.as_bytes(),
                });
                host.call(&words.collect::<SmallVec<&[u8], 6>>(), state.speaks_resp3, &mut out);
            }
        }
        out
    });
    update_memory_limit(lua)?;
    if let ([b'-', text @ .., _, _], true) = (&*reply, raises) {
        return Err(Error::external(Reply(String::from_utf8_lossy(text).into_owned())));
    }
    let value = create(lua, reply.len(), || values::read(lua, &mut &*reply));
    reply.clear();
    with(|_, state| state.buffer = reply);
    value
}

/// Runs `work`, which builds Lua values from a request or reply of size `bytes`. If the values are sure to
/// fit, the memory limit is lifted meanwhile. With a limit, `mlua` wraps each step in a protected call, which
/// took half the run time of a short script.
pub(crate) fn create<T>(lua: &Lua, bytes: usize, work: impl FnOnce() -> Result<T>) -> Result<T> {
    if is_unlimited() || lua.used_memory() + bytes * GROWTH > MEMORY {
        return work();
    }
    lua.set_memory_limit(0)?;
    let created = work();
    lua.set_memory_limit(MEMORY).and(created)
}

/// Converts an error for `xpcall` and `coroutine.resume`. Fails if the host has aborted the script.
fn raised(lua: &Lua, error: Value) -> Result<Value> {
    may_go_on()?;
    let Value::Error(error) = error else { return Ok(error) };
    let text = lua.create_string(message(&error))?;
    if is_reply(&error) {
        return lua.create_table_from([("err", text)]).map(Value::Table);
    }
    Ok(Value::String(text))
}

/// Converts an error for `pcall`. As in Redis, an error reply becomes a plain string.
fn caught(lua: &Lua, error: Value) -> Result<Value> {
    let error = raised(lua, error)?;
    Ok(match &error {
        Value::Table(table) if let Ok(text @ Value::String(_)) = table.raw_get("err") => text,
        _ => error,
    })
}

/// Records the line number of an uncaught error.
fn failed(lua: &Lua, error: Value) -> Value {
    let line = |level| {
        lua.inspect_stack(level, |frame| {
            frame.current_line().filter(|_| frame.source().source.as_deref() == Some(CHUNK))
        })
    };
    let line = (0..20).map_while(line).flatten().next();
    with(|_, state| state.line = line);
    error
}

/// Converts an uncaught Lua error into the message of the client's error reply.
pub(crate) fn reply_to(error: &Value) -> String {
    match error {
        Value::Error(error) if is_reply(error) => message(error),
        Value::Error(error) => format!("ERR {}", message(error)),
        Value::Table(table) if let Ok(text) = table.raw_get("err") => text,
        // Use a fixed message, because converting a table to a string could run script code through
        // `__tostring`.
        Value::Table(_) => "ERR unknown error".to_owned(),
        Value::String(text) => format!("ERR {}", text.to_string_lossy()),
        other => format!("ERR {}", other.to_string().unwrap_or_default()),
    }
}

fn is_reply(error: &Error) -> bool {
    cause(error).downcast_ref::<Reply>().is_some()
}

fn cause(error: &Error) -> &Error {
    if let Error::CallbackError { cause: inner, .. } = error { cause(inner) } else { error }
}

/// The text of an error, without a traceback.
pub(crate) fn message(error: &Error) -> String {
    match cause(error) {
        Error::RuntimeError(message) | Error::MemoryError(message) | Error::SyntaxError { message, .. } => {
            message.clone()
        }
        other => other.to_string(),
    }
}
