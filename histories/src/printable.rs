//! Makes text from files safe for terminals.
//!
//! Keys, node names and error messages in a history are untrusted input. A control character in them could
//! move the cursor, change colors, or print a line that looks like a verdict.

use std::borrow::Cow;
use std::fmt::Write as _;

/// Escapes control characters and newlines in the style of `\u001b`, producing a single line.
pub fn printable(text: &str) -> Cow<'_, str> {
    escape(text, false)
}

/// Like [`printable`], but keeps newlines. The escapes do not change the meaning of a JSON string.
pub fn printable_lines(text: &str) -> Cow<'_, str> {
    escape(text, true)
}

fn escape(text: &str, keeps_lines: bool) -> Cow<'_, str> {
    let is_escaped = |char| is_control(char) && !(keeps_lines && char == '\n');
    // Fast path for printable ASCII. Counting has no early exit, so it can be vectorized.
    let count = text.bytes().filter(|byte| matches!(byte, b' '..=b'~' | b'\n')).count();
    let is_plain = count == text.len() && (keeps_lines || !text.contains('\n'));
    if is_plain || !text.contains(is_escaped) {
        return Cow::Borrowed(text);
    }
    let mut shown = String::with_capacity(text.len() + 8);
    for char in text.chars() {
        if is_escaped(char) {
            // As in JSON, a code point above U+FFFF is written as a surrogate pair.
            for unit in char.encode_utf16(&mut [0; 2]) {
                let _ = write!(shown, "\\u{unit:04x}");
            }
        } else {
            shown.push(char);
        }
    }
    Cow::Owned(shown)
}

/// Control characters, line separators, and characters that are invisible or change the direction of text.
fn is_control(char: char) -> bool {
    let changes_direction = matches!(char, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let is_invisible = matches!(
        char,
        '\u{ad}' | '\u{34f}' | '\u{115f}' | '\u{1160}' | '\u{180e}' | '\u{200b}'..='\u{200d}'
            | '\u{2060}'..='\u{2065}' | '\u{206a}'..='\u{206f}' | '\u{3164}' | '\u{feff}' | '\u{ffa0}'
            | '\u{fff9}'..='\u{fffb}' | '\u{e0000}'..='\u{e0fff}'
    );
    char.is_control() || matches!(char, '\u{2028}' | '\u{2029}') || changes_direction || is_invisible
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printable_escapes_control_characters() {
        assert_eq!(printable("ключ \"x\""), "ключ \"x\"");
        assert_eq!(printable("a\x1b[31m\nb\u{9b}\u{202e}"), "a\\u001b[31m\\u000ab\\u009b\\u202e");
        // Invisible bidirectional marks can reorder the surrounding text.
        assert_eq!(printable("\u{200f}7\u{200e}\u{61c}"), "\\u200f7\\u200e\\u061c");
        assert_eq!(printable("a\u{200b}\u{feff}\u{ad}\u{e0041}"), "a\\u200b\\ufeff\\u00ad\\udb40\\udc41");
        assert_eq!(printable_lines("a\nb\r\n"), "a\nb\\u000d\n");
    }
}
