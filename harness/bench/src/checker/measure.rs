//! Measures the checker's time and memory for one benchmark case, in the current process.

use std::time::{Duration, Instant};

use checker::{Budget, By, Choice, Setup, Verdict};
use report::memory::{self, Mark};
use runner::results::figures::median;

use super::output::{RowReport, maximum};
use super::rows::{self, Checks, Measurement, Row, Targets};
use super::typed_history::TypedHistory;

/// The checker's configuration and limits, and the number of times to repeat each check.
#[derive(Clone, Copy, Debug)]
pub(super) struct Options {
    pub(crate) setup: Setup,
    pub(crate) budget: Budget,
    pub(crate) runs: usize,
    /// True to use only the first seed and measure only the check time.
    pub(crate) brief: bool,
}

impl Options {
    /// Returns a copy of these options that only computes the verdict, without searching for evidence to
    /// explain it.
    pub(super) fn bare(&self) -> Options {
        let mut options = *self;
        options.setup.bare = true;
        options
    }
}

/// The checker's verdict for one history, and the time that it took.
#[derive(Clone, Debug)]
pub(super) struct TimedCheck {
    pub(crate) verdict: Verdict,
    /// The median wall-clock time of the runs, in milliseconds.
    pub(crate) ms: f64,
    /// CPU time in milliseconds, which excludes time spent waiting on a busy machine.
    pub(crate) processor_ms: f64,
}

impl TimedCheck {
    /// Checks the history `options.runs` times, and records the median times. Stops early if a check runs out
    /// of time or memory.
    pub(super) fn measure(history: &TypedHistory, options: &Options) -> TimedCheck {
        let (mut times, mut processor) = (Vec::new(), Vec::new());
        loop {
            let before = memory::processor_time();
            let (verdict, ms) = once(history, options);
            times.push(ms);
            processor.push(milliseconds(memory::processor_time().saturating_sub(before)));
            if times.len() >= options.runs || matches!(verdict, Verdict::Unknown { .. }) {
                let ms = median(times.clone()).unwrap_or(ms);
                return TimedCheck { verdict, ms, processor_ms: median(processor.clone()).unwrap_or(ms) };
            }
        }
    }

    /// The verdict as a word, with the reason if it is unknown.
    pub(super) fn words(&self) -> String {
        match &self.verdict {
            Verdict::Unknown { why } => format!("unknown ({})", rows::limit_name(*why)),
            known => known.word().to_owned(),
        }
    }
}

/// Checks the history once, and returns the verdict and the elapsed milliseconds.
fn once(history: &TypedHistory, options: &Options) -> (Verdict, f64) {
    let started = Instant::now();
    let verdict = history.check(options.setup, &options.budget);
    (verdict, milliseconds(started.elapsed()))
}

pub(super) fn milliseconds(time: Duration) -> f64 {
    time.as_secs_f64() * 1e3
}

/// Adds the checking algorithms that produced `verdict` to `into`, which stays sorted and free of duplicates.
pub(super) fn add_engines(verdict: &Verdict, into: &mut Vec<By>) {
    match verdict {
        Verdict::Valid { linearization } => {
            into.extend(linearization.iter().flat_map(|order| &order.keys).map(|key| key.by.clone()));
        }
        Verdict::Invalid { witness } => into.push(witness.by.clone()),
        Verdict::Unknown { .. } => {}
    }
    into.sort();
    into.dedup();
}

/// Runs one benchmark case and returns its results.
pub(super) fn row(row: &Row, options: &Options) -> RowReport {
    let mut report = RowReport::new(row.name, row.description);
    match &row.what {
        Measurement::Checks(checks) => measure(checks, options, &mut report),
        Measurement::Evidence { histories, ops } => evidence(*histories, *ops, options, &mut report),
    }
    report
}

