//! Compares verdicts and explanations with a search through all permutations, on small random histories.

use checker::testkit::{CheckError, History, Model, PendingOp, Recorder, Violation};
use history::{Attempt, Outcome};
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;

/// The number of states, of operations, and of results.
const SIZE: usize = 3;

/// A random state machine: the allowed pairs of next state and result, by state and operation.
type Machine = [[Vec<(usize, usize)>; SIZE]; SIZE];
type Op = Attempt<usize, usize>;

/// A wildcard result, which `has_order` accepts in place of any result of the state machine.
const ANY: usize = usize::MAX;

fn has_order(machine: &Machine, state: usize, ops: &[Op]) -> bool {
    let precedes =
        |one: &Op, other: &Op| one.ret().is_some() && one.completed.unwrap().index < other.invoked.index;
    let can_be_first = |position| {
        let mut rest = ops.to_vec();
        let first = rest.remove(position);
        if first.failed() || rest.iter().any(|op| precedes(op, &first)) {
            return false;
        }
        machine[state][first.op].iter().any(|&(next, result)| {
            first.ret().is_none_or(|ret| [ANY, result].contains(ret)) && has_order(machine, next, &rest)
        })
    };
    ops.iter().all(|op| op.ret().is_none()) || (0..ops.len()).any(can_be_first)
}

/// Records a random run of the machine on two keys. To make some histories invalid, it sometimes records a
/// random result, or `fail` for an operation that took effect.
fn random_history(machine: &Machine, rng: &mut ChaCha8Rng) -> History<usize, usize> {
    let recorder = Recorder::new();
    let mut states = [0; 2];
    let mut running: Vec<(PendingOp<_, _>, usize, usize)> = Vec::new();
    for _ in 0..16 {
        if running.is_empty() || (running.len() < 4 && rng.random_bool(0.5)) {
            let key = usize::from(rng.random_bool(0.15));
            let op = rng.random_range(0..SIZE);
            running.push((recorder.for_key(key).invoke(op), key, op));
            continue;
        }
        let (pending, key, op) = running.swap_remove(rng.random_range(0..running.len()));
        let (next, result) = machine[states[key]][op].last().copied().unwrap_or_default();
        states[key] = next;
        match rng.random_range(0..12) {
            0 => pending.fail("rejected"),
            1 | 2 => pending.info("timeout"),
            3 | 4 => pending.ok(rng.random_range(0..SIZE)),
            _ => pending.ok(result),
        }
    }
    recorder.history()
}

fn same_key(history: &History<usize, usize>, op: &Op) -> Vec<Op> {
    history.attempts.iter().filter(|other| other.key == op.key).cloned().collect()
}

/// Replays the operations that `message` lists, and asserts that `culprit` can then return the result that
/// the message calls correct.
fn assert_correct_result_follows(machine: &Machine, ops: &[Op], culprit: &Op, message: &str) {
    let after =
        |words| message.lines().find_map(|line| Some(line.split_once(words)?.1.trim_end_matches('.')));
    let Some(correct) = after("would have been ") else { return };
    let lists = [after("same effect as "), after("returns that after ")];
    let mut states = vec![0];
    for listed in lists.into_iter().flatten().flat_map(|list| list.split(", ")) {
        let is_listed = |op: &&Op| {
            let moment = if op.is_open() { op.invoked } else { op.completed.unwrap() };
            listed == format!("{} (index {})", op.op, moment.index)
        };
        let op = ops.iter().find(is_listed).unwrap().op;
        states = states.iter().flat_map(|&state| &machine[state][op]).map(|&(next, _)| next).collect();
    }
    let mut outcomes = states.iter().flat_map(|&state| &machine[state][culprit.op]);
    assert!(outcomes.any(|(_, result)| result.to_string() == correct), "{machine:?}: {message}");
}

