//! Tests the generator against a fake service, and compares a user-defined model with the built-in one.

use std::collections::BTreeSet;

use checker::{Budget, Caveat, Verdict, kv};
use history::{Attempt, Completion, History, Invocation, Operation, Outcome};
use rand::RngExt as _;
use serde_json::json;

use super::*;
use crate::messages::testing::{run, script};

fn op(weight: u32, arguments: &[(&str, Argument)]) -> OpSpec {
    let arguments = arguments.iter().map(|(name, argument)| ((*name).to_owned(), argument.clone())).collect();
    OpSpec { weight, is_final: weight == 0, only_reads: false, arguments, ..OpSpec::default() }
}

fn earlier(path: &str) -> Argument {
    Argument::Earlier { op: "book".to_owned(), path: path.split('.').map(str::to_owned).collect() }
}

#[test]
fn arguments_are_unique_in_range_or_from_one_earlier_answer() {
    let ops = Ops::from([
        ("book".to_owned(), op(3, &[("id", Argument::Unique), ("seat", Argument::Range(1..=2))])),
        ("cancel".to_owned(), op(1, &[("id", earlier("id")), ("code", earlier("codes.1"))])),
        ("list".to_owned(), op(0, &[])),
    ]);
    let history = run(&Application(Arc::new(ops)), 1, 400, |_, call| {
        let id = call.value["id"].as_u64().unwrap_or(0);
        Outcome::Ok(json!({ "codes": [0, 10 * id] }))
    });
    let named = |f: &'static str| history.attempts.iter().filter(move |attempt| attempt.op.f == f);
    let distinct =
        |name: &str| named("book").map(|book| book.op.value[name].to_string()).collect::<BTreeSet<_>>();
    assert_eq!(distinct("id").len(), named("book").count());
    assert_eq!(distinct("seat"), ["1".to_owned(), "2".to_owned()].into());

    assert!((60..140).contains(&named("cancel").count()));
    for cancel in named("cancel") {
        let book = named("book").find(|book| book.op.value["id"] == cancel.op.value["id"]).unwrap();
        assert_eq!(book.ret().unwrap()["codes"][1], cancel.op.value["code"]);
    }
    assert_eq!((named("list").count(), history.attempts.last().unwrap().op.f.as_str()), (1, "list"));
}

#[test]
fn each_process_logs_in_first_and_uses_its_own_last_answer() {
    let last = Argument::Last { op: "read".to_owned(), path: vec!["version".to_owned()] };
    let write =
        [("version", last), ("id", Argument::Uuid), ("name", Argument::Text("{v{version}}".to_owned()))];
    let ops = Ops::from([
        ("login".to_owned(), OpSpec { is_login: true, ..OpSpec::default() }),
        ("read".to_owned(), op(1, &[])),
        ("write".to_owned(), op(1, &write)),
        ("list".to_owned(), op(0, &[])),
    ]);
    let mut version = 0;
    let history = run(&Application(Arc::new(ops)), 1, 300, |_, _| {
        version += 1;
        if version % 23 == 0 {
            Outcome::Info("lost".to_owned())
        } else {
            Outcome::Ok(json!({ "version": version }))
        }
    });

    for (position, attempt) in history.attempts.iter().enumerate() {
        let mut earlier =
            history.attempts[..position].iter().filter(|other| other.process == attempt.process);
        assert!(attempt.op.f == "login" || earlier.clone().any(|other| other.op.f == "login"));
        if attempt.op.f == "write" {
            let read =
                &earlier.rfind(|other| other.op.f == "read" && other.ret().is_some()).unwrap().ret().unwrap()
                    ["version"];
            assert_eq!(attempt.op.value["version"], *read);
            assert_eq!(attempt.op.value["name"], format!("{{v{read}}}"));
            assert_eq!(
                text_of(&attempt.op.value["id"]).split('-').map(str::len).collect::<Vec<_>>(),
                [8, 4, 4, 4, 12]
            );
        }
    }
    let names: Vec<&str> = history.attempts.iter().map(|attempt| attempt.op.f.as_str()).collect();
    assert!(names.contains(&"write") && names.ends_with(&["login", "list"]), "{names:?}");
}

