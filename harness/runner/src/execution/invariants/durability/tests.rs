//! Tests durability rules against small scripted histories.

use std::collections::BTreeSet;

use history::{History, Reader};
use itertools::Itertools as _;
use serde_json::{Value, json};
use system_file::{Durability, Files, ParseContext, Rule};
use workload::application::{Call, RETRY_OF};

use super::*;
use crate::cluster::interface::invariant::Row;
use crate::cluster::interface::pagination::Pagination;
use crate::settings::secrets::Secrets;

const LISTED: &str = "acknowledged = 'add.id'\nappears-in.op = 'list'";
const QUERIED: &str = "acknowledged = 'add.id'\nappears-in.sql = 'SELECT'";

fn rule(keys: &str) -> Durability {
    let text = format!(
        "protocol = 'command'\nstart = ['x']\nclient = ['x']
        op = {{ add.arguments.id = 'unique', drop.arguments.id.earlier = 'add.id', pop = {{}}, list.final = true }}
        [[invariant]]\nname = 'kept'\n{keys}"
    );
    let context = ParseContext::new(Vec::new(), Vec::new(), || unreachable!());
    let mut file = system_file::parse(&text, &Files::Directory("/app".into()), &context).unwrap();
    let Rule::Durability(rule) = file.application.invariants.remove(0).rule else { unreachable!() };
    rule
}

/// Reads ops such as `ok add 1; info drop 1; kill; ok list 0 [1]`: the outcome, the name, the `id` and the
/// result. An op that starts with `retry` repeats the first op.
fn history(script: &str) -> History<Call, Value> {
    let mut lines = Vec::new();
    for (process, op) in script.split("; ").enumerate() {
        let is_retry = op.starts_with("retry ");
        let op = op.trim_start_matches("retry ");
        let [kind, f, id, result @ ..] = &op.splitn(4, ' ').collect_vec()[..] else {
            lines.push(json!({ "process": "nemesis", "type": "info", "f": op, "value": null }));
            continue;
        };
        let mut value = json!({ "id": serde_json::from_str::<Value>(id).unwrap() });
        if is_retry {
            value[RETRY_OF] = json!(0);
        }
        lines.push(json!({ "process": process, "type": "invoke", "f": f, "value": value }));
        let mut end = json!({ "process": process, "type": kind, "f": f, "value": value });
        if let [result] = result {
            end["result"] = serde_json::from_str(result).unwrap();
        }
        lines.push(end);
    }
    Reader::<_, Call>::new((lines.iter().join("\n") + "\n").as_bytes()).read_all().unwrap()
}

/// Returns the verdict, the evidence and the reason of each finding.
fn summary(results: Results) -> String {
    let describe = |finding: &workload::application::Finding| {
        format!("{:?} {:?} {}", finding.verdict, finding.ops, finding.reason)
    };
    results.map_or_else(|why| format!("Unknown {why}"), |findings| findings.iter().map(describe).join("\n"))
}

fn with_final_op(keys: &str, script: &str) -> String {
    let rule = &rule(keys);
    let system_file::Listing::FinalOp(field) = &rule.listing else { unreachable!() };
    let history = history(script);
    let secrets = &Secrets::new(BTreeSet::from(["token".to_owned()]));
    summary(Listing::from_final_op(&history, field, Pagination::default(), secrets).and_then(|listing| {
        let writes = &Writes::new(&history, rule, listing.final_op, secrets);
        Comparison { name: "kept", rule, writes, before: &Listing::default(), secrets }.judge(&[Ok(listing)])
    }))
}

/// Evaluates a rule that uses a SQL query. `before` lists the pre-existing values, and `nodes` each node's
/// final values, separated by commas. The entry `down` makes a node's query fail.
fn with_query(keys: &str, script: &str, before: &str, nodes: &[&str]) -> String {
    let rule = &rule(keys);
    let secrets = &Secrets::default();
    let listing = |values: &&str| {
        let row = |value: &str| -> Row { vec![("id".to_owned(), Some(value.to_owned()))] };
        match *values {
            "down" => Err("it is down".to_owned()),
            _ => Listing::from_rows(
                "it".to_owned(),
                &values.split_terminator(',').map(row).collect_vec(),
                rule,
                secrets,
            ),
        }
    };
    let writes = &Writes::new(&history(script), rule, None, secrets);
    let comparison = Comparison { name: "kept", rule, writes, before: &listing(&before).unwrap(), secrets };
    summary(comparison.judge(&nodes.iter().map(listing).collect_vec()))
}

#[track_caller]
fn assert_says(summary: &str, verdict: &str, words: &str) {
    assert!(summary.starts_with(verdict) && summary.contains(words), "{summary}");
}

