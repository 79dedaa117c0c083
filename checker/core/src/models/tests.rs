//! Tests that no model silently ignores input that could change the verdict.

use history::{Line, MutexOp, Operation, Pairing, Reader};
use serde_json::{Value, json};

use crate::engine::setup::Setup;
use crate::interface::{Budget, Caveat, Checker};
use crate::proof::unproven;
use crate::testing::Mutant;
use crate::verdict::Verdict;
use crate::{
    async_set, bank, cached, counter, events, kv, lock, log, mutex, projection, register, set, unique_ids,
    watch,
};

/// Converts sequential ops, such as `write 1; read null -> 1 = true; @key add 2 -> fail`, to JSON lines. A
/// response is written `-> value` or `-> value = result`, and defaults to `ok` with a null value.
fn lines(ops: &str) -> String {
    let json = |text: &str| serde_json::from_str::<Value>(text).unwrap_or_else(|_| panic!("no JSON: {text}"));
    let mut lines = Vec::new();
    for (process, op) in ops.split("; ").enumerate() {
        let keyed = op.strip_prefix('@').and_then(|op| op.split_once(' '));
        let (key, op) = keyed.map_or((None, op), |(key, op)| (Some(key), op));
        let (asked, answer) = op.split_once(" -> ").unwrap_or((op, "null"));
        let (f, value) = asked.split_once(' ').unwrap_or((asked, "null"));
        lines.push(json!({ "process": process, "type": "invoke", "f": f, "key": key, "value": json(value) }));
        let mut end = json!({ "process": process, "type": "ok", "f": f });
        match answer.split_once(" = ") {
            Some((value, result)) => (end["value"], end["result"]) = (json(value), json(result)),
            None if ["fail", "info"].contains(&answer) => end["type"] = answer.into(),
            None => end["value"] = json(answer),
        }
        lines.push(end);
    }
    lines.iter().map(|line| line.to_string() + "\n").collect()
}

/// Returns the outcome that a user would see: the verdict or `refused`, followed by the reason.
fn outcome<O: Operation>(checker: &dyn Checker<O, O::Ret>, ops: &str) -> String {
    let text = lines(ops);
    let lines: Vec<Line<O, O::Ret>> = match Reader::new(text.as_bytes()).collect() {
        Ok(lines) => lines,
        Err(error) => return format!("refused: {error}"),
    };
    let mut pairing = Pairing::default();
    lines.iter().cloned().for_each(|line| pairing.push(line));
    let history = pairing.finish();
    let verdict = checker.check(&history, &Budget::default());
    let online = checker.watch(&mut lines.into_iter(), &Budget::default(), &mut |_| {}).verdict;
    assert_eq!(online.word(), verdict.word(), "line by line: {ops}");
    match (checker.audit().and_then(|audit| audit(&history)), verdict) {
        (Some(Caveat::Uncheckable(why)), _) => format!("refused: {why}"),
        (_, Verdict::Invalid { witness }) => format!("invalid: {}", witness.sentence),
        (Some(Caveat::Unchecked(why)), _) => format!("unknown: {why}"),
        (None, verdict) => unproven(&history)
            .map_or_else(|| format!("{}: ", verdict.word()), |why| format!("unknown: {why}")),
    }
}

fn outcome_of(model: &str, ops: &str) -> String {
    match model {
        "register" => outcome(&*Box::<dyn Checker<_, _>>::from(register::cas_register()), ops),
        "counter" => outcome(&*Box::<dyn Checker<_, _>>::from(counter::counter()), ops),
        "set" => outcome(&*Box::<dyn Checker<_, _>>::from(set::set()), ops),
        "bank" => outcome(&*Box::<dyn Checker<_, _>>::from(bank::bank(bank::Bank::UNKNOWN)), ops),
        "log" => outcome(&*Box::<dyn Checker<_, _>>::from(log::log()), ops),
        "mutex" => outcome::<MutexOp>(&*Box::<dyn Checker<_, _>>::from(mutex::mutex()), ops),
        "kv" => outcome(&kv::kv(), ops),
        "ids" => outcome(&unique_ids::unique_ids(), ops),
        "lock" => outcome(&lock::Lock, ops),
        "cached" => outcome(&cached::CachedReads::default(), ops),
        "async-set" => outcome(&async_set::AsyncSet, ops),
        "watch" => outcome(&watch::Watch, ops),
        "events" => outcome(&events::Events, ops),
        "projection" => outcome(&projection::Projection, ops),
        other => panic!("no model is named {other}"),
    }
}

