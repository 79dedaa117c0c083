//! Invalid linearizations are rejected, and the search supports nondeterministic models.
#![expect(clippy::unwrap_used, reason = "the helpers are tests too")]

use checker::register::{Op, Register, Ret};
use checker::{
    Budget, By, Checker, Interval, KeyOrder, Linearizable, Linearization, Model, NextStates,
    NotALinearization, Verdict, verify_linearization,
};
use history::{
    Completion, History, Invocation, Key, Line, Operation, Outcome, Pairing, Process, Reader, Unreadable,
    Writer,
};
use serde_json::json;

/// A write of 1; a write of 2 that overlaps with a read of 2; a write of 3 that failed; an unanswered write
/// of 4.
const HISTORY: &str = r#"
{"index":0,"time":0,"process":0,"type":"invoke","f":"write","key":"x","value":1}
{"index":1,"time":1,"process":0,"type":"ok","f":"write","key":"x","value":1}
{"index":2,"time":2,"process":0,"type":"invoke","f":"write","key":"x","value":2}
{"index":3,"time":3,"process":1,"type":"invoke","f":"read","key":"x","value":null}
{"index":4,"time":4,"process":0,"type":"ok","f":"write","key":"x","value":2}
{"index":5,"time":5,"process":1,"type":"ok","f":"read","key":"x","value":2}
{"index":6,"time":6,"process":0,"type":"invoke","f":"write","key":"x","value":3}
{"index":7,"time":7,"process":0,"type":"fail","f":"write","key":"x","value":3,"error":"refused"}
{"index":8,"time":8,"process":0,"type":"invoke","f":"write","key":"x","value":4}
"#;

fn history() -> History<Op, Ret> {
    Reader::<_, Op>::new(HISTORY.as_bytes()).read_all().unwrap()
}

fn verify(key: &str, order: &[u64]) -> Result<(), NotALinearization> {
    let by = By { engine: "none".into(), since: "the test wrote it".into() };
    let keys = vec![KeyOrder { key: Some(Key::new(key)), by, order: order.to_vec() }];
    verify_linearization(&Register, &history(), &Linearization { keys })
}

#[test]
fn right_order_is_accepted_with_or_without_the_open_op() {
    assert_eq!(verify("x", &[0, 2, 3]), Ok(()));
    assert_eq!(verify("x", &[0, 2, 3, 8]), Ok(()));
}

#[test]
fn wrong_order_is_rejected_with_a_reason() {
    assert_eq!(verify("y", &[0, 2, 3]), Err(NotALinearization::Keys));
    assert_eq!(verify("x", &[0, 2]), Err(NotALinearization::Missing(3)));
    assert_eq!(verify("x", &[2, 0, 3]), Err(NotALinearization::OutOfOrder(0)));
    assert_eq!(verify("x", &[0, 3, 2]), Err(NotALinearization::WrongResult(3)));
    assert_eq!(verify("x", &[0, 2, 2, 3]), Err(NotALinearization::Unknown(2)));
    assert_eq!(verify("x", &[0, 2, 3, 6]), Err(NotALinearization::Unknown(6)), "it failed");
    assert_eq!(verify("x", &[0, 2, 3, 5]), Err(NotALinearization::Unknown(5)), "no op begins there");
    assert_eq!(verify("x", &[0, 2, 8, 3]), Err(NotALinearization::OutOfOrder(3)));
    let nothing = Linearization::default();
    assert_eq!(verify_linearization(&Register, &history(), &nothing), Err(NotALinearization::Keys));
}

