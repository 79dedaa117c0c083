//! Converts between replies and Lua values, as Redis does. Never calls metamethods.

use cache::reply::{self, Counted, Counts, Sink as _};
use mlua::{Error, Lua, Result, Table, Value};

use crate::lua::library::step;

/// The maximum nesting depth. A limit is needed because a table can contain itself.
pub(crate) const MAX_DEPTH: usize = 100;

/// Consumes one reply from the start of `bytes`, and converts it to a Lua value.
pub(crate) fn read(lua: &Lua, bytes: &mut &[u8]) -> Result<Value> {
    let (number, rest) = reply::header(bytes);
    let kind = bytes[0];
    let line = &bytes[1..bytes.len() - rest.len() - 2];
    *bytes = rest;
    let tagged = |tag: &str, value: Value| lua.create_table_from([(tag, value)]).map(Value::Table);
    match (kind, usize::try_from(number)) {
        (b':', _) => Ok(Value::Integer(number)),
        (b'+' | b'-', _) => {
            tagged(if kind == b'+' { "ok" } else { "err" }, Value::String(lua.create_string(line)?))
        }
        (b',', _) => {
            let number = str::from_utf8(line).ok().and_then(|text| text.parse().ok());
            tagged("double", Value::Number(number.unwrap_or(f64::NAN)))
        }
        (b'_', _) => Ok(Value::Nil),
        (_, Err(_)) => Ok(Value::Boolean(false)),
        (b'$', Ok(length)) => {
            *bytes = &rest[length + 2..];
            lua.create_string(&rest[..length]).map(Value::String)
        }
        (_, Ok(count)) => {
            let table = lua.create_table()?;
            for index in 1..=count {
                step()?;
                match (kind, read(lua, bytes)?) {
                    (b'%', key) => table.raw_set(key, read(lua, bytes)?)?,
                    (b'~', element) => table.raw_set(element, true)?,
                    (_, element) => table.raw_set(index, element)?,
                }
            }
            match kind {
                b'*' => Ok(Value::Table(table)),
                _ => tagged(if kind == b'%' { "map" } else { "set" }, Value::Table(table)),
            }
        }
    }
}

/// Encodes a script's return value as a reply.
pub(crate) struct Writer<'a> {
    pub(crate) out: &'a mut Vec<u8>,
    /// True if the client uses RESP3.
    pub(crate) speaks_resp3: bool,
    /// True if the script has called `redis.setresp(3)`. A Lua `false` then becomes a boolean reply instead
    /// of null.
    pub(crate) has_booleans: bool,
    /// The maximum length of `out`.
    pub(crate) max_length: usize,
}

impl Writer<'_> {
    pub(crate) fn write(&mut self, value: &Value, depth: usize) -> Result<()> {
        step()?;
        if depth > MAX_DEPTH || self.out.len() > self.max_length {
            return Err(Error::runtime(
                "reached lua stack limit: the reply is too long, or nested too deeply",
            ));
        }
        match value {
            Value::String(text) => reply::text(self.out, &text.as_bytes()),
            Value::Integer(number) => reply::integer(self.out, *number),
            #[expect(clippy::cast_possible_truncation, reason = "Redis drops the fraction")]
            Value::Number(number) => reply::integer(self.out, *number as i64),
            Value::Boolean(truth) if self.has_booleans && self.speaks_resp3 => {
                self.line('#', if *truth { "t" } else { "f" });
            }
            Value::Boolean(truth) if self.has_booleans || *truth => reply::integer(self.out, (*truth).into()),
            Value::Table(table) => self.table(table, depth + 1)?,
            _ => self.sink(&mut Counts::default()).nil(),
        }
        Ok(())
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        for tag in ["err", "ok", "double", "big_number", "verbatim_string", "map", "set"] {
            match (tag, table.raw_get(tag)?) {
                ("err", Value::String(text)) => self.line('-', &text.to_string_lossy()),
                ("ok", Value::String(text)) => self.line('+', &text.to_string_lossy()),
                ("big_number", Value::String(text)) => self.line('(', &text.to_string_lossy()),
                ("double", value) if let Some(number) = number(&value) => {
                    self.line(',', &with_digits(number, 17));
                }
                ("verbatim_string", Value::Table(verbatim))
                    if let Value::String(format) = verbatim.raw_get("format")?
                        && let Value::String(text) = verbatim.raw_get("string")? =>
                {
                    self.verbatim(&format.as_bytes(), &text.as_bytes());
                }
                ("map", Value::Table(map)) => {
                    self.sink(&mut Counts::default()).map(map.pairs::<Value, Value>().count());
                    map.for_each(|key: Value, value: Value| {
                        self.write(&key, depth).and_then(|()| self.write(&value, depth))
                    })?;
                }
                ("set", Value::Table(set)) => {
                    self.sink(&mut Counts::default()).set(set.pairs::<Value, Value>().count());
                    set.for_each(|key: Value, _: Value| self.write(&key, depth))?;
                }
                _ => continue,
            }
            return Ok(());
        }
        reply::list(self.out, table.sequence_values::<Value>().count());
        table.sequence_values().try_for_each(|element| self.write(&element?, depth))
    }

    /// Writes a single-line reply. In RESP2, types that only RESP3 has become bulk strings.
    fn line(&mut self, kind: char, text: &str) {
        let text = text.replace(['\r', '\n'], " ");
        if self.speaks_resp3 || matches!(kind, '+' | '-') {
            self.out.extend(format!("{kind}{text}\r\n").bytes());
        } else {
            reply::text(self.out, text.as_bytes());
        }
    }

    /// Writes a RESP3 verbatim string with a three-byte format such as `txt`. In RESP2, writes a plain bulk
    /// string.
    fn verbatim(&mut self, format: &[u8], text: &[u8]) {
        if !self.speaks_resp3 {
            return reply::text(self.out, text);
        }
        self.out.extend(format!("={}\r\n", text.len() + 4).bytes());
        self.out.extend(format.iter().chain(b"   ").take(3));
        self.out.push(b':');
        self.out.extend(text);
        self.out.extend(b"\r\n");
    }

    fn sink<'a>(&'a mut self, counts: &'a mut Counts) -> Counted<'a> {
        Counted { out: self.out, speaks_resp3: self.speaks_resp3, counts }
    }
}

#[expect(clippy::cast_precision_loss, reason = "every number of Lua 5.1 is a float")]
pub(crate) fn number(value: &Value) -> Option<f64> {
    value.as_number().or(value.as_integer().map(|integer| integer as f64))
}

/// Formats a number with at most `digits` significant digits, like C's `%g`.
pub(crate) fn with_digits(number: f64, digits: u8) -> String {
    if number.fract() == 0.0 && number.abs() < 1e14 {
        return number.to_string();
    }
    let short = |text: &str| {
        if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.') } else { text }.to_owned()
    };
    let scientific = format!("{number:.*e}", usize::from(digits - 1));
    let Some((mantissa, Ok(exponent))) =
        scientific.split_once('e').map(|(mantissa, rest)| (mantissa, rest.parse::<i32>()))
    else {
        return scientific.to_lowercase();
    };
    match usize::try_from(i32::from(digits) - 1 - exponent) {
        Ok(places) if exponent >= -4 => short(&format!("{number:.places$}")),
        _ => format!("{}e{exponent:+03}", short(mantissa)),
    }
}
