//! The binary encoding of the records in a projection's state. Equal records have equal bytes, on every node
//! and in every build.
//!
//! All numbers are little-endian. A string is encoded as its length (u32) followed by its bytes.

use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes, TryGetError};

use crate::fold::Record;
use crate::value::Value;

const NULL: u8 = 0;
const FALSE: u8 = 1;
const TRUE: u8 = 2;
const INTEGER: u8 = 3;
const NUMBER: u8 = 4;
const TEXT: u8 = 5;
const LIST: u8 = 6;
const OBJECT: u8 = 7;
/// The maximum nesting depth of values. The JSON parser has a lower limit.
const DEPTH: usize = 200;

/// The bytes are not a valid record.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("it has a malformed record")]
pub(crate) struct Malformed;

impl From<TryGetError> for Malformed {
    fn from(_: TryGetError) -> Malformed {
        Malformed
    }
}

fn length(length: usize) -> u32 {
    u32::try_from(length).expect("an event has at most 32 MiB, and a record is kept in memory")
}

fn put_text(text: &[u8], out: &mut Vec<u8>) {
    out.put_u32_le(length(text.len()));
    out.put_slice(text);
}

/// Appends a key and its record.
pub(crate) fn put(key: &[u8], record: &Record, out: &mut Vec<u8>) {
    put_text(key, out);
    out.put_u32_le(length(record.len()));
    for (field, value) in record {
        put_text(field.as_bytes(), out);
        put_value(value, out);
    }
}

fn put_value(value: &Value, out: &mut Vec<u8>) {
    match value {
        Value::Null => out.put_u8(NULL),
        Value::Bool(is) => out.put_u8(if *is { TRUE } else { FALSE }),
        Value::Integer(integer) => {
            out.put_u8(INTEGER);
            out.put_i128_le(*integer);
        }
        Value::Number(number) => {
            out.put_u8(NUMBER);
            out.put_f64_le(*number);
        }
        Value::Text(text) => {
            out.put_u8(TEXT);
            put_text(text.as_bytes(), out);
        }
        Value::List(all) => {
            out.put_u8(LIST);
            out.put_u32_le(length(all.len()));
            for value in all {
                put_value(value, out);
            }
        }
        Value::Object(fields) => {
            out.put_u8(OBJECT);
            out.put_u32_le(length(fields.len()));
            for (name, value) in fields {
                put_text(name.as_bytes(), out);
                put_value(value, out);
            }
        }
    }
}

fn get_text(from: &mut Bytes) -> Result<String, Malformed> {
    let length = usize::try_from(from.try_get_u32_le()?).map_err(|_| Malformed)?;
    if length > from.len() {
        return Err(Malformed);
    }
    String::from_utf8(from.split_to(length).into()).map_err(|_| Malformed)
}

/// Decodes a key and its record from the start of `from`.
pub(crate) fn get(from: &mut Bytes) -> Result<(String, Arc<Record>), Malformed> {
    let key = get_text(from)?;
    let mut record = Record::new();
    for _ in 0..from.try_get_u32_le()? {
        record.insert(get_text(from)?, get_value(from, 0)?);
    }
    Ok((key, Arc::new(record)))
}

fn get_value(from: &mut Bytes, depth: usize) -> Result<Value, Malformed> {
    if depth > DEPTH {
        return Err(Malformed);
    }
    Ok(match from.try_get_u8()? {
        NULL => Value::Null,
        FALSE => Value::Bool(false),
        TRUE => Value::Bool(true),
        INTEGER => Value::Integer(from.try_get_i128_le()?),
        NUMBER => Value::Number(from.try_get_f64_le()?),
        TEXT => Value::Text(get_text(from)?),
        LIST => {
            let count = from.try_get_u32_le()?;
            Value::List((0..count).map(|_| get_value(from, depth + 1)).collect::<Result<_, _>>()?)
        }
        OBJECT => {
            let count = from.try_get_u32_le()?;
            let mut field = || Ok::<_, Malformed>((get_text(from)?, get_value(from, depth + 1)?));
            Value::Object((0..count).map(|_| field()).collect::<Result<_, _>>()?)
        }
        _ => return Err(Malformed),
    })
}
