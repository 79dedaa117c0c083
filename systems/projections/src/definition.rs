//! Definitions of projections, and how they are parsed.

use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use events::Event;
use raft::Bugs;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};
use toml::Spanned;

use crate::changes::Changes;
use crate::code::{Code, Codes};
use crate::path::{Needed, Opened};
use crate::rule::{Rule, RuleTable};

/// The maximum length of a projection's name, in bytes.
const MAX_NAME_LENGTH: usize = 64;

/// A projection, as described by a TOML document.
#[derive(Clone, Debug)]
pub struct Definition {
    name: String,
    text: String,
    logic: Logic,
    /// The point at which the projection starts emitting events, if the document specifies it.
    pub(crate) emit_from: Option<EmitFrom>,
}

/// The rules or code that compute the state.
#[derive(Clone, Debug)]
enum Logic {
    Rules {
        rules: Vec<Rule>,
        needed: Needed,
    },
    /// The name of a Rust projection, and its code if this program includes it.
    Code(String, Option<Code>),
}

/// The first input event for which a projection emits output.
#[derive(Deserialize, Clone, Copy, PartialEq, Eq, Debug)]
#[serde(try_from = "toml::Value")]
pub(crate) enum EmitFrom {
    /// The first event in the event store.
    Start,
    /// The event at this position.
    Position(u64),
}

impl TryFrom<toml::Value> for EmitFrom {
    type Error = String;

    fn try_from(given: toml::Value) -> Result<EmitFrom, String> {
        let position = given.as_integer().and_then(|position| u64::try_from(position).ok());
        match position {
            Some(position) => Ok(EmitFrom::Position(position)),
            None if given.as_str() == Some("start") => Ok(EmitFrom::Start),
            None => Err("emit_from: expected \"start\" or a position".to_owned()),
        }
    }
}

/// An error in a projection's TOML definition.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("line {line}: {why}")]
pub struct BadDefinition {
    /// The line with the error, from 1.
    pub(crate) line: usize,
    /// A description of what is wrong.
    pub(crate) why: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    name: Spanned<String>,
    code: Option<String>,
    emit_from: Option<Spanned<EmitFrom>>,
    #[serde(default, rename = "rule")]
    rules: Vec<Spanned<RuleTable>>,
}

/// Definitions are equal if their documents are.
impl PartialEq for Definition {
    fn eq(&self, other: &Definition) -> bool {
        self.text == other.text
    }
}

impl Definition {
    /// Parses a definition; see the [crate's documentation](crate).
    ///
    /// # Errors
    /// Fails if the definition is invalid, and reports the first problem with its line number.
    pub fn parse(text: &str) -> Result<Definition, BadDefinition> {
        let bad = |at: Range<usize>, why: String| {
            let before = text.as_bytes().iter().take(at.start);
            BadDefinition { line: 1 + before.filter(|byte| **byte == b'\n').count(), why }
        };
        let document: Document = toml::from_str(text).map_err(|error| {
            let why = match error.message().trim() {
                "invalid type: map, expected a sequence" => "a rule needs double brackets: [[rule]]",
                why => why,
            };
            bad(error.span().unwrap_or_default(), why.to_owned())
        })?;
        let (at, name) = (document.name.span(), document.name.into_inner());
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_');
        if name.is_empty() || name.len() > MAX_NAME_LENGTH || !name.chars().all(is_plain) {
            let why = format!("name: must be 1 to {MAX_NAME_LENGTH} letters, digits, `-` or `_`");
            return Err(bad(at, why));
        }
        let logic = match (document.code, document.rules.first()) {
            (Some(_), Some(rule)) => {
                let why = "a projection must have either `code` or rules".to_owned();
                return Err(bad(rule.span(), why));
            }
            (Some(code), None) => Logic::Code(code, None),
            (None, None) => {
                return Err(bad(at, "there is no [[rule]], so no event changes anything".to_owned()));
            }
            (None, Some(_)) => {
                let mut needed = Needed::default();
                let rules = document.rules.into_iter().map(|table| {
                    let at = table.span();
                    let rule = table.into_inner().rule(&at, &mut needed);
                    rule.map(|rule| (at, rule)).map_err(|(at, why)| bad(at, why))
                });
                let rules: Vec<(Range<usize>, Rule)> = rules.collect::<Result<_, _>>()?;
                if let Some((at, field)) = clash(&rules) {
                    let why = format!("field `{field}`: can only be changed in one way; use two fields");
                    return Err(bad(at, why));
                }
                Logic::Rules { rules: rules.into_iter().map(|(_, rule)| rule).collect(), needed }
            }
        };
        let emit_from = document.emit_from.as_ref().map(|from| *from.get_ref());
        let definition = Definition { name, text: text.to_owned(), logic, emit_from };
        match document.emit_from {
            Some(from) if !definition.emits() => {
                Err(bad(from.span(), "emit_from: no rule emits anything".to_owned()))
            }
            _ => Ok(definition),
        }
    }

