//! Tests the report and the errors of `harness check --html`.

use std::path::Path;

use serde_json::{Value, json};

use super::{BAD, CORPUS, GOOD, harness};

/// Returns the HTML report of an invalid transaction history, and its graph data.
fn page_with_graph(history: &Path, isolation: &str) -> (String, Value) {
    let dir = tempfile::tempdir().unwrap();
    let page = dir.path().join("page.html");
    let history = history.to_str().unwrap();
    let path = page.to_str().unwrap();
    let output = harness(&["check", history, "--isolation", isolation, "--html", path]);
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let page = std::fs::read_to_string(page).unwrap();
    let (_, scene) = page.split_once("id=\"scene\" type=\"application/json\">").unwrap();
    let scene: Value = serde_json::from_str(scene.split_once("</script>").unwrap().0).unwrap();
    (page, scene)
}

/// Returns the graph data for sequential transactions, each given as a process and its steps.
fn graph_of(transactions: &[(usize, Value)], isolation: &str) -> Value {
    let mut text = String::new();
    for (process, steps) in transactions {
        for kind in ["invoke", "ok"] {
            text += &json!({ "process": process, "type": kind, "f": "txn", "value": steps }).to_string();
            text.push('\n');
        }
    }
    let dir = tempfile::tempdir().unwrap();
    let history = dir.path().join("history.jsonl");
    std::fs::write(&history, text).unwrap();
    page_with_graph(&history, isolation).1["cycle"].take()
}

/// The labels of the arrows of a graph's first cycle.
fn arrows(graph: &Value) -> Vec<&str> {
    let cycle = graph["cycles"][0].as_array().unwrap_or_else(|| panic!("there is no cycle: {graph}"));
    cycle.iter().map(|node| node["because"].as_str().unwrap()).collect()
}

#[test]
fn page_has_the_verdict_and_the_evidence() {
    let dir = tempfile::tempdir().unwrap();
    for (history, word, sentence, exit) in [
        (BAD, "invalid", "<p>n1 returned 1 at 0.008 s (index 7), but ", 1),
        (GOOD, "valid", "<h1>No violation in ", 0),
    ] {
        let page = dir.path().join(format!("{word}.html"));
        let output = harness(&["check", history, "--html", page.to_str().unwrap()]);
        assert_eq!(output.status.code(), Some(exit));
        let page = std::fs::read_to_string(page).unwrap();
        assert!(page.contains(&format!("<span class=\"badge {word}\">{word}</span>")));
        assert!(page.contains(sentence), "{page}");
        assert!(page.ends_with("</html>\n<!-- harness check -->\n"));
    }
}

#[test]
fn write_skew_is_a_graph_with_the_anomalies_and_the_level() {
    let history = Path::new(CORPUS).join("transactions/write-skew.jsonl");
    let (page, scene) = page_with_graph(&history, "serializable");
    assert!(page.contains("<h1>Write skew (G2-item)<"));
    assert!(page.contains("<p>Anomalies: G2-item.</p>") && page.contains("not refuted: snapshot-isolation"));
    assert_eq!(arrows(&scene["cycle"]), ["T1 read x before T2 appended 2", "T2 read y before T1 appended 1"]);
    let steps = json!([{ "text": "read x → []", "arrow": 0 }, { "text": "append 1 to y", "arrow": 1 }]);
    assert_eq!(scene["cycle"]["cycles"][0][0]["steps"], steps);
    let names: Vec<&Value> =
        scene["timeline"]["ops"].as_array().unwrap().iter().map(|op| &op["name"]).collect();
    assert_eq!(json!(names), json!(["T1", "T2", null]));
}

#[test]
fn graph_has_every_kind_of_dependency() {
    let writes = [
        (0, json!([["append", "x", 1], ["r", "y", [2]]])),
        (1, json!([["append", "x", 3], ["append", "y", 2]])),
        (2, json!([["r", "x", [1, 3]]])),
    ];
    assert_eq!(
        arrows(&graph_of(&writes, "serializable")),
        ["T1 appended 1 to x before T2 appended 3", "T2 appended 2 to y, and T1 read it"]
    );

    let stale = |reader| [(0, json!([["append", 7, 1]])), (reader, json!([["r", 7, []]]))];
    let back = "T2 read 7 before T1 appended 1";
    assert_eq!(arrows(&graph_of(&stale(1), "strict-serializable")), ["T1 ended before T2 began", back]);
    let in_session = graph_of(&stale(0), "strong-session-serializable");
    assert_eq!(arrows(&in_session), ["the same process ran T1 before T2", back]);

    let (page, scene) =
        page_with_graph(&Path::new(CORPUS).join("transactions/lost-update.jsonl"), "serializable");
    assert!(page.contains("<h1>Lost update<") && arrows(&scene["cycle"]).len() == 2);
    let (_, scene) =
        page_with_graph(&Path::new(CORPUS).join("transactions/aborted-read.jsonl"), "serializable");
    assert_eq!(scene["cycle"], Value::Null);
}

#[test]
fn graph_does_not_depend_on_the_characters_of_a_key() {
    for key in ["(1, 7)", "a: b; and \"c\"", "T2 (index 1)", "a\nb"] {
        let write_skew = [
            (0, json!([["r", key, []], ["append", "y", 1]])),
            (1, json!([["r", "y", []], ["append", key, 2]])),
        ];
        let graph = graph_of(&write_skew, "serializable");
        assert_eq!(graph["kind"], "G2-item");
        let first = format!("T1 read {} before T2 appended 2", key.replace('\n', r"\u000a"));
        assert_eq!(arrows(&graph), [first.as_str(), "T2 read y before T1 appended 1"]);
    }
}

#[test]
fn graph_of_a_long_cycle_leaves_out_its_end() {
    let ring = |count: usize| {
        let steps = |own: usize| json!([["r", (own + 1) % count, []], ["append", own, 1]]);
        graph_of(&(0..count).map(|own| (own, steps(own))).collect::<Vec<_>>(), "serializable")
    };
    assert_eq!(arrows(&ring(8)).len(), 8);
    assert_eq!(
        arrows(&ring(30))[10..],
        ["T11 read 11 before T12 appended 1", "19 more dependencies lead from T12 to T1"]
    );
}

#[test]
fn graph_of_a_proof_by_cases_has_a_cycle_for_each() {
    let transactions = [
        (0, json!([["r", "a", null], ["w", "b", 1], ["w", "x", 1]])),
        (1, json!([["r", "b", null], ["w", "a", 2], ["w", "x", 2]])),
    ];
    let graph = graph_of(&transactions, "snapshot-isolation");
    assert!(graph["premise"].as_str().unwrap().contains("both wrote x"), "{graph}");
    let assumed = |cycle: &Value| json!([cycle[0]["is_assumed"], cycle[1]["is_assumed"]]);
    let cases: Vec<Value> = graph["cycles"].as_array().unwrap().iter().map(assumed).collect();
    assert_eq!(json!(cases), json!([[true, false], [true, false]]));
}

#[test]
fn html_report_for_two_histories_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let page = dir.path().join("page.html");
    let output = harness(&["check", BAD, GOOD, "--html", page.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(254));
    assert!(String::from_utf8_lossy(&output.stderr).contains("--html draws one history, and 2 were given"));
    assert!(!page.exists());
}

#[test]
fn unwritable_html_path_is_rejected() {
    let output = harness(&["check", BAD, "--html", "/dev/null/page.html"]);
    assert_eq!(output.status.code(), Some(254));
    assert!(String::from_utf8_lossy(&output.stderr).contains("--html /dev/null/page.html"));
}
