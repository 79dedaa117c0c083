//! Small random histories of any data type, for comparing a checker with the reference WGL search (the
//! *plain* search).
//!
//! A few processes run ops that return a correct result, return a corrupted result, fail or time out. The
//! comparison is meaningful only with enough valid and enough invalid histories, so it asserts that too.

use std::cell::Cell;
use std::fmt::Debug;

use history::{Completion, History, Invocation, Kind, Line, Observation, Operation, Pairing, Process};
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use serde_json::Value;

use crate::engine::setup::{Choice, Setup};
use crate::interface::{Budget, Checker, Model, RetOf};
use crate::linearizable::Linearizable;
use crate::testing::brute_force::without_stall;
use crate::testing::linearization::verify_linearization;
use crate::testing::shrink::reduced;
use crate::verdict::Verdict;

/// A reference implementation of a data type.
pub(crate) trait Subject {
    type Op: Operation;
    type State: Default;

    /// Executes an op.
    fn effect(&self, state: &mut Self::State, op: &Self::Op) -> <Self::Op as Operation>::Ret;

    /// Corrupts `ret`, using a random `number` below 5.
    fn lie(&self, ret: <Self::Op as Operation>::Ret, number: u64) -> <Self::Op as Operation>::Ret;
}

/// A randomly generated simulation step, in which one client invokes an op or advances its pending op.
#[derive(Clone, Debug)]
pub(crate) struct Step<O> {
    client: usize,
    /// The op to invoke if the process is idle.
    pub(crate) op: O,
    /// The next event for the process's pending op, if it has one.
    fate: Fate,
}

#[derive(Clone, Copy, Debug)]
enum Fate {
    Effect,
    /// The op completes, taking effect now if it hasn't already.
    Answer,
    Lie(u64),
    /// The op fails, if it has not taken effect.
    Fail,
    /// The op fails, although it may have taken effect.
    FalseFail,
    Lose,
}

const CLIENTS: usize = 4;

pub(crate) fn steps<O: Debug>(op: impl Strategy<Value = O>) -> impl Strategy<Value = Vec<Step<O>>> {
    let fate = prop_oneof![
        12 => Just(Fate::Effect),
        12 => Just(Fate::Answer),
        2 => (0_u64..5).prop_map(Fate::Lie),
        2 => Just(Fate::Fail),
        1 => Just(Fate::FalseFail),
        3 => Just(Fate::Lose),
    ];
    let step = (0..CLIENTS, op, fate).prop_map(|(client, op, fate)| Step { client, op, fate });
    proptest::collection::vec(step, 4..26)
}

/// The progress of a process's current op.
enum Open<O: Operation> {
    Nothing,
    Invoked(O),
    Done(O, O::Ret),
}

/// A history, and whether it is free of corrupted outcomes.
type Simulated<O> = (History<O, <O as Operation>::Ret>, bool);

fn play<S: Subject>(subject: &S, steps: Vec<Step<S::Op>>) -> Simulated<S::Op> {
    let mut state = S::State::default();
    let mut lines = Lines::default();
    let mut is_true = true;
    let mut processes: Vec<u64> = (0..CLIENTS as u64).collect();
    let mut clients: Vec<Open<S::Op>> = (0..CLIENTS).map(|_| Open::Nothing).collect();
    for Step { client, op, fate } in steps {
        let mut end = |kind| lines.push(processes[client], kind);
        let open = std::mem::replace(&mut clients[client], Open::Nothing);
        let (op, ret) = match open {
            Open::Nothing => {
                end(Kind::Invoke(op.clone()));
                clients[client] = Open::Invoked(op);
                continue;
            }
            Open::Invoked(op) => (op, None),
            Open::Done(op, ret) => (op, Some(ret)),
        };
        let had_effect = ret.is_some();
        let mut execute = || ret.clone().unwrap_or_else(|| subject.effect(&mut state, &op));
        match fate {
            Fate::Effect => {
                let ret = execute();
                clients[client] = Open::Done(op, ret);
            }
            Fate::Answer => end(Kind::Ok(execute())),
            Fate::Lie(number) => {
                is_true = false;
                end(Kind::Ok(subject.lie(execute(), number)));
            }
            Fate::Fail if had_effect => end(Kind::Ok(execute())),
            Fate::Fail | Fate::FalseFail => {
                is_true &= !had_effect;
                end(Kind::Fail("refused".into()));
            }
            Fate::Lose => {
                end(Kind::Info("lost".into()));
                processes[client] += CLIENTS as u64;
            }
        }
    }
    (lines.0.finish(), is_true)
}

/// Generates random histories by running ops against `subject`. Some outcomes are corrupted.
pub(crate) fn histories<S: Subject<Op: Debug + Operation<Ret: Debug>>>(
    subject: S,
    op: impl Strategy<Value = S::Op>,
) -> impl Strategy<Value = History<S::Op, <S::Op as Operation>::Ret>> {
    steps(op).prop_map(move |steps| play(&subject, steps).0)
}

/// A history builder: the lines so far, and the index of the next line.
struct Lines<O: Operation>(Pairing<O, O::Ret>, u64);

