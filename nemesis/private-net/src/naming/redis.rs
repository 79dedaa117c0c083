//! Names Redis requests by command and first key, in RESP2 and RESP3.
//!
//! Commands between `MULTI` and `EXEC` are only queued, so they form one request, such as
//! `EXEC after LPUSH jobs, INCR count`. Published messages and other pushes are named by their type and
//! channel, such as `message news`.

use std::collections::VecDeque;
use std::mem;

use nemesis::{Access, ResponseKind};

use super::stream::{ParseError, Parser, Reader, decimal, enqueue, require};
use super::{Event, values};

/// The maximum number of words to keep per command. A script call is named after the argument that follows
/// its keys, so the limit must leave room for many keys.
const MAX_WORDS: usize = 32;
const MAX_WORD_LENGTH: usize = 256;
/// The maximum number of commands to include in a transaction's name.
const MAX_QUEUED_NAMES: usize = 3;

/// The commands that never change data. Scripts are missing, except for their read-only variants.
const READ_COMMANDS: &str = "BITCOUNT BITFIELD_RO BITPOS DBSIZE DUMP EVALSHA_RO EVAL_RO EXISTS EXPIRETIME \
    FCALL_RO FT.SEARCH GEODIST GEOHASH GEOPOS GEORADIUSBYMEMBER_RO GEORADIUS_RO GEOSEARCH GET GETBIT \
    GETRANGE HEXISTS HGET HGETALL HKEYS HLEN HMGET HPTTL HRANDFIELD HSCAN HSTRLEN HTTL HVALS JSON.GET \
    JSON.MGET KEYS LASTSAVE LCS LINDEX LLEN LPOS LRANGE MGET OBJECT PEXPIRETIME PFCOUNT PTTL PUBSUB \
    RANDOMKEY ROLE SCAN SCARD SDIFF SINTER SINTERCARD SISMEMBER SMEMBERS SMISMEMBER SORT_RO SRANDMEMBER \
    SSCAN STRLEN SUBSTR SUNION TIME TTL TYPE XINFO XLEN XPENDING XRANGE XREAD XREVRANGE ZCARD ZCOUNT ZDIFF \
    ZINTER ZINTERCARD ZLEXCOUNT ZMSCORE ZRANDMEMBER ZRANGE ZRANGEBYLEX ZRANGEBYSCORE ZRANK ZREVRANGE \
    ZREVRANGEBYLEX ZREVRANGEBYSCORE ZREVRANK ZSCAN ZSCORE ZUNION";

#[derive(Debug, Default)]
pub(super) struct Redis {
    client: Elements,
    server: Elements,
    /// True once a command has shown that this is Redis.
    recognized: bool,
    words: Vec<String>,
    /// The names of the commands since `MULTI`, and their combined access.
    queued: Option<(Vec<String>, Access)>,
    /// The name and access of each command that awaits a response, if it has a name.
    pending: VecDeque<Option<(String, Access)>>,
    has_subscribed: bool,
    expected: Expected,
}

/// The meaning of the server's next element within an array or push.
#[derive(Debug, Default)]
enum Expected {
    #[default]
    Content,
    /// The element shows whether the array is a published message or a response.
    MessageType,
    PushType,
    /// The element is the channel or pattern of a published message of this type.
    Channel(String),
}

impl Parser for Redis {
    fn client_sent(&mut self, mut input: &[u8], events: &mut Vec<Event>) -> Result<(), ParseError> {
        while let Some(element) = self.client.read(&mut input)? {
            let expected = if element.is_root { b'*' } else { b'$' };
            require(element.kind == expected)?;
            if !element.is_root && self.words.len() < MAX_WORDS {
                self.words.push(element.text);
            }
            if self.client.remaining == 0 {
                self.recognized = true;
                self.on_command(events)?;
            }
        }
        Ok(())
    }

