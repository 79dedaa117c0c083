//! Runs Redis Lua scripts in a sandbox. Scripts send their commands to a [`Host`], so this module doesn't
//! deal with keys or connections.
//!
//! `sandbox.lua` builds the environment that a script sees. A script can't access files or the operating
//! system, and can't leave state behind for the next script. `library` implements the Rust parts of the
//! `redis` table, `json` implements `cjson`, and `bits` implements `bit`. `values` converts between Lua
//! values and replies.
//!
//! `hook` enforces the time limit. It can't interrupt some of Lua's built-in functions, so
//! `interruptible.lua`, `strings` and `pattern` provide interruptible replacements.
//!
//! The `cmsgpack` and `struct` libraries and the debugger aren't supported.

mod bits;
mod hook;
mod json;
mod library;
mod pattern;
mod strings;
mod values;

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;

use cache::reply;
use hashbrown::{HashMap, HashSet};
use hook::INSTRUCTIONS;
use itertools::Itertools as _;
use library::{RUNNING, Running};
use mlua::chunk::ChunkMode;
use mlua::{Function, Lua, LuaOptions, RegistryKey, StdLib, Table, Value};
use sha1::{Digest as _, Sha1};

/// The interpreter's memory limit, including compiled scripts. It doesn't apply to a script that
/// [must finish](Host::must_finish). It also limits the size of every script's reply.
const MEMORY: usize = 256 << 20;
/// The maximum count and total size of cached script sources. Some clients send a new script with each
/// `EVAL`.
const CACHE_LIMITS: (usize, usize) = (500, 16 << 20);
/// The chunk name that identifies a user's script in Lua error messages.
const CHUNK: &str = "@user_script";

/// The interface through which a running script uses the server.
pub(crate) trait Host {
    /// Executes a command, and adds its reply to `out`.
    fn call(&mut self, words: &[&[u8]], speaks_resp3: bool, out: &mut Vec<u8>);

    /// True if the script's user may run this command, as `redis.acl_check_cmd` reports it. [`Host::call`]
    /// has to enforce the permissions itself.
    fn is_allowed(&self, _words: &[&[u8]]) -> bool {
        true
    }

    /// True once stopping the script would leave its changes half applied. The memory limit is then lifted
    /// until the script ends.
    fn must_finish(&self) -> bool {
        false
    }

    /// Called periodically while the script runs. An error aborts the script, which can't catch it.
    fn may_go_on(&mut self) -> Result<(), &'static str>;

    /// Logs a message that the script passed to `redis.log`.
    fn log(&mut self, line: &str);
}

/// A compiled script.
#[derive(Debug)]
pub(crate) struct Script {
    /// The SHA-1 of the script's source, in hexadecimal.
    pub(crate) sha: String,
    /// The flags from the shebang line, if there is one.
    pub(crate) flags: Option<Flags>,
    function: RegistryKey,
}

/// The flags from a script's shebang line, such as `#!lua flags=no-writes`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Flags {
    /// The script may not run write commands (`no-writes`).
    pub(crate) never_writes: bool,
    /// The script may write even if the server is over its memory limit (`allow-oom`).
    pub(crate) ignores_memory_limit: bool,
    /// The script must not run in a sharded cluster (`no-cluster`).
    pub(crate) rejects_clusters: bool,
}

/// An interpreter and its script cache.
pub(crate) struct Scripts {
    lua: Lua,
    globals: Table,
    /// The Lua function that runs a script with its `KEYS` and `ARGV`.
    enter: Function,
    by_sha: HashMap<Box<[u8]>, Arc<Script>>,
    /// Scripts by source code. This lookup is much faster than computing the SHA-1.
    by_text: HashMap<Arc<[u8]>, Arc<Script>>,
    /// The keys of `by_text`, the oldest first.
    sources: VecDeque<Arc<[u8]>>,
    /// The SHA-1 hashes of the scripts from `SCRIPT LOAD`, which are never evicted from `by_sha`.
    loaded: HashSet<String>,
}

