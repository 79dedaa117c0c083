use checker::register::{Op, Ret, register};
use checker::{Assessment, Budget, Checker as _, Leadership};
use history::{History, Reader};
use serde_json::{Value, json};

use super::*;
use crate::{Finding, Kind, RunRecord, SavedEngine, Synopsis};

const SECOND: u64 = 1_000_000_000;

/// Builds a history from ops that take one second. Each has its start in seconds, its outcome, its name and
/// its value. Node n1 is killed from 7 s to 8 s.
fn history(ops: &[(u64, &str, &str, Value)]) -> History<Op, Ret> {
    let mut lines = Vec::new();
    for (process, (start, outcome, f, value)) in ops.iter().enumerate() {
        let argument = if *f == "read" { &Value::Null } else { value };
        for (time, kind, value) in [(*start, "invoke", argument), (start + 1, *outcome, value)] {
            let time = time * SECOND;
            lines.push(json!({ "time": time, "process": process, "type": kind, "f": f, "value": value }));
        }
    }
    for (time, f) in [(7 * SECOND, "kill"), (8 * SECOND, "heal-kill")] {
        let value = json!({ "nodes": ["n1"] });
        lines.push(json!({ "time": time, "process": "nemesis", "type": "info", "f": f, "value": value }));
    }
    lines.sort_by_key(|line| line["time"].as_u64());
    let text = lines.iter().join("\n") + "\n";
    Reader::<_, Op>::new(text.as_bytes()).read_all().unwrap()
}

fn valid_history() -> History<Op, Ret> {
    history(&[(0, "ok", "write", json!(1)), (2, "ok", "read", json!(1)), (9, "info", "write", json!(2))])
}

fn render(record: &RunRecord) -> String {
    let valid = Assessment::new(checker::Verdict::Valid { linearization: None }, Vec::new());
    let page = RunPage::new(record, &valid_history().untyped(), &valid, None, &[], None);
    page.render_plain("a run", &[], &[], &Html::default())
}

/// Extracts the JSON data with this ID from an HTML report.
fn data_of(page: &str, id: &str) -> Value {
    let (_, rest) = page.split_once(&format!("id=\"{id}\" type=\"application/json\">")).unwrap();
    serde_json::from_str(rest.split_once("</script>").unwrap().0).unwrap()
}

#[test]
fn run_page_shows_the_verdict_and_reason_of_the_run() {
    let mut record = RunRecord::new(SavedEngine::Run, 7, RunVerdict::Invalid);
    record.reason = Some("n1 and n3 hold different <stores>\u{202e}".to_owned());
    record.commands.repeat = "harness run --seed 7".to_owned();
    let page = render(&record);
    assert!(page.contains("class=\"badge invalid\">invalid<"));
    assert!(page.contains("<p>n1 and n3 hold different &lt;stores&gt;\\u202e.</p>"));
    assert!(page.contains("The verdict on the history alone is valid."));
    assert!(page.contains("<code>harness run --seed 7</code>"));
}

#[test]
fn run_page_has_coverage_logs_and_the_clock_of_the_run() {
    let history = history(&[
        (5, "ok", "write", json!(1)),
        (10, "ok", "read", Value::Null),
        (12, "ok", "read", json!(1)),
    ]);
    let assessment = register().assess(&history, &Budget::default());
    let record = RunRecord::new(SavedEngine::Run, 7, RunVerdict::Invalid);
    let markup = "</script><script>alert(1)</script>\u{1b}[31m";
    let line =
        LogLine { seconds: 7.5, node: Some("n1".to_owned()), kind: LogKind::Output, text: markup.to_owned() };
    let coverage = ["tested: 1 kill".to_owned()];
    let page =
        RunPage::new(&record, &history.untyped(), &assessment, Some(&Leadership::default()), &[], None);
    let content = html! {
        (page.opening(&coverage))
        (log_section(&[line], &assessment.names))
        (page.closing(&coverage, &[markup.to_owned()]))
    };
    let page = page.render("", &content, &Html::default());

    for text in ["<h1>Stale read<", "7.00 s", "<p>Tested: 1 kill.</p>"] {
        assert!(page.contains(text), "{text}");
    }
    assert_eq!(page.matches("<script").count(), 4, "the data and the script of the figures and of the logs");
    assert!(!page.contains('\u{1b}'));
    assert!(data_of(&page, "log-data")["lines"][0]["text"].as_str().unwrap().starts_with("</script>"));
}

#[test]
fn report_starts_with_the_first_finding_whatever_the_verdict() {
    let mut synopsis = Synopsis::new("db (n2) crashed");
    synopsis.add_sentence("it exited at 4 s");
    synopsis.figure = "at <main>".to_owned();
    synopsis.hint = Some("add --fail-on-crash".to_owned());
    let mut crash = Finding::new(Kind::Crash, "crash", "");
    crash.synopsis = Some(synopsis);
    crash.at_millis = Some(4_000);
    let mut record = RunRecord::new(SavedEngine::Run, 7, RunVerdict::Unknown);
    record.add_finding(crash);
    record.add_finding(Finding::new(Kind::Inconclusive, "no failover happened", ""));
    let report = render(&record);

    let in_order = [
        "<h1>db (n2) crashed</h1>",
        "<p>It exited at 4 s.</p>",
        "add --fail-on-crash",
        "at &lt;main&gt;</pre>",
        "<h3>No failover happened</h3>",
        "<h2>The run over time</h2>",
    ];
    assert!(in_order.map(|text| report.find(text).expect(text)).is_sorted());
    let scene = data_of(&report, "scene");
    assert_eq!((&scene["finding"]["time"], &scene["timeline"]["focus"]), (&json!(4 * SECOND), &json!(2)));
}
