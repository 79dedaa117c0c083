//! Commands that treat a whole string as a bitmap: `BITCOUNT`, `BITPOS` and `BITOP`.

use std::ops::Range;

use super::{Call, Done};
use crate::command::{CommandError, Expires, number};
use crate::events::Classes;

/// Parses the optional `BIT` or `BYTE` argument of a range. Returns the number of bits per position: 1 or 8.
fn unit(word: Option<&&[u8]>) -> Result<usize, CommandError> {
    match word {
        Some(word) if word.eq_ignore_ascii_case(b"bit") => Ok(1),
        Some(word) if !word.eq_ignore_ascii_case(b"byte") => Err(CommandError::Syntax),
        _ => Ok(8),
    }
}

/// Converts two inclusive positions, which count from the end if negative, into a range of bits.
fn bit_range(first: i64, last: i64, unit: usize, string: &[u8]) -> Range<usize> {
    let len = string.len() * 8 / unit;
    let resolve = |position: i64| {
        let distance = usize::try_from(position.unsigned_abs()).unwrap_or(usize::MAX);
        if position < 0 { len.saturating_sub(distance) } else { distance }
    };
    let end = resolve(last).saturating_add(1).min(len);
    resolve(first).min(end) * unit..end * unit
}

/// Returns the mask of the bits in the byte at `index` that are within the range.
fn mask(index: usize, bits: &Range<usize>) -> u8 {
    let from_start = u8::MAX >> bits.start.saturating_sub(index * 8);
    let to_end = u8::MAX << (index * 8 + 8).saturating_sub(bits.end);
    from_start & to_end
}

pub(crate) fn bitcount(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let Some(string) = call.string(Call::read, arguments[0])?.0 else { return call.integer(0) };
    let bits = match &arguments[1..] {
        [] => 0..string.len() * 8,
        [first, last, rest @ ..] if rest.len() <= 1 => match (number(first)?, number(last)?) {
            (first, last) if last < first && first < 0 => 0..0,
            (first, last) => bit_range(first, last, unit(rest.first())?, string),
        },
        _ => return Err(CommandError::Syntax),
    };
    if bits.is_empty() {
        return call.integer(0);
    }

    // Count whole bytes eight at a time, and then subtract the bits outside of the range.
    let (first, last) = (bits.start / 8, (bits.end - 1) / 8);
    let (words, rest) = string[first..=last].as_chunks();
    let words = words.iter().map(|word| u64::from_ne_bytes(*word).count_ones());
    let all: u64 = words.chain(rest.iter().map(|byte| byte.count_ones())).map(u64::from).sum();
    let outside = |index: usize| u64::from((string[index] & !mask(index, &bits)).count_ones());
    let count = all - outside(first) - if last > first { outside(last) } else { 0 };
    call.integer(count)
}

pub(crate) fn bitpos(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    // Choose an XOR mask that turns the wanted bit into a 1, so that the search below only has to find a 1.
    let inverted = match number(arguments[1])? {
        0 => u8::MAX,
        1 => 0,
        _ => return Err(CommandError::Other("ERR The bit argument must be 1 or 0.")),
    };
    let Some(string) = call.string(Call::read, arguments[0])?.0 else {
        return call.integer(if inverted == 0 { -1 } else { 0 });
    };
    if arguments.len() > 5 {
        return Err(CommandError::Syntax);
    }
    let first = arguments.get(2).map_or(Ok(0), |first| number(first))?;
    let unit = unit(arguments.get(4))?;
    let last = arguments.get(3).map(|last| number(last)).transpose()?;
    let bits = bit_range(first, last.unwrap_or(-1), unit, string);
    if bits.is_empty() {
        return call.integer(-1);
    }
    let found =
        (bits.start / 8..bits.end.div_ceil(8)).filter(|index| string[*index] != inverted).find_map(|index| {
            let byte = (string[index] ^ inverted) & mask(index, &bits);
            (byte != 0).then(|| index * 8 + byte.leading_zeros() as usize)
        });
    match found {
        Some(position) => call.integer(position),
        // If the range has no explicit end, treat the string as padded with zeros. The first 0 is then just
        // past its end.
        None if inverted != 0 && last.is_none() => call.integer(bits.end),
        None => call.integer(-1),
    }
}

pub(crate) fn bitop(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (key, sources) = (arguments[1], &arguments[2..]);
    let operation = arguments[0].to_ascii_lowercase();
    match &*operation {
        b"not" if sources.len() > 1 => {
            return Err(CommandError::Other("ERR BITOP NOT must be called with a single source key."));
        }
        b"and" | b"or" | b"xor" | b"not" => {}
        _ => return Err(CommandError::Syntax),
    }
    let mut result = call.string(Call::read, sources[0])?.0.unwrap_or_default().to_vec();
    for source in &sources[1..] {
        // Treat the shorter operand as padded with zeros.
        let source = call.string(Call::read, source)?.0.unwrap_or_default();
        result.resize(result.len().max(source.len()), 0);
        let (shared, rest) = result.split_at_mut(source.len());
        let pairs = shared.iter_mut().zip(source);
        match &*operation {
            b"or" => pairs.for_each(|(byte, other)| *byte |= other),
            b"xor" => pairs.for_each(|(byte, other)| *byte ^= other),
            _ => {
                pairs.for_each(|(byte, other)| *byte &= other);
                rest.fill(0);
            }
        }
    }
    if operation == b"not" {
        for byte in &mut result {
            *byte = !*byte;
        }
    }
    if result.is_empty() {
        call.delete(key);
    } else {
        call.put(key, &result, Expires::Never);
        call.notify(Classes::STRING, "set", key);
    }
    call.integer(result.len())
}