/// Abbreviations used in `CASES`, each with the JSON that replaces it.
const NAMES: [(&str, &str); 9] = [
    ("PAY", r#"{"from":0,"to":1,"amount":5}"#),
    ("CHANGE", r#"{"put":"a","value":7}"#),
    ("SEVEN", r#"{"expected":"any","events":[7]}"#),
    ("EIGHT", r#"{"expected":"any","events":[8]}"#),
    ("FIRST", r#"{"revision":0,"position":1}"#),
    ("AT_ZERO", r#"{"revision":0,"position":0}"#),
    ("MOVE", r#"{"event":7,"from":"a","to":"b","amount":5}"#),
    ("AT_ONE", r#"{"position":1}"#),
    ("NO_LOSS", r#"{"writes":0,"unknown":0,"window":100}"#),
];

/// One test case per line: the model, the ops, the expected outcome, and a substring of the expected reason.
const CASES: &str = r#"
register   | write 1 -> 1 = true; write 2 -> null = "OK"; read -> 2 = 2; read -> 2 = null | valid |
register   | write 1 -> null = 1; write 2 -> 2 = {"revision":7}; read -> 2 = {"node":"n1"} | valid |
register   | write 1 -> 1 = {"error":"conflict"}                 | refused | result of `write`
register   | write 1; read -> null = {"value":1}                 | refused | result of `read`
register   | write 1 -> 1 = false                                | refused | result of `write`
register   | write 1 -> 1 = "timeout"                            | refused | ends with `fail`
register   | write 1; read -> null = 1                           | refused | belongs in `value`
register   | write 1 -> fail; cas [1,2] -> null = false; read    | unknown | was rejected
counter    | add 1 -> 1 = true; read -> 1 = true                 | valid   |
counter    | add 1 -> 1 = false                                  | refused | result of `add`
counter    | add 1 -> 1 = 5                                      | refused | result of `add`
counter    | add 1; read -> 1 = 2                                | refused | result of `read`
counter    | add 1 -> fail; add 0; read -> 0                     | unknown | no write
set        | add 1 -> 1 = true; read -> [1]                      | valid   |
set        | add 1 -> 1 = false                                  | refused | result of `add`
set        | add 1; read -> [1] = []                             | refused | result of `read`
set        | add 1; read -> [1,1]                                | invalid | 1 more than once
set        | add "a"; add 2; read -> ["a",2,"a","a"]             | invalid | "a" more than once
set        | add 1; read -> [1,"1"]                              | invalid | 1 more than once
set        | add 1; read -> [1,null]                             | refused | a list of values
bank       | transfer PAY -> {"from":0,"to":1,"amount":5,"memo":"rent"}; read -> [5,5] | valid |
bank       | transfer PAY; read -> [5,5] = [0,10]                | refused | result of `read`
bank       | transfer PAY -> null = false; read -> [1,9]         | unknown | was rejected
bank       | transfer PAY -> fail; transfer {"from":0,"to":0,"amount":1}; read -> [5,5] | unknown | no write
log        | append 7 -> 7 = 0; read 0 -> 0 = [7]                | valid   |
log        | append 7 -> 7 = false                               | refused | result of `append`
log        | append 7 -> 8 = 0                                   | refused | value of `append`
mutex      | acquire -> {"lease":3} = true; release -> null = null; acquire -> null = 7 | valid |
mutex      | acquire; acquire -> null = false                    | refused | result of `acquire`
mutex      | acquire -> false                                    | refused | value of `acquire`
mutex      | acquire; release -> null = "not held"               | refused | result of `release`
kv         | put "a" -> "a" = true; get -> "a" = "a"             | valid   |
kv         | put "a" -> "a" = false                              | refused | result of `put`
kv         | append "a" -> "a" = "ba"                            | refused | result of `append`
kv         | put "a"; get -> "a" = "b"                           | refused | result of `get`
kv         | put "a" -> fail; append ""; get -> ""               | unknown | no write
ids        | @a generate -> 1; @b generate -> 1 = true           | valid   |
ids        | generate -> 1 = 2                                   | refused | result of `generate`
ids        | @a generate -> 1; @b generate -> 1; @b generate -> 1 | invalid | given out twice
lock       | acquire -> {"lease":3} = 1; write 1 -> 1; write 1 -> true | valid |
lock       | acquire -> false = true                             | refused | result of `acquire`
lock       | acquire -> null = 2; write 2 -> 1                   | refused | value of `write`
lock       | acquire -> null = false; release                    | unknown | was rejected
lock       | acquire; write 2; write 1                           | unknown | `write` at index 2 is not checked
cached     | write 1 -> fail; write 1; write 1 -> fail; read -> 1 | valid  |
cached     | write 1; write 2; write 1; read -> 1                | refused | index 0 and 4
cached     | @a write 1; @b read -> "x"                          | invalid | read "x" (index 3), but no client wrote
cached     | write 1; read -> 2; write 2                         | invalid | read 2 (index 3)
async-set  | add 1; add 1 -> fail; read -> [1]; losses -> NO_LOSS | valid  |
async-set  | add 1 -> 1 = false                                  | refused | result of `add`
async-set  | add 1; read -> [1] = []                             | refused | result of `read`
async-set  | add 1; add 1 -> info; read -> [1]                   | refused | an element of its own
async-set  | add 1; read -> fail; losses -> NO_LOSS              | unknown | no read
async-set  | add 1; read -> []; losses -> info                   | unknown | no `losses`
async-set  | add 1; read -> [1]; losses -> {"writes":9,"unknown":0,"window":100}; losses -> NO_LOSS | unknown | different
watch      | change CHANGE -> CHANGE = {"revision":2,"raft_term":5}; watch 2 -> 2 = {"from":2,"events":[[2,"a",7]]} | valid |
watch      | change {"put":"a","value":7,"deletes":"b"}          | refused | value of `change`
watch      | change CHANGE -> {"put":"a","value":8} = {"revision":2} | refused | value of `change`
watch      | change CHANGE -> null = {"revision":2,"delete":true} | refused | result of `change`
watch      | watch 2 -> 2 = {"from":2,"events":[],"progres":9}   | refused | result of `watch`
watch      | watch 2 -> 2 = {"from":2,"events":[],"compacted":9} | refused | result of `watch`
watch      | compact 2 -> 2 = false                              | refused | result of `compact`
watch      | change CHANGE -> info; change CHANGE -> null = {"revision":2} | refused | a value of its own
watch      | change CHANGE -> fail; compact 1; watch 2 -> 2 = {"from":2,"events":[],"progress":2} | unknown | no write
watch      | change CHANGE -> null = {"revision":2}; watch 2 -> 2 = {"from":2,"events":[]} | unknown | no read returned
events     | @s append SEVEN -> info; @s append SEVEN -> SEVEN = FIRST; @s read -> [[1,0,7]] | valid |
events     | @s read {"after":null} -> [] = {"upto":null,"caught-up":true}; @s append SEVEN -> null = AT_ZERO; @s read -> [[0,0,7]] | valid |
events     | append SEVEN -> null = FIRST; read -> []            | refused | needs its stream as its key
events     | @s append SEVEN -> EIGHT = FIRST                    | refused | value of `append`
events     | @s append SEVEN -> null = {"revision":0,"position":1,"last":3} | refused | result of `append`
events     | @s append SEVEN -> null = {"revision":0,"position":1,"deleted":"yes"} | refused | result of `append`
events     | @s append SEVEN -> info; @t append SEVEN -> info    | refused | adds event 7 again
events     | @$all append SEVEN -> null = FIRST                  | refused | can only be read
events     | @s read -> [] = [[1,0,7]]                           | refused | result of `read`
events     | @s read {"last":1,"after":0}                        | refused | value of `read`
events     | @$all read {"after":0,"prefix":7}                   | refused | value of `read`
events     | @s read {"after":0,"prefix":"t"} -> info            | refused | has a prefix
events     | @s read {"after":0} -> [] = {"upto":"9","caught-up":true} | refused | result of `read`
events     | @t append SEVEN -> null = FIRST; @s read -> [[1,0,7,"t"]] | refused | names the stream t
events     | @s set-metadata {"event":9,"maxCount":1}            | refused | value of `set-metadata`
events     | @s append {"expected":3,"events":[7]} -> null = {"last":null}; @s read -> [] | unknown | was rejected
projection | @s transfer MOVE -> MOVE = AT_ONE; @b query -> 5 = AT_ONE; @$all query -> [[1,7,"a","b",5]] | valid |
projection | @s transfer MOVE -> {"event":8} = AT_ONE            | refused | value of `transfer`
projection | @$all query -> [] = [1]                             | refused | result of `query`
projection | transfer MOVE -> null = AT_ONE; query -> 9 = AT_ONE | refused | needs its account
projection | @s transfer MOVE -> info; @s transfer MOVE -> info  | refused | an event of its own
projection | @s transfer MOVE -> null = AT_ONE; @b query -> 9 = AT_ONE | unknown | index 3 is not checked
projection | @$all query -> []; @s transfer MOVE -> null = AT_ONE; @b query -> 9 = AT_ONE | unknown | index 5 is not checked
projection | @$all query -> [[1,7,"a","b",5]]                    | invalid | no client made it
"#;

#[test]
fn no_model_drops_what_could_change_the_verdict() {
    let mut wrong = Vec::new();
    for case in CASES.trim().lines() {
        let columns: Vec<&str> = case.split('|').map(str::trim).collect();
        let [model, ops, expected, reason] = columns[..] else { panic!("not four columns: {case}") };
        let ops = NAMES.iter().fold(ops.to_owned(), |ops, (name, text)| ops.replace(name, text));
        let found = outcome_of(model, &ops);
        if !found.starts_with(&format!("{expected}: ")) || !found.contains(reason) {
            wrong.push(format!("{case}\n    {found}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn misplaced_response_is_not_blamed_on_the_system() {
    let answer = |value, result| history::Completion { value, result: Some(result) };
    assert!(!set::Op::Read.is_impossible(&answer(json!([]), json!([1]))));
    assert!(!bank::Op::Read.is_impossible(&answer(json!([1]), json!(false))));
    assert!(!unique_ids::Generate.is_impossible(&answer(Value::Null, json!(7))));
    assert!(!log::Op::Append(7).is_impossible(&answer(json!(8), json!(0))));
}

#[test]
fn online_kv_check_uses_its_setup() {
    let text = r#"{"process":0,"type":"invoke","f":"put","key":"b","value":"x"}
        {"process":1,"type":"invoke","f":"put","key":"a","value":"y"}"#;
    let checked_lines = |setup| {
        let mut parsed = Reader::<_, kv::Op>::new(text.as_bytes()).map(Result::unwrap);
        let mut checked = Vec::new();
        let _ = kv::kv().with(setup).watch(&mut parsed, &Budget::default(), &mut |line| checked.push(line));
        checked
    };
    // Open ops are checked at the end, in the order of their keys. The planted bug checks them immediately.
    assert_eq!(checked_lines(Setup::default()), [1, 0]);
    assert_eq!(checked_lines(Setup { mutant: Mutant::ChecksTooSoon, ..Setup::default() }), [0, 1]);
}
