//! Tests reading transactions in the notations of other tools.
#![expect(clippy::unwrap_used, reason = "the helpers are tests too")]

use history::{History, Opening, Operation, Outcome, ReadError, Txn, TxnRead, Untimed};

/// Detects the format of `text` and reads it as a transaction history.
fn read(text: &str) -> Result<History<Txn, TxnRead>, ReadError> {
    let opening = Opening::read(text.as_bytes(), None).unwrap();
    match (opening.untimed(), opening.format()) {
        (Some(Untimed::Steps), _) => opening.read_steps(),
        (Some(_), format) => opening.into_reader::<Txn>(format.unwrap()).read_completions(),
        (None, format) => opening.into_reader(format.unwrap()).read_all(),
    }
}

/// Formats each transaction's process, key, steps, and result or error.
fn shown(text: &str) -> Vec<String> {
    let history = read(text).unwrap_or_else(|error| panic!("{text}: {error}"));
    let show = |attempt: &history::Attempt<Txn, TxnRead>| {
        let key = attempt.key.as_ref().map_or_default(|key| format!(" in {key}"));
        let steps = match &attempt.outcome {
            Outcome::Ok(reads) => attempt.op.completion(reads).value.to_string(),
            Outcome::Fail(why) | Outcome::Info(why) => format!("{} {why}", attempt.op.invocation().value),
        };
        format!("{}{key}: {steps}", attempt.process)
    };
    history.attempts.iter().map(show).collect()
}

/// Returns a one-transaction history as JSON lines, as EDN and as a Jepsen log. `asked` and `answered` are
/// the values of the invocation and completion, in JSON with single quotes.
fn in_all_formats(f: &str, asked: &str, answered: &str) -> [String; 3] {
    let lines = |line: fn(&str, &str, String) -> String| {
        line("invoke", f, asked.replace('\'', "\"")) + &line("ok", f, answered.replace('\'', "\""))
    };
    [
        lines(|kind, f, value| {
            format!("{{\"process\":0,\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n")
        }),
        lines(|kind, f, value| format!("{{:process 0 :type :{kind} :f :{f} :value {value}}}\n"))
            .replace("null", "nil"),
        lines(|kind, f, value| format!("0\t:{kind}\t:{f}\t{value}\n")).replace("null", "nil"),
    ]
}

#[test]
fn steps_are_read_in_every_spelling() {
    for (f, asked, answered, expected) in [
        (
            "txn",
            "[['write',1,2],['read',1,null]]",
            "[['write',1,2],['read',1,2]]",
            "0: [['w',1,2],['r',1,2]]",
        ),
        ("txn", "[['r','x'],['r','y']]", "[['r','x',[1]],['r','y']]", "0: [['r','x',[1]],['r','y',null]]"),
        ("read", "[['r',1,null],['r',2,null]]", "[['r',1,5],['r',2,null]]", "0: [['r',1,5],['r',2,null]]"),
        ("write", "[['w',1,5]]", "[['w',1,5]]", "0: [['w',1,5]]"),
        (
            "txn",
            "[['append',1,'a'],['r',1]]",
            "[['append',1,'a'],['r',1,['b','a']]]",
            "0: [['append',1,'a'],['r',1,['b','a']]]",
        ),
        ("txn", "[['w',1,3]]", "[['w',1,'3']]", "0: [['w',1,3]]"),
        ("txn", "[['r',1,[4]],['r',2,[]]]", "[['r',1,[4]],['r',2,[5]]]", "0: [['r',1,[4]],['r',2,[5]]]"),
        ("txn", "['shop',[['r',1,null]]]", "['shop',[['r',1,2]]]", "0 in shop: [['r',1,2]]"),
        ("read", "[7,[['r',1,null]]]", "[7,[['r',1,2]]]", "0 in 7: [['r',1,2]]"),
        ("txn", "[7,[]]", "[7,[]]", "0 in 7: []"),
    ] {
        for text in in_all_formats(f, asked, answered) {
            assert_eq!(shown(&text), [expected.replace('\'', "\"")], "{text}");
        }
    }
}