#[test]
fn preferred_op_comes_soon_after_the_op_that_it_needs() {
    let last = Argument::Last { op: "draft".to_owned(), path: vec!["id".to_owned()] };
    let ops = Ops::from([
        ("common".to_owned(), op(1_000_000, &[])),
        ("draft".to_owned(), op(1, &[])),
        ("share".to_owned(), op(1, &[("id", last)])),
    ]);
    let mut generator = Application(Arc::new(ops)).generator(1);
    generator.prefer(&["share".to_owned()]);

    let process = history::Process(0);
    let mut names = Vec::new();
    for _ in 0..30 {
        let next = generator.next(crate::Now { time: 0, free: &[process] });
        let crate::Next::Invoke { op, .. } = next else { panic!("a client is free") };
        names.push(op.f);
        let kind = history::Kind::Ok(json!({ "id": 7 }));
        generator.observe(&history::Observation { index: 0, time: 0, process, node: None, key: None, kind });
    }
    names.retain(|name| name != "common");
    assert_eq!(names[..2], ["draft", "share"]);
}

/// Generates a history in which two users invoke an idempotent `pay` and a non-idempotent `mail`.
fn history_with_retries(scope: Idempotency) -> History<Call, Value> {
    let user = [("user", Argument::Range(1..=2))];
    let ops = Ops::from([
        ("login".to_owned(), OpSpec { is_login: true, is_final: false, ..op(0, &user) }),
        ("pay".to_owned(), OpSpec { idempotency: Some(scope), ..op(3, &[("key", Argument::Uuid)]) }),
        ("mail".to_owned(), op(1, &[])),
    ]);
    run(&Application(Arc::new(ops)), 1, 2000, |_, _| Outcome::Ok(Value::Null))
}

/// Returns a `[first attempt, retry]` pair for each retry.
fn retry_pairs(history: &History<Call, Value>) -> Vec<[&Attempt<Call, Value>; 2]> {
    let at = |index: u64| history.attempts.iter().find(|first| first.invoked.index == index).unwrap();
    history.attempts.iter().filter_map(|retry| Some([at(retry.op.retry_of?), retry])).collect()
}

#[test]
fn idempotent_op_is_repeated_with_the_same_arguments_and_user() {
    let history = history_with_retries(Idempotency::User);
    let user = |process: history::Process| {
        let login = history.attempts.iter().find(|login| login.process == process && login.ret().is_some());
        login.unwrap().op.value["user"].as_u64().unwrap()
    };
    let pairs = retry_pairs(&history);
    for [first, retry] in &pairs {
        assert_eq!(retry.op.f, "pay");
        assert_eq!(retry.op.value, first.op.value);
        assert_eq!(user(retry.process), user(first.process));
        assert_eq!(Call::read_invocation(&retry.op.invocation()).unwrap(), retry.op);
    }
    let (concurrent, later): (Vec<_>, Vec<_>) =
        pairs.into_iter().partition(|[first, retry]| Some(retry.invoked) < first.completed);
    assert!(concurrent.iter().any(|[first, retry]| first.node != retry.node));
    assert!(later.iter().any(|[first, _]| first.is_open()));
    assert!(later.iter().any(|[first, _]| first.ret().is_some()));
}

#[test]
fn retry_within_a_session_stays_with_its_client() {
    let history = history_with_retries(Idempotency::Session);
    let pairs = retry_pairs(&history);
    assert!(!pairs.is_empty() && pairs.iter().all(|[first, retry]| first.process == retry.process));
}

#[test]
fn op_is_retried_at_most_three_times() {
    let pay = OpSpec { idempotency: Some(Idempotency::User), ..op(1, &[]) };
    let ops = Ops::from([("pay".to_owned(), pay)]);
    let history = run(&Application(Arc::new(ops)), 1, 300, |_, _| Outcome::Info("timeout".to_owned()));
    let retries =
        |index: u64| history.attempts.iter().filter(|retry| retry.op.retry_of == Some(index)).count();
    assert_eq!(history.attempts.iter().map(|first| retries(first.invoked.index)).max(), Some(3));
}

