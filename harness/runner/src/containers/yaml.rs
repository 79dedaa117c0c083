//! Converts between the YAML of Compose and JSON values.
//!
//! Compose escapes a literal `$` as `$$`, in both its input and its output. `parse` removes this escaping,
//! and `write` restores it.

use std::collections::BTreeMap;

use itertools::Itertools as _;
use serde_json::Value;
use yaml_rust2::parser::{Event, EventReceiver, Parser};
use yaml_rust2::scanner::TScalarStyle;

use super::error::ContainerError;

/// Parses the output of `compose config`.
pub(super) fn parse(text: &str) -> Result<Value, ContainerError> {
    let mut builder = Builder::default();
    let parsed = Parser::new_from_str(text).load(&mut builder, false);
    parsed.map_err(|error| ContainerError::Output(error.to_string()))?;
    Ok(builder.document)
}

/// Serializes a configuration for Compose. The output is JSON, which is valid YAML.
pub(super) fn write(model: &Value) -> String {
    escaped(model).to_string()
}

/// Returns a string, number or boolean as a string.
pub(super) fn text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
        _ => None,
    }
}

/// Returns the strings in a list.
pub(super) fn strings(list: &Value) -> Vec<String> {
    list.as_array().into_iter().flatten().filter_map(text).collect()
}

/// Iterates over a mapping, which may be missing.
pub(super) fn entries(mapping: &Value) -> impl Iterator<Item = (&String, &Value)> {
    mapping.as_object().into_iter().flatten()
}

/// Builds a value from the parser's events. The parser's own loader would turn a password such as `0815` into
/// a number, because version 1 of Compose prints it without quotes.
#[derive(Default)]
struct Builder {
    /// The stack of unfinished lists and mappings, each with its anchor ID and its items so far. A mapping's
    /// items alternate between keys and values.
    open: Vec<(usize, Vec<Value>)>,
    anchors: BTreeMap<usize, Value>,
    document: Value,
}

impl EventReceiver for Builder {
    fn on_event(&mut self, event: Event) {
        let (anchor, value) = match event {
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                return self.open.push((anchor, Vec::new()));
            }
            Event::SequenceEnd => {
                let (anchor, items) = self.open.pop().unwrap_or_default();
                (anchor, items.into())
            }
            Event::MappingEnd => {
                let (anchor, items) = self.open.pop().unwrap_or_default();
                (
                    anchor,
                    items
                        .into_iter()
                        .tuples()
                        .map(|(key, value)| (text(&key).unwrap_or_default(), value))
                        .collect(),
                )
            }
            Event::Scalar(written, style, anchor, _) => (anchor, scalar(&written, style)),
            Event::Alias(anchor) => (0, self.anchors.get(&anchor).cloned().unwrap_or_default()),
            _ => return,
        };
        if anchor != 0 {
            self.anchors.insert(anchor, value.clone());
        }
        match self.open.last_mut() {
            Some((_, items)) => items.push(value),
            None => self.document = value,
        }
    }
}

/// Converts a YAML scalar. It becomes a number, boolean or null only if JSON spells that value identically,
/// so `0.5` is a number but `0815` stays a string.
fn scalar(written: &str, style: TScalarStyle) -> Value {
    let parsed =
        serde_json::from_str::<Value>(written).ok().filter(|value| value.to_string().as_str() == written);
    match parsed {
        Some(value) if style == TScalarStyle::Plain => value,
        _ if style == TScalarStyle::Plain && written.is_empty() => Value::Null,
        _ => written.replace("$$", "$").into(),
    }
}

fn escaped(value: &Value) -> Value {
    match value {
        Value::String(text) => text.replace('$', "$$").into(),
        Value::Array(items) => items.iter().map(escaped).collect(),
        Value::Object(entries) => entries.iter().map(|(key, value)| (key.clone(), escaped(value))).collect(),
        other => other.clone(),
    }
}
