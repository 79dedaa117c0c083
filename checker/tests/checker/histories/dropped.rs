//! The reader never silently drops data that could change a verdict.

use history::{Format, MutexOp, Operation, Plain, Reader, Txn};

/// Returns the error for these lines, if they are rejected. Single quotes are replaced with double quotes.
fn read_error<O: Operation>(format: Format, text: &str) -> Option<String> {
    let text = text.replace('\'', "\"");
    Reader::<_, O>::with_format(format, text.as_bytes()).read_all().err().map(|error| error.to_string())
}

/// Returns an op's invocation and completion in JSON, each with extra fields.
fn json(f: &str, invocation: &str, end: &str) -> String {
    format!("{{'process':0,'f':'{f}','type':'invoke',{invocation}}}\n{{'process':0,'f':'{f}',{end}}}")
}

/// Returns an op's invocation and completion in EDN, each with extra fields.
fn edn(f: &str, invocation: &str, end: &str) -> String {
    format!("{{:process 0 :f :{f} :type :invoke {invocation}}}\n{{:process 0 :f :{f} {end}}}")
}

fn assert_error(found: Option<&str>, expected: Option<&str>, text: &str) {
    match (found, expected) {
        (Some(found), Some(expected)) => assert!(found.contains(expected), "{text}: {found}"),
        _ => assert_eq!(found, expected, "{text}"),
    }
}

#[test]
fn inconsistent_transaction_completion_is_rejected() {
    for (end, why) in [
        ("'type':'ok','value':[['r',1,null]],'result':[['r',1,9]]", Some("belongs in `value`")),
        ("'type':'ok','result':[['r',1,9]]", Some("belongs in `value`")),
        ("'type':'ok','value':[['r',1,9]],'result':'aborted'", Some("the result of `txn`")),
        ("'type':'ok','value':[['r',1,9]],'result':false", Some("ends with `fail`")),
        ("'type':'fail','result':true", Some("the op did not happen")),
        ("'type':'info','value':[['r',1,9],['w',1,2]]", Some("the steps of its invocation")),
        ("'type':'ok','value':[['r',1,9]],'result':[['r',1,9]]", None),
        ("'type':'ok','value':[['r',1,9]],'result':true,'sql':'SELECT'", None),
        ("'type':'fail','value':[['r',1,9]],'result':false", None),
        ("'type':'info','value':'timeout'", None),
    ] {
        let text = json("txn", "'value':[['r',1,null]]", end);
        let as_edn = text.replace("':", "' ").replace("null", "nil");
        assert_error(read_error::<Txn>(Format::JsonLines, &text).as_deref(), why, &text);
        assert_error(read_error::<Txn>(Format::JepsenEdn, &as_edn).as_deref(), why, &as_edn);
    }
}

#[test]
fn contradictions_in_json_are_rejected() {
    for (invocation, end, why) in [
        ("'value':1", "'type':'info','value':2", Some("the same as in its invocation")),
        ("'value':['a','b']", "'type':'fail','value':['a','c']", Some("the same as in its invocation")),
        ("'value':{'to':1}", "'type':'info','value':{'to':2}", Some("the same as in its invocation")),
        ("'value':1,'result':false", "'type':'ok','value':1", Some("not only on its invocation")),
        ("'value':[{'to':1,'to':2}]", "'type':'ok'", Some("duplicate field `to`")),
        ("'value':1", "'type':'ok','result':{'at':1,'at':2}", Some("duplicate field `at`")),
        // `json` adds no trailing newline, but these lines must be rejected, not skipped as truncated.
        ("'value':1", "'type':'ok','value':1,'value':2", Some("duplicate field `value`")),
        ("'value':1", "'type':'okay'", Some("unknown variant `okay`")),
        ("'value':'a'", "'type':'info','value':'timed-out'", None),
        ("'value':{'to':1}", "'type':'fail','value':{'to':1,'why':2}", None),
    ] {
        let text = json("op", invocation, end);
        assert_error(read_error::<Plain>(Format::JsonLines, &text).as_deref(), why, &text);
    }
}

