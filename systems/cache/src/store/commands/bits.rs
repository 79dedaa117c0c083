//! Bit-level string commands. Bit 0 is the first byte's most significant bit, and bits past the end read as
//! zero.

use super::{Call, Done, copy};
use crate::command::{CommandError, integer, number};
use crate::effect::Effect;
use crate::events::Classes;
use crate::reply::{self, Sink as _};

const OFFSET: CommandError = CommandError::Other("ERR bit offset is not an integer or out of range");
const TYPE: CommandError = CommandError::Other(
    "ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.",
);

/// A bit field within a string: an integer that is `bits` wide and starts at bit offset `first`.
#[derive(Clone, Copy)]
struct Field {
    first: usize,
    bits: usize,
    is_signed: bool,
}

/// The behavior when a number doesn't fit in its field.
#[derive(Clone, Copy)]
enum Overflow {
    Wrap,
    Saturate,
    Fail,
}

#[derive(Clone, Copy)]
enum Action {
    Get,
    Set(i64),
    Add(i64),
}

impl Field {
    fn bit(call: &Call<'_, '_>, offset: &[u8]) -> Result<Field, CommandError> {
        Field { first: 0, bits: 1, is_signed: false }.at(call, offset, 1)
    }

    /// Parses a type such as `i16` and an offset. The offset is in bits, or in field widths if it starts with
    /// `#`.
    fn parse(call: &Call<'_, '_>, kind: &[u8], offset: &[u8]) -> Result<Field, CommandError> {
        let (is_signed, bits) = match kind.split_first().and_then(|(sign, bits)| Some((sign, integer(bits)?)))
        {
            Some((b'i', bits @ 1..=64)) => (true, bits),
            Some((b'u', bits @ 1..=63)) => (false, bits),
            _ => return Err(TYPE),
        };
        let field = Field { first: 0, bits: bits.try_into().or(Err(TYPE))?, is_signed };
        offset
            .strip_prefix(b"#")
            .map_or_else(|| field.at(call, offset, 1), |count| field.at(call, count, field.bits))
    }

    fn at(self, call: &Call<'_, '_>, count: &[u8], unit: usize) -> Result<Field, CommandError> {
        let first = integer(count).and_then(|count| usize::try_from(count).ok()?.checked_mul(unit));
        let first = first.filter(|first| first.saturating_add(self.bits - 1) / 8 < call.longest);
        Ok(Field { first: first.ok_or(OFFSET)?, ..self })
    }

    /// Returns the minimum length of a string that contains the field.
    fn end(self) -> usize {
        (self.first + self.bits).div_ceil(8)
    }

    /// Reads the bytes that overlap the field as one big-endian integer. Returns that integer, and the right
    /// shift that moves the field to its lowest bits.
    fn around(self, string: &[u8]) -> (i128, usize) {
        let bytes = (self.first / 8..self.end()).map(|place| string.get(place).copied().unwrap_or(0));
        (bytes.fold(0, |all, byte| all << 8 | i128::from(byte)), 8 * self.end() - self.first - self.bits)
    }

    fn fit(self, number: i128, overflow: Overflow) -> Option<i128> {
        let minimum = if self.is_signed { -(1 << (self.bits - 1)) } else { 0 };
        let wrapped = (number - minimum).rem_euclid(1 << self.bits) + minimum;
        match overflow {
            Overflow::Wrap => Some(wrapped),
            Overflow::Saturate => Some(number.clamp(minimum, minimum + (1 << self.bits) - 1)),
            Overflow::Fail => (wrapped == number).then_some(number),
        }
    }

    fn read(self, string: Option<&[u8]>) -> i128 {
        let (around, behind) = self.around(string.unwrap_or_default());
        self.fit(around >> behind, Overflow::Wrap).unwrap_or(0)
    }

