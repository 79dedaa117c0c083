//! Reduces SQL to its *shape*: the text without values, comments or quotes around identifiers.
//!
//! Lists collapse too, so `IN (1, 2)` and `IN ($1)` both become `IN (?)`. The text may be truncated anywhere.
//! A literal or comment that never ends covers the rest of the text.

mod access;

use std::iter;

pub(super) use self::access::access;
use super::values;

/// The lexical rules of a connection. The default is PostgreSQL's.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Dialect {
    pub(super) is_mysql: bool,
    pub(super) backslash_escapes: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Token<'a> {
    Space,
    Value,
    Word(&'a str),
    Symbol(char),
}

/// Returns the tokens of each statement in the text.
pub(super) fn statements(mut text: &str, dialect: Dialect) -> Vec<Vec<Token<'_>>> {
    let tokens = iter::from_fn(|| {
        let (token, rest) = next_token(text, dialect)?;
        text = rest;
        Some(token)
    });
    let tokens: Vec<Token<'_>> = tokens.collect();
    let statements = tokens.split(|token| matches!(token, Token::Symbol(';')));
    let is_blank = |statement: &[Token<'_>]| statement.iter().all(|token| matches!(token, Token::Space));
    statements.filter(|statement| !is_blank(statement)).map(<[_]>::to_vec).collect()
}

pub(super) fn shape(statement: &[Token<'_>]) -> String {
    let mut shape = Shape::default();
    for &token in statement {
        match token {
            Token::Space => shape.push_space(),
            Token::Value => shape.push_value(),
            Token::Word(word) => shape.push_word(word),
            Token::Symbol(symbol) => shape.push_symbol(symbol),
        }
    }
    shape.finish()
}

/// Shortens a normalized statement to fit the maximum name length. Column lists are elided first, because the
/// table and the condition are more informative.
pub(super) fn name(shape: &str) -> String {
    let mut summary = shape.to_owned();
    if shape.len() <= values::MAX_NAME_LENGTH {
        return summary;
    }
    for (before, after) in [("SELECT ", " FROM "), ("(", ") VALUES"), (" SET ", " WHERE ")] {
        let upper = summary.to_ascii_uppercase();
        let Some(start) = upper.find(before).map(|index| index + before.len()) else { continue };
        // Only elide long lists. A short list, as in `SET state = ?`, helps to identify the statement.
        if let Some(length) = upper[start..].find(after)
            && length > 24
        {
            summary.replace_range(start..start + length, "…");
        }
    }
    values::abbreviate(&summary, shape)
}

/// Returns the first token and the text after it.
fn next_token(text: &str, dialect: Dialect) -> Option<(Token<'_>, &str)> {
    let first = text.chars().next()?;
    let rest = &text[first.len_utf8()..];
    Some(match first {
        // MySQL needs whitespace after the dashes of a comment, so `stock--1` is a subtraction.
        '-' if rest.starts_with('-') && (!dialect.is_mysql || rest[1..].starts_with(char::is_whitespace)) => {
            (Token::Space, skip_past(rest, "\n"))
        }
        '#' if dialect.is_mysql => (Token::Space, skip_past(rest, "\n")),
        '/' if rest.starts_with('*') => (Token::Space, skip_comment(&rest[1..], dialect)),
        '\'' | '"' if first == '\'' || dialect.is_mysql => {
            (Token::Value, skip_string(rest, first, dialect.backslash_escapes))
        }
        '"' | '`' => {
            let (word, after) = rest.split_once(first).unwrap_or_default();
            (Token::Word(word), after)
        }
        '?' => (Token::Value, rest),
        '0'..='9' => (Token::Value, skip_number(text)),
        '$' | '.' if rest.starts_with(|c: char| c.is_ascii_digit()) => (Token::Value, skip_number(rest)),
        '$' if !dialect.is_mysql => {
            let body = skip_past(rest, "$");
            let delimiter = &text[..text.len() - body.len()];
            (Token::Value, skip_past(body, delimiter))
        }
        _ if is_word_char(first) => {
            let after = rest.trim_start_matches(is_word_char);
            let word = &text[..text.len() - after.len()];
            match after.strip_prefix('\'') {
                // A prefix belongs to its literal, as in `E'\n'` or `_binary'a'`.
                Some(body) if word.len() == 1 || first == '_' => {
                    let escapes = dialect.backslash_escapes || word.eq_ignore_ascii_case("E");
                    (Token::Value, skip_string(body, '\'', escapes))
                }
                _ => (Token::Word(word), after),
            }
        }
        _ if first.is_ascii_graphic() => (Token::Symbol(first), rest),
        _ => (Token::Space, rest),
    })
}

fn is_word_char(c: char) -> bool {
    c.is_alphanumeric() || matches!(c, '_' | '$')
}

fn skip_past<'a>(text: &'a str, delimiter: &str) -> &'a str {
    text.split_once(delimiter).map_or("", |(_, rest)| rest)
}

