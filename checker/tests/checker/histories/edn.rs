//! EDN histories are interpreted as by Jepsen, Knossos and Elle, and exported histories round-trip.
#![expect(clippy::unwrap_used, reason = "the helpers are tests too")]

use history::{
    Completion, Format, History, Invocation, Key, Line, MicroOp, MutexOp, Opening, Operation, Outcome, Plain,
    Process, ReadError, Reader, Reading, Seen, Torn, Txn, TxnRead, Writer,
};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::foreign::outcome_to_json;

fn read<O: Operation>(text: &str) -> Result<History<O, O::Ret>, ReadError> {
    Reader::with_format(Format::JepsenEdn, text.as_bytes()).read_all()
}

fn read_error(text: &str) -> String {
    read::<Plain>(text).expect_err("the text is not a history").to_string()
}

/// Returns each op's process, key, function, argument and outcome.
fn ops(history: &History<Plain, Completion>) -> Vec<Value> {
    let attempts = history.attempts.iter();
    attempts
        .map(|attempt| {
            let Invocation { f, value } = &attempt.op.0;
            json!([attempt.process, attempt.key, f, value, outcome_to_json(&attempt.outcome)])
        })
        .collect()
}

const KNOSSOS: &str = r#"; recorded by hand
[{:process 0, :type :invoke, :f :read, :value nil}
 {:process 1, :type :invoke, :f :write, :value 3}
 {:process 2, :type :invoke, :f :cas, :value [3 4]}   ; this one is refused
 {:process :nemesis, :type :info, :f :start, :value "Cut off #{:n1}"}
 {:process 0, :type :ok, :f :read, :value nil} {:process 2, :type :fail, :f :cas, :value [3 4]}
 {:process 1, :type :info, :f :write, :value 3, :error [:timeout "5 s"]}
 #_{:process 9, :type :invoke, :f :read, :value nil}
 {:process 2, :type :invoke, :f :cas, :value [4 5]}
 {:process 2, :type :ok, :f :cas, :value [4 5]}]
"#;

#[test]
fn knossos_semantics_ignore_failed_cas_and_nil_reads() {
    let history = read::<Plain>(KNOSSOS).unwrap();
    assert_eq!(
        ops(&history),
        [
            json!([0, null, "read", null, { "fail": "read nil, which may stand for any value" }]),
            json!([1, null, "write", 3, { "info": "[:timeout \"5 s\"]" }]),
            json!([2, null, "cas", [3, 4], { "fail": "refused" }]),
            json!([2, null, "cas", [4, 5], { "ok": [4, 5], "result": true }]),
        ]
    );
    assert_eq!((history.lines, history.nemesis[0].index, history.torn), (9, 3, None));
}

#[test]
fn literal_semantics_keep_failed_cas_and_nil_reads() {
    let reader = Reader::<_, Plain>::with_format(Format::JepsenEdn, KNOSSOS.as_bytes()).by(Reading::Literal);
    let ops = ops(&reader.read_all().unwrap());
    assert_eq!(ops[0], json!([0, null, "read", null, { "ok": null }]));
    assert_eq!(ops[2], json!([2, null, "cas", [3, 4], { "ok": [3, 4], "result": false }]));
}

#[test]
fn failed_cas_is_a_mismatch_unless_it_names_another_cause() {
    let literal = |end: &str| {
        let text = format!("{{:type :invoke :f :cas :value [1 2]}} {{:type :fail :f :cas {end}}}");
        let mut reader =
            Reader::<_, Plain>::with_format(Format::JepsenEdn, text.as_bytes()).by(Reading::Literal);
        let Some(Ok(Line::Client(end))) = reader.nth(1) else { panic!("{text}") };
        (matches!(end.kind, history::Kind::Ok(_)), reader.remarks().concat())
    };
    for error in [":did-not-match", ":cas-failed", "\"ConditionalCheckFailed\"", "[:wrong-value 3]"] {
        for end in [format!(":value [1 2] :error {error}"), format!(":error {error}")] {
            let (is_answer, remark) = literal(&end);
            assert!(
                is_answer && remark.contains("assumed to have found a different value"),
                "{end}: {remark}"
            );
        }
    }
    assert!(literal(":value :stale").0);
    for end in [":error :no-leader", ":error :leader-not-found", ":error \"Timeout\"", ":value :timed-out"] {
        let (is_answer, remark) = literal(end);
        assert!(!is_answer && remark.contains("are not checked"), "{end}: {remark}");
    }
    assert_eq!(literal(":value [1 2]"), (true, String::new()));
}

