//! Finds the name and type of the operation that a GraphQL document executes.

use std::iter;

use nemesis::Access;

use super::operation::Operation;

/// Returns the operation with the name `wanted`, or else the first operation. An anonymous operation is named
/// after its first field. Returns `None` if the text isn't GraphQL.
pub(super) fn operation(document: &str, wanted: Option<&str>) -> Option<Operation> {
    let wanted = wanted.filter(|name| !name.is_empty());
    let tokens: Vec<&str> = tokens(document).collect();
    let mut rest = tokens.as_slice();
    loop {
        let (head, selections, after) = split_definition(rest)?;
        rest = after;
        let access = match head.first() {
            None | Some(&("query" | "subscription")) => Access::Read,
            Some(&"mutation") => Access::Write,
            Some(&"fragment") => continue,
            Some(_) => return None,
        };
        let name = head.get(1).copied().filter(|name| is_name(name));
        if wanted.is_some() && name.is_some() && name != wanted {
            continue;
        }
        // An alias precedes its field, and may be generated. Dots begin a fragment.
        let field = match selections {
            [alias, ":", field, ..] if is_name(alias) => field,
            [".", ".", ".", field, ..] | [field, ..] => field,
            [] => return None,
        };
        // Label selectors look similar, as in `{app="shop"}`.
        let is_valid = is_name(field) && !selections.contains(&"=");
        return if is_valid { Operation::new(wanted.or(name).unwrap_or(field), access) } else { None };
    }
}

/// Returns the tokens before the first definition's braces, between them, and after them.
fn split_definition<'a, 'b>(tokens: &'a [&'b str]) -> Option<(&'a [&'b str], &'a [&'b str], &'a [&'b str])> {
    let mut depth = 0_usize;
    let mut open = None;
    for (index, &token) in tokens.iter().enumerate() {
        // Count parentheses too, because a variable's default value can contain braces.
        match token {
            "{" | "(" => depth += 1,
            "}" | ")" => depth = depth.checked_sub(1)?,
            _ => {}
        }
        match (token, depth, open) {
            ("{", 1, None) => open = Some(index),
            ("}", 0, Some(open)) => {
                return Some((&tokens[..open], &tokens[open + 1..index], &tokens[index + 1..]));
            }
            _ => {}
        }
    }
    None
}

/// Splits a document into words, strings and single symbols, and drops its comments.
fn tokens(mut text: &str) -> impl Iterator<Item = &str> {
    let all = iter::from_fn(move || {
        text = text.trim_start_matches(|c: char| c.is_whitespace() || c == ',');
        let length = match text.chars().next()? {
            '#' => text.find(['\n', '\r']),
            '"' => string_length(text),
            first if is_name_char(first) => text.find(|c| !is_name_char(c)),
            first => Some(first.len_utf8()),
        };
        let (token, rest) = text.split_at(length.unwrap_or(text.len()));
        text = rest;
        Some(token)
    });
    all.filter(|token| !token.starts_with('#'))
}

fn string_length(text: &str) -> Option<usize> {
    let quote = if text.starts_with(r#"""""#) { r#"""""# } else { "\"" };
    let mut chars = text[quote.len()..].chars();
    while !chars.as_str().starts_with(quote) {
        if chars.next()? == '\\' {
            chars.next();
        }
    }
    Some(text.len() - chars.as_str().len() + quote.len())
}

fn is_name_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || c == '_'
}

fn is_name(token: &str) -> bool {
    token.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
}