fn skip_number(text: &str) -> &str {
    let rest = text.trim_start_matches(|c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_'));
    let number = &text[..text.len() - rest.len()];
    match rest.strip_prefix(['+', '-']) {
        Some(exponent) if number.ends_with(['e', 'E']) => {
            exponent.trim_start_matches(|c: char| c.is_ascii_digit())
        }
        _ => rest,
    }
}

fn skip_string(body: &str, quote: char, backslash_escapes: bool) -> &str {
    let mut chars = body.chars();
    while let Some(c) = chars.next() {
        if c == quote && !chars.as_str().starts_with(quote) {
            break;
        }
        if c == quote || (c == '\\' && backslash_escapes) {
            chars.next();
        }
    }
    chars.as_str()
}

/// Skips a block comment. Comments nest only in PostgreSQL.
fn skip_comment(mut body: &str, dialect: Dialect) -> &str {
    let mut depth = 1;
    while depth > 0 {
        let Some((comment, rest)) = body.split_once("*/") else { return "" };
        if !dialect.is_mysql {
            depth += comment.matches("/*").count();
        }
        depth -= 1;
        body = rest;
    }
    body
}

/// The shape of one statement, built token by token.
#[derive(Default)]
struct Shape {
    text: String,
    /// The offsets of the parentheses that are still open.
    open: Vec<usize>,
}

impl Shape {
    fn push_space(&mut self) {
        if !self.text.is_empty() && !self.text.ends_with([' ', '(']) {
            self.text.push(' ');
        }
    }

    fn push_value(&mut self) {
        // A sign is part of the value, but the minus in `stock-1` is not.
        if let Some(before) = self.text.strip_suffix('-')
            && before.ends_with([' ', '(', '[', ',', '=', '<', '>', '+', '-'])
        {
            self.text.pop();
        }
        self.push_unless_repeated("?");
    }

    fn push_word(&mut self, word: &str) {
        // Drop a cast that follows a value, such as `::int2`, because drivers choose the type based on the
        // value.
        if self.text.ends_with("?::") {
            self.text.truncate(self.text.len() - "::".len());
            return;
        }
        // `IS NULL` is part of a condition's shape, but any other `NULL` is a value.
        if is_any(word, &["NULL", "TRUE", "FALSE", "DEFAULT"]) {
            let previous = self.text.split_whitespace().next_back().unwrap_or_default();
            if !is_any(previous, &["IS", "NOT"]) {
                self.push_value();
                return;
            }
        }
        // Replace numbered cursor and statement names with `?`, because drivers generate them.
        let digits = word.bytes().filter(u8::is_ascii_digit).count();
        let verb = self.text.split(' ').next().unwrap_or_default();
        if digits > 0 && is_any(verb, &["DECLARE", "FETCH", "MOVE", "EXECUTE"]) {
            self.text.push('?');
        } else if digits >= 4 {
            // Treat four or more digits as a generated suffix: `events_20240131` becomes `events_?`, but
            // `address2` is kept.
            self.text.push_str(&values::remove_from_key(word));
        } else {
            self.text.extend(word.chars().map(|c| if is_word_char(c) { c } else { '_' }));
        }
    }

    fn push_symbol(&mut self, symbol: char) {
        if symbol == '(' {
            self.open.push(self.text.len());
        } else if matches!(symbol, ')' | ',') {
            self.text.truncate(self.text.trim_end().len());
        }
        self.text.push(symbol);
        if symbol == ')'
            && let Some(start) = self.open.pop()
        {
            let group = self.text.split_off(start);
            self.push_unless_repeated(&group);
        }
    }

    /// Appends an item, unless it repeats the previous item of a comma-separated list.
    fn push_unless_repeated(&mut self, item: &str) {
        if let Some(before) = self.text.trim_end().strip_suffix(',')
            && before.ends_with(item)
        {
            let length = before.len();
            self.text.truncate(length);
        } else {
            self.text.push_str(item);
        }
    }

    fn finish(self) -> String {
        // If a long bulk insert was truncated, drop its incomplete last row. Otherwise the shape would depend
        // on where the text was cut.
        let incomplete_row =
            self.open.iter().copied().find(|&start| self.text[..start].trim_end().ends_with("),"));
        let end = incomplete_row.unwrap_or(self.text.len());
        self.text[..end].trim_end_matches([' ', ',']).to_owned()
    }
}

fn is_any(word: &str, keywords: &[&str]) -> bool {
    keywords.iter().any(|keyword| word.eq_ignore_ascii_case(keyword))
}