#[test]
fn edn_tags_strings_and_index_gaps_are_accepted() {
    let tagged = "#jepsen.history.Op{:index 4, :time 70, :type :invoke, :process 1, :f :write, :value 1}
        #jepsen.history.Op {:index 9, :time 60, :type :ok, :process 1, :f :write, :value 1, :extra #{{:a [()]}}}";
    let strings = r#"{"time" 70 "type" "invoke" "process" 1 "f" "write" "value" 1}
        {"time" 90 "type" "ok" "process" 1 "f" "write" "value" 1} {"type" "info" "process" "nemesis" "f" "stop"}"#;
    // An op keeps the index that it has in the file.
    for (text, lines, end, indexes) in [(tagged, 10, 70, (4, 9)), (strings, 3, 90, (0, 1))] {
        let history = read::<Plain>(text).unwrap();
        assert_eq!(ops(&history), [json!([1, null, "write", 1, { "ok": 1 }])], "{text}");
        assert_eq!(history.lines, lines);
        let attempt = &history.attempts[0];
        assert_eq!((attempt.invoked.index, attempt.invoked.time), (indexes.0, 70));
        // A timestamp that goes backwards is clamped, because the line order takes precedence.
        assert_eq!(attempt.completed.map(|at| (at.index, at.time)), Some((indexes.1, end)));
    }
}

#[test]
fn independent_keys_are_split_from_values() {
    let text = "{:process 0 :type :invoke :f :read :value [7 nil]}
        {:process 1 :type :invoke :f :cas :value [:x [1 2]]}
        {:process 2 :type :invoke :f :cas :value [1 2]}
        {:process 3 :type :invoke :f :add :value [1 2]}
        {:process 8 :type :invoke :f :cas :value [9 1 2]}
        {:process 9 :type :invoke :f :dance :value [1 2]}
        {:process 4 :type :invoke :f :txn :value [7 [[:r 1 nil]]]}
        {:process 5 :type :invoke :f :read :value [7 nil] :key nil}
        {:process 6 :type :invoke :f :read :value nil :key 8}
        {:process 7 :type :invoke :f :read :value nil}
        {:process 7 :type :ok :f :read :value [7 3]}
        {:process 0 :type :ok :f :read :value [7 3]}
        {:process 1 :type :info :f :cas :value [:x [1 2]]}
        {:process 4 :type :ok :f :txn :value [7 [[:r 1 2]]]}";
    let open = json!({ "info": "still open when the history ended" });
    assert_eq!(
        ops(&read(text).unwrap()),
        [
            json!([0, "7", "read", null, { "ok": 3 }]),
            json!([1, "x", "cas", [1, 2], { "info": "no reason given" }]),
            json!([2, null, "cas", [1, 2], open]),
            json!([3, "1", "add", 2, open]),
            json!([8, "9", "cas", [1, 2], open]),
            json!([9, null, "dance", [1, 2], open]),
            json!([4, "7", "txn", [["r", 1, null]], { "ok": [["r", 1, 2]] }]),
            json!([5, null, "read", null, open]),
            json!([6, "8", "read", null, open]),
            json!([7, null, "read", null, { "ok": [7, 3] }]),
        ]
    );
    let other =
        "{:process 0 :type :invoke :f :read :value [7 nil]} {:process 0 :type :ok :f :read :value [8 3]}";
    assert_eq!(read_error(other), "line 1, column 52 has key 8, but the op that it ends (index 0) has 7");
}

#[test]
fn mutex_and_txn_ops_are_read() {
    let mutex =
        "[{:type :invoke, :f :acquire, :process 3} {:type :info, :f :acquire, :process 3, :error :timeout}]";
    let history = read::<MutexOp>(mutex).unwrap();
    assert_eq!(history.attempts[0].op, MutexOp::Acquire);
    assert!(history.attempts[0].is_open());

    // Elle's histories may omit `:process` and `:f`.
    let txn = "{:type :invoke :value [[:append 8 1] [:r 9 nil] [:w :x 2] [:r 7 nil] [:r 6 nil]]}
               {:type :ok     :value [[:append 8 1] [:r 9 [1 2]] [:w :x 2] [:r 7 5] [:r 6 nil]]}";
    let history = read::<Txn>(txn).unwrap();
    let key = |name: &str| Key::new(name);
    let expected = vec![
        MicroOp::Append(key("8"), 1),
        MicroOp::Read(key("9")),
        MicroOp::Write(key("x"), 2),
        MicroOp::Read(key("7")),
        MicroOp::Read(key("6")),
    ];
    let attempt = &history.attempts[0];
    assert_eq!((&attempt.op, attempt.process), (&Txn(expected), Process(0)));
    let seen = vec![Seen::List(vec![1, 2]), Seen::Value(5), Seen::Nothing];
    assert_eq!(attempt.ret(), Some(&TxnRead(seen)));
    let answered = attempt.op.completion(attempt.ret().unwrap());
    assert_eq!(
        answered.value.to_string(),
        r#"[["append",8,1],["r",9,[1,2]],["w","x",2],["r",7,5],["r",6,null]]"#
    );

    for (what, with) in [("[:append 8 1] [:r 9 [1 2]]", "[:append 8 2] [:r 9 [1 2]]"), ("[:r 9 [1 2]] ", "")]
    {
        let wrong = txn.replace(what, with);
        assert_ne!(wrong, txn);
        let why = read::<Txn>(&wrong).unwrap_err().to_string();
        assert!(
            why.starts_with("line 2, column 16 cannot be understood: the value of `txn` must be "),
            "{why}"
        );
    }
}

