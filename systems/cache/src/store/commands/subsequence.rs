//! `LCS`: the longest common subsequence of two strings, by dynamic programming.

use std::ops::Range;

use super::{Call, Done};
use crate::command::{CommandError, number};
use crate::reply::{self, Sink as _};

pub(crate) fn lcs(call: &mut Call<'_, '_>, arguments: &[&[u8]]) -> Done {
    let [one, other] = [0, 1].map(|key| {
        call.string(Call::read, arguments[key]).map(|(value, _)| value.unwrap_or_default().to_vec())
    });
    let (Ok(one), Ok(other)) = (one, other) else {
        return Err(CommandError::Other("ERR The specified keys must contain string values"));
    };
    let mut only_length = false;
    let mut places = false;
    let mut with_lengths = false;
    let mut shortest = 0;
    let mut options = arguments[2..].iter();
    while let Some(option) = options.next() {
        match &*option.to_ascii_lowercase() {
            b"len" => only_length = true,
            b"idx" => places = true,
            b"withmatchlen" => with_lengths = true,
            b"minmatchlen" => {
                shortest = usize::try_from(number(options.next().ok_or(CommandError::Syntax)?)?).unwrap_or(0);
            }
            _ => return Err(CommandError::Syntax),
        }
    }
    if only_length && places {
        return Err(CommandError::Other("ERR If you want both the length and indexes, please just use IDX."));
    }
    if (one.len() + 1).saturating_mul(other.len() + 1) > call.longest / size_of::<u32>() {
        return Err(CommandError::Other(
            "ERR Insufficient memory, transient memory for LCS exceeds proto-max-bulk-len",
        ));
    }
    let mut matches = matches(&one, &other);
    let common: Vec<u8> = matches.iter().rev().flat_map(|[range, _]| &one[range.clone()]).copied().collect();
    if !places {
        return if only_length { call.integer(common.len()) } else { call.text(Some(&common)) };
    }
    matches.retain(|[range, _]| range.len() >= shortest);
    call.out().map(2);
    call.text(Some(b"matches"))?;
    reply::list(call.out().out, matches.len());
    for ranges in matches {
        reply::list(call.out().out, 2 + usize::from(with_lengths));
        for range in &ranges {
            reply::list(call.out().out, 2);
            call.integer(range.start).and(call.integer(range.end - 1))?;
        }
        if with_lengths {
            call.integer(ranges[0].len())?;
        }
    }
    call.text(Some(b"len")).and(call.integer(common.len()))
}

/// Returns the subsequence's contiguous runs from last to first, each as a range in both strings.
fn matches(one: &[u8], other: &[u8]) -> Vec<[Range<usize>; 2]> {
    // `lengths[at(a, b)]` is the length of the longest common subsequence of `one[..a]` and `other[..b]`.
    let at = |a: usize, b: usize| a * (other.len() + 1) + b;
    let mut lengths = vec![0_u32; at(one.len() + 1, 0)];
    for (a, here) in one.iter().enumerate() {
        for (b, there) in other.iter().enumerate() {
            lengths[at(a + 1, b + 1)] = if here == there {
                lengths[at(a, b)] + 1
            } else {
                lengths[at(a, b + 1)].max(lengths[at(a + 1, b)])
            };
        }
    }
    let (mut found, mut a, mut b) = (Vec::new(), one.len(), other.len());
    while a > 0 && b > 0 {
        let same = one[..a]
            .iter()
            .rev()
            .zip(other[..b].iter().rev())
            .take_while(|(here, there)| here == there)
            .count();
        if same > 0 {
            found.push([a - same..a, b - same..b]);
            (a, b) = (a - same, b - same);
        } else if lengths[at(a - 1, b)] > lengths[at(a, b - 1)] {
            a -= 1;
        } else {
            b -= 1;
        }
    }
    found
}
