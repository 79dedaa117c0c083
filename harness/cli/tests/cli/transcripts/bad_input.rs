//! Tests that the error for an invalid input file says where the problem is, and that the harness exits
//! with 254.

use std::fs;

use super::Transcript;

const WRITE: &str = r#"{"index":0,"time":1,"process":0,"type":"invoke","f":"write","key":"x","value":1}"#;

#[test]
fn malformed_history_is_rejected_with_its_line_and_left_unchanged() {
    let mut transcript = Transcript::new();
    let wrong = r#"{"index":1,"time":2,"process":0,"type":"okay","f":"write","key":"x","value":1}"#;
    let history = format!("{WRITE}\n{wrong}\n");
    transcript.write("history.jsonl", &history);
    transcript.write("history.csv", "process,type,f\n0,invoke,read\n");

    transcript.run("check history.jsonl");
    transcript.run("check history.csv");

    transcript.assert_matches("input-malformed-history");
    assert_eq!(fs::read_to_string(transcript.directory().join("history.jsonl")).unwrap(), history);
}

#[test]
fn wrong_format_or_model_is_named() {
    let mut transcript = Transcript::new();
    let corpus = concat!(env!("CARGO_MANIFEST_DIR"), "/../../histories/corpus");
    for (name, source) in [
        ("jepsen.log", "foreign/cas-should-have-won.log"),
        ("porcupine.txt", "foreign/lost-append.txt"),
        ("cas.jsonl", "good/cas-found-another-value.jsonl"),
    ] {
        transcript.write(name, &fs::read_to_string(format!("{corpus}/{source}")).unwrap());
    }

    transcript.run("check jepsen.log --model kv");
    transcript.run("check porcupine.txt --model register");
    transcript.run("check cas.jsonl --model register");
    transcript.run("check porcupine.txt --format jepsen-log");
    transcript.run("check jepsen.log --format jsonl");
    transcript.run("check jepsen.log --format csv");

    transcript.assert_matches("input-wrong-format");
}

#[test]
fn wrong_schedule_or_system_file_is_rejected_with_its_line() {
    let mut transcript = Transcript::new();
    let step = "[[step]]\nat = \"1s\"\nuntil = \"2s\"\nfault = \"kill\"\nnodes = [\"n4\"]\n";
    transcript.write("too-large.toml", step);
    transcript.write("misspelled.toml", &step.replace("kill", "kil"));
    transcript.write("system.toml", "protocol = \"redis\"\nstrat = [\"redis-server\"]\n");

    transcript.run("run --schedule too-large.toml");
    transcript.run("run --schedule misspelled.toml");
    transcript.run("run system.toml");

    transcript.assert_matches("input-schedule-and-system");
}

#[test]
fn replay_of_another_file_is_rejected_with_a_hint() {
    let mut transcript = Transcript::new();
    transcript.write("empty.json", "");
    transcript.write("other.json", r#"{"system": "raft", "nodes": 3}"#);

    transcript.run("sim --replay empty.json");
    transcript.run("sim --replay other.json");
    transcript.run("run --replay other.json");

    transcript.assert_matches("input-replay");
}
