//! Reads the top-level fields of a JSON body that may be truncated.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::Value;

/// The fields of a JSON object. A value that is truncated is null.
pub(super) type Object = BTreeMap<String, Value>;

/// Returns the object that `text` contains, or the objects of a batch.
pub(super) fn objects(text: &str) -> Vec<Object> {
    let mut objects = Vec::new();
    // The fields before an error are still useful.
    let _ = Collector(&mut objects).deserialize(&mut serde_json::Deserializer::from_str(text));
    objects
}

/// True if `bytes` is a whole object or array.
pub(super) fn is_complete(bytes: &[u8]) -> bool {
    matches!(bytes.trim_ascii_end().last(), Some(b'}' | b']'))
        && serde_json::from_slice::<IgnoredAny>(bytes).is_ok()
}

/// Stores each field as soon as it has been read, so that a later error doesn't discard it.
struct Collector<'a>(&'a mut Vec<Object>);

impl<'de> DeserializeSeed<'de> for Collector<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Collector<'_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object or an array of objects")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while items.next_element_seed(Collector(self.0))?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut fields: A) -> Result<(), A::Error> {
        let object = self.0.push_mut(Object::new());
        while let Some(key) = fields.next_key()? {
            let value = object.entry(key).or_default();
            *value = fields.next_value()?;
        }
        Ok(())
    }
}
