//! Compares the diagnoses of generated histories with brute force and with the planted defects.

use checker::{Budget, Checker, Diagnosis, assess_fully, counter, register, set};
use history::{Operation, Reader};

use super::store::Defect::{AppliesFailedWrites, CarelessCas, InventsValues, LosesWrites, StaleReads};
use super::store::{DataType, Defect, Op, Run, is_linearizable};

const DEFECTS: [Defect; 5] = [StaleReads, LosesWrites, AppliesFailedWrites, InventsValues, CarelessCas];

fn diagnose_with<O: Operation>(
    checker: impl Into<Box<dyn Checker<O, O::Ret>>>,
    run: &Run,
) -> Option<Diagnosis> {
    let checker = &*checker.into();
    let history = Reader::<_, O>::new(run.text().as_bytes()).read_all().unwrap();
    let assessment = assess_fully(checker, &history, &Budget::default());
    Diagnosis::from_assessment(&history.untyped(), &assessment, None)
}

fn diagnose(run: &Run) -> Option<Diagnosis> {
    match (run.data_type, run.initial.as_u64()) {
        (DataType::Set, _) => diagnose_with::<set::Op>(set::set(), run),
        (DataType::Counter, _) => {
            diagnose_with::<counter::Op>(counter::counter().starting_from(run.initial.as_i64()?), run)
        }
        (DataType::Register, None) => diagnose_with::<register::Op>(register::cas_register(), run),
        (DataType::Register, initial) => {
            diagnose_with::<register::Op>(register::cas_register().starting_from(initial), run)
        }
    }
}

/// Generates `runs` runs, and returns each invalid run with its diagnosis.
fn failures(runs: u64, defects: &[Defect]) -> impl Iterator<Item = (Run, Diagnosis)> {
    (0..runs)
        .map(|seed| Run::generate(seed, defects))
        .filter_map(|run| diagnose(&run).map(|found| (run, found)))
}

fn ops_at<'a>(run: &'a Run, indexes: &[u64]) -> Vec<&'a Op> {
    run.ops.iter().filter(|op| indexes.contains(&op.invoked)).collect()
}

#[test]
fn every_complete_figure_is_a_contradiction() {
    let mut checked = 0;
    for defects in DEFECTS.chunks(1).chain(DEFECTS.windows(2)) {
        for (run, diagnosis) in failures(600, defects) {
            let figures = diagnosis.synopses().map(|synopsis| &synopsis.figure).zip(diagnosis.op_indexes());
            for (figure, indexes) in figures.filter(|(figure, _)| !figure.contains("… and ")) {
                let mut ops = ops_at(&run, &indexes);
                assert_eq!(figure.lines().count(), ops.len());

                // For a set, include the adds that the figure omits, as timed-out ops. Without them, almost
                // any read would be invalid and the assertion would pass trivially.
                let others =
                    run.ops.iter().filter(|op| op.key == ops[0].key && !indexes.contains(&op.invoked));
                let others: Vec<Op> = others.filter_map(Op::without_result).collect();
                if run.data_type == DataType::Set && others.len() < 6 {
                    ops.extend(&others);
                }
                assert!(!is_linearizable(&ops, &run.initial), "{figure}\n{}", run.text());
                checked += 1;
            }
        }
    }
    assert!(checked > 1500, "{checked}");
}

#[test]
fn defects_on_different_keys_are_both_reported() {
    let pairs = [StaleReads, LosesWrites]
        .map(|first| [AppliesFailedWrites, InventsValues, CarelessCas].map(|second| [first, second]));
    for defects in pairs.as_flattened() {
        let mut checked = 0;
        for (run, diagnosis) in failures(600, defects) {
            // Diagnose each key alone. Both keys must be reported only if their symptoms differ, because a
            // diagnosis shows one example per symptom.
            let [Some(first), Some(second)] = [0, 1].map(|key| symptoms(&diagnose(&run.only(key))?)) else {
                continue;
            };
            if first.iter().all(|symptom| !second.contains(symptom)) {
                let keys: Vec<usize> =
                    diagnosis.op_indexes().map(|indexes| ops_at(&run, &indexes)[0].key).collect();
                assert!(
                    keys.contains(&0) && keys.contains(&1),
                    "{first:?} {second:?} {:?}\n{}",
                    diagnosis.lines(),
                    run.text()
                );
                checked += 1;
            }
        }
        assert!(checked > 5, "{defects:?}: {checked}");
    }
}

/// Returns the kinds of anomaly in a diagnosis, merging lost writes and stale reads into "missed write".
///
/// Returns `None` for an unnamed anomaly that involves reads but not the invented value 999. Such reads may
/// just disagree on the order of writes, which the diagnosis counts as a missed write.
fn symptoms(diagnosis: &Diagnosis) -> Option<Vec<String>> {
    let synopsis = diagnosis.synopsis();
    if diagnosis.anomaly().is_none() {
        let is_clear = synopsis.figure.contains("999") || !synopsis.figure.contains("read");
        return is_clear.then(|| vec!["impossible result".to_owned()]);
    }
    let kind = |name| if matches!(name, "lost write" | "stale read") { "missed write" } else { name };
    Some(diagnosis.anomalies().map(|name| kind(name).to_owned()).collect())
}

#[test]
fn store_that_only_loses_writes_never_gets_a_stale_read() {
    let mut losses = 0;
    for (run, diagnosis) in failures(4000, &[LosesWrites]).chain(failures(500, &[LosesWrites; 2])) {
        assert!(
            diagnosis.anomalies().all(|name| name != "stale read"),
            "{:?}\n{}",
            diagnosis.lines(),
            run.text()
        );
        losses += usize::from(diagnosis.anomaly() == Some("lost write"));
    }
    assert!(losses > 1000, "{losses}");
}

#[test]
fn store_with_stale_reads_is_not_blamed_for_its_writes() {
    let mut stale = 0;
    for (run, diagnosis) in failures(1000, &[StaleReads; 2]) {
        assert!(
            !diagnosis.anomalies().any(|name| matches!(name, "lost update" | "aborted read")),
            "{}",
            run.text()
        );
        stale += usize::from(diagnosis.anomalies().any(|name| name == "stale read"));
    }
    assert!(stale > 400, "{stale}");
}
