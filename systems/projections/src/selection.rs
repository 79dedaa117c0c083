//! Reads some values from a JSON document and skips all others, which is several times as fast as reading
//! everything.

use std::fmt;

use serde::Deserializer;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};

use crate::value::Value;

/// The values to extract, as a tree of field names and list indexes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Selection {
    root: Node,
    count: usize,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct Node {
    /// The value's index in the results, if the whole value is selected.
    slot: Option<usize>,
    inner: Vec<(String, Node)>,
}

/// The extracted values, indexed by the slots that `Selection::add` returned. A missing value is `None`.
pub(crate) type Found = Vec<Option<Value>>;

impl Selection {
    /// Selects the value at the path `fields`. Returns its slot, which is its index in the results of `read`.
    pub(crate) fn add(&mut self, fields: &[String]) -> usize {
        let mut node = &mut self.root;
        for field in fields {
            let place = node.inner.iter().position(|(name, _)| name == field).unwrap_or_else(|| {
                node.inner.push((field.clone(), Node::default()));
                node.inner.len() - 1
            });
            node = &mut node.inner[place].1;
        }
        *node.slot.get_or_insert_with(|| {
            self.count += 1;
            self.count - 1
        })
    }

    /// Reads the values from a document. `None` if it is not JSON.
    pub(crate) fn read(&self, json: &[u8]) -> Option<Found> {
        let mut found = vec![None; self.count];
        let mut document = serde_json::Deserializer::from_slice(json);
        Reader { node: &self.root, found: &mut found }.deserialize(&mut document).ok()?;
        document.end().ok()?;
        Some(found)
    }
}

impl Node {
    fn inner(&self, name: &str) -> Option<&Node> {
        self.inner.iter().find(|(known, _)| known == name).map(|(_, node)| node)
    }

    /// Extracts the selected values from a fully parsed value.
    fn take(&self, value: &Value, found: &mut Found) {
        for (name, node) in &self.inner {
            let inner = match value {
                Value::Object(fields) => fields.get(name),
                Value::List(all) => name.parse::<usize>().ok().and_then(|place| all.get(place)),
                _ => None,
            };
            if let Some(inner) = inner {
                node.take(inner, found);
            }
        }
        if let Some(slot) = self.slot {
            found[slot] = Some(value.clone());
        }
    }
}

/// A deserializer that extracts the selected parts of the next JSON value into `found`, and skips the rest.
struct Reader<'a> {
    node: &'a Node,
    found: &'a mut Found,
}

impl<'de> DeserializeSeed<'de> for Reader<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        if self.node.slot.is_none() {
            return from.deserialize_any(self);
        }
        let value: Value = serde::Deserialize::deserialize(from)?;
        if self.node.inner.is_empty()
            && let Some(slot) = self.node.slot
        {
            self.found[slot] = Some(value);
        } else {
            self.node.take(&value, self.found);
        }
        Ok(())
    }
}

impl<'de> Visitor<'de> for Reader<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(inner) = map.next_key_seed(Name(self.node))? {
            match inner {
                Some(node) => map.next_value_seed(Reader { node, found: self.found })?,
                None => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        for place in 0_usize.. {
            let node = if self.node.inner.is_empty() { None } else { self.node.inner(&place.to_string()) };
            let more = match node {
                Some(node) => list.next_element_seed(Reader { node, found: self.found })?.is_some(),
                None => list.next_element::<IgnoredAny>()?.is_some(),
            };
            if !more {
                break;
            }
        }
        Ok(())
    }
}

/// A deserializer for a field name, which returns the matching child of this node if the field is selected.
struct Name<'a>(&'a Node);

impl<'de, 'a> DeserializeSeed<'de> for Name<'a> {
    type Value = Option<&'a Node>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Option<&'a Node>, D::Error> {
        from.deserialize_str(self)
    }
}

impl<'a> Visitor<'_> for Name<'a> {
    type Value = Option<&'a Node>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<Option<&'a Node>, E> {
        Ok(self.0.inner(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selected_values_are_those_of_the_whole_document() {
        let json = r#" {"a":{"b":[1,{"c":"x\n"},2.5],"d":null},"e":-7,"a2":[[3]],"f":18446744073709551615} "#;
        let whole: Value = serde_json::from_str(json).unwrap();
        let paths = ["a.b.1.c", "a.b", "a.b.2", "e", "a2.0.0", "a.d", "f", "a.x", "e.x", "a.b.9", ""];
        let split = |path: &str| path.split('.').filter(|name| !name.is_empty()).map(str::to_owned).collect();
        let paths: Vec<Vec<String>> = paths.map(split).into();
        // Select the paths together, and then separately so that no enclosing value is fully parsed.
        let mut together = Selection::default();
        let slots: Vec<usize> = paths.iter().map(|path| together.add(path)).collect();
        let found = together.read(json.as_bytes()).unwrap();
        for (path, slot) in paths.iter().zip(slots) {
            let expected = path.iter().try_fold(&whole, |value, name| match value {
                Value::Object(fields) => fields.get(name),
                Value::List(all) => all.get(name.parse::<usize>().ok()?),
                _ => None,
            });
            let mut alone = Selection::default();
            alone.add(path);
            assert_eq!(alone.read(json.as_bytes()).unwrap()[0].as_ref(), expected, "{path:?}");
            assert_eq!(found[slot].as_ref(), expected, "{path:?}");
        }
        for bad in ["", "{", r#"{"e":1} x"#, r#"{"e":1,}"#, "{'e':1}"] {
            assert_eq!(together.read(bad.as_bytes()), None, "{bad}");
        }
    }
}
