//! Filters that restrict a read of `$all` by stream name or event type.

use bytes::Bytes;
use regex::bytes::{Regex, RegexBuilder};

use crate::event::Event;
use crate::links::Selection;

/// Selects events by their type, or by the name of their stream.
#[derive(Clone, Debug)]
pub struct Filter {
    field: Field,
    rule: Rule,
}

/// The field that a filter compares.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Field {
    /// The name of the stream.
    Stream,
    /// The type of the event.
    Type,
}

#[derive(Clone, Debug)]
enum Rule {
    Prefixes(Vec<Bytes>),
    Expression { wanted: Regex, unwanted: Option<Regex> },
    Indexed(Selection),
}

/// The regular expression is invalid, or needs a feature that this store does not support.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the filter {expression:?}: {why}")]
pub struct BadFilter {
    expression: String,
    why: String,
}

/// The largest size of a compiled expression, in bytes.
const MAX_REGEX_SIZE: usize = 1 << 20;

/// Returns the offset of a group's closing parenthesis. `text` starts just after the opening parenthesis.
fn end_of_group(text: &str) -> Option<usize> {
    let (mut depth, mut is_escaped, mut is_class) = (1, false, false);
    for (at, letter) in text.char_indices() {
        match letter {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            ']' => is_class = false,
            _ if is_class => {}
            '[' => is_class = true,
            '(' => depth += 1,
            ')' => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return Some(at);
        }
    }
    None
}

impl Filter {
    /// Creates a filter that selects events whose `field` starts with one of `prefixes`.
    pub fn prefixes(field: Field, prefixes: Vec<Bytes>) -> Filter {
        Filter { field, rule: Rule::Prefixes(prefixes) }
    }

    /// Creates a filter that selects events whose `field` matches a regular expression.
    ///
    /// Look-ahead is only supported in one form: `^(?!X)` at the beginning selects fields that do not begin
    /// with X. Clients use it to exclude a store's own events.
    ///
    /// # Errors
    /// The expression is invalid, needs look-around, or takes too much memory.
    pub(crate) fn expression(field: Field, expression: &str) -> Result<Filter, BadFilter> {
        let regex = |text: &str| {
            RegexBuilder::new(text).size_limit(MAX_REGEX_SIZE).build().map_err(|why| {
                let why = match why {
                    regex::Error::CompiledTooBig(_) => "it is too large".to_owned(),
                    // Keep only the last line of the regex error, which states the problem. The other lines
                    // point to its location.
                    why => why.to_string().lines().last().unwrap_or_default().to_owned(),
                };
                BadFilter { expression: expression.to_owned(), why }
            })
        };
        let negative = expression.strip_prefix("^(?!").and_then(|rest| {
            let end = end_of_group(rest)?;
            Some((&rest[..end], &rest[end + 1..]))
        });
        let rule = match negative {
            Some((unwanted, wanted)) => Rule::Expression {
                wanted: regex(&format!("^(?:{wanted})"))?,
                unwanted: Some(regex(&format!("^(?:{unwanted})"))?),
            },
            None => Rule::Expression { wanted: regex(expression)?, unwanted: None },
        };
        Ok(Filter { field, rule })
    }

    /// Creates a filter for an index such as `$idx-ce-order`. Clients pass the index name as a stream prefix,
    /// and `prefixes` is how many prefixes they passed. More than one is an error.
    pub(crate) fn index(name: &str, prefixes: usize) -> Result<Filter, BadFilter> {
        let bad = |why: &str| BadFilter { expression: name.to_owned(), why: why.to_owned() };
        if prefixes > 1 {
            return Err(bad("an index must be the only prefix"));
        }
        let selection = Selection::of_index(&Bytes::copy_from_slice(name.as_bytes()));
        selection.map(Filter::indexed).ok_or_else(|| bad("the indexes are $idx-ce-CATEGORY and $idx-et-TYPE"))
    }

    pub(crate) fn indexed(selection: Selection) -> Filter {
        Filter { field: Field::Stream, rule: Rule::Indexed(selection) }
    }

    /// Returns the index selection, or `None` for a prefix or regex filter.
    pub(crate) fn selection(&self) -> Option<&Selection> {
        match &self.rule {
            Rule::Indexed(selection) => Some(selection),
            Rule::Prefixes(_) | Rule::Expression { .. } => None,
        }
    }

    /// Whether the filter selects this event.
    pub fn wants(&self, event: &Event) -> bool {
        let text = match self.field {
            Field::Stream => &event.stream,
            Field::Type => &event.sent.kind,
        };
        match &self.rule {
            Rule::Prefixes(prefixes) => prefixes.iter().any(|prefix| text.starts_with(prefix)),
            Rule::Expression { wanted, unwanted } => {
                wanted.is_match(text) && !unwanted.as_ref().is_some_and(|unwanted| unwanted.is_match(text))
            }
            Rule::Indexed(selection) => selection.contains(event),
        }
    }
}

#[cfg(test)]
mod tests {
    use raft::Wall;

    use super::*;
    use crate::event::NewEvent;

    fn of_type(kind: &'static str) -> Event {
        let sent = NewEvent { kind: kind.into(), ..NewEvent::default() };
        Event { position: 1, revision: 0, stamp: Wall(0), stream: "orders-1".into(), is_last: true, sent }
    }

    #[test]
    fn client_filters_exclude_system_events() {
        let python = Filter::expression(Field::Type, r"^(?!(\$.+$|PersistentConfig\d+$|Result$))").unwrap();
        let rust = Filter::expression(Field::Type, r"^[^\$].*").unwrap();
        for (kind, for_python, for_rust) in [
            ("OrderPlaced", true, true),
            ("$metadata", false, false),
            ("Result", false, true),
            ("Results", true, true),
            ("PersistentConfig1", false, true),
        ] {
            assert_eq!(
                (python.wants(&of_type(kind)), rust.wants(&of_type(kind))),
                (for_python, for_rust),
                "{kind}"
            );
        }
    }

    #[test]
    fn look_ahead_may_be_followed_by_more() {
        let filter = Filter::expression(Field::Type, r"^(?!Order(Placed|[)]))Order").unwrap();
        assert!(filter.wants(&of_type("OrderPaid")) && !filter.wants(&of_type("Paid")));
        assert!(!filter.wants(&of_type("OrderPlaced")) && !filter.wants(&of_type("Order)")));
    }

    #[test]
    fn streams_are_chosen_by_prefix() {
        let prefixes =
            |strings: [&'static str; 2]| Filter::prefixes(Field::Stream, strings.map(Bytes::from).into());
        assert!(
            prefixes(["x", "orders-"]).wants(&of_type("x")) && !prefixes(["x", "y"]).wants(&of_type("x"))
        );
    }

    #[test]
    fn invalid_filter_is_rejected_with_its_cause() {
        for (expression, why) in [
            ("a(?=b)", "look-around, including look-ahead and look-behind, is not supported"),
            ("(", "unclosed group"),
            (r"\w{900}{900}", "it is too large"),
        ] {
            let found = Filter::expression(Field::Type, expression).unwrap_err();
            assert!(found.to_string().ends_with(why), "{found}");
        }
    }
}