#[test]
fn merged_op_succeeds_if_any_attempt_does_and_fails_only_if_all_do() {
    // `decisive` is the index of the completion that the merged op keeps: 1 for the first attempt, 3 for the
    // retry.
    for (first, retry, decisive) in [
        ("ok", "ok", 1),
        ("ok", "fail", 1),
        ("ok", "info", 1),
        ("info", "ok", 3),
        ("info", "fail", 1),
        ("fail", "ok", 3),
        ("fail", "info", 3),
        ("fail", "fail", 1),
    ] {
        let marked = r#"{"@retry-of":0}"#;
        let lines = [format!("0 pay {{}} -> {first} {{}}"), format!("1 pay {marked} -> {retry} {marked}")];
        let history = calls_of(script(&[&lines[0], &lines[1]]).unwrap());
        let [merged] = &history.attempts[..] else { panic!("{history:?}") };
        assert_eq!(merged.completed.unwrap().index, decisive, "{lines:?}");
        assert_eq!(merged.ret() == Some(&Value::Null), first == "ok" || retry == "ok", "{lines:?}");
        assert_eq!(merged.failed(), first == "fail" && retry == "fail", "{lines:?}");
    }
}

/// A fake model program. The fields are the step function and the next response.
struct Function(fn(&Value) -> Value, Value);

impl Steps for Function {
    fn receive(&mut self) -> Result<String, String> {
        Ok(self.1.to_string())
    }

    fn send(&mut self, line: String) -> Result<(), String> {
        self.1 = self.0(&serde_json::from_str(&line).unwrap());
        Ok(())
    }
}

fn string_step(step: &Value) -> Value {
    let (state, text) = (text_of(&step["state"]), text_of(&step["value"]["text"]));
    match step["f"].as_str().unwrap() {
        "put" => json!({ "state": text }),
        "append" => json!({ "state": state + &text }),
        _ if step.get("result").is_none_or(|result| *result == state) => json!({ "state": state }),
        _ => json!({ "impossible": true }),
    }
}

/// Generates a history for a string register that occasionally loses a write.
fn string_history(seed: u64) -> History<Call, Value> {
    let text = [("text", Argument::OneOf(vec![json!("a"), json!("b"), json!("c")]))];
    let ops = [("put", op(1, &text)), ("append", op(1, &text)), ("get", op(2, &[]))];
    let ops = ops.into_iter().map(|(f, op)| (f.to_owned(), op)).collect();
    let mut state = json!("");
    run(&Application(Arc::new(ops)), seed, 30, |call, op| {
        if op.f == "get" {
            return Outcome::Ok(state.clone());
        }
        if !call.rng.random_ratio(1, 6) {
            state = string_step(&json!({ "state": state, "f": op.f, "value": op.value }))["state"].take();
        }
        Outcome::Ok(Value::Null)
    })
}

fn as_built_in(history: &History<Call, Value>) -> History<kv::Op, <kv::Op as Operation>::Ret> {
    let convert = |attempt: &Attempt<Call, Value>| {
        let value = attempt.op.value["text"].clone();
        let op =
            kv::Op::read_invocation(&Invocation { f: attempt.op.f.clone(), value: value.clone() }).unwrap();
        let answered = |ret: &Value| Completion {
            value: if ret.is_null() { value.clone() } else { ret.clone() },
            result: None,
        };
        let outcome = attempt.outcome.map(|ret| op.read_completion(&answered(ret)).unwrap());
        let Attempt { process, node, invoked, completed, .. } = *attempt;
        Attempt { process, node, key: None, op, invoked, completed, outcome }
    };
    let attempts = history.attempts.iter().map(convert).collect();
    History { attempts, nemesis: Vec::new(), lines: history.lines, torn: None }
}

