//! Removes values from URL paths, keys and identifiers, and limits the length of names.
//!
//! No syntax marks a value in a path, so this keeps what looks like a word and replaces the rest with `?`.
//! A value that looks like a word, as in `/users/alice`, stays in the name.

/// The maximum length of a request name in bytes, not counting a leading `COMMIT after`.
pub(super) const MAX_NAME_LENGTH: usize = 120;

const SEGMENT_SEPARATORS: [char; 5] = ['/', ':', '|', '{', '}'];
const WORD_SEPARATORS: [char; 3] = ['-', '_', '.'];

/// Replaces the values in a path or key. For example, `cart:17:items` becomes `cart:?:items`.
pub(super) fn remove_from_key(key: &str) -> String {
    remove_values(key, is_word)
}

/// Replaces the values in the name of an operation. Such a name rarely has values, so it keeps words that a
/// key would lose, such as `AmazonSQS` or `listObjectsV2`.
pub(super) fn remove_from_identifier(name: &str) -> String {
    remove_values(name, |piece| is_word(piece) || is_identifier(piece))
}

fn remove_values(key: &str, is_word: fn(&str) -> bool) -> String {
    let mut shape = String::new();
    for part in key.split_inclusive(SEGMENT_SEPARATORS) {
        let segment = part.trim_end_matches(SEGMENT_SEPARATORS);
        shape.push_str(&remove_from_segment(segment, is_word));
        shape.push_str(&part[segment.len()..]);
    }
    shape
}

fn remove_from_segment(segment: &str, is_word: fn(&str) -> bool) -> String {
    // Emails and encoded text are values, even though they contain words.
    if !segment.chars().all(|c| c.is_ascii_alphanumeric() || WORD_SEPARATORS.contains(&c)) {
        return "?".to_owned();
    }
    let mut shape = String::new();
    for part in segment.split_inclusive(WORD_SEPARATORS) {
        let piece = part.trim_end_matches(WORD_SEPARATORS);
        if is_word(piece) || is_version(piece) {
            shape.push_str(part);
            continue;
        }
        // Drop a very short prefix too. A random token can contain separators, so the prefix is probably part
        // of the token.
        if shape.len() <= 3 {
            shape.clear();
        }
        shape.push('?');
        // Keep the words that follow a plain number, as in `user.17.cart`. After any other value, they could
        // be part of a random token.
        if piece.bytes().all(|byte| byte.is_ascii_digit())
            && let Some((_, suffix)) = segment.split_once(piece)
            && suffix.split(WORD_SEPARATORS).all(is_word)
        {
            shape.push_str(suffix);
        }
        break;
    }
    shape
}

/// True if the string is empty or looks like a word that a programmer chose, such as `orders` or `getUser`.
pub(super) fn is_word(text: &str) -> bool {
    let bytes = text.as_bytes();
    if bytes.len() > 24 || !bytes.iter().all(u8::is_ascii_alphabetic) {
        return false;
    }
    let is_hex = bytes.len() >= 6 && bytes.iter().all(u8::is_ascii_hexdigit);
    let is_acronym = bytes.len() <= 7 && bytes.iter().all(u8::is_ascii_uppercase);
    let inner_capitals = bytes.iter().skip(1).filter(|byte| byte.is_ascii_uppercase()).count();
    let is_pronounceable = bytes.split(|byte| b"aeiouyAEIOUY".contains(byte)).all(|run| run.len() <= 5);
    !is_hex && is_pronounceable && (is_acronym || inner_capitals * 3 < bytes.len())
}

fn is_identifier(text: &str) -> bool {
    let count = |class: fn(&u8) -> bool| text.bytes().filter(class).count();
    let capitals = count(u8::is_ascii_uppercase);
    let digits = count(u8::is_ascii_digit);
    let is_hex = count(u8::is_ascii_hexdigit) == text.len() && text.len() > 3;
    // Half of the letters in a random token are capitals, or else none are.
    let has_words = capitals > 0 && (text.len() <= 12 || capitals * 3 <= text.len());
    text.starts_with(char::is_alphabetic) && text.len() <= 64 && digits <= 2 && has_words && !is_hex
}

fn is_version(text: &str) -> bool {
    let Some(rest) = text.strip_prefix('v') else { return matches!(text, "oauth2" | "2fa") };
    let stage = rest.trim_matches(|c: char| c.is_ascii_digit());
    matches!(stage, "" | "alpha" | "beta") && rest.len() - stage.len() <= 2
}

pub(super) fn limit_length(name: String) -> String {
    if name.len() <= MAX_NAME_LENGTH { name } else { abbreviate(&name, &name) }
}

/// Fits `summary` into a name, and appends a fingerprint of `full` so that different requests keep different
/// names.
pub(super) fn abbreviate(summary: &str, full: &str) -> String {
    let suffix = fingerprint(full);
    let end = summary.floor_char_boundary(MAX_NAME_LENGTH - "… ".len() - suffix.len());
    let ellipsis = if end < summary.len() { "…" } else { "" };
    format!("{}{ellipsis} {suffix}", &summary[..end])
}

/// A short FNV-1a hash. Saved schedules contain it, so the algorithm must not change.
pub(super) fn fingerprint(text: &str) -> String {
    let hash =
        text.bytes().fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193));
    format!("#{:06x}", (hash >> 24) ^ (hash & 0x00ff_ffff))
}
