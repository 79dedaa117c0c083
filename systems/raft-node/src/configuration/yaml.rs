//! Loads a YAML document as etcd does, within limits.
//!
//! The library's loader doesn't fit: it rejects repeated keys, which etcd accepts, and a deeply nested file
//! overflows its stack. This loader uses the library's parser, which doesn't recurse.

use std::collections::BTreeMap;

use yaml_rust2::Yaml;
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::{ScanError, TScalarStyle};

/// The maximum nesting depth. It is generous, because etcd's settings use at most three levels.
const MAX_DEPTH: usize = 32;
/// The maximum size of a document after its aliases are expanded: the bytes of its strings, plus `VALUE_COST`
/// for each value.
const MAX_SIZE: usize = 4 << 20;
const VALUE_COST: usize = 32;

/// A YAML value. Null is the empty string, because etcd treats both as "not set".
#[derive(Clone, Debug)]
pub(super) enum Value {
    Scalar(String),
    List(Vec<Value>),
    /// The entries in the order of the file, including repeated keys.
    Map(Vec<(String, Value)>),
}

/// Loads the first document of a file. Also returns true if more content follows, which etcd ignores too.
pub(super) fn load(text: &str) -> Result<(Value, bool), ScanError> {
    let mut loader = Loader { parser: Parser::new_from_str(text), anchors: BTreeMap::new(), size: 0 };
    loop {
        match loader.parser.peek()?.0 {
            Event::StreamStart | Event::DocumentStart => drop(loader.parser.next_token()?),
            Event::StreamEnd => return Ok((Value::Scalar(String::new()), false)),
            _ => break,
        }
    }
    let document = loader.value(0)?;
    // Read the end of the document, so that the parser reports a malformed token right after the value.
    loader.parser.next_token()?;
    Ok((document, loader.has_more_content()))
}

struct Loader<'a> {
    parser: Parser<std::str::Chars<'a>>,
    /// The value and size of each anchor.
    anchors: BTreeMap<usize, (Value, usize)>,
    size: usize,
}

impl Loader<'_> {
    fn value(&mut self, depth: usize) -> Result<Value, ScanError> {
        let (event, position) = self.parser.next_token()?;
        let error = |message| ScanError::new(position, message);
        if depth > MAX_DEPTH {
            return Err(error("the values are nested too deeply"));
        }

        let size_before = self.size;
        self.size += VALUE_COST;
        let (value, anchor) = match event {
            Event::Scalar(text, style, anchor, tag) => {
                self.size += text.len();
                let is_plain = style == TScalarStyle::Plain && tag.is_none();
                (Value::Scalar(if is_plain { normalize(text) } else { text }), anchor)
            }
            Event::SequenceStart(anchor, _) => (self.list(depth)?, anchor),
            Event::MappingStart(anchor, _) => (self.map(depth)?, anchor),
            Event::Alias(anchor) => {
                let (value, size) =
                    self.anchors.get(&anchor).ok_or_else(|| error("an alias refers to itself"))?;
                // Count the aliased value's own depth, or a chain of aliases could bypass the limit.
                if depth + value.depth() > MAX_DEPTH {
                    return Err(error("the values are nested too deeply"));
                }
                self.size += size;
                (value.clone(), 0)
            }
            _ => return Err(error("expected a value")),
        };
        if self.size > MAX_SIZE {
            return Err(error("the file has too many values"));
        }

        if anchor != 0 {
            self.anchors.insert(anchor, (value.clone(), self.size - size_before));
        }
        Ok(value)
    }

    fn list(&mut self, depth: usize) -> Result<Value, ScanError> {
        let mut items = Vec::new();
        while !self.skip(&Event::SequenceEnd)? {
            items.push(self.value(depth + 1)?);
        }
        Ok(Value::List(items))
    }

    fn map(&mut self, depth: usize) -> Result<Value, ScanError> {
        let mut entries = Vec::new();
        while !self.skip(&Event::MappingEnd)? {
            let position = self.parser.peek()?.1;
            let Value::Scalar(key) = self.value(depth + 1)? else {
                return Err(ScanError::new(position, "a key must be a string"));
            };
            match self.value(depth + 1)? {
                // The merge key, as in `<<: *tls`, inserts the entries of another map.
                Value::Map(merged) if key == "<<" => entries.extend(merged),
                value => entries.push((key, value)),
            }
        }
        Ok(Value::Map(entries))
    }

    /// True if the rest of the file has anything but empty documents, such as a trailing `---`.
    fn has_more_content(&mut self) -> bool {
        loop {
            match self.parser.next_token() {
                Ok((Event::StreamEnd, _)) => return false,
                Ok((Event::DocumentStart | Event::DocumentEnd, _)) => {}
                Ok((Event::Scalar(text, ..), _)) if Yaml::from_str(&text).is_null() => {}
                _ => return true,
            }
        }
    }

    /// Consumes the next event and returns true if it equals `event`. Otherwise, returns false.
    fn skip(&mut self, event: &Event) -> Result<bool, ScanError> {
        let is_next = self.parser.peek()?.0 == *event;
        if is_next {
            self.parser.next_token()?;
        }
        Ok(is_next)
    }
}

impl Value {
    fn depth(&self) -> usize {
        let deepest_child = match self {
            Value::Scalar(_) => None,
            Value::List(items) => items.iter().map(Value::depth).max(),
            Value::Map(entries) => entries.iter().map(|(_, value)| value.depth()).max(),
        };
        deepest_child.map_or(0, |depth| depth + 1)
    }
}

/// Spells an unquoted null, integer or boolean as a flag expects it. For example, `0x10` becomes `16`.
fn normalize(text: String) -> String {
    match Yaml::from_str(&text) {
        Yaml::Null => String::new(),
        Yaml::Integer(number) => number.to_string(),
        Yaml::Boolean(value) => value.to_string(),
        _ => text,
    }
}
