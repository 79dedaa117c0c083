use checker_core::{Budget, Checker};
use history::Operation;
use history::{Key, Line, NemesisOp, NodeId, Outcome, Pairing, Process, Txn, Writer};
use serde_json::json;

use super::*;
use crate::draw::testing::{SECOND, Script};
use crate::register::{Op, Ret, register};
use crate::{Names, Verdict, lock, set};

/// Builds rounds of one write followed by two reads, on keys prefixed with `name`. The second read of round
/// `wrong_at` is stale.
fn history(name: &str, rounds: u64, wrong_at: Option<u64>) -> History<Op, Ret> {
    let mut writer = Writer::new(std::io::sink());
    let mut pairing = Pairing::default();
    for round in 0..rounds {
        let key = Key::new(format!("{name}{}", round % 7));
        let stale = if wrong_at == Some(round) { round - 7 } else { round };
        let answers = [
            (Op::Write(round), Ret::Written),
            (Op::Read, Ret::Value(Some(round))),
            (Op::Read, Ret::Value(Some(stale))),
        ];
        for (process, (op, ret)) in (0..).zip(answers) {
            let time = writer.next_index();
            let key = Some(key.clone());
            let seen = writer.invoke(time, Process(process), Some(NodeId(1)), key, op).unwrap();
            pairing.push(Line::Client(seen));
            let seen = writer.complete(time + 1, Process(process), Outcome::Ok(ret)).unwrap();
            pairing.push(Line::Client(seen));
        }
    }
    pairing.finish()
}

/// Renders the report of a verdict that comes without further details.
fn render<O: Operation>(title: &str, history: &History<O, O::Ret>, verdict: &Verdict) -> String {
    report(title, &history.untyped(), &Assessment::new(verdict.clone(), Vec::new()))
}

/// Renders a history without anomalies under the verdict `invalid`.
fn render_as_invalid<O: Operation>(history: &History<O, O::Ret>) -> String {
    let options = FigureOptions {
        verdict: "invalid",
        diagnosis: &Diagnosis::default(),
        highlight: &Highlight::default(),
        starts_at_zero: false,
        leaders: &[],
        totals: None,
    };
    let assessment = Assessment::new(Verdict::Valid { linearization: None }, Vec::new());
    layout("", &options, &Figures::draw(&history.untyped(), &assessment, &options))
}

fn drawn(history: &History<Op, Ret>) -> String {
    render("a run", history, &register().check(history, &Budget::default()))
}

/// Extracts the JSON data embedded in an HTML report.
fn scene_of(page: &str) -> Value {
    let (_, rest) = page.split_once("type=\"application/json\">").unwrap();
    serde_json::from_str(rest.split_once("</script>").unwrap().0).unwrap()
}

#[test]
fn history_strings_are_escaped() {
    let name = "</script><script>alert(1)</script>{{sentence}}&\"'";
    let mut history = history(name, 20, Some(11));
    history.nemesis.push(NemesisOp {
        index: 1,
        time: 1,
        f: name.to_owned(),
        value: json!({ "nodes": [name] }),
        error: Some(name.to_owned()),
    });
    let page = drawn(&history);
    assert_eq!(page.matches("<script").count(), 2, "the data and the script");
    assert_eq!(page.matches("</script>").count(), 2);
    let scene = scene_of(&page);
    let key = scene["timeline"]["ops"][0]["key"].as_str().unwrap();
    assert!(key.starts_with(name), "the key is still shown as it was");
    assert!(!page.contains("<script>alert"), "the sentences at the top name the fault");
    assert!(scene["faults"][0]["name"].as_str().unwrap().contains("alert(1)"));
}

#[test]
fn invisible_characters_of_a_history_are_shown() {
    let marks = ["\u{202e}", "\u{200f}", "\u{2067}", "\u{9b}"];
    let history = history(&marks.concat(), 20, Some(11));
    let verdict = register().check(&history, &Budget::default());
    let page = render(&marks.concat(), &history, &verdict);
    assert_eq!(marks.map(|mark| page.matches(mark).count()), [0; 4]);
    assert!(scene_of(&page)["timeline"]["ops"][0]["key"].as_str().unwrap().starts_with("\\u202e\\u200f"));
}

#[test]
fn figures_use_the_names_of_clients_and_roles() {
    let history = history("k", 20, Some(11));
    let mut assessment = register().assess(&history, &Budget::default());
    assessment.names = Names::new(2, [("n1".to_owned(), "db".to_owned())]);
    let report = report("", &history.untyped(), &assessment);

    let scene = scene_of(&report);
    let ops = scene["contradiction"]["ops"].as_array().unwrap();
    let rows: Vec<_> = ops.iter().map(|op| json!([op["client"], op["label"], op["culprit"]])).collect();
    let client = "client 0 at db (n1)";
    assert_eq!(
        json!(rows),
        json!([[client, "write 4", false], [client, "write 11", false], [client, "read 4", true]])
    );
    assert_eq!(scene["timeline"]["lanes"][1], "client 1 at db (n1)");
    assert!(!report.contains("process 2"));
}

#[test]
fn report_loads_no_external_resources() {
    let page = drawn(&history("k", 20, Some(11)));
    let addresses = page.matches("http").count();
    assert_eq!(
        addresses,
        page.matches("http://www.w3.org/2000/svg").count(),
        "only the name of the SVG namespace, which is not loaded"
    );
    assert!(!page.contains("@import") && !page.contains("src="));
}

