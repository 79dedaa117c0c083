//! Recognizes panics and fatal or critical messages in common log formats.

/// The number of bytes at the start of a line that are searched for its log level.
const MAX_PREFIX: usize = 160;

const FATAL: [&str; 8] = ["fatal", "critical", "crit", "panic", "emerg", "ftl", "crt", "f"];
const HARMLESS: [&str; 18] = [
    "trace", "debug", "info", "notice", "note", "log", "warn", "warning", "error", "err", "dbg", "inf",
    "wrn", "detail", "d", "i", "w", "e",
];

/// The prefixes of the messages that Go, Rust and C++ programs print when they abort.
const ABORTS: [&str; 4] = ["panic: ", "fatal error: ", "fatal runtime error: ", "terminate called "];

/// True if the line reports a panic, or if its log level is fatal or critical.
pub(super) fn is_fatal(line: &str) -> bool {
    let start = &line[..line.floor_char_boundary(MAX_PREFIX)];
    if ABORTS.iter().any(|abort| start.starts_with(abort)) || is_rust_panic(start) {
        return true;
    }
    // A glog line starts with a one-letter level followed by the date, as in `F0102 15:04:05`.
    if let [level @ (b'I' | b'W' | b'E' | b'F'), date @ ..] = start.as_bytes()
        && date.get(..4).is_some_and(|date| date.iter().all(u8::is_ascii_digit))
    {
        return *level == b'F';
    }

    let mut rest = start;
    while let Some(from) = rest.find(|letter: char| letter.is_ascii_alphabetic()) {
        let before = &start[..start.len() - rest.len() + from];
        let length = rest[from..].find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_');
        let (word, after) = rest[from..].split_at(length.unwrap_or(rest.len() - from));
        let is_among = |levels: &[&str]| levels.iter().any(|level| level.eq_ignore_ascii_case(word));
        if looks_like_level(before, word, after) && (is_among(&FATAL) || is_among(&HARMLESS)) {
            return is_among(&FATAL);
        }
        rest = after;
    }
    false
}

/// True if this is the first line of a Rust panic. The panic's message is usually on the next line.
pub(super) fn is_rust_panic(line: &str) -> bool {
    line.starts_with("thread '") && line.contains(" panicked at ")
}

/// True if `word` is formatted like a log level, as in `level=fatal`, `[fatal]` or `FATAL`, and not like a
/// word in a message.
fn looks_like_level(before: &str, word: &str, after: &str) -> bool {
    // Accept a one-letter level only in MongoDB's JSON format, as in `"s":"F"`.
    if word.len() == 1 {
        return before.ends_with("\"s\":\"");
    }
    let field = before.trim_end_matches(['"', ':', '=', ' ']);
    let is_field = ["level", "lvl", "severity"].iter().any(|name| field.ends_with(name));
    let is_enclosed = [('[', ']'), ('<', '>'), ('\t', '\t')]
        .iter()
        .any(|(open, close)| before.ends_with(*open) && after.starts_with(*close));
    let is_label = before.is_empty() && after.starts_with(':');
    is_field || is_enclosed || is_label || !word.contains(|letter: char| letter.is_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_level_of_a_line_makes_it_fatal() {
        for line in [
            "F1227 13:30:14.891 volume.go:71] Unsupported volume 9 version 0",
            "2026-12-27 13:30:14 UTC [81] FATAL:  sorry, too many clients already",
            "CRITICAL:pysyncobj:state machine may have diverged",
            r#"{"level":"fatal","msg":"an error"}"#,
            r#"{"t":{"$date":"2026"},"s":"F",  "c":"ASSERT"}"#,
            "time=\"2026\" level=panic msg=gone",
            "2026/12/27 [emerg] 7#0: bind() failed",
            "panic: runtime error: index out of range",
            "thread 'main' (7) panicked at src/main.rs:2:5:",
        ] {
            assert!(is_fatal(line), "{line}");
        }
        for line in [
            "2026-12-27T13:30:14Z [WARN]  agent: Check is now CRITICAL",
            r#"{"level":"info","msg":"FATAL errors: 0"}"#,
            "I1227 13:30:14.891 x.go:1] no FATAL error",
            "entering the critical section, which is not fatal",
            "FATAL_WARNINGS=0 on drive F",
            "\truntime/panic.go:770 +0x132",
            "é€\u{fffd}",
        ] {
            assert!(!is_fatal(line), "{line}");
        }
    }
}
