//! Tests the panic messages and HTML reports of `assert_linearizable`.

use std::collections::VecDeque;
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use checker::testkit::{CheckError, History, Model, Recorder, assert_linearizable};
use checker::{Budget, Checker, Verdict, register};
use history::{Completion, Invocation, Plain};

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Op {
    Withdraw(i32),
    Balance,
}

fn wallet() -> Model<Op, i32> {
    Model::new(6, |balance, op| {
        if let Op::Withdraw(amount) = op {
            *balance -= amount;
        }
        *balance
    })
}

fn lost_update() -> Recorder<Op, i32> {
    let recorder = Recorder::new();
    recorder.record(Op::Balance, || 6);
    let first = recorder.invoke(Op::Withdraw(2));
    let second = recorder.invoke(Op::Withdraw(1));
    first.ok(4);
    second.ok(5);
    recorder.record(Op::Balance, || 5);
    recorder
}

fn failure<O: Clone, R: Clone>(model: &Model<O, R>, recorder: &Recorder<O, R>) -> String {
    let assertion = AssertUnwindSafe(|| assert_linearizable(model, &recorder.history()));
    *catch_unwind(assertion).unwrap_err().downcast().unwrap()
}

#[test]
fn violation_shows_the_contradiction_and_a_report() {
    let directory = tempfile::tempdir().unwrap();
    let message = failure(&wallet().report_dir(directory.path()), &lost_update());

    let (explanation, path) = message.split_once("report: ").unwrap();
    let expected = "\
the history is not linearizable
  No order explains Withdraw(1) → 5 (index 5) together with Withdraw(2) → 4 (index 4), whatever the other operations returned.
  A correct result at index 5 would have been 3.
  The model returns that after Withdraw(2) (index 4).
  • process 0  ├─Withdraw(2) → 4─┤     2 to 4
  → process 1    ├─Withdraw(1) → 5─┤   3 to 5
";
    assert_eq!(explanation, expected);
    assert!(fs::read_to_string(path).unwrap().contains("<td class=\"op\">Withdraw(2) → 4</td>"));
}

#[test]
fn stale_read_names_its_key_and_the_missed_write() {
    let recorder = Recorder::new();
    recorder.for_key("a").record(Op::Withdraw(2), || 4);
    recorder.for_key("b").record(Op::Balance, || 6);
    recorder.for_key("a").record(Op::Balance, || 6);

    let message = wallet().check(&recorder.history()).unwrap_err().to_string();
    assert!(message.starts_with("the history of key a is not linearizable"), "{message}");
    assert!(message.contains("would disappear if Withdraw(2) → 4 (index 1) had timed out"), "{message}");
}

#[test]
fn long_history_is_summarized_by_operations_with_the_same_effect() {
    let model = Model::new(VecDeque::new(), |items, op: &Option<u32>| {
        let Some(item) = *op else { return items.pop_front() };
        items.push_back(item);
        None
    });
    let recorder = Recorder::new();
    for item in 0..4000 {
        recorder.record(Some(item), || None);
        if item >= 2 {
            recorder.record(None, || Some(item - 2));
        }
    }
    recorder.record(None, || None);

    let message = model.check(&recorder.history()).unwrap_err().to_string();
    assert!(
        message.contains("same effect as Some(3995) (index 15977), Some(3996) (index 15981)."),
        "{message}"
    );
    assert!(message.lines().count() < 20, "{message}");
}

#[test]
fn explanation_counts_the_operations_that_it_omits() {
    let recorder = Recorder::new();
    for count in 1..=100 {
        recorder.record(Op::Withdraw(1), || 6 - count);
    }
    let stalled = recorder.invoke(Op::Withdraw(0));
    let read = recorder.invoke(Op::Balance);
    for _ in 0..100 {
        recorder.record(Op::Balance, || -94);
    }
    read.ok(7);
    stalled.ok(-94);

    let message = wallet().check(&recorder.history()).unwrap_err().to_string();
    assert!(message.contains("(94 in all) aren't shown") && message.contains("omits 96 of"), "{message}");
    assert!(message.contains("Withdraw(0)") && message.lines().count() < 20, "{message}");
}

#[test]
fn concurrent_failures_get_separate_reports() {
    let directory = tempfile::tempdir().unwrap();
    let model = wallet().report_dir(directory.path());
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| failure(&model, &lost_update()));
        }
    });
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 8);
}

#[test]
fn unwritable_report_does_not_hide_the_violation() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let message = failure(&wallet().report_dir(file.path()), &lost_update());
    assert!(message.contains("Withdraw(2) → 4") && message.contains("couldn't save the report"), "{message}");
}

#[test]
fn user_strings_stay_text() {
    let markup = "</script><marquee>\x1b[31m";
    let recorder = Recorder::new().for_key(markup);
    recorder.invoke(markup).info(markup);
    recorder.record(markup, || markup);
    let directory = tempfile::tempdir().unwrap();
    let message = failure(&Model::new((), |(), _| "<marquee>").report_dir(directory.path()), &recorder);

    let html = fs::read_to_string(message.split_once("report: ").unwrap().1).unwrap();
    assert!(html.contains("&lt;marquee&gt;") && !html.contains("<marquee"));
    assert!(!message.contains('\x1b'));
}

#[test]
fn history_fails_until_every_kind_of_operation_has_succeeded() {
    let recorder = Recorder::new();
    assert!(failure(&wallet(), &recorder).starts_with("nothing to check"));
    recorder.invoke(Op::Balance).info("timeout");
    recorder.invoke(Op::Withdraw(1)).fail("rejected");
    assert!(failure(&wallet(), &recorder).starts_with("nothing to check"));
    recorder.record(Op::Withdraw(2), || 4);
    assert_eq!(
        failure(&wallet(), &recorder),
        "the history is inconclusive: no operation like Balance succeeded"
    );
    recorder.record(Op::Balance, || 4);
    assert_linearizable(&wallet(), &recorder.history());
}