fn measure(checks: &Checks, options: &Options, report: &mut RowReport) {
    let seeds = if options.brief { 1 } else { checks.seeds };
    let (mut times, mut processor, mut with_evidence) = (Vec::new(), Vec::new(), Vec::new());
    let (mut memory, mut needs) = (None, Vec::new());
    for seed in 0..seeds {
        let mut plan = checks.plan.clone();
        plan.seed = seed;
        let history = checks.data_type.generate(&plan);
        if !options.brief {
            memory = memory.max(growth(&history, options));
        }
        let check = TimedCheck::measure(&history, &options.bare());
        report.add(history.ops(), &check.words());
        add_engines(&check.verdict, &mut report.by);
        if !checks.expected.allows((&check.verdict).into()) {
            report.wrong.push(format!("seed {seed}: verdict {}", check.verdict.word()));
        }
        times.push(check.ms);
        processor.push(check.processor_ms);
        if !options.brief && matches!(check.verdict, Verdict::Invalid { .. }) {
            with_evidence.push(once(&history, options).1);
        }
        if !options.brief && checks.targets.search_mib.is_some() {
            needs.extend(search_memory(&history, options));
        }
    }
    let Targets { check_ms, bytes_per_op, search_mib } = checks.targets;
    if times.len() == 1 {
        report.figure("check", times[0], "ms", check_ms);
    } else {
        report.figure("check, median seed", median(times.clone()).unwrap_or(f64::NAN), "ms", None);
        report.figure("check, worst seed", maximum(&times).unwrap_or(f64::NAN), "ms", check_ms);
    }
    if let Some(worst) = maximum(&processor).filter(|worst| *worst >= MIN_PROCESSOR_MS) {
        report.figure("CPU time", worst, "ms", None);
    }
    if let Some(worst) = maximum(&with_evidence) {
        report.figure("with evidence, worst", worst, "ms", None);
    }
    if let Some(worst) = maximum(&needs) {
        report.figure("peak search state", worst, "MiB", search_mib);
    }
    if let Some(bytes) = memory {
        let bytes = float(bytes);
        report.figure("total memory", bytes / f64::from(1 << 20), "MiB", None);
        report.figure("memory per op", bytes / float(checks.plan.ops as u64), "B", bytes_per_op);
    }
}

/// Returns the peak growth of the process's memory during one check, in bytes, or `None` if it can't be
/// measured.
fn growth(history: &TypedHistory, options: &Options) -> Option<u64> {
    let mark = Mark::set()?;
    let verdict = history.check(options.bare().setup, &options.budget);
    let grown = mark.growth();
    drop(verdict);
    grown
}

/// The minimum CPU time to report. Shorter times are too imprecise, because the kernel only updates its
/// counter every few milliseconds.
const MIN_PROCESSOR_MS: f64 = 50.0;

/// Returns the smallest power-of-two memory budget, in MiB, with which the frontier search reaches a verdict.
/// The budget covers the search state, but not the ops or the linearization.
///
/// This forces the frontier search, because the specialized algorithms reserve their memory in advance.
fn search_memory(history: &TypedHistory, options: &Options) -> Option<f64> {
    let mut setup = options.bare().setup;
    setup.engine = Choice::Frontier;
    (0..=10).map(|power| 1_usize << power).find_map(|mib| {
        let budget = Budget { memory: mib << 20, ..options.budget };
        let verdict = history.check(setup, &budget);
        (!matches!(verdict, Verdict::Unknown { .. })).then(|| float(mib as u64))
    })
}

/// Generates histories with planted defects. Measures the size of the checker's counterexamples, and the
/// extra time needed to find them.
fn evidence(histories: u64, ops: usize, options: &Options, report: &mut RowReport) {
    let mut sizes = Vec::new();
    let mut minimal = 0_usize;
    let mut late = 0_usize;
    let (mut bare_ms, mut evidence_ms) = (0.0, Vec::new());
    for seed in 0..histories {
        let (data_type, plan) = rows::broken(seed, ops);
        let history = data_type.generate(&plan);
        let (_, bare) = once(&history, &options.bare());
        let (verdict, full) = once(&history, options);
        report.add(history.ops(), verdict.word());
        add_engines(&verdict, &mut report.by);
        let Verdict::Invalid { witness } = verdict else { continue };
        let more = (full - bare).max(0.0);
        bare_ms += bare;
        evidence_ms.push(more);
        late += usize::from(more > 1000.0_f64.max(2.0 * bare));
        minimal += usize::from(witness.minimal);
        let needed = witness.ops.iter().filter(|op| op.needed).count();
        if needed > 0 {
            sizes.push(float(needed as u64));
        }
    }
    let broken = report.found(report::RunVerdict::Invalid);
    report.notes.push(format!(
        "{broken} of {histories} are invalid; in the others, the changed result happens to be correct"
    ));
    let target = (ops >= 1000).then_some(6.0);
    let within = (ops >= 1000).then_some(0.0);
    if let Some(size) = median(sizes.clone()) {
        report.figure("needed ops, median", size, "ops", target);
    }
    if let Some(size) = maximum(&sizes) {
        report.figure("needed ops, max", size, "ops", None);
    }
    if broken > 0 {
        let share = 100.0 * float(minimal as u64) / float(broken as u64);
        report.figure("of them minimal", share, "%", None);
    }
    report.figure("all verdicts", bare_ms, "ms", None);
    report.figure("all evidence", evidence_ms.iter().sum(), "ms", None);
    if let (Some(middle), Some(worst)) = (median(evidence_ms.clone()), maximum(&evidence_ms)) {
        report.figure("evidence, median", middle, "ms", None);
        report.figure("evidence, worst", worst, "ms", None);
    }
    report.figure("over 1 s and two checks", float(late as u64), "of them", within);
}

#[expect(clippy::cast_precision_loss, reason = "nothing that is measured comes near 2^52")]
pub(super) fn float(number: u64) -> f64 {
    number as f64
}