#[test]
fn steps_that_contradict_their_invocation_are_rejected() {
    for (asked, answered, why) in [
        ("[['r',1,[4]]]", "[['r',1,null]]", "except that a read has its result"),
        ("[['r',1,4]]", "[['r',1,5]]", "except that a read has its result"),
        ("[['w',1,'a']]", "[['w',1,'b']]", "the steps of its invocation"),
        ("[['w',1]]", "[['w',1]]", "must be micro-ops"),
        ("[7,[['w',1,2]]]", "[8,[['w',1,2]]]", "has key 8"),
    ] {
        for text in in_all_formats("txn", asked, answered) {
            assert!(read(&text).is_err_and(|error| error.to_string().contains(why)), "{text}");
        }
    }
}

/// The indexes at which each transaction begins and ends.
fn intervals(text: &str) -> Vec<(u64, u64)> {
    let attempts = read(text).unwrap().attempts;
    attempts.iter().map(|attempt| (attempt.invoked.index, attempt.completed.unwrap().index)).collect()
}

#[test]
fn completions_overlap_and_keep_their_processes() {
    let edn = "[{:process 4 :type :ok :value [:k [[:w :x 1]]] :index 1}
        {:process :nemesis :type :info :f :kill :index 2}
        {:process 4 :type :fail :f :txn :value [:k [[:w :x 2]]] :error :no :index 3}
        {:process 5 :type :ok :value [:k [[:r :x 1]]] :index 12}]";
    let json = r#"{"process":4,"type":"ok","value":["k",[["w","x",1]]],"index":1}
        {"process":"nemesis","type":"info","f":"kill"}
        {"process":4,"type":"fail","key":"k","value":[["w","x",2]],"error":"no"}
        {"process":5,"type":"ok","key":"k","value":[["r","x",1]],"index":12}"#;
    for text in [edn, json] {
        let expected =
            [r#"4 in k: [["w","x",1]]"#, r#"4 in k: [["w","x",2]] no"#, r#"5 in k: [["r","x",1]]"#];
        assert_eq!(shown(text), expected);
        assert_eq!(intervals(text), [(1, 101), (3, 103), (12, 112)]);
    }
}

#[test]
fn completions_without_a_process_share_no_session() {
    let text = "{:type :info :value [[:w 1 1]] :error :lost} {:type :ok :value [[:r 1 nil]]}";
    assert_eq!(shown(text), [r#"0: [["w",1,1]] lost"#, r#"1: [["r",1,null]]"#]);
}

#[test]
fn history_without_its_first_invocation_is_rejected() {
    let text = "{:process 3 :type :ok :value [[:w 1 1]]}\n{:process 0 :type :invoke :value [[:w 1 2]]}";
    assert_eq!(read(text).unwrap_err().to_string(), "line 1 ends an op of process 3, which has no open op");
}

#[test]
fn step_lines_are_grouped_into_transactions() {
    let text = "w(1,0,0,0)\r\nw(2,0,0,0)\n\nw(1,7,1,5)\nr(1,7,2,3)\nr(2,0,1,5)\nr(1,4,2,-1)\nw(2,9,2,-1)\nr(2, 9, 1, 4)";
    let expected = [
        r#"1: [["w",1,7],["r",2,null]]"#,
        r#"2: [["r",1,7]]"#,
        r#"2: [["w",2,9]] aborted"#,
        r#"1: [["r",2,9]]"#,
    ];
    assert_eq!(shown(text), expected);
    assert_eq!(intervals(text), [(4, 14), (5, 15), (8, 18), (9, 19)]);
}

#[test]
fn consecutive_sessions_get_interleaved_completions() {
    let text = "w(1,1,0,1)\nw(1,2,0,2)\nw(1,3,0,3)\nw(1,4,0,4)\nw(2,1,1,5)\nw(2,2,1,6)";
    assert_eq!(intervals(text), [(1, 11), (2, 13), (3, 14), (4, 16), (5, 12), (6, 15)]);
}

#[test]
fn ambiguous_or_malformed_step_lines_are_rejected() {
    for (line, why) in [
        ("w(1,0,1,1)", "writes 0"),
        ("w(1,2,1,0)", "transaction 0 belongs to session 0 in line 1"),
        ("w(1,2,1,1,9)", "expected r(key,value,session,txn)"),
        ("a(1,2,1,1)", "expected r("),
        ("w(1,2,1,-2)", "expected r("),
        ("w(1,2,1,1", "expected r("),
    ] {
        let error = read(&format!("w(1,1,0,0)\n{line}")).unwrap_err();
        assert!(error.line == 2 && error.to_string().contains(why), "{line}: {error}");
    }
}
