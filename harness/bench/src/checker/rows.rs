//! Defines the benchmark cases: the histories to generate, their expected verdicts, and the time and memory
//! targets.

use checker::Why;
use checker::generate::{Plan, Planted, Values, WrongValue};
use report::RunVerdict;

use super::typed_history::DataType;

/// A benchmark case, which produces one row of the results.
#[derive(Clone, Debug)]
pub(super) struct Row {
    pub(crate) name: &'static str,
    /// A description of the case's histories, for the report.
    pub(crate) description: &'static str,
    pub(crate) what: Measurement,
}

#[derive(Clone, Debug)]
pub(super) enum Measurement {
    /// Measures the time and memory needed to reach a verdict.
    Checks(Checks),
    /// Measures the size and cost of counterexamples, on histories with various planted defects.
    Evidence { histories: u64, ops: usize },
}

/// A set of histories that are generated with the same settings, one per seed.
#[derive(Clone, Debug)]
pub(super) struct Checks {
    pub(crate) data_type: DataType,
    /// The settings for the history generator. The seed is replaced by each value in `0..seeds`.
    pub(crate) plan: Plan,
    pub(crate) seeds: u64,
    pub(crate) expected: Expected,
    pub(crate) targets: Targets,
}

/// The verdict that a generated history has by construction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Expected {
    Valid,
    Invalid,
    /// Either verdict is possible, because a read's result was replaced with a value that may be correct by
    /// chance.
    Either,
}

impl Expected {
    /// True if `verdict` is consistent with this expectation. An unknown verdict always is.
    pub(super) fn allows(self, verdict: RunVerdict) -> bool {
        match self {
            Expected::Valid => verdict != RunVerdict::Invalid,
            Expected::Invalid => verdict != RunVerdict::Valid,
            Expected::Either => true,
        }
    }
}

/// Performance targets, as upper limits on the check's time and memory.
#[derive(Clone, Copy, PartialEq, Debug, Default)]
pub(super) struct Targets {
    pub(crate) check_ms: Option<f64>,
    pub(crate) bytes_per_op: Option<f64>,
    pub(crate) search_mib: Option<f64>,
}

/// Returns all benchmark cases. With `quick`, the histories are much shorter and have no performance targets.
pub(super) fn rows(quick: bool) -> Vec<Row> {
    let mut rows = full_rows();
    if quick {
        rows.iter_mut().for_each(shorten);
    }
    rows
}

fn shorten(row: &mut Row) {
    match &mut row.what {
        Measurement::Checks(checks) => {
            checks.plan.ops = match checks.plan.ops {
                0..=1000 => 300,
                1001..=10_000 => 1000,
                ops => (ops / 500).min(10_000),
            };
            checks.seeds = checks.seeds.min(3);
            checks.targets = Targets::default();
        }
        Measurement::Evidence { histories, ops } => (*histories, *ops) = (20, 200),
    }
}

const SEEDS: u64 = 10;

