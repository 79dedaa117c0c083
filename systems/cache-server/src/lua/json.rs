//! The Lua `cjson` library for encoding and decoding JSON, configured as in Redis.

use std::borrow::Cow;
use std::fmt::Write as _;

use mlua::{Error, Lua, LuaString, Result, Table, Value};
use serde_json::Value as Json;

use crate::lua::library::{exceeds_memory_limit, step};
use crate::lua::values::{MAX_DEPTH, number, with_digits};

/// The estimated ratio of the parsed values' size to the JSON's size. The parser allocates them outside the
/// interpreter's limit.
const DECODED_GROWTH: usize = 16;
/// The number of bytes of a string to encode between calls to [`step`], which enforces the time limit.
const STEP_BYTES: usize = 4096;
/// The base code point for escaping the bytes of a string that isn't UTF-8.
const ESCAPED: u32 = 0x10_fe00;

pub(crate) fn functions(lua: &Lua) -> Result<Table> {
    let encode = lua.create_function(|lua, value: Value| {
        let mut out = Vec::new();
        encode(&value, 0, &mut out)?;
        lua.create_string(out)
    })?;
    let decode = lua.create_function(|lua, text: LuaString| decode(lua, &text.as_bytes()))?;
    lua.create_table_from([
        ("encode", Value::Function(encode)),
        ("decode", Value::Function(decode)),
        ("null", Value::NULL),
    ])
}

fn decode(lua: &Lua, text: &[u8]) -> Result<Value> {
    if exceeds_memory_limit(text.len() * DECODED_GROWTH) {
        return Err(Error::runtime("cjson.decode takes 16 MiB at most"));
    }
    let text = str::from_utf8(text).map_or_else(|_| Cow::Owned(escaped(text)), Cow::Borrowed);
    let json = serde_json::from_str(&text)
        .or_else(|error| serde_json::from_str(&with_escaped_controls(&text)).map_err(|_| error));
    decoded(lua, json.map_err(Error::runtime)?, matches!(text, Cow::Owned(_)))
}

/// Escapes control characters in strings, such as tabs. `cjson` accepts them unescaped, but JSON doesn't.
fn with_escaped_controls(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let (mut is_in_string, mut follows_backslash) = (false, false);
    for character in text.chars() {
        if is_in_string && !follows_backslash && ('\x01'..' ').contains(&character) {
            let _ = write!(out, "\\u{:04x}", u32::from(character));
        } else {
            out.push(character);
        }
        is_in_string ^= character == '"' && !follows_backslash;
        follows_backslash = character == '\\' && !follows_backslash;
    }
    out
}

/// Maps non-ASCII bytes to private-use characters. Lua strings can hold any bytes, but the parser requires
/// UTF-8.
fn escaped(text: &[u8]) -> String {
    let code = |byte: u8| u32::from(byte) + if byte.is_ascii() { 0 } else { ESCAPED };
    text.iter().filter_map(|byte| char::from_u32(code(*byte))).collect()
}

fn unescaped(text: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(text.len());
    for character in text.chars() {
        match u8::try_from(u32::from(character).wrapping_sub(ESCAPED)) {
            Ok(byte) => bytes.push(byte),
            Err(_) => bytes.extend(character.encode_utf8(&mut [0; 4]).bytes()),
        }
    }
    bytes
}

fn decoded(lua: &Lua, json: Json, is_escaped: bool) -> Result<Value> {
    step()?;
    let table = |pairs: &mut dyn Iterator<Item = (Json, Json)>| {
        let table = lua.create_table()?;
        for (key, value) in pairs {
            table.raw_set(decoded(lua, key, is_escaped)?, decoded(lua, value, is_escaped)?)?;
        }
        Ok(Value::Table(table))
    };
    match json {
        Json::Null => Ok(Value::NULL),
        Json::Bool(truth) => Ok(Value::Boolean(truth)),
        Json::Number(number) => Ok(Value::Number(number.as_f64().unwrap_or(f64::NAN))),
        Json::String(text) if is_escaped => lua.create_string(unescaped(&text)).map(Value::String),
        Json::String(text) => lua.create_string(text).map(Value::String),
        Json::Array(elements) => table(&mut (1..).map(Json::from).zip(elements)),
        Json::Object(fields) => table(&mut fields.into_iter().map(|(name, value)| (name.into(), value))),
    }
}

fn encode_error(what: &str) -> Error {
    Error::runtime(format!("Cannot serialise {what}"))
}

fn encode(value: &Value, depth: usize, out: &mut Vec<u8>) -> Result<()> {
    step()?;
    if depth > MAX_DEPTH || exceeds_memory_limit(out.len()) {
        return Err(encode_error("table: too long, or excessive nesting"));
    }
    match (value, number(value)) {
        (_, Some(number)) if number.is_finite() => out.extend(with_digits(number, 14).bytes()),
        (_, Some(_)) => return Err(encode_error("number: must not be NaN or Inf")),
        (Value::Nil | Value::LightUserData(_), _) => out.extend(b"null"),
        (Value::Boolean(truth), _) => out.extend(truth.to_string().bytes()),
        (Value::String(text), _) => string(&text.as_bytes(), out)?,
        (Value::Table(table), _) => encode_table(table, depth + 1, out)?,
        (other, _) => return Err(encode_error(&format!("{}: type not supported", other.type_name()))),
    }
    Ok(())
}

/// Encodes a table as a JSON array if it is non-empty and all of its keys are positive integers, and
/// otherwise as an object.
fn encode_table(table: &Table, depth: usize, out: &mut Vec<u8>) -> Result<()> {
    let mut indexes =
        table.pairs::<Value, Value>().map(|pair| pair.ok()?.0.as_usize().filter(|index| *index > 0));
    let array = indexes.try_fold((0, 0), |(count, last), index| Some((count + 1, index?.max(last))));
    let end = if let Some((count @ 1.., last)) = array {
        if last > 10.max(2 * count) {
            return Err(encode_error("table: excessively sparse array"));
        }
        out.push(b'[');
        (1..=last)
            .try_for_each(|index| encode(&table.raw_get(index)?, depth, out).map(|()| out.push(b',')))?;
        b']'
    } else {
        out.push(b'{');
        table.for_each(|key: Value, value: Value| {
            match (&key, number(&key)) {
                (Value::String(name), _) => string(&name.as_bytes(), out)?,
                (_, Some(number)) => string(with_digits(number, 14).as_bytes(), out)?,
                _ => {
                    return Err(encode_error(&format!(
                        "{}: table key must be a number or string",
                        key.type_name()
                    )));
                }
            }
            out.push(b':');
            encode(&value, depth, out).map(|()| out.push(b','))
        })?;
        b'}'
    };
    out.pop_if(|last| *last == b',');
    out.push(end);
    Ok(())
}

fn string(text: &[u8], out: &mut Vec<u8>) -> Result<()> {
    out.push(b'"');
    for part in text.chunks(STEP_BYTES) {
        step()?;
        if exceeds_memory_limit(out.len()) {
            return Err(encode_error("string: too long"));
        }
        escape(part, out);
    }
    out.push(b'"');
    Ok(())
}

/// Escapes a Lua string for JSON, leaving non-ASCII bytes unchanged.
fn escape(text: &[u8], out: &mut Vec<u8>) {
    for byte in text {
        match b"\"\\/\x08\x0c\n\r\t".iter().position(|special| special == byte) {
            Some(place) => out.extend([b'\\', b"\"\\/bfnrt"[place]]),
            None if byte.is_ascii_control() => out.extend(format!("\\u{byte:04x}").bytes()),
            None => out.push(*byte),
        }
    }
}
