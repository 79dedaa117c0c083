//! Tests `harness check` on third-party history formats and on run directories, and tests `harness convert`.

use std::fs;
use std::path::Path;
use std::process::Command;

use itertools::Itertools as _;
use serde_json::Value;

use super::{CORPUS, harness};

/// Runs the harness, and returns its exit code, standard output and standard error.
fn output(arguments: &[&str]) -> (i32, String, String) {
    let output = harness(arguments);
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

/// Runs `harness check --json`, and returns the exit code and the result for the first file.
fn checked(arguments: &[&str]) -> (i32, Value) {
    let (code, out, err) = output(&[&["check", "--json"], arguments].concat());
    let mut object: Value = serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}{err}"));
    (code, object["files"][0].take())
}

#[test]
fn semantics_of_nil_and_failed_cas_can_be_chosen() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.edn");
    let path = path.to_str().unwrap();
    let write = "[{:process 0 :type :invoke :f :write :value 1} {:process 0 :type :ok :f :write :value 1}";
    // By default, the first history is unknown (exit code 2), because it depends on the read of `nil`.
    for (doubtful, expected) in [
        (":read :value nil} {:process 0 :type :ok :f :read :value nil", 2),
        (":cas :value [1 2]} {:process 0 :type :fail :f :cas :value [1 2]", 0),
    ] {
        fs::write(path, format!("{write}\n {{:process 0 :type :invoke :f {doubtful}}}]\n")).unwrap();
        let (code, object) = checked(&[path]);
        assert_eq!(
            (code, &object["format"], &object["semantics"]),
            (expected, &"edn".into(), &"knossos".into())
        );
        let (code, object) = checked(&[path, "--semantics", "literal"]);
        assert_eq!((code, &object["semantics"]), (1, &"literal".into()), "{object:#}");
        let (_, text, _) = output(&["check", path, "--semantics", "literal"]);
        assert!(text.contains("4 lines of edn read as literal, checked as cas-register"), "{text}");
    }
    // In Jepsen's 2014 logs, a failed CAS means that the register held a different value. Knossos's semantics
    // ignore failed ops, and so miss this violation.
    let log = format!("{CORPUS}/foreign/cas-should-have-won.log");
    assert_eq!(checked(&[&log]).0, 1);
    assert_eq!(checked(&[&log, "--semantics", "knossos"]).0, 0);
}

#[test]
fn syntax_error_is_reported_with_format_and_place() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history");
    let path = path.to_str().unwrap();
    let begun = r#"{"index":0,"time":1,"process":0,"type":"invoke","f":"write","key":"x","value":1}"#;
    for (text, expected) in [
        (
            "[{:process 0 :type :invoke\n  :f 3}]".to_owned(),
            "as edn: line 1 is not a line of edn: its f must be a keyword, found 3",
        ),
        ("{:process 0 :type}".to_owned(), "as edn: line 1, column 18 is not a line of edn: unexpected `}`"),
        (
            format!("{begun}\n{{\"index\":1,,}}\n{begun}\n"),
            "as jsonl: line 2, column 12 is not a valid history line: key must be a string",
        ),
    ] {
        fs::write(path, text).unwrap();
        let (code, out, err) = output(&["check", path]);
        assert_eq!((code, out.as_str()), (254, ""));
        assert_eq!(err, format!("harness: {path}: {expected}\n"));
    }
    // The message names the model only if the user chose one.
    fs::write(path, format!("{begun}\n")).unwrap();
    let (code, _, err) = output(&["check", path, "--model", "kv"]);
    assert!(code == 254 && err.contains("as jsonl for the model kv: line 1 cannot be understood"), "{err}");
    fs::write(path, begun.replace("write", "push")).unwrap();
    let (code, _, err) = output(&["check", path]);
    assert!(code == 254 && err.contains("has an unknown op `push`"), "{err}");
}