    fn server_sent(&mut self, mut input: &[u8], events: &mut Vec<Event>) -> Result<(), ParseError> {
        require(self.recognized)?;
        while let Some(element) = self.server.read(&mut input)? {
            match (mem::take(&mut self.expected), element.text.as_str()) {
                (Expected::Content, _) if !element.is_root => {}
                (Expected::Content, _) => match element.kind {
                    b'>' if element.is_empty => {}
                    b'>' => self.expected = Expected::PushType,
                    b'*' if self.has_subscribed && !element.is_empty => self.expected = Expected::MessageType,
                    _ => self.on_response(&element, events)?,
                },
                (Expected::Channel(kind), channel) => {
                    events.push(Event::message(format!("{kind} {}", values::remove_from_key(channel))));
                }
                (_, "message" | "pmessage" | "smessage") => self.expected = Expected::Channel(element.text),
                (_, kind) if kind.ends_with("subscribe") => {}
                (Expected::PushType, kind) => events.push(Event::message(values::remove_from_key(kind))),
                (Expected::MessageType, _) => self.on_response(&element, events)?,
            }
        }
        Ok(())
    }

    fn is_recognized(&self) -> bool {
        self.recognized
    }
}

impl Redis {
    fn on_response(&mut self, element: &Element, events: &mut Vec<Event>) -> Result<(), ParseError> {
        let Some((name, access)) = self.pending.pop_front().ok_or(ParseError)? else { return Ok(()) };
        // A write that finds nothing to do often returns 0, as in `SETNX` or `ZREM`.
        let is_zero = element.kind == b':' && element.text == "0";
        let kind = match element.kind {
            _ if !element.is_root => ResponseKind::Content,
            b'-' | b'!' => ResponseKind::error(access),
            _ => ResponseKind::success(element.is_empty || (is_zero && access.may_write())),
        };
        events.push(Event::response(name, kind));
        Ok(())
    }

    fn on_command(&mut self, events: &mut Vec<Event>) -> Result<(), ParseError> {
        let words = mem::take(&mut self.words);
        let (command, arguments) = words.split_first().ok_or(ParseError)?;
        require(!command.is_empty() && command.bytes().all(|byte| byte.is_ascii_graphic()))?;
        let command = command.to_ascii_uppercase();

        let mut request = None;
        match command.as_str() {
            // Stop parsing, because responses no longer pair up with commands after these commands.
            "MONITOR" | "SYNC" | "PSYNC" => return Err(ParseError),
            "CLIENT" => require(!arguments.first().is_some_and(|word| word.eq_ignore_ascii_case("REPLY")))?,
            // The server confirms these with a push for each channel, instead of a response.
            _ if command.ends_with("SUBSCRIBE") => {
                self.has_subscribed = true;
                return Ok(());
            }
            "ASKING" | "AUTH" | "COMMAND" | "ECHO" | "HELLO" | "INFO" | "PING" | "QUIT" | "READONLY"
            | "REPLCONF" | "SCRIPT" | "SELECT" | "UNWATCH" | "WATCH" => {}
            "MULTI" => self.queued = Some((Vec::new(), Access::Read)),
            "DISCARD" | "RESET" => self.queued = None,
            "EXEC" => {
                if let Some((queued, access)) = self.queued.take()
                    && !queued.is_empty()
                {
                    request = Some((format!("EXEC after {}", queued.join(", ")), access));
                }
            }
            _ => request = Some((command_name(&command, arguments), command_access(&command))),
        }
        if let Some((queued, queued_access)) = &mut self.queued
            && let Some((name, access)) = request.take()
        {
            *queued_access = access.max(*queued_access);
            if queued.len() < MAX_QUEUED_NAMES && !queued.contains(&name) {
                queued.push(name);
            }
        }
        let request = request.map(|(name, access)| (values::limit_length(name), access));
        enqueue(&mut self.pending, request.clone())?;
        events.extend(request.map(|(name, access)| Event::request(name, access)));
        Ok(())
    }
}

fn command_access(command: &str) -> Access {
    match command {
        "EVAL" | "EVALSHA" | "FCALL" => Access::Unknown,
        _ if READ_COMMANDS.split(' ').any(|read| read == command) => Access::Read,
        _ => Access::Write,
    }
}

