//! The flag `--seeds`.

use std::cmp::Ordering::{Equal, Greater, Less};
use std::fmt::Display;
use std::ops::Range;

use crate::exit::CliError;

/// Parses `0..100`, or a single seed.
pub fn seeds(text: &str) -> Result<Range<u64>, CliError> {
    let usage_error = |why: &dyn Display| CliError::usage(format_args!("--seeds {text}: {why}"));
    let number = |part: &str| {
        part.trim().parse::<u64>().ok().filter(|seed| *seed < u64::MAX).ok_or_else(|| {
            let max = u64::MAX - 1;
            usage_error(&format_args!(
                "`{part}` is not a seed; expected a whole number from 0 to {max}, such as 7, or a range \
                 such as 0..100 (end excluded)"
            ))
        })
    };
    let (start, end) = match text.split_once("..") {
        Some((from, upto)) => (number(from)?, number(upto)?),
        None => (number(text)?, number(text)? + 1),
    };
    match start.cmp(&end) {
        Less => Ok(start..end),
        Greater => Err(usage_error(&format_args!("the range is backwards; did you mean {end}..{start}?"))),
        Equal => Err(usage_error(&format_args!(
            "the range is empty, because its end is excluded; for a single seed, use --seeds {start}"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_half_open_range_or_one_seed() {
        assert_eq!(seeds("3..7").ok(), Some(3..7));
        assert_eq!(seeds("7").ok(), Some(7..8));
        for (wrong, expected) in [
            ("7..3", "did you mean 3..7?"),
            ("5..5", "--seeds 5"),
            ("", "0..100"),
            ("1..", "0..100"),
            ("-1..4", "`-1` is not a seed"),
            ("18446744073709551615", "from 0 to 18446744073709551614"),
            ("0..99999999999999999999", "`99999999999999999999` is not a seed"),
            ("--json", "`--json` is not a seed"),
        ] {
            let error = seeds(wrong).err();
            assert!(error.as_ref().is_some_and(|error| error.why().contains(expected)), "{wrong}: {error:?}");
        }
    }
}
