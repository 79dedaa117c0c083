//! The summaries of `harness run` and `harness check`.

use std::fs;
use std::path::Path;

use super::{DIRECTORY, Transcript};

/// Installs `stored/NAME.json` as the latest run's results, and returns the transcript of running
/// `arguments`.
fn show(name: &str, arguments: &str) -> Transcript {
    let mut transcript = Transcript::new();
    let results = fs::read_to_string(Path::new(DIRECTORY).join(format!("stored/{name}.json"))).unwrap();
    transcript.write("histories/runs/test/1/results.json", &results);
    transcript.write("histories/runs/test/1/report.html", "");
    std::os::unix::fs::symlink("test/1", transcript.directory().join("histories/runs/latest")).unwrap();
    transcript.run(arguments);
    transcript
}

#[test]
fn each_kind_of_result_has_a_short_summary() {
    for entry in fs::read_dir(Path::new(DIRECTORY).join("stored")).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_stem().unwrap().to_str().unwrap();
        if path.extension().is_some_and(|extension| extension == "json") && !name.ends_with("-part") {
            show(name, "show").assert_matches(&format!("show-{name}"));
        }
    }
}

#[test]
fn verbose_summary_is_complete() {
    show("valid-with-many-notes", "show latest --verbose").assert_matches("show-verbose");
}

#[test]
fn show_rejects_what_is_not_a_run() {
    let mut transcript = Transcript::new();
    transcript.run("show");
    transcript.write("series/results.json", r#"{"verdict": "unknown", "doubts": ["too few runs"]}"#);
    transcript.run("show series");
    transcript.assert_matches("show-errors");
}

/// Returns a history in which each operation takes 10 ms. A step is `PROCESS NODE F VALUE`, or the JSON
/// fields of a nemesis line.
fn history(steps: &[&str]) -> String {
    let mut lines = Vec::new();
    for step in steps {
        if let [process, node, f, value] = step.split(' ').collect::<Vec<_>>()[..] {
            let argument = if f == "read" { "null" } else { value };
            let op = format!(r#""process":{process},"node":"{node}","key":"k0","f":"{f}""#);
            lines.push(format!(r#""type":"invoke",{op},"value":{argument}"#));
            lines.push(format!(r#""type":"ok",{op},"value":{value}"#));
        } else {
            lines.push(format!(r#""type":"info","process":"nemesis",{step}"#));
        }
    }
    let line = |(index, fields)| format!("{{\"index\":{index},\"time\":{},{fields}}}\n", index * 10_000_000);
    (0_u64..).zip(lines).map(line).collect()
}

#[test]
fn check_explains_each_verdict() {
    let mut transcript = Transcript::new();
    let cut = r#""f":"partition","value":{"blocks":[["n1"],["n2","n3"]]}"#;
    transcript.write("valid.jsonl", &history(&["0 n1 write 1", "1 n2 read 1"]));
    transcript
        .write("stale.jsonl", &history(&["0 n1 write 1", cut, "1 n2 write 2", "0 n1 read 1", "2 n3 read 2"]));
    transcript.write("missing.jsonl", &history(&["0 n1 add 12", "1 n2 read []"]));
    transcript.write("garbage.jsonl", &history(&["0 n1 write 1", "1 n2 read 7"]));
    transcript.write("no-reads.jsonl", &history(&["0 n1 write 1"]));
    transcript.run("check valid.jsonl");
    transcript.run("check stale.jsonl --html report.html");
    transcript.run("check stale.jsonl --verbose");
    transcript.run("check missing.jsonl");
    transcript.run("check garbage.jsonl");
    transcript.run("check no-reads.jsonl");
    transcript.assert_matches("check");
}
