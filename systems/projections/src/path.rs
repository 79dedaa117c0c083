//! Paths such as `data.amount`, which projection rules use to extract values from events.

use std::cell::OnceCell;

use events::Event;

use crate::selection::{Found, Selection};
use crate::value::Value;

/// A reference to a value in an event, such as `data.amount`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Path {
    source: Source,
    /// The path as it was written. For a string literal, the leading `=` is removed.
    text: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Source {
    /// A value in the event's data. The number is the value's index among those that `Needed::data` extracts.
    Data(usize),
    Metadata(usize),
    Stream,
    Type,
    Id,
    Position,
    Revision,
    Time,
    /// A string literal, stored in `Path::text`.
    Constant,
}

/// The values that a definition needs from the JSON of an event.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Needed {
    data: Selection,
    metadata: Selection,
}

const KNOWN: &str = "data, metadata, stream, type, id, position, revision and time";

impl Path {
    /// Parses a path such as `data.amount`, and registers its value in `needed`. `=open` is the string
    /// literal `open`.
    pub(crate) fn parse(text: &str, needed: &mut Needed) -> Result<Path, String> {
        if let Some(constant) = text.strip_prefix('=') {
            return Ok(Path { source: Source::Constant, text: constant.to_owned() });
        }
        let mut parts = text.split('.');
        let source = parts.next().unwrap_or_default();
        let fields: Vec<String> = parts.map(str::to_owned).collect();
        if fields.iter().any(String::is_empty) {
            return Err(format!("`{text}`: a field without a name"));
        }
        let source = match source {
            "data" => Source::Data(needed.data.add(&fields)),
            "metadata" => Source::Metadata(needed.metadata.add(&fields)),
            "stream" => Source::Stream,
            "type" => Source::Type,
            "id" => Source::Id,
            "position" => Source::Position,
            "revision" => Source::Revision,
            "time" => Source::Time,
            other => return Err(format!("`{text}`: unknown `{other}`; an event has {KNOWN}")),
        };
        if !fields.is_empty() && !matches!(source, Source::Data(_) | Source::Metadata(_)) {
            return Err(format!("`{text}`: only data and metadata have fields"));
        }
        Ok(Path { source, text: text.to_owned() })
    }

    /// Looks up the path's value in an event.
    pub(crate) fn find(&self, opened: &Opened<'_>) -> Result<Value, String> {
        let Opened { event, needed, data, metadata } = opened;
        let text = |bytes: &[u8]| Ok(Value::Text(String::from_utf8_lossy(bytes).into_owned()));
        let (found, slot, part) = match self.source {
            Source::Data(slot) => (data.get_or_init(|| needed.data.read(&event.sent.data)), slot, "data"),
            Source::Metadata(slot) => {
                (metadata.get_or_init(|| needed.metadata.read(&event.sent.metadata)), slot, "metadata")
            }
            Source::Constant => return Ok(Value::Text(self.text.clone())),
            Source::Stream => return text(&event.stream),
            Source::Type => return text(&event.sent.kind),
            Source::Id => return Ok(Value::Text(event.sent.id.to_string())),
            Source::Position => return Ok(Value::Integer(event.position.into())),
            Source::Revision => return Ok(Value::Integer(event.revision.into())),
            // Use whole milliseconds, the usual timestamp unit in most languages.
            Source::Time => return Ok(Value::Integer((event.stamp.0 / 1_000_000).into())),
        };
        let found = found.as_ref().ok_or_else(|| format!("its {part} is not JSON"))?;
        found[slot].clone().ok_or_else(|| format!("it has no {}", self.text))
    }

    /// True if the path is a string literal.
    pub(crate) fn is_constant(&self) -> bool {
        self.source == Source::Constant
    }

    /// The path as it was written. For a string literal, the leading `=` is removed.
    pub(crate) fn text(&self) -> &str {
        &self.text
    }
}

/// An event whose JSON is parsed lazily, at most once.
pub(crate) struct Opened<'a> {
    event: &'a Event,
    needed: &'a Needed,
    data: OnceCell<Option<Found>>,
    metadata: OnceCell<Option<Found>>,
}

impl<'a> Opened<'a> {
    pub(crate) fn new(event: &'a Event, needed: &'a Needed) -> Opened<'a> {
        Opened { event, needed, data: OnceCell::new(), metadata: OnceCell::new() }
    }
}
