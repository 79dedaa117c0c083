//! Selects events by their type or stream.

/// An exact name, or a prefix followed by `*`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Pattern {
    text: String,
    is_prefix: bool,
}

impl Pattern {
    pub(crate) fn parse(text: &str) -> Result<Pattern, String> {
        if text.is_empty() {
            return Err("a type or stream name must not be empty".to_owned());
        }
        let prefix = text.strip_suffix('*');
        let name = prefix.unwrap_or(text);
        if name.contains('*') {
            return Err(format!("`{text}`: `*` can only be at the end"));
        }
        Ok(Pattern { text: name.to_owned(), is_prefix: prefix.is_some() })
    }

    fn matches(&self, name: &[u8]) -> bool {
        if self.is_prefix { name.starts_with(self.text.as_bytes()) } else { name == self.text.as_bytes() }
    }
}

/// True if any pattern matches `name`, or if there are no patterns. Internal names, which start with `$`, are
/// only selected by a pattern that also starts with `$`.
pub(crate) fn is_selected(patterns: &[Pattern], name: &[u8]) -> bool {
    let is_internal = name.starts_with(b"$");
    if patterns.is_empty() {
        return !is_internal;
    }
    patterns.iter().any(|pattern| pattern.text.starts_with('$') == is_internal && pattern.matches(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn internal_names_must_be_asked_for() {
        let all =
            |strings: &[&str]| strings.iter().map(|text| Pattern::parse(text).unwrap()).collect::<Vec<_>>();
        assert!(is_selected(&[], b"orders") && !is_selected(&[], b"$projections"));
        assert!(is_selected(&all(&["*"]), b"orders") && !is_selected(&all(&["*"]), b"$projections"));
        assert!(is_selected(&all(&["$*"]), b"$projections") && !is_selected(&all(&["$*"]), b"orders"));
        let some = all(&["order-*", "stock"]);
        assert!(is_selected(&some, b"order-7") && is_selected(&some, b"stock"));
        Pattern::parse("*-7").unwrap_err();
        assert!(!is_selected(&some, b"stock-7") && !is_selected(&some, b"orders"));
    }
}
