//! Reads error messages: their severity, and the words that stay the same from run to run.

use super::lines::{Level, Line};

const MAX_WORDS: usize = 10;
const MAX_HEADLINE_CHARS: usize = 160;

/// How runtimes and allocators start the message that they print before they abort.
const ABORT_MESSAGES: [&str; 12] = [
    "fatal runtime error: ",
    "memory allocation of ",
    "terminate called ",
    "free(): ",
    "malloc(): ",
    "realloc(): ",
    "munmap_chunk(): ",
    "double free or corruption",
    "corrupted size vs.",
    "corrupted double-linked list",
    "*** stack smashing detected",
    "*** buffer overflow detected",
];

/// Returns the level in the prefix of a line, in a field such as `level=fatal`, or in a label such as
/// `error:`.
pub(super) fn level(line: &Line) -> Option<Level> {
    let text = line.text();
    if ABORT_MESSAGES.iter().any(|start| text.starts_with(start)) {
        return Some(Level::Fatal);
    }
    let from_field = || Level::from_name(field(text, "level")?);
    let from_label = || Level::from_name(text.split_once(':')?.0.split(' ').next()?);
    line.level.or_else(from_field).or_else(from_label)
}

/// Returns the first words of a message, without quoted values, numbers, paths and keys.
pub(super) fn stable_words(text: &str) -> String {
    let message = strip_values(message_in(text));
    let mut words = Vec::new();
    let mut previous = "";
    for word in message.split_whitespace() {
        let word = word.trim_matches(|c: char| ":;,.!?*()".contains(c));
        let is_plain = word.chars().all(|c| c.is_alphabetic() || "_-'".contains(c));
        if is_plain && word.contains(char::is_alphabetic) && previous != "key" && !is_hex_id(word) {
            words.push(word);
        }
        previous = word;
    }
    words.truncate(MAX_WORDS);
    words.join(" ")
}

/// Returns the first words of a message, with each long path reduced to its last part.
pub(super) fn shortened(text: &str) -> String {
    let mut words = Vec::new();
    let mut length = 0;
    for word in message_in(text).split_whitespace() {
        let word = without_directories(word.chars().map(printable).collect());
        length += word.chars().count() + 1;
        if length > MAX_HEADLINE_CHARS {
            words.push("…".to_owned());
            break;
        }
        words.push(word);
    }
    words.join(" ")
}

/// Turns `'/a/b/c/log':` into `'…/log':`. Short paths such as `/dev/fuse`, URLs and relative paths stay as
/// they are.
fn without_directories(word: String) -> String {
    match word.trim_end_matches('/').split('/').collect::<Vec<_>>()[..] {
        [opening, _, _, _, .., name] if !opening.ends_with(|c: char| c.is_alphanumeric() || c == ':') => {
            format!("{opening}…/{name}")
        }
        _ => word,
    }
}

/// Replaces a character that could confuse a terminal.
pub(super) fn printable(c: char) -> char {
    if c == ' ' || c.is_ascii_graphic() || c.is_alphanumeric() { c } else { '?' }
}

/// Returns the message of a JSON or logfmt line, or else the whole line.
fn message_in(text: &str) -> &str {
    field(text, "msg").or_else(|| field(text, "message")).unwrap_or(text)
}

/// True for an ID that happens to have no digit, such as `deadbeef`.
fn is_hex_id(word: &str) -> bool {
    word.len() >= 7 && word.chars().all(|c| c.is_ascii_hexdigit())
}

/// Returns the value of a field in a JSON or logfmt line.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.match_indices(name).find_map(|(start, _)| {
        let after = &text[start + name.len()..];
        let value = after.strip_prefix("\":").or_else(|| after.strip_prefix('='))?.trim_start();
        match value.strip_prefix('"') {
            Some(quoted) => quoted.split(['"', '\\']).next(),
            None => value.split(' ').next(),
        }
    })
}

/// Replaces each value in quotes, braces or square brackets with `0`.
fn strip_values(message: &str) -> String {
    let mut kept = String::new();
    let mut quote = None;
    let mut depth = 0_usize;
    let mut previous = ' ';
    for c in message.chars() {
        match (quote, c) {
            (Some('`'), '\'') => quote = None,
            (Some(open), _) if c == open && previous != '\\' => quote = None,
            // Open a quote, except at the apostrophe in a word such as `can't`. Leave a `0` in place of the
            // value, so that the words around it don't become adjacent.
            (None, '"' | '`' | '\'') if c != '\'' || !previous.is_alphabetic() => {
                quote = Some(c);
                kept.push('0');
            }
            (None, '{' | '[') => {
                depth += 1;
                kept.push('0');
            }
            (None, '}' | ']') => depth = depth.saturating_sub(1),
            (None, _) if depth == 0 => kept.push(c),
            _ => {}
        }
        previous = c;
    }
    kept
}