#[test]
fn check_that_gives_up_fails() {
    let recorder = Recorder::new();
    recorder.record(Op::Balance, || 6);
    let message = failure(&wallet().time_limit(Duration::ZERO), &recorder);
    assert!(
        message.starts_with("the check ran out of time") && message.contains("testkit::Stress"),
        "{message}"
    );

    // The limit must also cover the memory that a state owns on the heap.
    let large = Model::new(vec![0_u8; 1 << 20], |_, _| 6).memory_limit(1 << 19);
    assert!(failure(&large, &recorder).starts_with("the check ran out of memory"));
}

#[test]
fn operations_with_and_without_keys_are_rejected() {
    let recorder = Recorder::new();
    recorder.for_key("a").record(Op::Withdraw(2), || 4);
    recorder.record(Op::Balance, || 6);
    assert!(failure(&wallet(), &recorder).starts_with("only some operations have a key"));
}

#[test]
fn built_in_model_gives_the_verdicts_of_the_command_line() {
    use register::{Op, Ret, register};

    let directory = tempfile::tempdir().unwrap();
    let model = Model::from_checker(register()).report_dir(directory.path());
    let recorder = Recorder::new();
    recorder.record(Op::Write(1), || Ret::Written);
    recorder.invoke(Op::Read).info("timeout");
    assert!(failure(&model, &recorder).ends_with("no read returned"));

    recorder.record(Op::Read, || Ret::Value(Some(1)));
    assert_linearizable(&model, &recorder.history());
    let limited = Model::from_checker(register()).memory_limit(0);
    assert!(failure(&limited, &recorder).starts_with("the check ran out of memory"));

    recorder.record(Op::Cas { from: 1, to: 2 }, || Ret::Swapped(false));
    let message = failure(&model, &recorder);
    assert!(message.contains("cas [1,2] → false"), "{message}");
    let verdict = register().check(&recorder.history(), &Budget::default()).to_string();
    assert!(message.contains(verdict.strip_prefix("invalid: ").unwrap()));
}

#[test]
fn explanation_says_that_it_trusts_failures() {
    let recorder = Recorder::new();
    recorder.invoke(Op::Withdraw(2)).fail("timeout");
    recorder.record(Op::Balance, || 4);

    let message = wallet().check(&recorder.history()).unwrap_err().to_string();
    assert!(message.contains("failed operations, such as Withdraw(2) (index 1), had no effect"), "{message}");
}

#[test]
fn long_results_are_shown_where_they_differ() {
    let padded = |middle| format!("{0}{middle}{0}", "é".repeat(200));
    let recorder = Recorder::new();
    recorder.record("get", || padded("stale"));

    let model = Model::new((), move |(), _| padded("fresh"));
    let message = model.check(&recorder.history()).unwrap_err().to_string();
    assert!(message.contains("éfreshé") && message.contains("éstaleé"), "{message}");
}

/// A value whose `Debug` format is long, has a control character, and hides the number.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Secret(u8);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "\x1b{}", "*".repeat(1000))
    }
}

#[test]
fn results_that_only_look_equal_are_pointed_out() {
    let recorder = Recorder::new();
    recorder.record("get", || Secret(1));

    let message = Model::new((), |(), _| Secret(2)).check(&recorder.history()).unwrap_err().to_string();
    assert!(message.contains("`Debug` doesn't show the difference"), "{message}");
}

#[test]
fn operation_that_never_succeeded_is_escaped_and_shortened() {
    let recorder = Recorder::new();
    recorder.record(None, || ());
    recorder.invoke(Some(Secret(1))).info("timeout");

    let message = failure(&Model::new((), |(), _| ()), &recorder);
    assert!(!message.contains('\x1b') && message.len() < 300, "{message:?}");
}

#[test]
fn malformed_history_gets_no_verdict() {
    let recorder = Recorder::new();
    recorder.record(Op::Withdraw(2), || 4);
    recorder.record(Op::Balance, || 6);
    let mut never_completed = recorder.history();
    never_completed.attempts[1].completed = None;
    let mut unsorted = recorder.history();
    unsorted.attempts.reverse();

    for history in [never_completed, unsorted] {
        let result = wallet().check(&history);
        assert!(matches!(result, Err(CheckError::Unsupported(_))), "{result:?}");
    }
}

#[test]
fn built_in_model_rejects_the_result_of_another_operation() {
    use register::{Op, Ret, register};

    for (op, result) in [(Op::Write(1), Ret::Value(Some(7))), (Op::Read, Ret::Written)] {
        let recorder = Recorder::new();
        recorder.record(op, || result);
        let result = Model::from_checker(register()).check(&recorder.history());
        assert!(matches!(result, Err(CheckError::Unsupported(_))), "{result:?}");
    }
}

#[test]
fn custom_checker_may_have_an_operation_named_delete() {
    struct AcceptAll;

    impl Checker<Plain, Completion> for AcceptAll {
        fn name(&self) -> &'static str {
            "map"
        }

        fn check(&self, _: &History<Plain, Completion>, budget: &Budget) -> Verdict {
            register::register().check(&History::default(), budget)
        }
    }

    let recorder = Recorder::new();
    let delete = Plain(Invocation { f: "delete".to_owned(), value: 1.into() });
    recorder.record(delete, || Completion { value: 1.into(), result: None });
    assert_linearizable(&Model::from_checker(AcceptAll), &recorder.history());
}
