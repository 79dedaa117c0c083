//! The names under which stored cases and findings know a node's exit.

use itertools::Itertools as _;

/// The number of words that earlier releases kept in a crash signature.
const FORMER_SIGNATURE_WORDS: usize = 10;

/// Returns the signature that earlier releases gave an exit, so that the old name still matches. `how` holds
/// the exit status and the last line of output.
pub(super) fn former_signature(how: &str) -> String {
    let is_stable = |word: &&str| !word.contains(|letter: char| letter.is_ascii_digit() || letter == '/');
    let words = ["ended", "by", "itself"].into_iter().chain(how.split_whitespace().filter(is_stable));
    format!("a node ended: {:.120}", words.tail(FORMER_SIGNATURE_WORDS).join(" "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn former_signature_is_that_of_earlier_releases() {
        assert_eq!(
            former_signature("(signal 11); last line of its output: 12:01 in /src/log.c"),
            "a node ended: ended by itself (signal last line of its output: in"
        );
    }
}