#[test]
fn users_model_agrees_with_the_built_in_one() {
    let model = UserModel::new(Box::new(Function(string_step, json!({ "state": "" })))).unwrap();
    let mut invalid = 0;
    let seeds = crate::seeds(1000);
    for seed in 0..seeds {
        let history = string_history(seed);
        let verdict = model.check(&history, &Budget::default());
        assert_eq!(
            verdict.word(),
            kv::kv().check(&as_built_in(&history), &Budget::default()).word(),
            "seed {seed}"
        );
        invalid += u64::from(matches!(verdict, Verdict::Invalid { .. }));
    }
    assert!((seeds / 5..seeds * 4 / 5).contains(&invalid), "{invalid}");
}

#[test]
fn broken_model_decides_nothing() {
    let model = UserModel::new(Box::new(Function(|_| json!(false), json!({ "state": "" })))).unwrap();
    let assessment = model.assess(&string_history(1), &Budget::default());
    assert!(assessment.caveat.unwrap().to_string().contains("it printed `false` instead of"));
}

/// A list model that fails when asked for the position of a missing item.
fn list_step(step: &Value) -> Value {
    let mut items = step["state"].as_array().unwrap().clone();
    if step["f"] == "join" {
        items.push(step["value"].clone());
        return json!({ "state": items });
    }
    match items.iter().position(|item| *item == step["value"]) {
        None => json!("no such item"),
        Some(at) if step.get("result").is_none_or(|result| *result == at) => json!({ "state": items }),
        Some(_) => json!({ "impossible": true }),
    }
}

fn assess_list(ops: &[&str]) -> checker::Assessment {
    let model = UserModel::new(Box::new(Function(list_step, json!({ "state": [] })))).unwrap();
    model.assess(&calls_of(script(ops).unwrap()), &Budget::default())
}

#[test]
fn failure_of_the_model_during_the_reduction_keeps_the_verdict() {
    for answer in ["", r#" "result":true"#] {
        let joins = [7, 8, 9].map(|item| format!("0 join {item} -> ok {item}{answer}"));
        let found = assess_list(&[&joins[0], &joins[1], &joins[2], "0 position 8 -> ok 0"]);
        assert!(matches!(found.verdict, Verdict::Invalid { witness } if !witness.minimal));
        assert!(found.caveat.is_none() && found.remarks[0].contains("no such item"));
    }
    let found = assess_list(&["0 join 7 -> ok 7", "0 position 8 -> ok 0", "0 position 7 -> ok 5"]);
    assert!(matches!(found.caveat, Some(Caveat::Unchecked(_))), "nothing is known after the failed step");
}

#[test]
fn null_result_is_not_shown_as_the_argument() {
    let found = assess_list(&["0 join 7 -> ok 7", r#"0 position 7 -> ok 7 "result":null"#]);
    let Verdict::Invalid { witness } = found.verdict else { panic!("{found:?}") };
    assert!(witness.sentence.contains("position 7 (index 3) returned null"), "{}", witness.sentence);
}

#[test]
fn op_with_results_in_both_fields_is_ambiguous() {
    let joins = ["0 join 5 -> ok 5", "0 join 1 -> ok 1"];
    let asks = [r#"0 position 5 -> ok 5 "result":0"#, "0 position 5 -> ok 0", "0 position 1 -> ok 1"];
    let found = assess_list(&[&joins[..], &asks].concat());
    assert!(matches!(found.caveat, Some(Caveat::Uncheckable(why)) if why.contains("position (index 9)")));
}

#[test]
fn always_empty_reads_produce_a_warning() {
    let remarks = |last: &str| {
        let ops = ["0 book 7 -> ok 7", r#"0 read null -> ok null "result":[]"#, last];
        findings::Recorded.assess(&calls_of(script(&ops).unwrap()), &Budget::default()).remarks.concat()
    };
    assert!(remarks("0 book 8 -> ok 8").starts_with("each `read` has returned an empty list"));
    assert_eq!(remarks(r#"0 read null -> ok null "result":[7]"#), "");
}