#[test]
fn transactions_are_checked_for_an_isolation_level() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.edn");
    let path = path.to_str().unwrap();
    let txn = "{:type :invoke :value [[:append 8 1]]}\n{:type :ok :value [[:append 8 1]]}\n";
    fs::write(path, txn).unwrap();
    let (code, out, _) = output(&["check", path]);
    assert!(code == 0 && out.contains("2 lines of edn, checked as transactions (serializable)"), "{out}");
    let (code, _, err) = output(&["check", path, "--isolation", "serialisable"]);
    assert!(code == 254 && err.contains("read-committed, repeatable-read"), "{err}");
    fs::write(path, txn.replace(":ok :value [[:append 8 1]]", ":ok :value [[:append 8 2]]")).unwrap();
    let (code, _, err) = output(&["check", path]);
    assert!(code == 254 && err.contains("line 2 cannot be understood"), "{err}");
}

/// Runs a command with a file that holds `content` as its last argument. Returns the exit code and all
/// output.
fn with_file(arguments: &str, content: impl AsRef<[u8]>) -> (i32, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, content).unwrap();
    let arguments: Vec<&str> = arguments.split(' ').chain(file.path().to_str()).collect();
    let (code, out, err) = output(&arguments);
    (code, out + &err)
}

#[track_caller]
fn assert_says((code, said): (i32, String), expected: i32, words: &str) {
    assert!(
        code == expected && said.contains(words),
        "expected {expected} and `{words}`, got {code}:\n{said}"
    );
}

/// The last read would be stale if line order were real time, but line order only counts within a session.
#[test]
fn files_without_real_time_keep_only_their_sessions() {
    let completions =
        "{:process 0 :type :ok :value [[:w :x 1]]}\n{:process READER :type :ok :value [[:r :x nil]]}\n";
    let steps = "w(1,1,0,1)\nr(1,0,READER,2)\n";
    for text in [completions, steps] {
        let other = text.replace("READER", "1");
        let same = text.replace("READER", "0");
        assert_says(
            with_file("check --isolation strong-session-serializable", &other),
            0,
            "real time is not checked",
        );
        assert_says(with_file("check --isolation strict-serializable", &other), 2, "depends on when");
        for level in
            ["strong-session-snapshot-isolation", "strong-session-serializable", "strict-serializable"]
        {
            assert_says(with_file(&format!("check --isolation {level}"), &same), 1, "2 lines of");
        }
        assert_says(with_file("check --online", &other), 0, "--online had no effect");
        for command in ["convert --to jsonl", "check --together", "check --model set"] {
            assert_says(with_file(command, &other), 254, "does not say when each began");
        }
    }
}

#[test]
fn strings_in_transactions_are_shown_as_written() {
    let text = r#"{:process 0 :type :fail :value [[:w :x "draft"]]} {:process 1 :type :ok :value [[:r :x "draft"] [:w :y 1]]}"#;
    let (code, said) = with_file("check", text);
    let sentence = said.lines().find(|line| line.starts_with("  T2 "));
    assert!(code == 1 && sentence.is_some_and(|sentence| sentence.contains("\"draft\"")), "{said}");
}

#[test]
fn time_unit_is_required_if_it_affects_the_verdict() {
    // Builds a history of two writes and a read that returns `seen`. `times` holds the start and end of each
    // op.
    let history = |times: [&str; 6], seen: u32| {
        let ops = [("write", "1", 1), ("write", "2", 2), ("read", "null", seen)];
        let lines = ops.into_iter().flat_map(|(f, asked, response)| {
            [("invoke", f, asked.to_owned()), ("ok", f, response.to_string())]
        });
        let lines = lines.zip(times).map(|((kind, f, value), time)| {
            format!("{{\"process\":0,\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value},\"time\":{time}}}\n")
        });
        lines.collect::<Vec<_>>().concat()
    };
    let check = |flags: &str, text: &str| with_file(&format!("check --model cached-reads{flags}"), text);
    let milliseconds = ["0.5", "1.25", "2.5", "3.25", "100.5", "101.25"];
    let microseconds = ["1000", "9000", "10000", "18000", "3000000", "3008000"];
    for (times, unit, verdict) in [(milliseconds, "ms", 0), (microseconds, "us", 1)] {
        let stale = history(times, 1);
        for flags in ["", " --together", " --online"] {
            assert_says(check(flags, &stale), 254, "the verdict depends on which: specify the unit");
            assert_says(check(&format!("{flags} --time-unit {unit}"), &stale), verdict, "verdict: ");
        }
        assert_says(check("", &history(times, 2)), 0, "verdict: valid");
    }
}