#[test]
fn nemesis_lines_may_have_any_content() {
    let text =
        "{:process :nemesis, :type :invoke, :f [:partition :start], :value #object[a.B 0x1f \"a.B@1f\"]}
        {:process :nemesis, :type :ok, :f nil, :value nil}
        {:process 3, :type :info, :f nil, :value \"\\b\\f\"}
        {:process 0, :type :invoke, :f :read, :value nil}
        {:process 0, :type :ok, :value 3}";
    let history = read::<Plain>(text).unwrap();
    let names: Vec<_> = history.nemesis.iter().map(|op| op.f.as_str()).collect();
    assert_eq!(names, ["[:partition :start]", "nil", "nil"]);
    assert_eq!(
        ops(&history),
        [json!([0, null, "read", null, { "ok": 3 }])],
        "the line that ends an op may omit its f"
    );
}

#[test]
fn node_names_may_be_any_text() {
    let text = "{:process 0, :type :invoke, :f :read, :node \"db-1.eu\"}\n{:process 0, :type :ok, :f :read}";
    let history = read::<Plain>(text).unwrap();
    let node = history.attempts[0].node.unwrap();
    assert_eq!((node.to_string().as_str(), node.name().as_ref()), ("db-1.eu", "db-1.eu"));
    assert_eq!(history::NodeId::named("n3"), Some(history::NodeId(3)));
}

#[test]
fn edn_errors_name_the_problem_and_its_position() {
    let begun = "{:process 0, :type :invoke, :f :write, :value 1}";
    let after = |map: &str| read_error(&format!("[{begun}\n{map}]"));
    let is = "is not a line of edn:";
    for (map, why) in [
        ("7", "it is not a map"),
        ("{:process 1, :f :read}", "its type is missing"),
        ("{:process 1, :type :invoke}", "its f is missing"),
        ("{:Process 1, :type :invoke, :f :read}", "its process is missing"),
        (
            "{:process 1, :type :ready, :f :read}",
            "its type must be :invoke, :ok, :fail or :info, found :ready",
        ),
        (
            "{:process :nobody, :type :ok, :f :read}",
            "its process must be a non-negative integer, or :nemesis, found :nobody",
        ),
        ("{:process 1, :process 2, :type :ok, :f :read}", "it has more than one process"),
        ("{:process 1, :type :ok, :f 7}", "its f must be a keyword, found 7"),
        ("{:process 1, :type :ok, :f :read, :time \"3\"}", "its time must be a number, found \"3\""),
    ] {
        assert_eq!(after(map), format!("line 2 {is} {why}"));
    }
    assert_eq!(after("{:process 1, :type 1/x}"), format!("line 2, column 20 {is} unexpected `1/x`"));
    assert_eq!(after("{:process 1\n{:process 2}"), format!("line 3, column 13 {is} unexpected `]`"));
    assert_eq!(
        after("{:process 1, :type :ok, :f :read}"),
        "line 2 ends an op of process 1, which has no open op"
    );
    assert_eq!(
        after("{:process 1, :type :invoke, :f :read, :index 3} {:process 1, :type :ok, :f :read, :index 3}"),
        format!(
            "line 2, column 49 {is} its index must be a number greater than the one before, and below 2^32, found 3"
        )
    );
}

#[test]
fn edn_cut_at_any_byte_keeps_its_complete_ops() {
    for cut in 0..KNOSSOS.len() {
        let history = read::<Plain>(&KNOSSOS[..cut]).unwrap_or_else(|error| panic!("cut at {cut}: {error}"));
        let whole = KNOSSOS[..cut].matches("}\n").count() as u64;
        assert!(history.lines + 2 >= whole, "cut at {cut}: {} lines", history.lines);
        assert_eq!(history.torn.is_some(), (20..KNOSSOS.trim_end().len()).contains(&cut), "cut at {cut}");
    }
    let torn = read::<Plain>("{:process 1, :type :invoke, :f :read}\n{:process 1, :ty").unwrap().torn;
    assert_eq!(torn, Some(Torn { line: 2, bytes: 16 }));
}

#[test]
fn opening_keeps_all_lines_of_edn() {
    let nemesis = "{:process :nemesis, :type :info, :f :start, :value nil} ".repeat(2_000);
    for text in [format!("[{nemesis}{}", &KNOSSOS[20..]), format!("{nemesis}\n; and\n{}", &KNOSSOS[20..])] {
        let opening = Opening::read(text.as_bytes(), None).unwrap();
        assert_eq!((opening.format(), opening.first_f()), (Some(Format::JepsenEdn), Some("read")));
        let text = text.trim_end().trim_end_matches(']');
        let opening = Opening::read(text.as_bytes(), None).unwrap();
        assert_eq!(opening.into_reader::<Plain>(Format::JepsenEdn).read_all().unwrap().lines, 2_009);
    }
}

#[test]
fn edn_export_has_the_form_of_jepsen() {
    let mut writer = Writer::<_, Plain>::edn(Vec::new());
    let ask = |f: &str, value| Plain(Invocation { f: f.to_owned(), value });
    let key = Some(Key::new("x"));
    writer.invoke(5, Process(0), Some(history::NodeId(2)), key.clone(), ask("read", Value::Null)).unwrap();
    writer.invoke(6, Process(1), None, key, ask("cas", json!([1, 2]))).unwrap();
    writer.complete(7, Process(0), Outcome::Ok(Completion { value: Value::Null, result: None })).unwrap();
    let rejected = Completion { value: json!([1, 2]), result: Some(json!(false)) };
    writer.complete(8, Process(1), Outcome::Ok(rejected)).unwrap();
    writer.nemesis(9, "partition", json!({ "blocks": [[1], [2, 3]] }), None).unwrap();
    writer.invoke(9, Process(1), None, None, ask("txn", json!([["append", 9, 1]]))).unwrap();
    writer.complete(9, Process(1), Outcome::Info("no answer within 1s".to_owned())).unwrap();
    let text = String::from_utf8(writer.into_inner()).unwrap();
    let expected = r#"{:index 0, :time 5, :process 0, :type :invoke, :f :read, :key "x", :value nil, :node "n2"}
{:index 1, :time 6, :process 1, :type :invoke, :f :cas, :key "x", :value [1 2]}
{:index 2, :time 7, :process 0, :type :ok, :f :read, :key "x", :value nil, :absent true, :node "n2"}
{:index 3, :time 8, :process 1, :type :fail, :f :cas, :key "x", :value [1 2], :result false}
{:index 4, :time 9, :process :nemesis, :type :info, :f :partition, :value {:blocks [[1] [2 3]]}}
{:index 5, :time 9, :process 1, :type :invoke, :f :txn, :value [[:append 9 1]]}
{:index 6, :time 9, :process 1, :type :info, :f :txn, :value [[:append 9 1]], :error "no answer within 1s"}
"#;
    assert_eq!(text, expected);
}

fn name() -> impl Strategy<Value = String> {
    prop_oneof![
        4 => prop::sample::select(vec!["read", "write", "cas", "txn", "acquire", "get", "nil", "1", ""])
            .prop_map(str::to_owned),
        1 => "\\PC{0,6}",
        1 => "[ -~\n\t\r\\\\\"]{0,6}",
    ]
}

fn value() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        4 => Just(Value::Null),
        1 => any::<bool>().prop_map(Value::Bool),
        1 => any::<i64>().prop_map(Value::from),
        1 => any::<u64>().prop_map(Value::from),
        1 => any::<i32>().prop_map(|number| json!(f64::from(number) + 0.5)),
        2 => (0..5_u64).prop_map(Value::from),
        1 => name().prop_map(Value::String),
    ];
    leaf.prop_recursive(3, 16, 3, |inner| {
        prop_oneof![
            prop::collection::vec(inner.clone(), 0..4).prop_map(Value::Array),
            prop::collection::vec((name(), inner), 0..3)
                .prop_map(|pairs| Value::Object(pairs.into_iter().collect())),
        ]
    })
}

