//! Separates the code of a SQL statement from its strings, quoted names and comments.
//!
//! A value can be safely substituted as a literal only in code. Inside a string or a comment, the value could
//! end that string or comment early.

/// A part of a statement.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Part<'a> {
    Code(&'a str),
    /// A string, a quoted name or a comment.
    Quoted(&'a str),
}

/// Splits a statement into parts, using PostgreSQL or MySQL syntax.
pub(super) fn parts(mut sql: &str, is_postgres: bool) -> Vec<Part<'_>> {
    let mut parts = Vec::new();
    loop {
        let mut starts = sql.char_indices().map(|(at, _)| at);
        let found = starts.find_map(|at| Some((at, quoted_length(&sql[..at], &sql[at..], is_postgres)?)));
        let Some((at, length)) = found else {
            parts.push(Part::Code(sql));
            return parts;
        };
        parts.extend([Part::Code(&sql[..at]), Part::Quoted(&sql[at..at + length])]);
        sql = &sql[at + length..];
    }
}

/// Returns the length of the string, quoted name or comment that starts `text`, if any. `before` is the
/// preceding code.
fn quoted_length(before: &str, text: &str, is_postgres: bool) -> Option<usize> {
    let up_to =
        |from: usize, end: &str| text[from..].find(end).map_or(text.len(), |at| from + at + end.len());
    let is_of_name = |letter: char| letter.is_alphanumeric() || letter == '_';
    match text.as_bytes() {
        [b'-', b'-', ..] => Some(up_to(2, "\n")),
        [b'#', ..] if !is_postgres => Some(up_to(1, "\n")),
        [b'/', b'*', ..] => Some(up_to(2, "*/")),
        [b'$', ..] if is_postgres && !before.ends_with(is_of_name) => {
            let tag =
                text[1..].split_once('$').map(|(tag, _)| tag).filter(|tag| tag.chars().all(is_of_name))?;
            Some(up_to(tag.len() + 2, &text[..tag.len() + 2]))
        }
        [quote @ (b'\'' | b'"' | b'`'), rest @ ..] => {
            let has_escapes = !is_postgres
                || before.strip_suffix(['E', 'e']).is_some_and(|rest| !rest.ends_with(is_of_name));
            let mut at = 0;
            while rest.get(at).is_some_and(|byte| byte != quote || rest.get(at + 1) == Some(quote)) {
                at += if rest[at] == *quote || (has_escapes && rest[at] == b'\\') { 2 } else { 1 };
            }
            Some((at + 2).min(text.len()))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn code(sql: &str, is_postgres: bool) -> String {
        parts(sql, is_postgres)
            .into_iter()
            .map(|part| if let Part::Code(code) = part { code } else { "_" })
            .collect()
    }

    #[test]
    fn strings_names_and_comments_are_not_code() {
        assert_eq!(
            code("a 'it''s' b -- it's\nc /* ' */ \"d\" $x$ $$ $x$ $1 a$b$ # é", true),
            "a _ b _c _ _ _ $1 a$b$ # é"
        );
        assert_eq!(code(r"'\' a E'\'' b 'open", true), "_ a E_ b _");
        assert_eq!(code(r"'\' é' `b` c # d", false), "_ _ c _");
    }
}
