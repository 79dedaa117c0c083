//! Interruptible versions of the Lua `string` functions that take a [pattern](crate::lua::pattern).
//! `interruptible.lua` builds `gmatch` and `gsub` on top of them.

use std::ops::Range;

use mlua::{Error, Lua, LuaString, MultiValue, Result, Table, Value};

use crate::lua::library::{exceeds_memory_limit, may_go_on};
use crate::lua::pattern::{Capture, Matcher, until_zero};

/// A pattern without any of these bytes is plain text.
const SPECIAL: &[u8] = b"^$*+?.([%-";

pub(crate) fn functions(lua: &Lua) -> Result<Table> {
    lua.create_table_from([
        ("find", lua.create_function(find)?),
        ("match", lua.create_function(first_match)?),
        ("next_match", lua.create_function(next_match)?),
        ("replace", lua.create_function(replace)?),
    ])
}

/// Converts a Lua position to an offset. Positions start at 1, and negative ones count from the end.
#[expect(clippy::cast_possible_truncation, reason = "Lua cuts off fractions, too")]
fn offset(position: Option<f64>, text: &[u8]) -> usize {
    let position = position.map_or(1, |position| position as isize);
    match usize::try_from(position) {
        Ok(position) => position.saturating_sub(1).min(text.len()),
        Err(_) => text.len().saturating_add_signed(position),
    }
}

fn integer(number: usize) -> Value {
    Value::Integer(i64::try_from(number).expect("a string offset fits in an i64"))
}

/// Converts a match's range to Lua's start and end positions, which are 1-based and inclusive.
fn positions(found: &Range<usize>) -> MultiValue {
    [integer(found.start + 1), integer(found.end)].into_iter().collect()
}

fn no_match() -> MultiValue {
    [Value::Nil].into_iter().collect()
}

/// Appends a match's captures to `values`, or `whole` if the pattern has no captures.
fn with_captures(
    lua: &Lua,
    text: &[u8],
    matcher: &Matcher<'_>,
    whole: Option<Range<usize>>,
    mut values: MultiValue,
) -> Result<MultiValue> {
    let whole = whole.filter(|_| matcher.captures.is_empty()).map(Capture::Text);
    for capture in matcher.captures.iter().chain(&whole) {
        values.push_back(match capture {
            Capture::Text(range) => Value::String(lua.create_string(&text[range.clone()])?),
            Capture::Position(at) => integer(at + 1),
        });
    }
    Ok(values)
}

/// Implements `string.find`.
fn find(
    lua: &Lua,
    (text, pattern, from, is_plain): (LuaString, LuaString, Option<f64>, bool),
) -> Result<MultiValue> {
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let from = offset(from, &text);
    if is_plain || !until_zero(&pattern).iter().any(|byte| SPECIAL.contains(byte)) {
        // This search needs no interruption checks, because it takes linear time, unlike Lua's.
        let start = memchr::memmem::find(&text[from..], &pattern).map(|skipped| from + skipped);
        return Ok(start.map_or_else(no_match, |start| positions(&(start..start + pattern.len()))));
    }
    let mut matcher = Matcher::new(&text, &pattern, true, may_go_on)?;
    let Some(found) = matcher.search(from)? else { return Ok(no_match()) };
    with_captures(lua, &text, &matcher, None, positions(&found))
}

/// Implements `string.match`.
fn first_match(lua: &Lua, (text, pattern, from): (LuaString, LuaString, Option<f64>)) -> Result<MultiValue> {
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let mut matcher = Matcher::new(&text, &pattern, true, may_go_on)?;
    let Some(found) = matcher.search(offset(from, &text))? else { return Ok(no_match()) };
    with_captures(lua, &text, &matcher, Some(found), MultiValue::new())
}

/// Returns the positions and captures of the first match at or after offset `from`. An offset beyond the end
/// of the string finds nothing.
fn next_match(
    lua: &Lua,
    (text, pattern, from, may_anchor): (LuaString, LuaString, usize, bool),
) -> Result<MultiValue> {
    let (text, pattern) = (text.as_bytes(), pattern.as_bytes());
    let mut matcher = Matcher::new(&text, &pattern, may_anchor, may_go_on)?;
    let Some(found) = matcher.search(from)? else { return Ok(no_match()) };
    with_captures(lua, &text, &matcher, Some(found.clone()), positions(&found))
}

/// `string.gsub` with a string as the replacement.
fn replace(
    lua: &Lua,
    (text, pattern, template, max): (LuaString, LuaString, LuaString, Option<f64>),
) -> Result<(LuaString, u32)> {
    let (text, pattern, template) = (text.as_bytes(), pattern.as_bytes(), template.as_bytes());
    let mut matcher = Matcher::new(&text, &pattern, true, may_go_on)?;
    let (mut out, mut count) = (Vec::new(), 0);
    let (mut copied, mut from) = (0, 0);
    while max.is_none_or(|max| f64::from(count + 1) <= max)
        && let Some(found) = matcher.search(from)?
    {
        count += 1;
        out.extend_from_slice(&text[copied..found.start]);
        expand(&template, &text, &found, &matcher.captures, &mut out)?;
        matcher.spend(1 + template.len())?;
        copied = found.end;
        from = found.end + usize::from(found.is_empty());
        if matcher.is_anchored() {
            break;
        }
    }
    out.extend_from_slice(&text[copied..]);
    Ok((lua.create_string(out)?, count))
}

/// Adds the replacement for one match to `out`: `%0` stands for the match, and `%1` to `%9` for its captures.
fn expand(
    template: &[u8],
    text: &[u8],
    found: &Range<usize>,
    captures: &[Capture],
    out: &mut Vec<u8>,
) -> Result<()> {
    let mut bytes = template.iter().copied();
    while let Some(byte) = bytes.next() {
        if byte != b'%' {
            out.push(byte);
            continue;
        }
        // After a trailing `%`, Lua reads the string's NUL terminator.
        match bytes.next().unwrap_or(0) {
            b'0' => out.extend_from_slice(&text[found.clone()]),
            b'1' if captures.is_empty() => out.extend_from_slice(&text[found.clone()]),
            digit @ b'1'..=b'9' => match captures.get(usize::from(digit - b'1')) {
                Some(Capture::Text(range)) => out.extend_from_slice(&text[range.clone()]),
                Some(Capture::Position(at)) => out.extend((at + 1).to_string().bytes()),
                None => return Err(Error::runtime("invalid capture index")),
            },
            escaped => out.push(escaped),
        }
        check_length(out)?;
    }
    check_length(out)
}

/// Limits the size of a `gsub` result. It is built in Rust, where the interpreter's memory limit doesn't
/// apply.
fn check_length(out: &[u8]) -> Result<()> {
    if exceeds_memory_limit(out.len()) { Err(Error::runtime("not enough memory")) } else { Ok(()) }
}