type Step = (u64, u8, u64, (String, Option<String>, Value, Option<Value>));

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let content = (name(), prop::option::of(name()), value(), prop::option::of(value()));
    prop::collection::vec((0_u64..4, 0_u8..7, 0_u64..3, content), 0..40)
}

/// Tries to write arbitrary steps, including invalid ones. Returns the accepted lines and the output.
fn record<W: std::io::Write>(
    mut writer: Writer<W, Plain>,
    steps: &[Step],
) -> (Vec<Line<Plain, Completion>>, W) {
    let (mut written, mut time) = (Vec::new(), 0);
    for (process, what, wait, (f, key, value, result)) in steps.iter().cloned() {
        time += wait;
        let process = Process(process);
        let line = match what {
            0..=2 => {
                let node = (what == 2).then_some(history::NodeId(3));
                writer.invoke(time, process, node, key.map(Key::new), Plain(Invocation { f, value }))
            }
            3 | 4 => writer.complete(time, process, Outcome::Ok(Completion { value, result })),
            5 => writer.complete(time, process, Outcome::Fail(f)),
            _ if process.0 > 0 => writer.complete(time, process, Outcome::Info(f)),
            _ => {
                written.push(Line::Nemesis(writer.nemesis(time, f, value, key).unwrap()));
                continue;
            }
        };
        written.extend(line.ok().map(Line::Client));
    }
    (written, writer.into_inner())
}