#[test]
fn flags_without_effect_get_a_note() {
    let write = "{:type :invoke :f :write :value 1 :time 1} {:type :ok :f :write :value 1 :time 9}";
    let rejected =
        format!("{write} {{:type :invoke :f :cas :value [1 2]}} {{:type :fail :error :cas-failed}}");
    let without_times = write.replace(":time", ":at");
    assert_says(with_file("check --semantics literal", write), 0, "--semantics had no effect");
    assert_says(with_file("check --time-unit ms", without_times), 0, "--time-unit had no effect");
    assert_says(with_file("check --online --time-limit 5", write), 0, "--time-limit had no effect");
    let (code, said) = with_file("check --semantics literal --time-unit ms --online", rejected);
    assert!(
        code == 1 && said.contains("different value: cas-failed") && !said.contains("no effect"),
        "{said}"
    );
}

#[test]
fn joining_and_converting_say_what_they_leave_out() {
    let start = r#"{"process":0,"type":"invoke","f":"write","value":1,"time":1,"shard":2}"#;
    let text = format!("{start}\n{}\n{{\"process\":", start.replace("invoke", "ok"));
    for command in ["check --together", "convert --to edn"] {
        assert_says(with_file(command, &text), 2, "unknown fields were ignored: shard");
        assert_says(with_file(command, &text), 2, "is incomplete");
    }
}

#[test]
fn file_that_is_cut_off_is_unknown() {
    let ops = "0\t:invoke\t:write\t12\n0\t:ok\t:write\t12\n0\t:invoke\t:read\tnil\n0\t:ok\t:read\t";
    let txn = "{:type :invoke :value [[:append 8 1]]}\n{:type :ok :value [[:append 8 1]]}\n{:type :inv";
    for command in ["check", "check --online"] {
        assert_says(with_file(command, format!("{ops}12")), 0, "verdict: valid");
        assert_says(with_file(command, format!("{ops}1")), 2, "no newline");
        assert_says(with_file(command, format!("{ops}1\n")), 1, "verdict: invalid");
        assert_says(with_file(command, txn), 2, "line is incomplete");
    }
}

#[test]
fn read_of_nil_stays_ambiguous_when_converted() {
    let ops = [("write", "4", "4"), ("read", "nil", "4"), ("read", "nil", "nil")];
    let wiped = ops.map(|(f, argument, result)| {
        format!("{{:type :invoke :f :{f} :value {argument}}}\n{{:type :ok :f :{f} :value {result}}}\n")
    });
    let wiped = wiped.concat();
    for format in ["jsonl", "edn"] {
        let (_, copy) = with_file(&format!("convert --to {format}"), &wiped);
        for (flags, code) in [("auto", 2), ("auto --online", 2), ("literal", 1), ("knossos", 0)] {
            assert_says(with_file(&format!("check --semantics {flags}"), &copy), code, "verdict: ");
        }
    }
    assert_says(with_file("convert --to porcupine-json", &wiped), 254, "--semantics knossos");
}

#[test]
fn utf_32_file_is_rejected_with_its_encoding() {
    for (mark, bytes) in ["", "\u{feff}"].into_iter().cartesian_product([u32::to_le_bytes, u32::to_be_bytes])
    {
        let text: Vec<u8> =
            format!("{mark}{{:type :invoke}}").chars().flat_map(|char| bytes(char.into())).collect();
        assert_says(with_file("check", text), 254, "is in UTF-32");
    }
}

