//! Measures the benefit of each optimization (*reduction*) in the checker's frontier search, by checking the
//! same histories with one optimization disabled at a time.

use std::fmt;

use checker::{Choice, Reductions, Setup};
use serde::Serialize;

use super::output::number;

/// A named checker configuration.
#[derive(Clone, Copy, Debug)]
pub(super) struct Variant {
    pub(crate) name: &'static str,
    pub(crate) setup: Setup,
}

/// Returns the checker configurations to measure. The baseline is `frontier`, which has all search
/// optimizations enabled.
pub(super) fn variants() -> Vec<Variant> {
    let by = |name, engine, reductions| {
        let mut setup = Setup::default();
        (setup.engine, setup.reductions) = (engine, reductions);
        Variant { name, setup }
    };
    let all = Reductions::default();
    let without = |name, reductions| by(name, Choice::Frontier, reductions);
    vec![
        by("rules", Choice::Auto, all),
        by("frontier", Choice::Frontier, all),
        without("-classes", Reductions { classes: false, ..all }),
        without("-dominance", Reductions { dominance: false, ..all }),
        without("-greedy", Reductions { greedy: false, ..all }),
        without("-lazy", Reductions { lazy: false, ..all }),
        without("-race", Reductions { race: false, ..all }),
        without("-all", Reductions::NONE),
        by("plain", Choice::Wgl, all),
    ]
}

/// The index of the baseline configuration in `variants()`.
const BASE: usize = 1;

/// The explanation that follows the table. It describes every configuration in `variants()`.
const LEGEND: &str = "\
Each case has two lines: the time to check it in ms, and that time divided by the time of frontier.
>           a lower bound, because a check ran out of time or memory
-           the measurement failed
rules       the default: a specialized algorithm if one applies, and otherwise frontier
frontier    the general search, with all of its optimizations
-classes    frontier without treating timed-out ops with equal arguments as interchangeable
-dominance  frontier without dropping the states that another state makes redundant
-greedy     frontier without applying a read as soon as its result matches
-lazy       frontier without postponing timed-out ops until a result needs them
-race       frontier without trying two fast approximate searches first
-all        frontier without any of these optimizations
plain       the Wing-Gong-Lowe search
";

/// The results of one benchmark case under each checker configuration.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Ablated {
    pub(crate) name: String,
    /// One result per configuration, or `None` if that measurement failed.
    pub(crate) cells: Vec<Option<Cell>>,
}

/// The result of one benchmark case under one checker configuration.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Cell {
    pub(crate) ms: f64,
    /// The number of histories whose check ran out of time or memory.
    pub(crate) unknown: usize,
}

/// The ablation results, with one row per benchmark case and one column per checker configuration.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Table {
    pub(crate) variants: Vec<&'static str>,
    pub(crate) rows: Vec<Ablated>,
}

/// Prints each case's times in milliseconds, and below them the ratios to the baseline. Ends with the legend.
impl fmt::Display for Table {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut headings = vec!["ms".to_owned()];
        headings.extend(self.variants.iter().map(ToString::to_string));
        let mut rows = vec![headings];
        for row in &self.rows {
            let mut times = vec![row.name.clone()];
            let mut factors = vec![String::new()];
            let base = row.cells.get(BASE).and_then(Option::as_ref);
            for cell in &row.cells {
                times.push(cell.as_ref().map_or("-".to_owned(), |cell| marked(cell, cell.ms, "")));
                let factor = base.zip(cell.as_ref()).filter(|(base, _)| base.unknown == 0);
                factors.push(factor.map_or_default(|(base, cell)| marked(cell, cell.ms / base.ms, "x")));
            }
            rows.extend([times, factors]);
        }
        let right_aligned: Vec<usize> = (1..=self.variants.len()).collect();
        write!(f, "{}\n\n{LEGEND}", history::text::table(rows, &right_aligned).join("\n"))
    }
}

fn marked(cell: &Cell, value: f64, unit: &str) -> String {
    let more = if cell.unknown > 0 { ">" } else { "" };
    format!("{more}{}{unit}", number(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stopped_check_is_marked_and_compared() {
        let cell = |ms, unknown| Some(Cell { ms, unknown });
        let cells = vec![cell(1.0, 0), cell(2.0, 0), cell(10_000.0, 1), None];
        let rows = vec![Ablated { name: "hard".to_owned(), cells }];
        let text = Table { variants: vec!["rules", "frontier", "-classes", "plain"], rows }.to_string();
        assert!(text.contains(">10000") && text.contains(">5000x") && text.contains("0.500x"), "{text}");
    }

    #[test]
    fn legend_describes_every_variant() {
        for Variant { name, .. } in variants() {
            assert!(LEGEND.contains(&format!("\n{name} ")), "{name}");
        }
    }

    #[test]
    fn variant_switches_off_one_reduction() {
        let variants = variants();
        let base = variants[BASE].setup;
        assert_eq!(variants[BASE].name, "frontier");
        assert_eq!(base.reductions, Reductions::default());
        let off = variants.iter().filter(|variant| {
            let it = variant.setup.reductions;
            let of = [it.classes, it.dominance, it.greedy, it.lazy, it.race];
            variant.setup.engine == Choice::Frontier && of.iter().filter(|on| !**on).count() == 1
        });
        assert_eq!(off.count(), 5);
    }
}
