//! The rules of a definition: which events change which records, and how.

use std::collections::BTreeMap;
use std::ops::Range;

use events::{Bug, Event};
use raft::Bugs;
use serde::Deserialize;
use toml::Spanned;

use crate::changes::{Changes, check_type};
use crate::path::{Needed, Opened, Path};
use crate::pattern::{Pattern, is_selected};
use crate::value::Value;

/// The record key for rules that don't specify a key.
const ONLY_KEY: &str = "all";

/// A parsed `[[rule]]`, which selects events and describes how they update a record.
#[derive(Clone, Debug)]
pub(crate) struct Rule {
    types: Vec<Pattern>,
    streams: Vec<Pattern>,
    key: Key,
    on_error: OnError,
    /// The fields to update, each with its operation.
    pub(crate) steps: Vec<(String, Step)>,
    /// The event to emit, if any.
    pub(crate) emit: Option<Emit>,
}

/// The key of the record to change.
#[derive(Clone, Debug)]
enum Key {
    Fixed(&'static str),
    Of(Path),
}

/// How a field changes.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    /// Sets the field to this value.
    Set(Path),
    /// Increments the field.
    Count,
    /// Adds this number to the field, or subtracts it.
    Sum { path: Path, is_negative: bool },
    /// Appends this value to the field's list.
    Append(Path),
}

/// An event to emit.
#[derive(Clone, Debug)]
pub(crate) struct Emit {
    kind: String,
    data: Vec<(String, Path)>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RuleTable {
    #[serde(rename = "type")]
    types: Option<OneOrMany>,
    #[serde(rename = "stream")]
    streams: Option<OneOrMany>,
    #[serde(default)]
    on_error: OnError,
    key: Option<Spanned<String>>,
    #[serde(default)]
    set: Fields,
    #[serde(default)]
    count: OneOrMany,
    #[serde(default)]
    sum: Fields,
    #[serde(default)]
    append: Fields,
    emit: Option<EmitTable>,
}

/// Maps field names to the paths of their values.
type Fields = BTreeMap<String, Spanned<String>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct EmitTable {
    #[serde(rename = "type")]
    kind: Spanned<String>,
    #[serde(default)]
    data: Fields,
}

/// The policy for events that lack data that a rule needs.
#[derive(Deserialize, Clone, Copy, PartialEq, Eq, Debug, Default)]
#[serde(rename_all = "lowercase")]
enum OnError {
    /// Stops the projection before the event.
    #[default]
    Stop,
    /// Skips this rule for the event.
    Skip,
    /// Skips the rest of the rule but keeps its partial changes, for `Bug::KeepSkipped`.
    #[serde(skip)]
    SkipRest,
}

/// A string or a list of strings.
#[derive(Deserialize)]
#[serde(untagged, expecting = "expected a string or a list of strings")]
enum OneOrMany {
    One(String),
    Many(Vec<String>),
}

impl Default for OneOrMany {
    fn default() -> OneOrMany {
        OneOrMany::Many(Vec::new())
    }
}

impl From<OneOrMany> for Vec<String> {
    fn from(given: OneOrMany) -> Vec<String> {
        match given {
            OneOrMany::One(text) => vec![text],
            OneOrMany::Many(strings) => strings,
        }
    }
}

fn patterns(given: Option<OneOrMany>) -> Result<Vec<Pattern>, String> {
    let Some(given) = given else { return Ok(Vec::new()) };
    let strings = Vec::from(given);
    if strings.is_empty() {
        return Err("an empty list of types or streams selects nothing".to_owned());
    }
    strings.iter().map(|text| Pattern::parse(text)).collect()
}

/// A byte range in the TOML document, and the error message for it.
type At = (Range<usize>, String);

impl RuleTable {
    /// Validates the table and converts it to a rule. `at` is its span in the document.
    pub(crate) fn rule(self, at: &Range<usize>, needed: &mut Needed) -> Result<Rule, At> {
        let mut path = |given: Spanned<String>| {
            let at = given.span();
            Path::parse(&given.into_inner(), needed).map_err(|why| (at, why))
        };
        let mut steps = Vec::new();
        for (field, given) in self.set {
            steps.push((field, Step::Set(path(given)?)));
        }
        steps.extend(Vec::from(self.count).into_iter().map(|field| (field, Step::Count)));
        for (field, given) in self.sum {
            let is_negative = given.get_ref().starts_with('-');
            let span = given.span();
            let text = given.get_ref().strip_prefix('-').unwrap_or(given.get_ref()).to_owned();
            let path = path(Spanned::new(span.clone(), text))?;
            if path.is_constant() {
                return Err((span, format!("sum.{field}: a string cannot be summed")));
            }
            steps.push((field, Step::Sum { path, is_negative }));
        }
        for (field, given) in self.append {
            steps.push((field, Step::Append(path(given)?)));
        }
        let emit = match self.emit {
            Some(EmitTable { kind, data }) => {
                check_type(kind.get_ref()).map_err(|why| (kind.span(), why))?;
                let data = data.into_iter().map(|(field, given)| Ok((field, path(given)?)));
                Some(Emit { kind: kind.into_inner(), data: data.collect::<Result<_, At>>()? })
            }
            None => None,
        };
        if steps.is_empty() && emit.is_none() {
            let why = "the rule changes nothing: it needs `set`, `count`, `sum`, `append` or `emit`";
            return Err((at.clone(), why.to_owned()));
        }
        let key = self.key.map_or(Ok(Key::Fixed(ONLY_KEY)), |given| path(given).map(Key::Of))?;
        let patterns = |given| patterns(given).map_err(|why| (at.clone(), why));
        let (types, streams) = (patterns(self.types)?, patterns(self.streams)?);
        Ok(Rule { types, streams, key, on_error: self.on_error, steps, emit })
    }
}

impl Rule {
    pub(crate) fn set_bugs(&mut self, bugs: Bugs) {
        if self.on_error == OnError::Skip && bugs.has(Bug::KeepSkipped) {
            self.on_error = OnError::SkipRest;
        }
    }

