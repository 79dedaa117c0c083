//! The results of the checker benchmark, and their text and JSON formats.

use std::collections::BTreeMap;
use std::fmt;

use checker::By;
use report::RunVerdict;
use serde::{Deserialize, Serialize};

/// The results of one benchmark case.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct RowReport {
    pub(crate) name: String,
    /// A description of the case's histories.
    pub(crate) description: String,
    pub(crate) histories: usize,
    /// The total number of ops in all histories.
    pub(crate) ops: usize,
    /// The number of histories by verdict.
    pub(crate) verdicts: BTreeMap<String, usize>,
    /// One message for each verdict that contradicts the expected verdict.
    pub(crate) wrong: Vec<String>,
    /// The checking algorithms that produced the verdicts, each with the reason that it was chosen.
    pub(crate) by: Vec<By>,
    pub(crate) figures: Vec<Figure>,
    /// Extra lines to print after the metrics, such as the name of the slowest file.
    pub(crate) notes: Vec<String>,
}

impl RowReport {
    pub(super) fn new(name: &str, description: &str) -> RowReport {
        RowReport {
            name: name.to_owned(),
            description: description.to_owned(),
            histories: 0,
            ops: 0,
            verdicts: BTreeMap::new(),
            wrong: Vec::new(),
            by: Vec::new(),
            figures: Vec::new(),
            notes: Vec::new(),
        }
    }

    /// Counts a checked history that has `ops` operations and the verdict `word`.
    pub(super) fn add(&mut self, ops: usize, word: &str) {
        self.histories += 1;
        self.ops += ops;
        *self.verdicts.entry(word.to_owned()).or_default() += 1;
    }

    /// The number of histories with this verdict.
    pub(super) fn found(&self, verdict: RunVerdict) -> usize {
        self.verdicts.get(verdict.word()).copied().unwrap_or(0)
    }

    pub(super) fn figure(&mut self, name: &str, value: f64, unit: &str, target: Option<f64>) {
        self.figures.push(Figure {
            name: name.to_owned(),
            value,
            unit: unit.to_owned(),
            target,
            holds: target.map(|target| value <= target),
        });
    }

    /// Returns the value of the metric with this name, if it was measured.
    pub(super) fn value(&self, name: &str) -> Option<f64> {
        self.figures.iter().find(|figure| figure.name == name).map(|figure| figure.value)
    }
}

/// A measured metric. If it has a `target`, `holds` is true when the value doesn't exceed that target.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Figure {
    pub(crate) name: String,
    pub(crate) value: f64,
    pub(crate) unit: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) target: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) holds: Option<bool>,
}

impl fmt::Display for RowReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}: {}", self.name, self.description)?;
        if self.histories > 0 {
            writeln!(f, "  {}", self.found_and_by())?;
        }
        for figure in &self.figures {
            writeln!(f, "  {figure}")?;
        }
        for wrong in &self.wrong {
            writeln!(f, "  WRONG: {wrong}")?;
        }
        for note in &self.notes {
            writeln!(f, "  {note}")?;
        }
        Ok(())
    }
}

impl RowReport {
    /// Summarizes the op count, the verdicts, and which algorithm was used and why. For example: `1000 ops,
    /// valid, by zones, since every value is written once`.
    fn found_and_by(&self) -> String {
        let together = if self.histories == 1 { "" } else { " together" };
        let by = match self.by.as_slice() {
            [] => String::new(),
            [By { engine, since }] => format!(", by {engine}, since {since}"),
            several => {
                let engines: Vec<&str> = several.iter().map(|by| &*by.engine).collect();
                format!(", by {}", engines.join(", "))
            }
        };
        format!("{} ops{together}, {}{by}", self.ops, self.words())
    }

    /// Formats the verdicts, as in `valid` or `9 invalid, 1 valid`.
    fn words(&self) -> String {
        if self.histories == 1 {
            return self.verdicts.keys().cloned().collect();
        }
        let words = self.verdicts.iter().map(|(word, times)| format!("{times} {word}"));
        words.collect::<Vec<_>>().join(", ")
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Figure { name, value, unit, target, .. } = self;
        write!(f, "{name:<24} {:>10} {unit}", number(*value))?;
        // Don't print targets for times, because times depend on the machine. The JSON output still includes
        // those targets.
        let is_time = unit == "ms";
        if !is_time && let (Some(target), Some(holds)) = (target, self.holds) {
            let word = if holds { "holds" } else { "MISSED" };
            write!(f, ", target {target} {unit}: {word}")?;
        }
        Ok(())
    }
}

/// Formats a number with about three significant digits. The integer part is never shortened.
pub(super) fn number(value: f64) -> String {
    match value {
        value if value >= 100.0 || value.fract() == 0.0 => format!("{value:.0}"),
        value if value >= 10.0 => format!("{value:.1}"),
        value if value >= 1.0 => format!("{value:.2}"),
        value => format!("{value:.3}"),
    }
}

/// Returns the largest value, or `None` if the slice is empty.
pub(super) fn maximum(values: &[f64]) -> Option<f64> {
    values.iter().copied().reduce(f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn target_is_an_inclusive_limit() {
        let mut row = RowReport::new("x", "y");
        row.add(7, "valid");
        row.figure("check", 2.0, "ms", Some(2.0));
        row.figure("memory", 2.1, "B/op", Some(2.0));
        assert_eq!(
            row.figures.iter().map(|figure| figure.holds).collect::<Vec<_>>(),
            [Some(true), Some(false)]
        );
        let text = row.to_string();
        assert!(text.contains("7 ops, valid") && text.contains(" 2 ms\n"), "{text}");
        assert!(text.contains("2.10 B/op, target 2 B/op: MISSED"), "{text}");
    }
}
