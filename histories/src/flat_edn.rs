//! A fast path for parsing transactions in EDN.
//!
//! Most maps in Elle's histories use the same few fields, which this module parses directly. Everything else,
//! including invalid input, falls back to the general parser, which reports any errors.

use crate::flat_steps::{Cursor, StepParser};
use crate::json::Type;
use crate::names::Process;
use crate::ops::txn::Steps;

/// The fields of a map whose `:f` is `:txn`.
#[derive(Debug)]
pub(crate) struct TxnMap {
    pub(crate) index: Option<u64>,
    pub(crate) time: Option<u64>,
    pub(crate) process: Process,
    pub(crate) kind: Type,
    pub(crate) steps: Steps,
    pub(crate) error: Option<String>,
}

/// Parses a transaction map, or returns `None` to fall back to the general parser.
pub(crate) fn read(text: &str, parser: &mut StepParser) -> Option<TxnMap> {
    let mut cursor = Cursor::<true>::new(text.strip_prefix("#jepsen.history.Op").unwrap_or(text));
    let (mut index, mut time, mut process, mut kind) = (None, None, None, None);
    let (mut f, mut value, mut error) = (None, None, None);
    let count = |cursor: &mut Cursor<'_, true>| u64::try_from(cursor.number()?).ok();
    cursor.take(b'{')?;
    while cursor.take(b'}').is_none() {
        match cursor.name()? {
            "index" => once(&mut index, count(&mut cursor)?)?,
            "time" => once(&mut time, count(&mut cursor)?)?,
            "process" => once(&mut process, Process(count(&mut cursor)?))?,
            "type" => once(&mut kind, Type::named(cursor.name()?)?)?,
            "f" => once(&mut f, cursor.name()?)?,
            "error" => once(&mut error, cursor.name()?.to_owned())?,
            "value" => {
                cursor = Cursor::new(parser.parse::<true>(cursor.rest())?);
                once(&mut value, ())?;
            }
            _ => return None,
        }
    }
    if f != Some("txn") || value.is_none() || !cursor.rest().is_empty() {
        return None;
    }
    let kind = kind?;
    Some(TxnMap { index, time, process: process?, kind, steps: parser.take(kind), error })
}

/// Sets a field. Returns `None` if it was already set.
fn once<T>(field: &mut Option<T>, value: T) -> Option<()> {
    if field.is_some() {
        return None;
    }
    *field = Some(value);
    Some(())
}