#[test]
fn utf_16_file_needs_a_byte_order_mark() {
    let text = "\u{feff}0\t:invoke\t:write\t1\r\n0\t:ok\t:write\t1\r\n";
    for unit in [u16::to_le_bytes, u16::to_be_bytes] {
        let bytes: Vec<u8> = text.encode_utf16().flat_map(unit).collect();
        assert_says(with_file("check", &bytes), 0, "verdict: valid");
        assert_says(with_file("check", &bytes[2..]), 254, "UTF-16 without a byte-order mark");
    }
}

#[test]
fn history_without_answers_is_unknown() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.edn");
    let path = path.to_str().unwrap();
    fs::write(path, "[{:process :nemesis :type :info :f :start}]").unwrap();
    let (code, object) = checked(&[path]);
    assert_eq!((code, &object["verdict"], &object["ops"]), (2, &"unknown".into(), &0.into()));
    assert_eq!(object["reason"], "nothing to check: the history has no op of any client");
    fs::write(path, "[{:process 0 :type :invoke :f :read} {:process 0 :type :fail :f :read}]").unwrap();
    let (code, object) = checked(&[path]);
    assert_eq!((code, &object["reason"]), (2, &"nothing to check: no op was acknowledged".into()));
    let good = format!("{CORPUS}/good/sequential.jsonl");
    assert_eq!(checked(&[&good]).1["notes"], Value::Array(Vec::new()));
}

/// Fills a run directory with these results and a valid history.
fn write_run_dir(dir: &Path, results: &str) {
    fs::copy(format!("{CORPUS}/good/sequential.jsonl"), dir.join("history.jsonl")).unwrap();
    fs::write(dir.join("results.json"), results).unwrap();
}