impl Scripts {
    /// Creates an interpreter, seeding its random number generator with `seed`.
    pub(crate) fn new(seed: u32) -> Scripts {
        let build = || {
            let lua = Lua::new_with(StdLib::STRING | StdLib::TABLE | StdLib::MATH, LuaOptions::default())?;
            let may_go_on = lua.create_function(|_, ()| library::may_go_on())?;
            let interruptible = lua.load(include_str!("interruptible.lua")).set_name("=library");
            interruptible.call::<()>((strings::functions(&lua)?, may_go_on))?;
            let sandbox = lua.load(include_str!("sandbox.lua")).set_name("=sandbox");
            let (globals, enter) = sandbox.call((
                library::functions(&lua)?,
                json::functions(&lua)?,
                bits::functions(&lua)?,
                seed >> 1,
            ))?;
            lua.set_memory_limit(MEMORY)?;
            hook::set(&lua, INSTRUCTIONS)?;
            mlua::Result::Ok(Scripts {
                lua,
                globals,
                enter,
                by_sha: HashMap::new(),
                by_text: HashMap::new(),
                sources: VecDeque::new(),
                loaded: HashSet::new(),
            })
        };
        build().expect("the sandbox does not depend on any input")
    }

    /// Looks up a script by its SHA-1, ignoring case.
    pub(crate) fn get(&self, sha: &[u8]) -> Option<Arc<Script>> {
        self.by_sha.get(sha).or_else(|| self.by_sha.get(&*sha.to_ascii_lowercase())).cloned()
    }

    /// The number of cached scripts.
    pub(crate) fn count(&self) -> usize {
        self.by_sha.len()
    }

    /// Compiles a script unless it is cached. If `stays` is true, the script is never evicted.
    ///
    /// # Errors
    /// Returns the error reply if `text` is not a valid script.
    pub(crate) fn load(&mut self, text: &[u8], stays: bool) -> Result<Arc<Script>, String> {
        let script = match self.by_text.get(text) {
            Some(known) => Arc::clone(known),
            None => self.add(text)?,
        };
        self.loaded.extend(stays.then(|| script.sha.clone()));
        Ok(script)
    }

    fn add(&mut self, text: &[u8]) -> Result<Arc<Script>, String> {
        self.evict();
        let sha = sha1(text);
        let script = self.get(sha.as_bytes()).map_or_else(|| self.compile(text, sha).map(Arc::new), Ok)?;
        let text = Arc::from(text);
        self.sources.push_back(Arc::clone(&text));
        self.by_sha.insert(script.sha.as_bytes().into(), Arc::clone(&script));
        self.by_text.insert(text, Arc::clone(&script));
        Ok(script)
    }

    fn compile(&self, text: &[u8], sha: String) -> Result<Script, String> {
        let (flags, code) = flags(text)?;
        let chunk = self
            .lua
            .load(code)
            .set_name(CHUNK)
            .set_mode(ChunkMode::Text)
            .set_environment(self.globals.clone());
        let function = chunk.into_function().and_then(|function| self.lua.create_registry_value(function));
        let function = function.map_err(|error| {
            format!("ERR Error compiling script (new function): {}", library::message(&error))
        })?;
        Ok(Script { sha, flags, function })
    }

    fn evict(&mut self) {
        while self.sources.len() >= CACHE_LIMITS.0
            || self.sources.iter().map(|text| text.len()).sum::<usize>() > CACHE_LIMITS.1
        {
            let script = self.sources.pop_front().and_then(|text| self.by_text.remove(&text));
            if let Some(script) = script.filter(|script| !self.loaded.contains(&script.sha)) {
                self.by_sha.remove(script.sha.as_bytes());
            }
        }
        self.lua.expire_registry_values();
    }

