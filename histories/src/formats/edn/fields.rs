//! The fields of a line that is an EDN map.

use std::collections::HashSet;

use crate::fields;
use crate::formats::edn::Edn;
use crate::formats::line::NotALine;
use crate::modifiers;

/// The key-value pairs of a map. Taking a field fails if it occurs twice.
pub(crate) struct Fields(pub(crate) Vec<(Edn, Edn)>);

impl Fields {
    /// Removes and returns a field, if it is there.
    pub(crate) fn take(&mut self, field: &'static str) -> Result<Option<Edn>, NotALine> {
        let mut places = self.0.iter().enumerate().filter(|(_, (name, _))| name.name() == Some(field));
        match (places.next(), places.next()) {
            (Some(_), Some(_)) => Err(NotALine::Twice { field }),
            (None, _) => Ok(None),
            (Some((place, _)), None) => Ok(Some(self.0.swap_remove(place).1)),
        }
    }

    /// Removes and returns a required field.
    pub(crate) fn take_required(&mut self, field: &'static str) -> Result<Edn, NotALine> {
        self.take(field)?.ok_or(NotALine::Missing { field })
    }

    /// Removes and returns a field that will be converted to JSON. Rejects nested maps with duplicate keys,
    /// which the conversion would lose.
    pub(crate) fn take_data(&mut self, field: &'static str) -> Result<Option<Edn>, NotALine> {
        let datum = self.take(field)?;
        match datum.as_ref().and_then(map_with_repeated_key) {
            Some(map) => Err(NotALine::wrong(field, "free of duplicate map keys", map)),
            None => Ok(datum),
        }
    }

    /// Removes and returns the `:error` field, which says why an op ended with `:fail` or `:info`.
    pub(crate) fn error(&mut self) -> Result<Option<String>, NotALine> {
        let why = self.take("error")?.filter(|why| *why != Edn::Nil);
        Ok(why.map(|why| why.name().map_or_else(|| why.to_string(), str::to_owned)))
    }

    /// Removes the modifier fields, such as `:final?`, and returns the names of those that are true.
    pub(crate) fn take_modifiers(&mut self) -> Vec<String> {
        let mut on = Vec::new();
        self.0.retain(|(name, value)| match (name.name().and_then(modifiers::named), value) {
            (Some(modifier), Edn::Bool(true)) => {
                on.push(modifier.to_owned());
                false
            }
            (Some(_), Edn::Bool(false) | Edn::Nil) => false,
            _ => true,
        });
        on
    }

    /// The names of the remaining fields.
    pub(crate) fn unknown(&self) -> Vec<String> {
        self.0.iter().map(|(name, _)| name.name().map_or_else(|| name.to_string(), str::to_owned)).collect()
    }

    /// True if a remaining field looks like a misspelling of `field`.
    pub(crate) fn misspells(&self, field: &'static str) -> bool {
        self.unknown().iter().any(|name| fields::meant_by(name, &[field]).is_some())
    }
}

fn map_with_repeated_key(datum: &Edn) -> Option<&Edn> {
    match datum {
        Edn::List(all) | Edn::Vector(all) | Edn::Set(all) => all.iter().find_map(map_with_repeated_key),
        Edn::Tagged(_, inner) => map_with_repeated_key(inner),
        Edn::Map(pairs) => {
            let name = |key: &Edn| key.name().map_or_else(|| key.to_string(), str::to_owned);
            let names: HashSet<String> = pairs.iter().map(|(key, _)| name(key)).collect();
            if names.len() < pairs.len() {
                return Some(datum);
            }
            pairs.iter().find_map(|(_, value)| map_with_repeated_key(value))
        }
        _ => None,
    }
}