    /// Looks up the definition's Rust projection in `codes`, if it names one.
    #[must_use]
    pub(crate) fn with_code_of(mut self, codes: &Codes) -> Definition {
        if let Logic::Code(name, code) = &mut self.logic {
            *code = codes.get(name).cloned();
        }
        self
    }

    /// Enables the given bugs.
    #[must_use]
    pub(crate) fn with_bugs(mut self, bugs: Bugs) -> Definition {
        if let Logic::Rules { rules, .. } = &mut self.logic {
            for rule in rules {
                rule.set_bugs(bugs);
            }
        }
        self
    }

    /// The projection's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the definition's TOML source.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// Returns the SHA-256 of the TOML source.
    pub(crate) fn hash(&self) -> [u8; 32] {
        Sha256::digest(&self.text).into()
    }

    /// True if the projection can emit events. This is always true for a Rust projection.
    pub fn emits(&self) -> bool {
        self.is_code() || self.emits_by_rules()
    }

    /// True if the projection is written in Rust.
    pub(crate) fn is_code(&self) -> bool {
        matches!(self.logic, Logic::Code(..))
    }

    /// True if the definition has a rule that emits events.
    pub(crate) fn emits_by_rules(&self) -> bool {
        matches!(&self.logic, Logic::Rules { rules, .. } if rules.iter().any(|rule| rule.emit.is_some()))
    }

    /// True if updating one record can depend on other records, which is only possible in a Rust projection.
    pub(crate) fn needs_all_records(&self) -> bool {
        self.is_code()
    }

    /// Records the effects of an event in `changes`.
    ///
    /// # Errors
    /// The event cannot be applied.
    pub(crate) fn apply<'a>(&'a self, event: &Event, changes: &mut Changes<'a>) -> Result<(), String> {
        match &self.logic {
            Logic::Rules { rules, needed } => {
                let opened = Opened::new(event, needed);
                rules.iter().try_for_each(|rule| rule.apply(event, &opened, changes))
            }
            Logic::Code(_, Some(Code(code))) => {
                let apply = || match code.upcast(event)? {
                    Some(event) => code.apply(&event, changes),
                    None => code.apply(event, changes),
                };
                // This is unwind-safe, because partial changes are discarded after an error.
                let applied = catch_unwind(AssertUnwindSafe(apply));
                applied.unwrap_or_else(|_| Err("the projection's code panicked".to_owned()))
            }
            Logic::Code(name, None) => Err(format!("this program has no Rust projection `{name}`")),
        }
    }

    /// Whether this program lacks the code that the definition names.
    pub(crate) fn lacks_code(&self) -> bool {
        matches!(self.logic, Logic::Code(_, None))
    }

    /// Converts an event to its current schema version. Only the deliberate bug `UpcastTwice` in
    /// [`mutants`](crate::mutants) uses this.
    pub(crate) fn upcast(&self, event: &Event) -> Option<Event> {
        let Logic::Code(_, Some(Code(code))) = &self.logic else { return None };
        code.upcast(event).ok().flatten()
    }
}

/// Finds a field that two rules change in different ways. For example, one rule could set it to a string
/// while another adds a number to it.
fn clash(rules: &[(Range<usize>, Rule)]) -> Option<(Range<usize>, &str)> {
    let mut known = BTreeMap::new();
    let mut steps = rules.iter().flat_map(|(at, rule)| rule.steps.iter().map(move |step| (at, step)));
    steps.find_map(|(at, (field, step))| {
        let way = std::mem::discriminant(step);
        (*known.entry(field).or_insert(way) != way).then(|| (at.clone(), &field[..]))
    })
}
