//! Parses byte sizes such as `16mb` in command-line flags.

/// Parses a number of bytes as Redis writes it: `k`, `m` and `g` are powers of 1000, `kb`, `mb` and `gb`
/// of 1024.
///
/// # Errors
/// The number or unit is invalid, or the size overflows `u64`.
pub fn size(text: &str) -> Result<u64, &'static str> {
    let lower = text.to_ascii_lowercase();
    let (number, unit) = lower.split_at(lower.find(|c: char| !c.is_ascii_digit()).unwrap_or(lower.len()));
    let unit = match unit {
        "" | "b" => 1,
        "k" => 1000,
        "kb" => 1 << 10,
        "m" => 1_000_000,
        "mb" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" => 1 << 30,
        _ => return Err("the units are b, k, kb, m, mb, g and gb"),
    };
    let number: u64 = number.parse().map_err(|_| "not a number of bytes, such as 104857600 or 100mb")?;
    number.checked_mul(unit).ok_or("too large")
}
