//! The settings that a search varies.

use std::collections::BTreeMap;

/// Settings that belong together. A case of a search has all of them, each with one of its values, or none.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Variation(pub(crate) BTreeMap<String, Vec<String>>);

impl Variation {
    /// These names stand for flags of `harness run`. All others are those of `--set`.
    pub const FLAGS: [&str; 4] = ["nodes", "workload", "disk", "isolation"];

    /// The variation with these names and values.
    pub fn of(settings: &[(&str, &[&str])]) -> Variation {
        let owned = |values: &[&str]| values.iter().map(ToString::to_string).collect();
        Variation(settings.iter().map(|(name, values)| ((*name).to_owned(), owned(values))).collect())
    }

    /// The name and the values of each setting.
    pub fn settings(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.0.iter().map(|(name, values)| (name.as_str(), values.as_slice()))
    }
}