    /// Applies the rule to an event if it matches, and records the effects in `changes`.
    pub(crate) fn apply<'a>(
        &'a self,
        event: &Event,
        opened: &Opened<'_>,
        changes: &mut Changes<'a>,
    ) -> Result<(), String> {
        if !is_selected(&self.types, &event.sent.kind) || !is_selected(&self.streams, &event.stream) {
            return Ok(());
        }
        let before = changes.mark();
        let applied = self.change(opened, changes);
        match self.on_error {
            OnError::Skip if applied.is_err() => changes.undo(before),
            OnError::SkipRest => {}
            _ => return applied,
        }
        Ok(())
    }

    fn change<'a>(&'a self, opened: &Opened<'_>, changes: &mut Changes<'a>) -> Result<(), String> {
        if !self.steps.is_empty() {
            let key = self.key.find(opened)?;
            for (field, step) in &self.steps {
                match step {
                    Step::Set(path) => changes.set(&key[..], field, path.find(opened)?),
                    Step::Count => changes.add(&key[..], field, 1),
                    Step::Sum { path, is_negative } => {
                        let value = path.find(opened)?;
                        let negated =
                            value.negated().ok_or_else(|| format!("{} is not a number", path.text()))?;
                        changes.add(&key[..], field, if *is_negative { negated } else { value });
                    }
                    Step::Append(path) => changes.append(&key[..], field, path.find(opened)?),
                }
            }
        }
        let Some(emit) = &self.emit else { return Ok(()) };
        let data = emit.data.iter().map(|(field, path)| Ok((&field[..], path.find(opened)?)));
        match data.collect::<Result<BTreeMap<&str, Value>, String>>() {
            Ok(data) => changes.emit(&emit.kind, &data),
            // Don't stop the projection over missing output fields if no output is needed for this event.
            // With `on_error = "skip"`, still return the error, so that the skipped events don't depend on
            // when the projection was created.
            Err(_) if !changes.needs_output && self.on_error == OnError::Stop => Ok(()),
            Err(why) => Err(why),
        }
    }
}

impl Key {
    fn find(&self, opened: &Opened<'_>) -> Result<String, String> {
        match self {
            Key::Fixed(key) => Ok((*key).to_owned()),
            Key::Of(path) => match path.find(opened)? {
                Value::Text(text) => Ok(text),
                Value::Integer(integer) => Ok(integer.to_string()),
                _ => {
                    let path = path.text();
                    Err(format!("{path} is neither a string nor an integer, so it cannot be a key"))
                }
            },
        }
    }
}