impl<O: Operation> Default for Lines<O> {
    fn default() -> Lines<O> {
        Lines(Pairing::default(), 0)
    }
}

impl<O: Operation> Lines<O> {
    fn push(&mut self, process: u64, kind: Kind<O, O::Ret>) {
        let (index, process) = (self.1, Process(process));
        self.1 += 1;
        let seen = Observation { index, time: index, process, node: None, key: None, kind };
        self.0.push(Line::Client(seen));
    }
}

/// Asserts that the checker agrees with the plain search on many valid and invalid histories, and that its
/// linearizations are valid.
pub(crate) fn agrees_with_plain_search<M, S>(
    checker: &dyn Fn() -> Linearizable<M>,
    subject: &S,
    steps: impl Strategy<Value = Vec<Step<M::Op>>>,
) where
    M: Model<Op: Debug>,
    S: Subject<Op = M::Op>,
{
    let config = ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(3000) };
    let (valid, invalid, true_answers) = (Cell::new(0), Cell::new(0), Cell::new(0));
    let outcome = TestRunner::new(config).run(&steps, |steps| {
        let (history, is_true) = play(subject, steps);
        let (own, plain) = (checker(), checker().with(Setup::by(Choice::Wgl)));
        let expected = without_stall(|| plain.check(&history, &Budget::default()));
        let found = without_stall(|| own.check(&history, &Budget::default()));
        prop_assert_eq!(found.word(), expected.word());
        if is_true {
            true_answers.set(true_answers.get() + 1);
            prop_assert_eq!(found.word(), "valid");
        }
        match found {
            Verdict::Valid { linearization } => {
                valid.set(valid.get() + 1);
                let order = linearization.expect("the checker returns a linearization");
                prop_assert!(verify_linearization(own.model(), &history, &order).is_ok());
            }
            Verdict::Invalid { witness } => {
                invalid.set(invalid.get() + 1);
                prop_assert!(witness.shortest && witness.minimal, "{}", witness.sentence);
                let Verdict::Invalid { witness: other } = expected else { unreachable!() };
                prop_assert_eq!(witness.prefix_ends, other.prefix_ends);
                prop_assert!(unreduced_evidence_has_no_order(&own, &plain, &history));
            }
            Verdict::Unknown { .. } => prop_assert!(false, "small histories fit the budget"),
        }
        Ok(())
    });
    if let Err(error) = outcome {
        panic!("{error}");
    }
    let counts = [valid.get(), invalid.get(), true_answers.get()];
    assert!(
        counts.iter().all(|&count| count > 300),
        "{counts:?} were valid, invalid, and free of wrong answers"
    );
}

/// Checks the history with too small a budget to reduce the witness. Returns false if `own` reports a
/// violation whose needed ops `plain` doesn't find invalid.
fn unreduced_evidence_has_no_order<M: Model>(
    own: &Linearizable<M>,
    plain: &Linearizable<M>,
    history: &History<M::Op, RetOf<M>>,
) -> bool {
    let Verdict::Invalid { witness } = own.check(history, &Budget { steps: 1, ..Budget::default() }) else {
        return true;
    };
    let needed = witness.ops.iter().filter(|op| op.needed).map(|op| op.invoked).collect();
    plain.check(&reduced(history, &witness, &needed), &Budget::default()).word() == "invalid"
}

/// Parses a history whose lines each start with a process number. `0 add 7` invokes an op, `0 ! 7` completes
/// it with a value, and `0 ! null = true` adds a result. `0 ?` records `info`, and `0 x` records `fail`.
pub(crate) fn history<O: Operation>(text: &str) -> History<O, O::Ret> {
    let mut lines = Lines::default();
    let mut open = std::collections::BTreeMap::new();
    for line in text.lines() {
        let mut words = line.splitn(3, ' ');
        let process: u64 = words.next().unwrap().parse().unwrap();
        let word = words.next().unwrap();
        let json = |text: &str| serde_json::from_str::<Value>(text).unwrap();
        let rest = words.next().unwrap_or("null");
        let kind = match word {
            "!" => {
                let (value, result) = rest.split_once(" = ").unwrap_or((rest, ""));
                let result = (!result.is_empty()).then(|| json(result));
                let op: &O = &open[&process];
                Kind::Ok(op.read_completion(&Completion { value: json(value), result }).unwrap())
            }
            "?" => Kind::Info("lost".into()),
            "x" => Kind::Fail("refused".into()),
            f => {
                let op = O::read_invocation(&Invocation { f: f.to_owned(), value: json(rest) }).unwrap();
                open.insert(process, op.clone());
                Kind::Invoke(op)
            }
        };
        lines.push(process, kind);
    }
    lines.0.finish()
}

/// The sentence of the witness if the history is invalid, otherwise the verdict's word.
pub(crate) fn verdict_of<M: Model>(checker: &Linearizable<M>, history: &History<M::Op, RetOf<M>>) -> String {
    match without_stall(|| checker.check(history, &Budget::default())) {
        Verdict::Invalid { witness } => witness.sentence,
        other => other.word().to_owned(),
    }
}
