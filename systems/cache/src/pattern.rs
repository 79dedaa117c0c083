//! Redis-style glob patterns, with `*`, `?`, `[a-z]`, `[^a]` and `\\`.

/// Whether all of `text` matches the pattern.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let (mut pattern, mut text) = (pattern, text);
    // The backtracking point: the pattern after the last `*`, and the text that it was last tried against.
    let mut star: Option<(&[u8], &[u8])> = None;
    loop {
        if let [b'*', rest @ ..] = pattern {
            (pattern, star) = (rest, Some((rest, text)));
        } else if let (Some((is_match, rest)), [_, later @ ..]) =
            (text.first().and_then(|byte| one(pattern, *byte)), text)
            && is_match
        {
            (pattern, text) = (rest, later);
        } else if pattern.is_empty() && text.is_empty() {
            return true;
        } else if let Some((after, [_, later @ ..])) = star {
            (pattern, text, star) = (after, later, Some((after, later)));
        } else {
            return false;
        }
    }
}

/// Matches a byte against the pattern's first element. Returns the result and the remaining pattern, or
/// `None` if the pattern is empty.
fn one(pattern: &[u8], byte: u8) -> Option<(bool, &[u8])> {
    Some(match pattern {
        [] => return None,
        [b'?', rest @ ..] => (true, rest),
        [b'[', b'^', rest @ ..] => {
            let (is_in, rest) = class(rest, byte);
            (!is_in, rest)
        }
        [b'[', rest @ ..] => class(rest, byte),
        [b'\\', escaped, rest @ ..] => (*escaped == byte, rest),
        [first, rest @ ..] => (*first == byte, rest),
    })
}

/// Matches a byte against a character class, and returns the result and the remaining pattern. An
/// unterminated class extends to the end of the pattern.
fn class(mut pattern: &[u8], byte: u8) -> (bool, &[u8]) {
    let mut is_in = false;
    loop {
        let (low, high, rest) = match pattern {
            [] => return (is_in, pattern),
            [b']', rest @ ..] => return (is_in, rest),
            [b'\\', escaped, rest @ ..] => (*escaped, *escaped, rest),
            [low, b'-', high, rest @ ..] => (*low.min(high), *low.max(high), rest),
            [one, rest @ ..] => (*one, *one, rest),
        };
        is_in |= (low..=high).contains(&byte);
        pattern = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_in_redis() {
        for (pattern, text, expected) in [
            ("*", "", true),
            ("max*", "maxmemory", true),
            ("*memory", "maxmemory-policy", false),
            ("*m*y*", "maxmemory-policy", true),
            ("s?ve", "save", true),
            ("save?", "save", false),
            ("[r-t]ave", "save", true),
            ("[^s]ave", "save", false),
            ("[^a-c", "s", true),
            ("\\*", "*", true),
            ("\\*", "a", false),
            ("", "a", false),
        ] {
            assert_eq!(matches(pattern.as_bytes(), text.as_bytes()), expected, "{pattern} {text}");
        }
    }
}