#[test]
fn contradictions_in_edn_are_rejected() {
    for (text, why) in [
        (edn("read", ":value 3", ":type :ok :value 4"), Some("an argument belongs in :asked")),
        (edn("read", ":value 3", ":type :ok :value nil"), Some("an argument belongs in :asked")),
        (edn("read", ":value 3", ":type :ok :value 3 :result [5]"), Some("an argument belongs in :asked")),
        (edn("transfer", ":value {:to 1 'to' 2}", ":type :ok"), Some("duplicate map keys")),
        (edn("txn", ":value [[:r 1 nil]]", ":type :ok :value [[:r 1 #{2 1}]]"), Some("no sets")),
        ("{:process 0 :type :invoke :f nil :value 3}".to_owned(), Some("its f is missing")),
        (edn("read", ":value 3", ":type :ok :value 3"), None),
        (edn("read", ":value []", ":type :ok :value [1]"), None),
        (edn("cas", ":key 1 :value [1 2]", ":type :ok :value [1 2]"), None),
    ] {
        assert_error(read_error::<Plain>(Format::JepsenEdn, &text).as_deref(), why, &text);
    }
}

#[test]
fn log_line_with_an_unknown_type_is_rejected() {
    let start = "2024-02-26 23:39:01,300 INFO [worker] jepsen.util: 1";
    let text = format!("{start} :invoke :read nil\n{start} nodes are up\n{start} :okay :read 3\n");
    let why = read_error::<Plain>(Format::JepsenLog, &text).unwrap();
    assert!(why.starts_with("line 3") && why.ends_with("found :okay"), "{why}");
}

#[test]
fn porcupine_keeps_results_and_reports_unknown_fields() {
    let text = edn("put", ":key \"k\" :value \"a\"", ":type :ok :key \"k\" :result false :shard 2");
    let mut reader = Reader::<_, Plain>::with_format(Format::PorcupineKv, text.as_bytes());
    let end = format!("{:?}", reader.nth(1));
    assert!(end.contains("result: Some(Bool(false))"), "{end}");
    assert_eq!(reader.unknown_fields().collect::<Vec<_>>(), ["shard"]);
}

#[test]
fn mutex_rejects_list_values_and_false_results() {
    for (invocation, end, why) in [
        ("'value':null", "'type':'ok','result':false", Some("ends with `fail`")),
        ("'value':null", "'type':'ok','value':false", Some("ends with `fail`")),
        ("'value':['door',1]", "'type':'ok'", Some("a field of its own")),
        ("'value':'anyone'", "'type':'ok','result':{'lease':7}", None),
    ] {
        let text = json("acquire", invocation, end);
        assert_error(read_error::<MutexOp>(Format::JsonLines, &text).as_deref(), why, &text);
    }
}

#[test]
fn legacy_encoding_is_rejected_with_a_hint() {
    let line = json("op", "'key':'K?ln'", "'type':'ok'");
    for (format, text) in [
        (Format::JsonLines, line.clone()),
        (Format::JsonLines, line.lines().next().unwrap().to_owned()),
        (Format::JsonLines, format!("[{line}]")),
        (Format::JepsenEdn, edn("op", ":key 'K?ln'", ":type :ok")),
        (Format::PorcupineKv, edn("get", ":key 'K?ln'", ":type :ok")),
    ] {
        let text = text.replace('\'', "\"");
        let bytes: Vec<u8> = text.bytes().map(|byte| if byte == b'?' { 0xF6 } else { byte }).collect();
        let why =
            Reader::<_, Plain>::with_format(format, bytes.as_slice()).read_all().unwrap_err().to_string();
        assert!(why.starts_with("line 1") && why.contains("Windows-1252"), "{text}: {why}");
    }
}