    /// Stores `number` in this field of the string at `key`, extending the string if necessary. Returns true
    /// if the string changed.
    fn write(self, call: &mut Call<'_, '_>, key: &[u8], number: i128) -> Result<bool, CommandError> {
        let string = call.string(Call::find, key)?.0.unwrap_or_default();
        let (old, behind) = self.around(string);
        let mask = ((1 << self.bits) - 1) << behind;
        let new = old & !mask | number << behind & mask;
        let offset = self.first / 8;
        let changes = new != old || string.len() < self.end();
        if changes {
            let bytes = copy(&new.to_be_bytes()[16 - (self.end() - offset)..]);
            call.apply(key, Effect::Overwrite { key: copy(key), offset, bytes });
        }
        Ok(changes)
    }
}

pub(crate) fn getbit(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let bit = Field::bit(call, arguments[1])?.read(call.string(Call::read, arguments[0])?.0);
    call.integer(bit)
}

pub(crate) fn setbit(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (key, field) = (arguments[0], Field::bit(call, arguments[1])?);
    let [digit @ (b'0' | b'1')] = arguments[2] else {
        return Err(CommandError::Other("ERR bit is not an integer or out of range"));
    };
    let old = field.read(call.string(Call::find, key)?.0);
    if field.write(call, key, (digit - b'0').into())? {
        call.notify(Classes::STRING, "setbit", key);
    }
    call.integer(old)
}

fn actions(call: &Call<'_, '_>, mut words: &[&[u8]]) -> Result<Vec<(Field, Action, Overflow)>, CommandError> {
    let (mut actions, mut overflow) = (Vec::new(), Overflow::Wrap);
    while let Some(name) = words.split_off_first() {
        let mut take = |count| words.split_off(..count).ok_or(CommandError::Syntax);
        let name = name.to_ascii_lowercase();
        if name == b"overflow" {
            overflow = match &*take(1)?[0].to_ascii_lowercase() {
                b"wrap" => Overflow::Wrap,
                b"sat" => Overflow::Saturate,
                b"fail" => Overflow::Fail,
                _ => return Err(CommandError::Other("ERR Invalid OVERFLOW type specified")),
            };
            continue;
        }
        let own = match &*name {
            b"get" => take(2)?,
            b"set" | b"incrby" => take(3)?,
            _ => return Err(CommandError::Syntax),
        };
        let field = Field::parse(call, own[0], own[1])?;
        let action = match &*name {
            b"get" => Action::Get,
            b"set" => Action::Set(number(own[2])?),
            _ => Action::Add(number(own[2])?),
        };
        actions.push((field, action, overflow));
    }
    Ok(actions)
}

pub(crate) fn bitfield_ro(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    if actions(call, &arguments[1..])?.iter().any(|(_, action, _)| !matches!(action, Action::Get)) {
        return Err(CommandError::Other("ERR BITFIELD_RO only supports the GET subcommand"));
    }
    bitfield(call, arguments)
}

pub(crate) fn bitfield(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let (key, actions) = (arguments[0], actions(call, &arguments[1..])?);
    call.string(Call::find, key)?;
    reply::list(call.out().out, actions.len());
    // Emit a keyspace event only if the string changed and some write succeeded. These are tracked
    // separately, because a write that fails with an overflow can still extend the string.
    let (mut has_changed, mut has_succeeded) = (false, false);
    for (field, action, overflow) in actions {
        let old = field.read(call.string(Call::find, key)?.0);
        let (new, response) = match action {
            Action::Get => {
                call.integer(old)?;
                continue;
            }
            // For an unsigned field, Redis treats a negative number as a very large one.
            Action::Set(new) => {
                let new = field
                    .fit(if field.is_signed { new.into() } else { new.cast_unsigned().into() }, overflow);
                (new, new.map(|_| old))
            }
            Action::Add(more) => {
                let new = field.fit(old + i128::from(more), overflow);
                (new, new)
            }
        };
        has_succeeded |= new.is_some();
        has_changed |= field.write(call, key, new.unwrap_or(old))?;
        match response {
            Some(response) => call.integer(response)?,
            None => call.out().nil(),
        }
    }
    if has_changed && has_succeeded {
        call.notify(Classes::STRING, "setbit", key);
    }
    Ok(())
}
