//! The system settings, such as the node count, that `harness search` varies between runs.

use std::collections::BTreeMap;

/// A group of settings that a search varies together. Each generated case either picks a value for every
/// setting in the group, or applies none of them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Variation(pub(crate) BTreeMap<String, Vec<String>>);

impl Variation {
    /// The setting names that map to flags of `harness run`. All other names are passed to `--set`.
    pub const FLAGS: [&str; 4] = ["nodes", "workload", "disk", "isolation"];

    /// Creates a variation from each setting's name and possible values.
    pub fn from_settings(settings: &[(&str, &[&str])]) -> Variation {
        let owned = |values: &[&str]| values.iter().map(ToString::to_string).collect();
        Variation(settings.iter().map(|(name, values)| ((*name).to_owned(), owned(values))).collect())
    }

    /// The name and the values of each setting.
    pub fn settings(&self) -> impl Iterator<Item = (&str, &[String])> {
        self.0.iter().map(|(name, values)| (name.as_str(), values.as_slice()))
    }
}
