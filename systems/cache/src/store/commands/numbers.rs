//! Commands for strings that are numbers.

use super::{Call, Done};
use crate::command::{CommandError, Expires, number};
use crate::events::Classes;

pub(super) const OVERFLOW: CommandError = CommandError::Other("ERR increment or decrement would overflow");
pub(super) const NO_FLOAT: CommandError = CommandError::Other("ERR value is not a valid float");

/// The maximum number of decimal places in the result of a float increment, as in Redis.
const PLACES: usize = 17;

pub(crate) fn incr(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    add(call, arguments[0], arguments.get(1).map_or(Ok(1), |by| number(by))?)
}

pub(crate) fn decr(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let by = arguments.get(1).map_or(Ok(1), |by| number(by))?;
    add(call, arguments[0], by.checked_neg().ok_or(CommandError::Overflow)?)
}

fn add(call: &mut Call<'_, '_>, key: &[u8], by: i64) -> Done {
    let sum = call.string(Call::find, key)?.0.map_or(Ok(0), number)?.checked_add(by).ok_or(OVERFLOW)?;
    call.put(key, sum.to_string().as_bytes(), Expires::Keep);
    call.notify(Classes::STRING, "incrby", key);
    call.integer(sum)
}

pub(crate) fn incrbyfloat(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let old = Float::parse(call.string(Call::find, arguments[0])?.0.unwrap_or(b"0")).ok_or(NO_FLOAT)?;
    let sum = old.plus(Float::parse(arguments[1]).ok_or(NO_FLOAT)?)?;
    call.put(arguments[0], sum.as_bytes(), Expires::Keep);
    call.notify(Classes::STRING, "incrbyfloat", arguments[0]);
    call.text(Some(sum.as_bytes()))
}

/// A floating-point operand. Redis adds with more precision than it prints, so 0.1 + 0.2 gives 0.3. To match
/// that, numbers below 10^21 are added as fixed-point decimals.
#[derive(Clone, Copy)]
pub(super) struct Float {
    pub(super) binary: f64,
    /// The value multiplied by 10 to the power of `PLACES`, if it fits.
    decimal: Option<i128>,
}

impl Float {
    pub(super) fn parse(text: &[u8]) -> Option<Float> {
        let text = str::from_utf8(text).ok()?;
        let binary = text.parse::<f64>().ok().filter(|number| !number.is_nan())?;
        let plain = if text.contains(['e', 'E']) { &binary.to_string() } else { text };
        let (whole, fraction) = plain.split_once('.').unwrap_or((plain, ""));
        Some(Float { binary, decimal: format!("{whole}{fraction:0<PLACES$.PLACES$}").parse().ok() })
    }

    pub(super) fn plus(self, other: Float) -> Result<String, CommandError> {
        if let Some(sum) = self.decimal.zip(other.decimal).and_then(|(one, other)| one.checked_add(other)) {
            let mut text = format!("{sum:0width$}", width = PLACES + 1 + usize::from(sum < 0));
            text.insert(text.len() - PLACES, '.');
            return Ok(text.trim_end_matches('0').trim_end_matches('.').to_owned());
        }
        let sum = self.binary + other.binary;
        sum.is_finite()
            .then(|| sum.to_string())
            .ok_or(CommandError::Other("ERR increment would produce NaN or Infinity"))
    }
}