fn assert_explanation_is_true(machine: &Machine, history: &History<usize, usize>, violation: &Violation) {
    let is_needed = |op: &&Op| violation.invocations().contains(&op.invoked.index);
    let culprit = history.attempts.iter().filter(is_needed).max_by_key(|op| op.completed).unwrap();
    let end = culprit.completed.unwrap().index;
    assert!(has_order(machine, 0, &same_key(&history.before(end), culprit)), "not the first: {violation}");

    let has_order_with = |ops: &[Op], changed: &Op, outcome| {
        let mut ops = ops.to_vec();
        ops.iter_mut().find(|op| op.invoked == changed.invoked).unwrap().outcome = outcome;
        has_order(machine, 0, &ops)
    };
    let prefix = same_key(&history.before(end + 1), culprit);
    let mut reduced = prefix.clone();
    for op in reduced.iter_mut().filter(|op| !is_needed(&&**op)) {
        op.outcome = op.outcome.map(|_| ANY);
    }
    assert!(!has_order(machine, 0, &reduced), "no contradiction: {violation}");
    for op in prefix.iter().filter(is_needed).filter(|op| *op != culprit) {
        assert!(has_order_with(&reduced, op, Outcome::Ok(ANY)), "not minimal: {violation}");
    }

    let message = violation.to_string();
    match (0..SIZE).find(|result| message.contains(&format!("would have been {result}."))) {
        Some(result) => assert!(has_order_with(&prefix, culprit, Outcome::Ok(result)), "{message}"),
        None => assert!(!has_order_with(&prefix, culprit, Outcome::Ok(ANY)), "{message}"),
    }
    assert_correct_result_follows(machine, &prefix, culprit, &message);
    for op in prefix.iter().filter(|op| op.is_open() || op.completed > Some(culprit.invoked)) {
        let has_row =
            [" to ", ", open"].iter().any(|end| message.contains(&format!("  {}{end}", op.invoked.index)));
        assert!(has_row || message.contains("timeline omits"), "{op:?} overlaps: {message}");
    }
    let related = message.lines().find(|line| line.ends_with("had timed out.")).unwrap_or_default();
    for op in &prefix {
        if op.completed.is_some_and(|at| related.contains(&format!("(index {})", at.index))) {
            assert!(has_order_with(&prefix, op, Outcome::Info(String::new())), "{message}");
        }
    }
}

/// Compares the checker with brute force on random state machines. The number of outcomes of each transition
/// is sampled from `outcome_counts`.
fn compare(outcome_counts: &[usize], model: fn(Machine) -> Model<usize, usize>) {
    let seed = std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut valid = 0;
    let mut with_several_results = 0;
    for _ in 0..1500 {
        let mut machine = Machine::default();
        for outcomes in machine.iter_mut().flatten() {
            let count = outcome_counts[rng.random_range(0..outcome_counts.len())];
            outcomes.resize_with(count, || (rng.random_range(0..SIZE), rng.random_range(0..SIZE)));
        }
        let history = random_history(&machine, &mut rng);
        let is_valid = history.attempts.iter().all(|op| has_order(&machine, 0, &same_key(&history, op)));

        match model(machine.clone()).check(&history) {
            Ok(()) if is_valid => valid += 1,
            Err(CheckError::NothingSucceeded) if history.attempts.iter().all(|op| op.ret().is_none()) => {}
            Err(CheckError::NotLinearizable(violation)) if !is_valid => {
                assert_explanation_is_true(&machine, &history, &violation);
                with_several_results += usize::from(violation.invocations().len() > 1);
            }
            wrong => panic!("{wrong:?} for {machine:?} and {history:?}"),
        }
    }
    assert!(valid > 300 && with_several_results > 30, "too little variety: {valid}, {with_several_results}");
}

fn deterministic(machine: Machine) -> Model<usize, usize> {
    Model::new(0, move |state: &mut usize, &op: &usize| {
        let (next, result) = machine[*state][op][0];
        *state = next;
        result
    })
}

#[test]
fn deterministic_models_agree_with_brute_force() {
    compare(&[1], deterministic);
}

#[test]
fn correct_result_follows_from_the_summary_of_a_long_history() {
    let mut rng = ChaCha8Rng::seed_from_u64(1);
    let mut summaries = 0;
    for _ in 0..100 {
        let mut machine = Machine::default();
        for outcomes in machine.iter_mut().flatten() {
            outcomes.push((rng.random_range(0..SIZE), rng.random_range(0..SIZE)));
        }
        let recorder = Recorder::new();
        let mut state = 0;
        for _ in 0..30 {
            let ops = [rng.random_range(0..SIZE), rng.random_range(0..SIZE)];
            for (op, pending) in ops.map(|op| (op, recorder.invoke(op))).into_iter().rev() {
                let (next, result) = machine[state][op][0];
                state = next;
                pending.ok(result);
            }
        }
        // End with a violation: the machine's results are all below `SIZE`.
        recorder.record(0, || SIZE);

        let history = recorder.history();
        let message = deterministic(machine.clone()).check(&history).unwrap_err().to_string();
        assert_correct_result_follows(
            &machine,
            &history.attempts,
            history.attempts.last().unwrap(),
            &message,
        );
        summaries += usize::from(message.contains("same effect as"));
    }
    assert!(summaries > 20, "too little variety: {summaries}");
}

#[test]
fn nondeterministic_models_agree_with_brute_force() {
    compare(&[0, 1, 1, 2, 2, 3], |machine| {
        Model::nondeterministic(0, move |&state: &usize, &op: &usize| machine[state][op].clone())
    });
}
