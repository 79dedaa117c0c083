//! Tests that the fast-path parsers and the general parsers produce the same ops and errors.

use proptest::prelude::*;
use proptest::sample::{Index, select};

use super::*;
use crate::{Format, Reader, flat_edn, flat_json};

/// Formats everything that a reader reports, for comparison.
fn outcome(mut reader: Reader<&[u8], Txn>) -> String {
    let lines: Vec<_> = reader.by_ref().map(|line| line.map_err(|error| error.to_string())).collect();
    let unknown: Vec<&str> = reader.unknown_fields().collect();
    format!("{lines:?} {:?} {:?} {unknown:?}", reader.torn(), reader.mixed_keys())
}

fn assert_agreement(format: Format, text: &str) {
    let reader = || Reader::<_, Txn>::with_format(format, text.as_bytes());
    let general = outcome(reader().without_step_parser());
    assert_eq!(outcome(reader()), general, "{text}");
    assert_eq!(outcome(reader().ahead_on(2)), general, "{text}");
}

const JSON: &str = r#"{"process":7,"type":"invoke","f":"txn","value":[]}
{"index":1,"time":5,"process":0,"type":"invoke","f":"txn","value":[["r","x",null],["w",-2,10],["r",3,null]]}
{"process":0, "type":"ok", "value":[["r", "x", [1, 20]], ["w", -2, 10], ["r", 3, 0]]}
{"process":7,"type":"fail","f":"txn","value":[["append",1,2]],"error":"no"}
"#;

const EDN: &str = r#"{:process 7, :type :invoke, :f :txn, :value []}
{:index 1, :time 5, :process 0, :type :invoke, :f :txn, :value [[:r :x nil] [:w -2 10] [:r 3 nil]]}
{:type :ok :f :txn :value [[:r "x" [1 20]] [:w -2 10] [:r 3 0]] :process 0}
{:process 7, :type :fail, :f :txn, :value [[:append 1 2]], :error :no}
"#;

/// Fragments that the tests splice into valid lines.
const PIECES: [&str; 28] = [
    "",
    "0",
    "1",
    "-",
    "+",
    ".0",
    ".5",
    "e1",
    "N",
    "\"",
    "\\",
    ",",
    ":",
    " ",
    "\t",
    "[",
    "]",
    "{",
    "}",
    "[]",
    "nil",
    "null",
    "x",
    "ü",
    ";",
    "#_",
    "\"7\"",
    "999999999999999999",
];

#[test]
fn common_lines_take_the_fast_path() {
    let mut parser = StepParser::new(Keys::new());
    for line in JSON.lines() {
        let line = flat_json::LineParser::default().read(line.as_bytes(), Some(&mut parser)).unwrap();
        let Steps { txn, reads } = line.rest.steps.unwrap();
        assert_eq!((txn.0.capacity(), reads.0.capacity()), (txn.0.len(), reads.0.len()));
    }
    for line in EDN.lines() {
        assert!(flat_edn::read(line, &mut parser).is_some(), "{line}");
    }
}

#[test]
fn step_keys_are_interned() {
    // The escape forces the second line through the general parser.
    let text = JSON.replace("\"x\",null", "\"\\u0033\",null");
    let mut lines = Reader::<_, Txn>::new(text.as_bytes());
    let Some(Ok(crate::Line::Client(seen))) = lines.nth(1) else { panic!("{text}") };
    let crate::Kind::Invoke(Txn(ops)) = seen.kind else { panic!("{seen:?}") };
    let [MicroOp::Read(first), _, MicroOp::Read(last)] = &ops[..] else { panic!("{ops:?}") };
    assert!(std::ptr::eq(first.as_str(), last.as_str()));
}

/// Inserts each of `PIECES` into a valid history, or replaces one byte with it. The first line stays intact.
/// CI edits every third position, and nightly CI edits every position.
#[test]
fn parsers_agree_after_single_edit() {
    let step = if std::env::var_os("HARNESS_NIGHT").is_some() { 1 } else { 3 };
    for (format, text) in [(Format::JsonLines, JSON), (Format::JepsenEdn, EDN)] {
        for at in (text.find('\n').unwrap()..text.len()).step_by(step) {
            for (piece, skipped) in PIECES.iter().flat_map(|piece| [(piece, 0), (piece, 1)]) {
                let changed = format!("{}{piece}{}", &text[..at], &text[at + skipped..]);
                let reader = || Reader::<_, Txn>::with_format(format, changed.as_bytes());
                assert_eq!(outcome(reader()), outcome(reader().without_step_parser()), "{changed}");
            }
        }
    }
}

/// Generates a step in JSON, as it appears in the invocation and in the completion.
fn step() -> impl Strategy<Value = [String; 2]> {
    let name = select(vec!["r", "r", "r", "w", "w", "append", "append", "read", "write"]);
    let key = select(vec!["1", "2", "-3", "\"1\"", "\"x\"", "\"ключ\"", "\"\"", "1.0"]);
    let number = || prop_oneof![6 => -2_i64..20, 1 => any::<i64>()].prop_map(|number| number.to_string());
    let value = || prop_oneof![10 => number(), 1 => Just("\"a\"".to_owned())];
    let list = prop::collection::vec(value(), 0..4).prop_map(|all| format!("[{}]", all.join(",")));
    let seen = prop_oneof![Just("null".to_owned()), value(), list];
    (name, key, value(), seen, 0..10).prop_map(|(name, key, value, seen, filled)| {
        let values = match name {
            "r" | "read" if filled == 0 => [value.as_str(), &seen],
            "r" | "read" => ["null", &seen],
            _ => [value.as_str(), &value],
        };
        values.map(|value| format!("[\"{name}\",{key},{value}]"))
    })
}

/// Generates a sequential history of transactions in JSON.
fn history() -> impl Strategy<Value = String> {
    let end = select(vec!["ok", "ok", "ok", "fail", "info"]);
    let more = select(vec!["", "", "", "", ",\"key\":\"k\"", ",\"result\":false", ",\"error\":\"no\""]);
    let txn = (prop::collection::vec(step(), 0..4), end, more, 0_usize..8);
    prop::collection::vec(txn, 1..5).prop_map(|all| {
        let mut lines = Vec::new();
        for (process, (steps, end, more, tuple)) in all.into_iter().enumerate() {
            for (side, kind) in ["invoke", end].into_iter().enumerate() {
                let steps: Vec<&str> = steps.iter().map(|step| step[side].as_str()).collect();
                let value = format!("[{}]", steps.join(","));
                let value = if tuple == side { format!("[9,{value}]") } else { value };
                let start = format!("\"process\":{process},\"type\":\"{kind}\",\"f\":\"txn\"");
                lines.push(format!("{{{start},\"value\":{value}{more}}}\n"));
            }
        }
        lines.concat()
    })
}

proptest! {
    #[test]
    fn parsers_agree_on_random_histories(
        json in history(),
        changes in prop::collection::vec((any::<Index>(), select(PIECES.to_vec()), 0_usize..3), 0..3),
    ) {
        let edn = json.replace("\":", "\" ").replace("null", "nil").replace("\"r\"", ":r");
        for (format, mut text) in [(Format::JsonLines, json), (Format::JepsenEdn, edn)] {
            assert_agreement(format, &text);
            for (at, piece, skipped) in &changes {
                let at = text.floor_char_boundary(at.index(text.len()));
                text.replace_range(at..text.ceil_char_boundary(at + skipped), piece);
            }
            assert_agreement(format, &text);
        }
    }
}