fn command_name(command: &str, arguments: &[String]) -> String {
    let key = match command.trim_end_matches("_RO") {
        "EVAL" | "EVALSHA" | "FCALL" => return script_name(command, arguments),
        "XREAD" | "XREADGROUP" => {
            arguments.iter().skip_while(|word| !word.eq_ignore_ascii_case("STREAMS")).nth(1)
        }
        "LMPOP" | "ZMPOP" => arguments.get(1),
        "BLMPOP" | "BZMPOP" => arguments.get(2),
        _ => arguments.first(),
    };
    match key {
        Some(key) => format!("{command} {}", values::remove_from_key(key)),
        None => command.to_owned(),
    }
}

fn script_name(command: &str, arguments: &[String]) -> String {
    let [script, key_count, rest @ ..] = arguments else { return command.to_owned() };
    let key_count: usize = key_count.parse().unwrap_or_default();
    let mut parts = vec![command.to_owned()];
    if command.starts_with("FCALL") {
        parts.push(values::remove_from_key(script));
    }
    if key_count > 0
        && let Some(key) = rest.first()
    {
        parts.push(values::remove_from_key(key));
    }
    // Distinguish script calls on the same key. Use the first argument if it looks like an action, such as
    // `fetch` or `ack`. Otherwise use a fingerprint of the script's SHA.
    if let Some(action) = rest.get(key_count)
        && !action.is_empty()
        && action.split('_').all(values::is_word)
    {
        parts.push(action.clone());
    } else if command.starts_with("EVALSHA") {
        parts.push(values::fingerprint(script));
    }
    parts.join(" ")
}

/// Reads the values in one direction as a flat sequence, so that nesting needs no stack.
#[derive(Debug, Default)]
struct Elements {
    reader: Reader,
    /// The number of elements that the current top-level value still lacks.
    remaining: usize,
    /// A bulk string whose header has been read but whose contents are incomplete, and its length.
    string: Option<(Element, usize)>,
}

/// A scalar, or the header of an aggregate.
#[derive(Debug)]
struct Element {
    kind: u8,
    is_root: bool,
    /// True for nil, and for an aggregate without elements.
    is_empty: bool,
    /// The beginning of a string, or the digits of a number.
    text: String,
}

impl Elements {
    fn read(&mut self, input: &mut &[u8]) -> Result<Option<Element>, ParseError> {
        if self.string.is_some() {
            return Ok(self.read_string(input));
        }
        let Some(line) = self.reader.line(input) else { return Ok(None) };
        let (&kind, rest) = line.split_first().ok_or(ParseError)?;
        let mut element =
            Element { kind, is_root: self.remaining == 0, is_empty: kind == b'_', text: String::new() };
        self.remaining = self.remaining.saturating_sub(1);
        match kind {
            b'$' | b'*' if rest == b"-1" => element.is_empty = true,
            b'$' | b'=' | b'!' => {
                self.string = Some((element, decimal(rest)?));
                return Ok(self.read_string(input));
            }
            b'*' | b'~' | b'>' | b'%' => {
                let count: usize = decimal(rest)?;
                let children = if kind == b'%' { count.saturating_mul(2) } else { count };
                self.remaining = self.remaining.checked_add(children).ok_or(ParseError)?;
                element.is_empty = count == 0;
            }
            b'+' | b':' => {
                element.text = String::from_utf8_lossy(&rest[..rest.len().min(MAX_WORD_LENGTH)]).into();
            }
            _ => require(b"-_,#(".contains(&kind))?,
        }
        Ok(Some(element))
    }

    fn read_string(&mut self, input: &mut &[u8]) -> Option<Element> {
        let &(_, length) = self.string.as_ref()?;
        let bytes = self.reader.message(input, length.saturating_add("\r\n".len()))?;
        let (mut element, _) = self.string.take()?;
        element.text = String::from_utf8_lossy(&bytes[..length.min(MAX_WORD_LENGTH)]).into_owned();
        Some(element)
    }
}