/// Returns the line expected after an EDN round trip: a successful compare-and-set without a result comes
/// back with the result `true`.
fn after_edn(line: &Line<Plain, Completion>, f: &str) -> Line<Plain, Completion> {
    let mut line = line.clone();
    if let Line::Client(seen) = &mut line
        && let history::Kind::Ok(answered) = &mut seen.kind
        && f == "cas"
        && answered.result.is_none()
    {
        answered.result = Some(json!(true));
    }
    line
}

proptest! {
    /// A history exported as EDN reads back the same under both `Reading`s, apart from the change described
    /// at `after_edn`.
    #[test]
    fn edn_round_trip(steps in steps()) {
        let (written, bytes) = record(Writer::edn(Vec::new()), &steps);
        for reading in [Reading::Knossos, Reading::Literal] {
            let reader = Reader::<_, Plain>::with_format(Format::JepsenEdn, bytes.as_slice()).by(reading);
            let lines: Vec<_> = reader.collect::<Result<_, _>>().unwrap();
            let mut open = std::collections::BTreeMap::new();
            let expected: Vec<_> = written
                .iter()
                .map(|line| {
                    let Line::Client(seen) = line else { return line.clone() };
                    if let history::Kind::Invoke(op) = &seen.kind {
                        open.insert(seen.process, op.0.f.clone());
                    }
                    after_edn(line, &open[&seen.process])
                })
                .collect();
            prop_assert_eq!(&lines, &expected, "{}", String::from_utf8_lossy(&bytes));
        }
    }

    /// Converting EDN to JSON lines and back reproduces the same EDN.
    #[test]
    fn edn_conversion_is_lossless(steps in steps()) {
        let convert = |bytes: &[u8], format, mut writer: Writer<Vec<u8>, Plain>| {
            for line in Reader::<_, Plain>::with_format(format, bytes) {
                writer.line(line.unwrap()).unwrap();
            }
            writer.into_inner()
        };
        let (_, first) = record(Writer::new(Vec::new()), &steps);
        let edn = convert(&first, Format::JsonLines, Writer::edn(Vec::new()));
        let ours = convert(&edn, Format::JepsenEdn, Writer::new(Vec::new()));
        let again = convert(&ours, Format::JsonLines, Writer::edn(Vec::new()));
        prop_assert_eq!(String::from_utf8_lossy(&edn), String::from_utf8_lossy(&again));
    }
}

#[test]
fn read_of_nil_is_ignored_only_for_a_register() {
    fn result<O: Operation>(write: &str) -> Option<Value> {
        let text = format!(
            "{{:type :invoke :f :{write} :value 1}} {{:type :ok :value 1}} {{:type :invoke :f :read}} {{:type :ok :value nil}}"
        );
        let read = read::<O>(&text).unwrap().attempts.pop().unwrap();
        Some(read.op.completion(read.ret()?).value)
    }
    assert_eq!(result::<checker::register::Op>("write"), None);
    assert_eq!(result::<checker::set::Op>("add"), Some(json!([])));
    assert_eq!(result::<checker::counter::Op>("add"), Some(json!(0)));
    // Format conversion uses `Plain` and has no model, so it recognizes a register by the op names.
    assert_eq!(result::<Plain>("write"), None);
    assert_eq!(result::<Plain>("add"), Some(Value::Null));
}
