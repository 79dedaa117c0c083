//! Settings that select the engine and its optimizations.
//!
//! The settings affect only time and memory use, not correctness. Benchmarks disable one reduction at a time
//! to measure its effect, and tests compare every engine with the simplest one.

use crate::testing::Mutant;
use crate::verdict::By;

/// The settings of a check.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Setup {
    /// Which engine checks each key.
    pub engine: Choice,
    /// The optimizations that the frontier engine uses to prune its search.
    pub reductions: Reductions,
    /// Skips the search for the shortest invalid prefix and a minimal witness. Used to measure the cost of
    /// that search.
    pub bare: bool,
    pub(crate) mutant: Mutant,
}

impl Setup {
    /// The default settings with this engine.
    pub fn by(engine: Choice) -> Setup {
        Setup { engine, ..Setup::default() }
    }
}

/// Which engine checks a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Choice {
    /// Uses a specialized algorithm if the history meets its assumptions, and otherwise the frontier search.
    #[default]
    Auto,
    /// Skips the specialized algorithms and uses the frontier search, which tracks all possible states in one
    /// pass over the history. It falls back to the Wing-Gong-Lowe search if there are too many states or
    /// concurrent ops.
    Frontier,
    /// The Wing-Gong-Lowe search, which the other engines are tested against.
    Wgl,
}

impl Choice {
    /// Describes, for reports, the search that runs if no specialized algorithm applies.
    pub(crate) fn by(self) -> By {
        let (engine, since) = match self {
            Choice::Auto | Choice::Frontier => ("frontier", "no rule applies"),
            Choice::Wgl => ("wgl", "it was asked for"),
        };
        By { engine: engine.into(), since: since.into() }
    }
}

/// The optimizations that prune the frontier search. All are on by default, and benchmarks disable them to
/// measure their effect.
#[expect(clippy::struct_excessive_bools, reason = "the flags are independent")]
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Reductions {
    /// Unanswered ops with the same arguments are interchangeable, so only their count is tracked.
    pub classes: bool,
    /// A search configuration is dropped if another reached the same state using a subset of its unanswered
    /// ops.
    pub dominance: bool,
    /// A read-only op takes effect as soon as its result matches the state.
    pub greedy: bool,
    /// An unanswered op takes effect only directly before an op whose result depends on it.
    pub lazy: bool,
    /// Cheap approximate searches, which can each prove only one verdict, run before the exact search.
    pub race: bool,
}

impl Reductions {
    /// Disables all optimizations.
    pub const NONE: Reductions =
        Reductions { classes: false, dominance: false, greedy: false, lazy: false, race: false };
}

impl Default for Reductions {
    fn default() -> Reductions {
        Reductions { classes: true, dominance: true, greedy: true, lazy: true, race: true }
    }
}