    /// Runs a script, and appends its reply to `out`. `words` holds the script's `KEYS` and `ARGV`.
    pub(crate) fn run(
        &self,
        script: &Script,
        words: [&[&[u8]]; 2],
        host: &mut dyn Host,
        speaks_resp3: bool,
        out: &mut Vec<u8>,
    ) {
        let from = out.len();
        let mut running = Running::new(host);
        let failure = RUNNING.set(&mut running as &mut dyn library::Current, || {
            library::update_memory_limit(&self.lua)?;
            let (has_succeeded, value) = self.call(script, words)?;
            if !has_succeeded {
                return Ok(Some(library::reply_to(&value)));
            }
            // Encode the reply while the time limit still applies, because a few tables that share their
            // elements can expand into a huge reply.
            let has_booleans = library::with(|_, state| state.speaks_resp3);
            values::Writer { out, speaks_resp3, has_booleans, max_length: from + MEMORY }.write(&value, 0)?;
            Ok(None)
        });
        let failure = failure.unwrap_or_else(|error| Some(format!("ERR {}", library::message(&error))));
        if let Some(failure) = running.state.ended.map(str::to_owned).or(failure) {
            let place = running.state.line.map(|line| format!(" script: {}, on {CHUNK}:{line}.", script.sha));
            out.truncate(from);
            reply::error(out, &(failure + &place.unwrap_or_default()));
        }
        if running.state.pace.has_been_slow {
            hook::set(&self.lua, INSTRUCTIONS).expect("the same hook was installed before");
        }
        self.collect_garbage();
        if running.state.is_unlimited {
            self.lua.set_memory_limit(MEMORY).expect("the same limit was set before");
        }
    }

    /// Collects garbage early, because Lua 5.1 fails an allocation at the memory limit without collecting
    /// first.
    fn collect_garbage(&self) {
        // Repeat while it helps, because each collection only halves Lua's string buffer and string table.
        let mut before = usize::MAX;
        while (MEMORY / 4..before).contains(&self.lua.used_memory()) {
            before = self.lua.used_memory();
            let _ = self.lua.gc_collect();
        }
    }

    /// Calls a script. Returns `(true, result)`, or `(false, error)` if the script raised an error.
    fn call(&self, script: &Script, words: [&[&[u8]]; 2]) -> mlua::Result<(bool, Value)> {
        let bytes = words.iter().copied().flatten().map(|word| word.len() + 1).sum();
        let list = |words: &[&[u8]]| self.lua.create_sequence_from(words.iter().map(mlua::LuaString::wrap));
        let (keys, arguments) = library::create(&self.lua, bytes, || Ok((list(words[0])?, list(words[1])?)))?;
        self.enter.call((&script.function, keys, arguments))
    }
}

impl fmt::Debug for Scripts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.by_sha.values()).finish()
    }
}

fn sha1(bytes: &[u8]) -> String {
    format!("{:02x}", Sha1::digest(bytes).iter().format(""))
}

/// Parses a shebang such as `#!lua flags=no-writes`. Returns the flags and the remaining code.
fn flags(text: &[u8]) -> Result<(Option<Flags>, &[u8]), String> {
    if !text.starts_with(b"#!") {
        return Ok((None, text));
    }
    let (line, code) =
        text.split_at(text.iter().position(|byte| *byte == b'\n').ok_or("ERR Invalid script shebang")?);
    let line = String::from_utf8_lossy(line);
    let mut flags = Flags::default();
    let mut words = line.split_whitespace();
    if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
        return Err(format!("ERR Unexpected engine in script shebang: {engine}"));
    }
    for option in words {
        for flag in option
            .strip_prefix("flags=")
            .ok_or(format!("ERR Unknown lua shebang option: {option}"))?
            .split_terminator(',')
        {
            match flag {
                "no-writes" => flags.never_writes = true,
                "allow-oom" => flags.ignores_memory_limit = true,
                "no-cluster" => flags.rejects_clusters = true,
                "allow-stale" | "allow-cross-slot-keys" => {}
                _ => return Err(format!("ERR Unexpected flag in script shebang: {flag}")),
            }
        }
    }
    Ok((Some(flags), code))
}

#[cfg(test)]
mod tests;