#[test]
fn report_of_a_long_history_is_bounded_and_shows_the_witness() {
    for wrong_at in [None, Some(19_000)] {
        let history = history("k", 20_000, wrong_at);
        let page = drawn(&history);
        assert!(page.len() < 700_000, "{} bytes", page.len());
        assert!(page.contains("of 60,000 operations are drawn"));
        let scene = scene_of(&page);
        let ops = scene["timeline"]["ops"].as_array().unwrap();
        let needed = ops.iter().filter(|op| op["needed"] == true).count();
        assert_eq!(needed, if wrong_at.is_some() { 3 } else { 0 });
        let counted =
            scene["timeline"]["density"].as_array().unwrap().iter().map(|part| part[0].as_u64().unwrap());
        assert_eq!(counted.sum::<u64>(), 60_000);
    }
}

#[test]
fn report_lists_ops_that_cannot_be_reordered() {
    let page = drawn(&history("k", 20, Some(11)));
    let scene = scene_of(&page);
    assert_eq!(scene["timeline"]["pairs"].as_array().unwrap().len(), 2);
    assert_eq!(page.matches("<li>").count(), 2);
    assert!(page.contains("<li>write 4 (process 0 at n1) ended at index 25, before write 11 (process 0"));
}

#[test]
fn report_says_what_was_lost_and_how_long_writes_stopped() {
    let mut script = Script::default();
    script.op([1, 2], "ok", "add", &json!(1)).fault([3, 21], "partition").fault([30, 31], "kill");
    script.op([4, 5], "ok", "add", &json!(2)).op([5, 9], "info", "add", &json!(3));
    script.op([10, 11], "ok", "read", &json!([1, 2])).op([20, 21], "ok", "add", &json!(4));
    script.op([40, 41], "ok", "read", &json!([1, 4]));
    let history = script.history::<set::Op>();
    let page = render("a run", &history, &set::set().check(&history, &Budget::default()));

    for text in [
        "<h1>Lost write</h1>",
        "Of 3 acknowledged writes, 1 is missing from the final reads. It was acknowledged at 5.0 s, during partition n1.",
        ">16.0 s<",
        "From 5.0 s to 21.0 s, during partition n1. Meanwhile 1 read succeeded.",
    ] {
        assert!(page.contains(text), "{text}");
    }
    let scene = scene_of(&page);
    assert_eq!(scene["charts"]["lost"], json!({ "count": 1, "times": [5 * SECOND] }));
    assert_eq!(scene["charts"]["outage"], json!({ "from": 5 * SECOND, "to": 21 * SECOND }));
}

#[test]
fn nothing_lost_is_claimed_only_if_reads_show_every_write() {
    let valid = Verdict::Valid { linearization: None };
    let mut script = Script::default();
    script.op([0, 1], "ok", "add", &json!(1)).op([2, 3], "ok", "read", &json!([1]));
    assert!(render("", &script.history::<set::Op>(), &valid).contains("<b>No<"));
    script.op([4, 5], "ok", "add", &json!(2));
    assert!(render("", &script.history::<set::Op>(), &valid).contains("<b>No loss seen<"));
    assert!(!drawn(&history("k", 20, None)).contains("Was anything lost?"), "registers can't tell");

    let report = render_as_invalid(&script.history::<set::Op>());
    assert!(!report.contains("Was anything lost?"), "the finding of the run may be a loss");
}

#[test]
fn lost_commit_adds_a_caveat_about_isolation_levels() {
    let is_qualified = |read: Value| {
        let mut script = Script::default();
        script.op([0, 1], "ok", "txn", &json!([["append", "x", 1]]));
        script.recover(1).op([2, 3], "ok", "txn", &json!([["r", "x", read]]));
        let page = render_as_invalid(&script.history::<Txn>());
        page.contains("a level that is not refuted is not a pass")
    };
    assert_eq!([is_qualified(json!(null)), is_qualified(json!([1]))], [true, false]);
}

#[test]
fn loss_is_not_claimed_without_final_reads() {
    let mut script = Script::default();
    script.op([0, 1], "ok", "write", &json!(1)).op([2, 3], "ok", "write", &json!(2));
    script.op([4, 5], "ok", "read", &json!(1));
    let page = drawn(&script.history());
    assert!(page.contains("<h1>Missed write<") && page.contains("<b>Possibly<"));
    assert_eq!(crate::Writes::with_fates(&script.history::<Op>().untyped(), true, None).lost(), None);

    script.recover(6).op([7, 8], "ok", "read", &json!(1));
    let page = drawn(&script.history());
    assert!(page.contains("<h1>Lost write<") && page.contains("<b>At least 1 write<"));
    assert_eq!(crate::Writes::with_fates(&script.history::<Op>().untyped(), true, None).lost(), Some(1));
}

#[test]
fn lock_is_drawn_as_holds_with_their_overlaps() {
    let none = &Value::Null;
    let mut script = Script::default();
    script.op_of(0, [0, 1], "ok", "acquire", none).op_of(0, [42, 43], "ok", "release", none);
    for round in 1..=100 {
        let time = 4 * round;
        script.op_of(1, [time, time + 1], "ok", "acquire", none);
        script.op_of(1, [time + 2, time + 3], "ok", "release", none);
    }
    let history = script.history::<lock::Op>();
    let page = render("", &history, &lock::Lock.check(&history, &Budget::default()));
    assert!(page.contains("<h1>Two clients held the same lock</h1>"));
    assert!(page.contains(">Yes, 10 times<"));
    let scene = scene_of(&page);
    let holds = scene["locks"]["holds"].as_array().unwrap();
    assert_eq!(scene["timeline"]["ops"][0]["hold"]["to"], holds[0]["to"]);
    assert_eq!((holds.len(), &scene["locks"]["all"]), (11, &json!(101)));
    assert_eq!((&holds[0]["to"]["time"], &holds[1]["overlaps"]), (&json!(42 * SECOND), &json!(0)));
}