#[test]
fn unknown_run_stays_unknown_when_checked_again() {
    let dir = tempfile::tempdir().unwrap();
    let doubt = r#"{"verdict":"unknown","reason":"no fault had an effect","checks":[{"name":"register","verdict":"valid"}]}"#;
    write_run_dir(dir.path(), doubt);
    let run = dir.path().to_str().unwrap();
    let (code, text, _) = output(&["check", run]);
    assert_eq!(code, 2);
    assert!(text.contains("No fault had an effect.\n  The history alone is valid.\n"), "{text}");
    let (code, object) = checked(&[run]);
    assert_eq!((code, &object["verdict"], &object["history"]), (2, &"unknown".into(), &"valid".into()));

    // When only the history file is checked, the run's verdict is mentioned but doesn't affect the result.
    let history = format!("{run}/history.jsonl");
    let (code, text, _) = output(&["check", &history]);
    assert!(
        code == 0 && text.contains("the run itself was unknown") && text.ends_with("verdict: valid\n"),
        "{text}"
    );

    // If the checker timed out during the run, checking the history again can still produce a verdict.
    let gave_up = "the checker ran out of time";
    let unknown = doubt.replace(r#""valid""#, r#""unknown","why":"out-of-time""#);
    let unknown = unknown.replace("no fault had an effect", gave_up);
    write_run_dir(dir.path(), &unknown);
    let (code, text, _) = output(&["check", run]);
    assert!(code == 0 && text.contains(&format!("the run itself was unknown: {gave_up}")), "{text}");

    // A history doesn't show that replicas diverged, so the run stays invalid although its history is valid.
    let differ = "at revision 7, n1 and n2 hold different stores";
    write_run_dir(dir.path(), &unknown.replacen("unknown", "invalid", 1).replace(gave_up, differ));
    let (code, text, _) = output(&["check", run]);
    assert!(code == 1 && text.contains("n1 and n2 hold different stores"), "{text}");

    write_run_dir(dir.path(), &doubt.replace("unknown", "valid"));
    let (code, text, _) = output(&["check", run]);
    assert!(code == 0 && !text.contains("the run itself"), "{text}");

    fs::remove_file(dir.path().join("results.json")).unwrap();
    assert_eq!(output(&["check", run]).0, 0, "a history alone does not make a run directory");
    fs::write(dir.path().join("run.json"), r#"{"workload":"register"}"#).unwrap();
    let (code, text, _) = output(&["check", run]);
    assert!(code == 2 && text.contains("It was interrupted"), "{text}");
    assert_eq!(output(&["check", &history]).0, 0);
}

#[test]
fn check_of_a_run_names_its_nodes_without_service() {
    let dir = tempfile::tempdir().unwrap();
    write_run_dir(dir.path(), r#"{"verdict":"valid","nodes_without_service":["n2"]}"#);
    let run = dir.path().to_str().unwrap();
    for words in [&["check", run][..], &["check", "--online", run]] {
        let (code, text, _) = output(words);
        assert!(code == 0 && text.contains("not tested: the data of n2"), "{words:?}: {text}");
    }
}

#[test]
fn conversion_to_edn_and_back_changes_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let edn = dir.path().join("history.edn");
    let back = dir.path().join("back.jsonl");
    let edn = edn.to_str().unwrap();
    let back = back.to_str().unwrap();
    let mut files = 0;
    for part in ["good", "bad"] {
        for file in fs::read_dir(format!("{CORPUS}/{part}")).unwrap() {
            let path = file.unwrap().path();
            let path = path.to_str().unwrap();
            fs::write(edn, harness(&["convert", path, "--to", "edn"]).stdout).unwrap();
            fs::write(back, harness(&["convert", edn, "--to", "jsonl"]).stdout).unwrap();
            assert_eq!(fs::read_to_string(back).unwrap(), fs::read_to_string(path).unwrap(), "{path}");
            assert_eq!(checked(&[edn]).0, checked(&[path]).0, "{path}");
            files += 1;
        }
    }
    assert!(files > 15);
}

#[test]
fn history_is_converted_to_porcupine_operations() {
    let history = r#"{"index":0,"time":5,"process":0,"type":"invoke","f":"write","key":"x","value":1}
{"index":1,"time":5,"process":1,"type":"invoke","f":"cas","key":"x","value":[1,2]}
{"index":2,"time":5,"process":2,"type":"invoke","f":"read","value":null}
{"index":3,"time":7,"process":1,"type":"ok","f":"cas","key":"x","value":[1,2],"result":false}
{"index":4,"time":8,"process":2,"type":"fail","f":"read","value":null,"error":"refused"}
{"index":5,"time":8,"process":0,"type":"info","f":"write","value":1,"error":"no answer"}
{"index":6,"time":9,"process":"nemesis","type":"info","f":"kill","value":null}
"#;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.jsonl");
    fs::write(&path, history).unwrap();
    let (code, text, _) = output(&["convert", path.to_str().unwrap(), "--to", "porcupine-json"]);
    assert_eq!(code, 0);
    let expected = r#"[
{"ClientId":0,"Input":{"f":"write","key":"x","value":1},"Call":5,"Output":null,"Return":11},
{"ClientId":1,"Input":{"f":"cas","key":"x","value":[1,2]},"Call":6,"Output":{"value":[1,2],"result":false},"Return":8}
]
"#;
    assert_eq!(text, expected);
    assert_eq!(output(&["convert", "/dev/null", "--to", "porcupine-json"]).1, "[]\n");
    let (code, out, err) =
        output(&["convert", concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml"), "--to", "edn"]);
    assert!(code == 254 && out.is_empty() && err.contains("begins with `[package]`"), "{code} {out} {err}");
}

/// Histories without a successful op. One is empty, and every op failed in the other two.
const WITHOUT_ANSWERS: [&str; 3] =
    ["etcd_095.log", "good_mongodb-v0-ack-rollback-9.edn", "good_mongodb-v0-ack-rollback-11.edn"];

/// Real histories from a directory next to the repository must all parse, and get their known verdicts if
/// they can be checked.
#[test]
#[ignore = "needs ../shared; CI runs this test if that directory exists"]
fn shared_histories_have_the_expected_verdicts() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/histories");
    let index = fs::read_to_string(dir.join("INDEX.tsv")).expect("../shared/histories has an index");
    let mut wrong = Vec::new();
    for line in index.lines().skip(1) {
        let columns: Vec<&str> = line.split('\t').collect();
        let path = dir.join(columns[0]);
        let path = path.to_str().unwrap();
        let (code, out, err) = output(&["check", path]);
        let expected = match columns[4] {
            // This file is serializable, but ends in the middle of a line.
            _ if columns[0] == "elle/huge-scc.edn" => 2,
            _ if columns[2].starts_with("txn") => 1,
            // Expect unknown (exit code 2) if no op was acknowledged. The index has the verdicts of other
            // checkers, which call such a history valid.
            "linearizable" if WITHOUT_ANSWERS.iter().any(|name| columns[0].ends_with(name)) => 2,
            "linearizable" => 0,
            "not-linearizable" => 1,
            other => panic!("{other}"),
        };
        if code != expected || !out.contains(", checked as ") {
            wrong.push(format!("{path}: {code} instead of {expected}: {out}{err}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// For histories recorded at several isolation levels, checks the strongest level that each one satisfies.
#[test]
#[ignore = "needs ../shared; CI runs this test if that directory exists"]
fn shared_transactions_have_the_expected_anomalies() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/histories/transactions");
    let index = fs::read_to_string(dir.join("INDEX.tsv")).expect("../shared/histories has an index");
    let unpacked = tempfile::tempdir().unwrap();
    for line in index.lines().skip(1) {
        let columns: Vec<&str> = line.split('\t').collect();
        let path = unpacked.path().join("history.jsonl");
        let file = fs::File::create(&path).unwrap();
        let zstd = Command::new("zstd").arg("-dc").arg(dir.join(columns[0])).stdout(file).status();
        assert!(zstd.expect("zstd is installed").success());
        for (level, expected) in
            ["read-committed", "snapshot-isolation", "serializable"].iter().zip(&columns[3..])
        {
            let (code, out, err) = output(&["check", path.to_str().unwrap(), "--isolation", level]);
            assert_eq!(code == 0, *expected == "valid", "{line}, {level}: {out}{err}");
            let names = expected.trim_start_matches("also ").split(", ");
            let all_found =
                names.filter(|name| !["valid", "the same"].contains(name)).all(|name| out.contains(name));
            assert!(all_found, "{line}, {level}: {out}");
        }
    }
}

/// Runs the manual's `record.py` with `read` as the body of its store's read method, and checks the history.
/// Returns the check's exit code and output, or `None` if Python is missing.
fn recorded(read: &str) -> Option<(i32, String)> {
    let script =
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/examples/record.py"));
    let usual = "return self.values.get(key)";
    let script = script.unwrap();
    assert!(script.contains(usual));
    let recorder = Command::new("python3").args(["-c", &script.replace(usual, read)]).output();
    let Ok(recorder) = recorder else { return None };
    assert!(recorder.status.success(), "{}", String::from_utf8_lossy(&recorder.stderr));
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.jsonl");
    fs::write(&path, recorder.stdout).unwrap();
    let (code, out, err) = output(&["check", path.to_str().unwrap()]);
    Some((code, out + &err))
}

#[test]
fn recorder_of_the_manual_detects_a_forgetful_store() {
    let Some((code, output)) = recorded("return self.values.get(key)") else {
        return eprintln!("skipped: there is no python3");
    };
    assert_eq!(code, 0, "{output}");
    let (code, output) = recorded("return None").unwrap();
    assert_eq!(code, 1, "{output}");
}
