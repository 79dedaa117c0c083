//! Guesses which parts of a login response are tokens, so that they can be redacted.
//!
//! A missed token is a leak. A false positive only makes the recorded history harder to read, because
//! invariants are checked on the unredacted values.

use super::rules::{MIN_TOKEN_LENGTH, is_credential_name};

/// The minimum length for recognizing a token by its appearance alone. A shorter string is a token only if
/// its field name or the system file marks it as a credential.
pub(crate) const TOKEN_LENGTH: usize = 20;

/// Returns the words of a text that look like tokens. The text may be JSON, a form, HTML or a URL, and may be
/// truncated.
pub(crate) fn find_tokens(text: &str) -> Vec<&str> {
    let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && !"-_.~+/%".contains(letter);
    let words = text.split(is_separator).map(|word| word.trim_matches('.')).filter(|word| !word.is_empty());
    let mut tokens = Vec::new();
    let mut previous = "";
    for word in words {
        // Treat the previous word as this word's field name, as in `token=abc` or `"token": "abc"`. After a
        // credential's name, a word needs less evidence to count as a token.
        let is_long = word.len() >= TOKEN_LENGTH;
        let is_token = if is_credential_name(previous) {
            is_long || (word.len() >= MIN_TOKEN_LENGTH && looks_random(word))
        } else {
            is_long && looks_random(word)
        };
        if is_token {
            tokens.push(word);
            // If the word is a URL path, the token may be just one segment, so add each long segment too.
            tokens.extend(word.split('/').filter(|part| part.len() >= TOKEN_LENGTH && *part != word));
        }
        previous = word;
    }
    tokens
}

/// True if the word contains a digit, or is mixed-case with at least a quarter in capitals. This excludes
/// error codes such as `invalid_grant` and `NotAuthorizedException`.
fn looks_random(word: &str) -> bool {
    let capitals = word.bytes().filter(u8::is_ascii_uppercase).count();
    let has_mixed_case = capitals * 4 >= word.len() && word.bytes().any(|byte| byte.is_ascii_lowercase());
    has_mixed_case || word.bytes().any(|byte| byte.is_ascii_digit())
}

/// True for a timestamp or an email address. Both are long and common in login responses, but grant no
/// access.
pub(crate) fn is_ordinary_data(text: &str) -> bool {
    is_timestamp(text) || is_email_address(text)
}

/// True for an RFC 3339 timestamp. A space may replace the `T`.
fn is_timestamp(text: &str) -> bool {
    let shape = text.replace(|letter: char| letter.is_ascii_digit(), "0").replace(' ', "T");
    let rest = shape.strip_prefix("0000-00-00T00:00:00");
    rest.is_some_and(|rest| rest.chars().all(|letter| "0.:+-TZ".contains(letter)))
}

fn is_email_address(text: &str) -> bool {
    let is_name = |part: &str| part.chars().all(|letter| letter.is_alphanumeric() || "-_.+".contains(letter));
    text.split_once('@').is_some_and(|(user, host)| is_name(user) && is_name(host) && host.contains('.'))
}
