//! Computes a run's coverage: which faults took effect, and which operations succeeded during and after them.

use itertools::Itertools as _;
use report::{Coverage, Fact};

use crate::driver::{
    DriverSettings, DriverVerdict, Fate, Fault, FaultKind, PlannedFault, Record, Results, Script, Workload,
    is_write,
};
use crate::test::Test;

/// The kinds of fault that need a second node.
const BETWEEN_NODES: [FaultKind; 5] =
    [FaultKind::Partition, FaultKind::Isolate, FaultKind::Loss, FaultKind::Late, FaultKind::Duplicates];

/// Computes the coverage of a run. `planned` is the run's original script, which is needed because `record`
/// doesn't distinguish `isolate` from `partition`.
pub(crate) fn coverage(settings: &DriverSettings, planned: &Script, record: &Record) -> Coverage {
    let mut coverage = Coverage::default();
    let between_nodes = BETWEEN_NODES.into_iter().filter(|_| settings.nodes.len() > 1);
    for kind in between_nodes.chain([FaultKind::Pause, FaultKind::Kill]) {
        coverage.add_faults(&kind.to_string(), 0);
    }
    let effective = add_faults(&mut coverage, planned, record);

    let times = |fault: &PlannedFault| record.began + fault.from..record.began + fault.until;
    let attempts = record.history.attempts.iter();
    let successes = attempts.filter(|op| op.ret().is_some()).filter_map(|op| Some((op, op.completed?.time)));
    let Some(last_heal) = record.script.faults.iter().map(|fault| times(fault).end).max() else {
        // Count successful ops only if no faults were requested. Runs with faults don't report `Fact::OP`, so
        // a total over a mix of runs would be misleading.
        if settings.nemesis.is_empty() {
            coverage.add(Fact::OP, successes.count() as u64);
        }
        return coverage;
    };

    let overlapping = effective
        .iter()
        .enumerate()
        .filter(|(position, fault)| effective[..*position].iter().any(|earlier| fault.from < earlier.until));
    coverage.add(Fact::OVERLAP, overlapping.count() as u64);
    let during_faults = successes.clone().filter(|(op, completed)| {
        let spans_op = |fault: &&PlannedFault| {
            times(fault).contains(&op.invoked.time) && times(fault).contains(completed)
        };
        effective.iter().any(spans_op)
    });
    coverage.add(Fact::OP_DURING_FAULT, during_faults.count() as u64);
    if !effective.is_empty() && !matches!(settings.workload, Workload::Echo | Workload::UniqueIds) {
        let late_writes = successes.filter(|(op, _)| op.invoked.time >= last_heal && is_write(&op.op.0));
        coverage.add(Fact::WRITE_AFTER_FAULTS, late_writes.count() as u64);
    }
    coverage
}

/// Makes a run that stands alone *unknown* if it didn't test the faults that the user asked for. In a series,
/// another run may test them.
pub(crate) fn require_faults(test: &Test, planned: &Script, record: &Record, results: &mut Results) {
    // Network faults can't affect a program whose nodes never talk to each other, so it needs no such test.
    let has_peers = has_peer_messages(&test.settings, record);
    let is_possible = |kind: &&FaultKind| has_peers || !BETWEEN_NODES.contains(*kind);
    let coverage = coverage(&test.settings, planned, record);
    let is_idle = |kind: &&FaultKind| coverage.effective(&kind.to_string()) == 0;

    // A seed that samples its faults uses only some of the kinds, so then any effect is enough.
    let required = if test.settings.nemesis.iter().all(|kind| is_idle(&kind)) {
        &test.settings.nemesis[..]
    } else if test.is_mixed {
        &[]
    } else {
        &test.named_faults[..]
    };
    let idle = required.iter().filter(is_possible).filter(is_idle).join(", ");
    if !idle.is_empty() && results.verdict == DriverVerdict::Valid {
        let why = format!("these faults had no effect: {idle}; raise --time-limit, or run several --seeds");
        results.verdict = DriverVerdict::Unknown(why);
    }
}

/// True if a node sent a message to another node.
pub(crate) fn has_peer_messages(settings: &DriverSettings, record: &Record) -> bool {
    let nodes: Vec<String> = settings.nodes.iter().map(ToString::to_string).collect();
    let is_node = |name: &str| nodes.iter().any(|node| node == name);
    record
        .journal
        .messages()
        .any(|sent| is_node(&sent.from) && is_node(&sent.dest) && *sent.from != *sent.dest)
}

/// Adds the faults that took effect to `coverage`, and returns them in script order. For message loss, delay
/// and duplication, it counts the affected messages instead of the faults.
fn add_faults<'a>(coverage: &mut Coverage, planned: &Script, record: &'a Record) -> Vec<&'a PlannedFault> {
    let Record { journal, script, began, .. } = record;
    let with_fate = |fate: Fate| journal.messages().filter(move |sent| sent.fate == fate);
    let cuts: Vec<u64> = with_fate(Fate::Cut).filter_map(|sent| sent.arrived).collect();
    let lost = with_fate(Fate::Lost).count() as u64;
    let duplicated = with_fate(Fate::Duplicate).count() as u64;
    let late = journal.disturbed.saturating_sub(cuts.len() as u64 + lost + duplicated);

    let mut effective = Vec::new();
    for played in &script.faults {
        let has_cut = || cuts.iter().any(|time| (began + played.from..began + played.until).contains(time));
        let is_isolation = |drawn: &PlannedFault| {
            let is_aimed = matches!(drawn.fault, Fault::Isolate | Fault::Chase { .. });
            is_aimed && (drawn.from..drawn.until).contains(&played.from)
        };
        let (kind, times) = match played.fault {
            Fault::Loss { .. } => (FaultKind::Loss, lost),
            Fault::Late { .. } | Fault::Hold { .. } => (FaultKind::Late, late),
            Fault::Duplicates { .. } => (FaultKind::Duplicates, duplicated),
            Fault::Pause { .. } => (FaultKind::Pause, 1),
            Fault::Kill { .. } => (FaultKind::Kill, 1),
            _ if planned.faults.iter().any(is_isolation) => (FaultKind::Isolate, has_cut().into()),
            _ => (FaultKind::Partition, has_cut().into()),
        };
        if times == 0 {
            continue;
        }
        effective.push(played);

        // Message counts are totals for the whole run, so add them only once per fault kind.
        let counts_messages = matches!(kind, FaultKind::Loss | FaultKind::Late | FaultKind::Duplicates);
        if !counts_messages || coverage.effective(&kind.to_string()) == 0 {
            coverage.add_faults(&kind.to_string(), times);
        }
    }
    effective
}
