//! String helpers for messages and for the commands that repeat a run.

use history::printable;

/// Returns the first `max_chars` characters of a string, followed by `…` if there are more.
pub fn truncate(text: &str, max_chars: usize) -> String {
    match text.char_indices().nth(max_chars) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// Returns the command that starts this program: `cargo harness` under Cargo, and otherwise `harness`.
pub fn program() -> &'static str {
    // Cargo sets this for every program that it starts.
    if std::env::var_os("CARGO").is_some() { "cargo harness" } else { "harness" }
}

/// A word, quoted for a shell if necessary.
pub fn quote(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_=,./:@+%".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        word.to_owned()
    } else if printable(word) == word {
        format!("'{}'", word.replace('\'', r"'\''"))
    } else {
        quote_with_escapes(word)
    }
}

/// Quotes a word as `$'a\tb'`. Raw control characters must not reach the terminal, and wouldn't survive
/// pasting.
fn quote_with_escapes(word: &str) -> String {
    let mut quoted = "$'".to_owned();
    for letter in word.chars() {
        let text = letter.to_string();
        match letter {
            '\t' => quoted.push_str(r"\t"),
            '\n' => quoted.push_str(r"\n"),
            '\\' | '\'' => quoted.extend(['\\', letter]),
            _ if printable(&text) == text => quoted.push(letter),
            // Use three-digit octal escapes, which can't absorb a following digit and don't depend on the
            // locale.
            _ => quoted.extend(text.bytes().map(|byte| format!(r"\{byte:03o}"))),
        }
    }
    quoted + "'"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_word_is_printable_and_means_the_same_to_a_shell() {
        assert_eq!(quote("a\tb"), r"$'a\tb'");
        for word in ["", "it's $HOME", "a\tb", "a\n'b'\\n\n", "\u{1b}7\r", "é\u{202e}1\u{9b}!`x`"] {
            let quoted = quote(word);
            assert_eq!(printable(&quoted), quoted);
            let shell =
                std::process::Command::new("bash").arg("-c").arg(format!("printf %s {quoted}")).output();
            assert_eq!(shell.unwrap().stdout, word.as_bytes(), "{quoted}");
        }
    }
}