/// Only the last read decides the order of the first writes. The search's trace keeps two branches until
/// then, so it grows too large, and a second pass has to find the linearization.
#[test]
fn order_is_found_if_the_last_op_decides_it() {
    for last_write in [1, 2] {
        let mut writer = Writer::<_, Op>::new(std::io::sink());
        let mut pairing = Pairing::default();
        let mut run_concurrently = |ops: &[(Op, Ret)]| {
            for (process, (op, _)) in (0..).zip(ops) {
                pairing.push(Line::Client(writer.invoke(0, Process(process), None, None, *op).unwrap()));
            }
            for (process, (_, ret)) in (0..).zip(ops) {
                pairing.push(Line::Client(writer.complete(0, Process(process), Outcome::Ok(*ret)).unwrap()));
            }
        };
        // A repeated value rules out the linear-time methods.
        run_concurrently(&[1, 2, 2].map(|value| (Op::Write(value), Ret::Written)));
        for _ in 0..40_000 {
            run_concurrently(&[(Op::Cas { from: 3, to: 4 }, Ret::Swapped(false))]);
        }
        run_concurrently(&[(Op::Read, Ret::Value(Some(last_write)))]);
        let history = pairing.finish();

        let verdict = checker::register::cas_register().check(&history, &Budget::default());
        let Verdict::Valid { linearization: Some(linearization) } = verdict else { panic!("{verdict:?}") };
        assert_eq!(linearization.keys[0].by.engine, "frontier");
        assert_eq!(verify_linearization(&Register, &history, &linearization), Ok(()));
    }
}

/// The ops of a nondeterministic model. `Spin` sets a wheel to a number from 1 to 3, and `Look` reads it.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Wheel {
    Spin,
    Look,
}

impl Operation for Wheel {
    type Ret = u8;

    fn invocation(&self) -> Invocation {
        let f = if *self == Wheel::Spin { "spin" } else { "look" };
        Invocation { f: f.to_owned(), value: serde_json::Value::Null }
    }

    fn read_invocation(invocation: &Invocation) -> Result<Wheel, Unreadable> {
        Ok(if invocation.f == "spin" { Wheel::Spin } else { Wheel::Look })
    }

    fn completion(&self, ret: &u8) -> Completion {
        Completion { value: json!(ret), result: None }
    }

    fn read_completion(&self, completion: &Completion) -> Result<u8, Unreadable> {
        Ok(u8::try_from(completion.value.as_u64().unwrap()).unwrap())
    }
}

struct Fair;

impl Model for Fair {
    type Op = Wheel;
    type State = u8;

    fn init(&self) -> u8 {
        0
    }

    fn step(&self, state: &u8, op: &Wheel, ret: Option<&u8>, _: Interval, next: &mut NextStates<u8>) {
        match op {
            Wheel::Spin => next.extend([1, 2, 3]),
            Wheel::Look if ret.is_none_or(|seen| seen == state) => next.push(*state),
            Wheel::Look => {}
        }
    }
}

/// Checks a sequential history. A zero is a `Spin`, and any other number is the result of a `Look`.
fn wheel(ops: &[u8]) -> Verdict {
    let mut writer = Writer::<_, Wheel>::new(std::io::sink());
    let mut pairing = Pairing::default();
    for &seen in ops {
        let op = if seen == 0 { Wheel::Spin } else { Wheel::Look };
        pairing.push(Line::Client(writer.invoke(0, Process(1), None, None, op).unwrap()));
        pairing.push(Line::Client(writer.complete(0, Process(1), Outcome::Ok(seen)).unwrap()));
    }
    Linearizable::new("wheel", Fair).check(&pairing.finish(), &Budget::default())
}

#[test]
fn later_results_decide_between_possible_states() {
    for number in 1..=3 {
        assert_eq!(wheel(&[0, number, number]).word(), "valid", "{number}");
    }
    assert_eq!(wheel(&[0, 1, 0, 3]).word(), "valid");
    assert_eq!(wheel(&[0, 1, 2]).word(), "invalid");
    assert_eq!(wheel(&[0, 4]).word(), "invalid");
}

#[test]
fn model_without_own_explanation_names_two_ops() {
    let Verdict::Invalid { witness } = wheel(&[0, 1, 2]) else {
        panic!("the wheel was not spun between the looks")
    };
    assert_eq!(
        witness.sentence,
        "process 1's look (index 5) returned 2, but process 1's look (index 3) returned 1, \
         and no order explains both"
    );
    assert_eq!(witness.states, ["1"]);
}
