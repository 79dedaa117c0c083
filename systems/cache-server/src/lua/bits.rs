//! The Lua `bit` library, which operates on the low 32 bits of numbers.

use mlua::{Lua, Result, Table, Variadic};

#[expect(clippy::cast_possible_truncation, reason = "only the low bits count")]
fn low(number: f64) -> i32 {
    number.round_ties_even() as i64 as i32
}

/// A binary operation that is folded over a function's arguments, from left to right.
type Fold = fn(i32, i32) -> i32;

pub(crate) fn functions(lua: &Lua) -> Result<Table> {
    let folds: [(&str, Fold); 9] = [
        ("tobit", |first, _| first),
        ("band", |a, b| a & b),
        ("bor", |a, b| a | b),
        ("bxor", |a, b| a ^ b),
        ("lshift", |a, by| a.wrapping_shl(by.cast_unsigned())),
        ("rshift", |a, by| a.cast_unsigned().wrapping_shr(by.cast_unsigned()).cast_signed()),
        ("arshift", |a, by| a.wrapping_shr(by.cast_unsigned())),
        ("rol", |a, by| a.rotate_left(by.cast_unsigned())),
        ("ror", |a, by| a.rotate_right(by.cast_unsigned())),
    ];
    let table = lua.create_table()?;
    for (name, fold) in folds {
        let function = move |_: &Lua, (first, rest): (f64, Variadic<f64>)| {
            Ok(rest.iter().copied().map(low).fold(low(first), fold))
        };
        table.set(name, lua.create_function(function)?)?;
    }
    table.set("bnot", lua.create_function(|_, number| Ok(!low(number)))?)?;
    table.set("bswap", lua.create_function(|_, number| Ok(low(number).swap_bytes()))?)?;
    // A negative digit count selects uppercase.
    let tohex = |_: &Lua, (number, digits): (f64, Option<i32>)| {
        let (number, digits) = (low(number), digits.unwrap_or(8));
        let text = if digits < 0 { format!("{number:08X}") } else { format!("{number:08x}") };
        Ok(text[8_usize.saturating_sub(digits.unsigned_abs() as usize)..].to_owned())
    };
    table.set("tohex", lua.create_function(tohex)?)?;
    Ok(table)
}