fn full_rows() -> Vec<Row> {
    let unique = |name, description, ops, targets| Row {
        name,
        description,
        what: Measurement::Checks(Checks {
            data_type: DataType::Register,
            plan: Plan { ops, ..Plan::default() },
            seeds: 1,
            expected: Expected::Valid,
            targets,
        }),
    };
    let few = Plan { values: Values::Few(5), ..Plan::default() };
    let hard = |name, description, ops, info, value, check_ms| Row {
        name,
        description,
        what: Measurement::Checks(Checks {
            data_type: DataType::CasRegister,
            plan: Plan { ops, info, planted: Planted::WrongRead { at: 0.9, value }, ..few.clone() },
            seeds: SEEDS,
            expected: if value == WrongValue::Any { Expected::Either } else { Expected::Invalid },
            targets: Targets { check_ms: Some(check_ms), ..Targets::default() },
        }),
    };
    vec![
        unique(
            "register-1m",
            "a register, one key, 10 clients, every value new",
            1_000_000,
            Targets { check_ms: Some(200.0), bytes_per_op: Some(64.0), search_mib: None },
        ),
        unique(
            "register-10m",
            "the same, ten times as long",
            10_000_000,
            Targets { check_ms: Some(2500.0), ..Targets::default() },
        ),
        Row {
            name: "cas-1m",
            description: "a cas register, one key, 10 clients, 5 values",
            what: Measurement::Checks(Checks {
                data_type: DataType::CasRegister,
                plan: Plan { ops: 1_000_000, ..few.clone() },
                seeds: 1,
                expected: Expected::Valid,
                targets: Targets { check_ms: Some(3000.0), bytes_per_op: None, search_mib: Some(16.0) },
            }),
        },
        hard(
            "no-1k-never",
            "a cas register, 5 values, about 22 ops without a response, one read of a value never written",
            1000,
            2.2,
            WrongValue::NeverWritten,
            50.0,
        ),
        hard(
            "no-1k-other",
            "the same, but the read returns another of the five values, which may happen to be correct",
            1000,
            2.2,
            WrongValue::Any,
            50.0,
        ),
        hard(
            "no-10k-never",
            "a cas register, 5 values, about 100 ops without a response, one read of a value never written",
            10_000,
            1.0,
            WrongValue::NeverWritten,
            2000.0,
        ),
        hard(
            "no-10k-other",
            "the same, but the read returns another of the five values, which may happen to be correct",
            10_000,
            1.0,
            WrongValue::Any,
            2000.0,
        ),
        Row {
            name: "witnesses",
            description: "registers, cas registers, maps of strings and logs, each with one defect",
            what: Measurement::Evidence { histories: 1000, ops: 1000 },
        },
    ]
}

/// The maximum number of ops per history for `--against` and `--ablation`. Longer histories would take
/// gigabytes on disk, and only exercise specialized algorithms that these modes aren't meant to compare.
pub(super) const MAX_COMPARED_OPS: usize = 1_000_000;

/// Returns the generator settings for a history with a planted defect. The seed selects the data type and the
/// defect.
pub(super) fn broken(seed: u64, ops: usize) -> (DataType, Plan) {
    let plan = |planted| Plan { ops, seed, planted, ..Plan::default() };
    let at = 0.5;
    match seed % 6 {
        0 => (DataType::Register, plan(Planted::StaleRead { at })),
        1 => (DataType::Register, plan(Planted::LostWrite { at })),
        2 => (DataType::CasRegister, plan(Planted::WrongRead { at, value: WrongValue::Old })),
        3 => (DataType::Kv, plan(Planted::StaleRead { at })),
        4 => (DataType::Log, plan(Planted::StaleRead { at })),
        _ => {
            let few = plan(Planted::WrongRead { at, value: WrongValue::Any });
            (DataType::CasRegister, Plan { values: Values::Few(5), info: 1.0, ..few })
        }
    }
}

/// Names the limit that prevented a verdict.
pub(super) fn limit_name(why: Why) -> &'static str {
    match why {
        Why::OutOfTime => "out of time",
        Why::OutOfMemory => "out of memory",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_have_unique_names_in_both_sizes() {
        let (full_rows, quick) = (rows(false), rows(true));
        let mut names: Vec<&str> = full_rows.iter().map(|row| row.name).collect();
        assert_eq!(names, quick.iter().map(|row| row.name).collect::<Vec<_>>());
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), full_rows.len());
    }

    #[test]
    fn only_the_opposite_verdict_is_wrong() {
        assert!(Expected::Valid.allows(RunVerdict::Valid) && Expected::Valid.allows(RunVerdict::Unknown));
        assert!(!Expected::Valid.allows(RunVerdict::Invalid) && !Expected::Invalid.allows(RunVerdict::Valid));
        assert!(Expected::Either.allows(RunVerdict::Valid) && Expected::Either.allows(RunVerdict::Invalid));
    }
}
