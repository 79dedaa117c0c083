//! Parses and formats sorted set scores like Redis 7.0, which uses `strtod` and `%.17g`.

use crate::reply;

/// Parses a number. A magnitude that is out of range becomes infinity or zero.
pub(crate) fn parse_saturating(text: &[u8]) -> Option<f64> {
    let text = str::from_utf8(text).ok()?;
    #[expect(clippy::cast_precision_loss, reason = "a decimal number is rounded too")]
    let hexadecimal = || Some(u64::from_str_radix(text.strip_prefix("0x")?, 16).ok()? as f64);
    text.parse().ok().or_else(hexadecimal).filter(|number: &f64| !number.is_nan())
}

/// Parses a number, and rejects a magnitude that is out of range.
pub(crate) fn parse(text: &[u8]) -> Option<f64> {
    let number = parse_saturating(text)?;
    let mut mantissa = text.iter().take_while(|byte| !byte.eq_ignore_ascii_case(&b'e'));
    let is_out_of_range =
        (number.is_infinite() || number == 0.0) && mantissa.any(|byte| (b'1'..=b'9').contains(byte));
    (!is_out_of_range).then_some(number)
}

/// Writes a number as a RESP3 double if `as_double` is true, and as a bulk string otherwise.
pub(crate) fn write(out: &mut Vec<u8>, number: f64, as_double: bool) {
    let text = format(number);
    if as_double {
        reply::line(out, b',', text.as_bytes());
    } else {
        reply::text(out, text.as_bytes());
    }
}

fn format(number: f64) -> String {
    if number.fract() == 0.0 && number.abs() < 1e17 {
        #[expect(clippy::cast_possible_truncation, reason = "the number is an integer in range")]
        let integer = number as i64;
        return if integer == 0 && number.is_sign_negative() { "-0".to_owned() } else { integer.to_string() };
    }
    let scientific = format!("{number:.16e}");
    let Some((mantissa, exponent)) = scientific.split_once('e') else { return scientific };
    let exponent: i32 = exponent.parse().expect("the exponent is a number");
    let trim = |text: &str| text.trim_end_matches('0').trim_end_matches('.').to_owned();
    match usize::try_from(16 - exponent) {
        Ok(places) if exponent >= -4 => trim(&format!("{number:.places$}")),
        _ => format!("{}e{exponent:+03}", trim(mantissa)),
    }
}