#[test]
fn only_an_acknowledged_write_must_appear() {
    let writes = "ok add 1; info add 2; fail add 3; ok add 4";
    assert_eq!(
        with_final_op(LISTED, &format!("{writes}; ok list 0 [4, 1]; ok add 5")),
        "Valid [] 2 of 2 acknowledged values of `add.id` appear"
    );
    assert_eq!(
        with_final_op(LISTED, &format!("{writes}; ok list 0 [1, 4]; ok list 0 [1, 2]")),
        "Invalid [6, 10] lost write: the result of the final `list` is missing 1 of 2 acknowledged values of `add.id`, \
         such as 4 (index 6)"
    );
    assert_says(&with_final_op(LISTED, "ok add 1; ok list 0 []"), "Invalid", "lost write");
    let nested = "acknowledged = 'add.id'\nappears-in.op = 'list.items.id'";
    assert_says(&with_final_op(nested, r#"ok add 1; ok list 0 {"items":null}"#), "Invalid", "lost write");
}

#[test]
fn duplicate_is_a_separate_finding_if_the_rule_forbids_it() {
    let script = "ok add 1; info add 2; ok add 3; ok list 0 [2, 2, 3]";
    assert!(!with_final_op(LISTED, script).contains("duplicate"));
    let summary = with_final_op(&format!("{LISTED}\nexactly-once = true"), script);
    assert_says(&summary, "Invalid [0, 6] lost write", "\nInvalid [2, 6] duplicate: ");
}

#[test]
fn removal_that_may_have_happened_exempts_a_write() {
    let keys = format!("{LISTED}\nunless = ['drop.id', 'pop.item']");
    let judge = |rest: &str| with_final_op(&keys, &format!("ok add 1; ok add 2; ok add 3; {rest}"));
    assert_says(&judge("ok drop 1; info drop 2; ok list 0 [3]"), "Valid", "exempts 2 more");
    assert_says(&judge("fail drop 1; ok list 0 [2, 3]"), "Invalid", "such as 1");
    assert_says(&judge(r#"ok pop 0 {"item":1}; ok pop 0; ok list 0 [2, 3]"#), "Valid", "exempts 1 more");
    assert_says(&judge("info pop 0; ok list 0 [2, 3]"), "Unknown", "may have removed a value");
    assert_says(&judge("info pop 0; ok list 0 [3]"), "Invalid", "is missing 2 of 3");
    assert_says(&judge(r#"ok pop 0 {"item":[]}; info pop 0; ok list 0 [3]"#), "Unknown", "may have removed");
    assert_says(&judge("ok drop 1; ok drop 2; ok drop 3; ok list 0 []"), "Unknown", "exempts every");
}

#[test]
fn values_match_in_any_representation() {
    let script = r#"ok add 7; ok add "8"; ok add "0123abcd-0000-4000-8000-00000000000f""#;
    assert_says(
        &with_query(QUERIED, script, "", &["7.00,8  ,0123ABCD00004000800000000000000F"]),
        "Valid",
        "3 of 3",
    );
    for (path, result) in [
        ("list", r#"["7", 8.0]"#),
        ("list.items.id", r#"{"items": [{"id": 7}, {}, {"id": 8}]}"#),
        ("list.*.id", r#"{"a": {"id": 7}, "b": {"id": 8}}"#),
    ] {
        let keys = LISTED.replace("list", path);
        assert_says(
            &with_final_op(&keys, &format!("ok add 7; ok add 8; ok list 0 {result}")),
            "Valid",
            "2 of 2",
        );
    }
}

#[test]
fn rule_that_could_not_have_failed_is_undecided() {
    let numbered = LISTED.replace("add.id", "add.number");
    for (keys, script, words) in [
        (LISTED, "info add 1; ok list 0 [1]", "no `add` was acknowledged"),
        (LISTED, "ok add 1; ok list 0 [1]; info list 0", "the final `list` did not succeed"),
        (LISTED, "ok add 1; ok list 0", "does not lead to a list"),
        (LISTED, "ok add 1; ok list 0 1", "does not lead to a list"),
        (LISTED, r#"ok add 1; ok list 0 [{"id": 1}]"#, "does not lead to a list"),
        (LISTED, r#"ok add 1; ok list 0 ["one"]"#, "it has 1 other values, such as one"),
        (
            &numbered,
            r#"ok add 1 {"number":5}; ok add 2; ok list 0 [5]"#,
            "the `add` at index 2 succeeded, but",
        ),
        (
            &numbered,
            r#"ok add 1 {"number":5}; ok add 2 {"number":5}; ok list 0 [5]"#,
            "also the value of the op at",
        ),
    ] {
        assert_says(&with_final_op(keys, script), "Unknown", words);
    }
    assert_says(&with_query(QUERIED, "ok add 1", "1", &["1"]), "Unknown", "existed before the run");
    assert_says(&with_query(QUERIED, "ok add 1", "", &["1", "down"]), "Unknown", "it is down");
}

#[test]
fn rows_from_before_the_run_neither_hide_a_loss_nor_are_duplicates() {
    let keys = format!("{QUERIED}\nexactly-once = true");
    assert_says(&with_query(&keys, "ok add 1", "1", &["1,1"]), "Valid", "exactly once");
    assert_says(&with_query(&keys, "ok add 1", "a,b", &["a,b"]), "Invalid", "lost write");
}

#[test]
fn write_that_another_node_has_is_not_called_lost() {
    assert_says(
        &with_query(QUERIED, "ok add 1; ok add 2", "", &["1,2", "1"]),
        "Invalid [2] missed write",
        "",
    );
    assert_says(
        &with_query(QUERIED, "ok add 1; ok add 2", "", &["", "1"]),
        "Invalid [2] lost write",
        "1 of 2",
    );
}

#[test]
fn final_op_at_one_of_several_nodes_cannot_prove_a_loss() {
    let rule = &rule(LISTED);
    let system_file::Listing::FinalOp(field) = &rule.listing else { unreachable!() };
    let mut history = history("ok add 1; ok list 0 []");
    history.attempts[0].node = Some(history::NodeId(2));
    let secrets = &Secrets::default();

    let listing = Listing::from_final_op(&history, field, Pagination::default(), secrets).unwrap();
    let writes = &Writes::new(&history, rule, listing.final_op, secrets);
    let comparison = Comparison { name: "kept", rule, writes, before: &Listing::default(), secrets };

    assert_says(&summary(comparison.judge(&[Ok(listing)])), "Invalid", "missed write");
}

#[test]
fn one_page_of_a_list_proves_no_loss() {
    let items = LISTED.replace("list", "list.items");
    let page = |fields: &str| {
        with_final_op(&items, &format!(r#"ok add 1; ok add 2; ok list 0 {{"items": [1], {fields}}}"#))
    };
    assert_says(&page(r#""meta": {"next_cursor": "a"}"#), "Unknown", "refers to a next page");
    assert_says(&page(r#""totalCount": 2"#), "Unknown", "gives a total of 2");
    assert_says(&page(r#""next": null, "has_more": false, "count": 1"#), "Invalid", "lost write");

    // Without pagination fields, a result with exactly the oldest or newest five writes looks paginated,
    // unless a kill could have lost the others.
    let five = |first: u32| (first..first + 5).map(|id| format!("ok add {id}")).join("; ");
    let judge = |between: &str, after: &str, listed: &str| {
        with_final_op(LISTED, &format!("{}; {between}; {}; {after}; ok list 0 {listed}", five(1), five(6)))
    };
    assert_says(&judge("kill", "await-health", "[1, 2, 3, 4, 5]"), "Unknown", "exactly 5 entries");
    assert_says(&judge("await-health", "kill", "[6, 7, 8, 9, 10]"), "Unknown", "exactly 5 entries");
    assert_says(&judge("await-health", "kill", "[1, 2, 3, 4, 5]"), "Invalid", "lost write");
    assert_says(&judge("kill", "await-health", "[6, 7, 8, 9, 10]"), "Invalid", "lost write");
}

#[test]
fn finding_quotes_no_secret() {
    let keys = LISTED.replace("add.id", "add.token");
    let summary = with_final_op(&keys, r#"ok add 1 {"token":"hush"}; ok list 0 []"#);
    assert_says(&summary, "Invalid", "such as secret-");
}

#[test]
fn attempts_of_one_op_are_one_write() {
    let once = format!("{QUERIED}\nexactly-once = true");
    for first in ["ok", "info", "fail"] {
        let script = format!("{first} add 1; retry ok add 1; retry fail add 1; ok add 2");
        assert_says(&with_query(&once, &script, "", &["1,2"]), "Valid", "2 of 2");
        assert_says(&with_query(&once, &script, "", &["1,1,2"]), "Invalid", "2 copies");
        assert_says(&with_query(&once, &script, "", &["2"]), "Invalid", "missing 1 of 2");
    }
}

#[test]
fn retry_that_creates_another_id_is_a_duplicate() {
    let once = "acknowledged = 'add.row'\nappears-in.sql = 'SELECT'\nexactly-once = true";
    let judge = |result: &str, rows: &str| {
        with_query(once, &format!(r#"ok add 1 {{"row":7}}; retry ok add 1 {result}"#), "", &[rows])
    };
    assert_says(&judge(r#"{"row":7}"#, "7"), "Valid", "1 of 1");
    assert_says(&judge("{}", "7"), "Valid", "1 of 1");
    assert_says(&judge(r#"{"row":8}"#, "7,8"), "Invalid", "two attempts of one op returned different");
    assert_says(&judge(r#"{"row":8}"#, "8"), "Invalid", "lost write");
}
