//! Splits output into lines, and separates each line from its color codes and its log prefix.

const MAX_PREFIX_WORDS: usize = 10;
const MAX_EXCERPT_LINE_BYTES: usize = 300;
/// The number of lines to keep at each end of a long excerpt. Both ends matter, because Python prints the
/// innermost frame last.
const EXCERPT_END_LINES: usize = 30;

/// The log level of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Level {
    /// A warning or anything less severe.
    Routine,
    Error,
    Fatal,
}

impl Level {
    pub(super) fn from_name(name: &str) -> Option<Level> {
        let is_any = |names: &[&str]| names.iter().any(|known| known.eq_ignore_ascii_case(name));
        if is_any(&["fatal", "critical", "crit", "panic", "emerg", "ftl"]) {
            Some(Level::Fatal)
        } else if is_any(&["error", "err", "severe"]) {
            Some(Level::Error)
        } else if is_any(&[
            "trace", "debug", "info", "notice", "note", "log", "warn", "warning", "inf", "wrn",
        ]) {
            Some(Level::Routine)
        } else {
            None
        }
    }
}

/// A non-blank line of a process's output, split into a log prefix, indentation and text.
pub(super) struct Line {
    /// The line's index in the output, counting blank lines.
    pub(super) position: usize,
    /// The whole line, without color codes.
    pub(super) full: String,
    /// The level in the log prefix.
    pub(super) level: Option<Level>,
    /// The offset at which the log prefix ends.
    prefix_end: usize,
    /// The offset at which the indentation after the prefix ends.
    text_start: usize,
}

impl Line {
    fn new(position: usize, raw: &str) -> Line {
        let mut full = strip_colors(raw);
        full.truncate(full.trim_end().len());
        let (prefix_end, level) = parse_prefix(&full);
        let text_start = full.len() - full[prefix_end..].trim_start().len();
        Line { position, full, level, prefix_end, text_start }
    }

    /// Returns the line without its log prefix and its indentation.
    pub(super) fn text(&self) -> &str {
        &self.full[self.text_start..]
    }

    /// Returns the width of the whitespace between the log prefix and the text.
    pub(super) fn indent(&self) -> usize {
        self.text_start - self.prefix_end
    }
}

pub(super) fn split(output: &str) -> Vec<Line> {
    let lines = output.lines().enumerate().filter(|(_, raw)| !raw.is_empty());
    lines.map(|(position, raw)| Line::new(position, raw)).filter(|line| !line.text().is_empty()).collect()
}

/// Joins lines into a string of bounded size without control characters.
pub(super) fn excerpt(lines: &[Line]) -> String {
    let quote = |line: &Line| {
        let start = &line.full[..line.full.floor_char_boundary(MAX_EXCERPT_LINE_BYTES)];
        start.replace('\t', "    ").replace(char::is_control, "?")
    };
    let (first, rest) = lines.split_at(lines.len().min(EXCERPT_END_LINES));
    let (omitted, last) = rest.split_at(rest.len().saturating_sub(EXCERPT_END_LINES));
    let mut quoted: Vec<String> = first.iter().map(quote).collect();
    if !omitted.is_empty() {
        quoted.push(format!("[{} lines omitted]", omitted.len()));
    }
    quoted.extend(last.iter().map(quote));
    quoted.join("\n")
}

pub(super) fn is_number(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_digit())
}

fn strip_colors(raw: &str) -> String {
    let mut parts = raw.split("\x1b[");
    let mut plain = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let command = part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';');
        plain.push_str(command.get(1..).unwrap_or(command));
    }
    plain
}

/// Returns the length and the level of a log prefix such as `2026-01-02 15:04:05 [81] ERROR`.
fn parse_prefix(line: &str) -> (usize, Option<Level>) {
    if let Some(prefix) = parse_python_prefix(line) {
        return prefix;
    }
    let mut end = 0;
    let mut level = None;
    let mut rest = line;
    let mut follows_name = false;
    for _ in 0..MAX_PREFIX_WORDS {
        let (word, after) = next_word(rest);
        let word_level = parse_level(word, after, end > 0);
        // A host or logger name looks like any other word. Count it as part of the prefix only if a marker
        // follows, such as `|`, `db[81]:` or a level.
        let ends_name =
            word == "|" || word.ends_with("]:") || (end > 0 && (word == "-" || word_level.is_some()));
        if word.is_empty() || (follows_name && !ends_name) {
            break;
        }
        rest = after;
        let is_separator = end > 0 && ["#", "-", "--", "---", ":"].contains(&word);
        follows_name = false;
        if ends_name || is_separator || word_level.is_some() || is_timestamp(word) || is_tag(word) {
            end = line.len() - rest.len();
            level = level.or(word_level);
        } else if !is_date_part(word) {
            follows_name = true;
        }
    }
    (end, level)
}

/// Parses the default prefix of Python's `logging`, as in `ERROR:root:message`.
fn parse_python_prefix(line: &str) -> Option<(usize, Option<Level>)> {
    let (level, rest) = line.split_once(':')?;
    let level = Level::from_name(level)?;
    let (logger, message) = rest.split_once(':')?;
    if logger.contains(' ') {
        return None;
    }
    Some((line.len() - message.len(), Some(level)))
}

/// Splits off the first word. A word in square brackets may contain spaces.
fn next_word(text: &str) -> (&str, &str) {
    let text = text.trim_start();
    let from = if text.starts_with('[') { text.find(']').unwrap_or(0) } else { 0 };
    let end = text[from..].find([' ', '\t']).map_or(text.len(), |length| from + length);
    text.split_at(end)
}

fn parse_level(word: &str, after: &str, follows_prefix: bool) -> Option<Level> {
    // Redis marks its notices with a star.
    if follows_prefix && word == "*" && !after.is_empty() {
        return Some(Level::Routine);
    }
    // The prefix of glog starts with a letter and the date, as in `F0102`.
    if word.len() >= 5 && word.get(1..).is_some_and(is_number) {
        return match word.as_bytes()[0] {
            b'F' => Some(Level::Fatal),
            b'E' => Some(Level::Error),
            b'I' | b'W' => Some(Level::Routine),
            _ => None,
        };
    }
    if word.starts_with('[') {
        return word.split(['[', ']', ' ']).find_map(Level::from_name);
    }
    // A lowercase word is part of the message, as in `panic: no leader`. It only counts as a level if a tab
    // follows.
    if word.contains(char::is_lowercase) && !after.starts_with('\t') {
        return None;
    }
    Level::from_name(word.trim_end_matches(':'))
}

/// True for `15:04:05`, `2026/01/02`, `1767366245.123` and the `81:M` of Redis.
fn is_timestamp(word: &str) -> bool {
    let has_separator = word.trim_end_matches(':').contains([':', '-', '/', '.']);
    let is_allowed = |c: char| c.is_ascii_digit() || ":-/.,+TZMSC".contains(c);
    word.starts_with(|c: char| c.is_ascii_digit()) && has_separator && word.chars().all(is_allowed)
}

/// True for a bracketed log tag, such as `[n1]` or glog's `store.cc:12]`. False for bracketed parts of a
/// stack trace, such as Go's `[signal SIGSEGV ...]`.
fn is_tag(word: &str) -> bool {
    let is_frame = word.contains("[0x") || word.starts_with("[signal ") || word.starts_with("[Previous ");
    word.ends_with(']') && !is_frame && (word.starts_with('[') || !word.contains('['))
}

fn is_date_part(word: &str) -> bool {
    const NAMES: &str = "Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec Mon Tue Wed Thu Fri Sat Sun UTC";
    is_number(word) || (word.len() == 3 && NAMES.contains(word))
}
