use history::Reader;

use super::*;

/// Checks sequential ops, given as `(start in ms, node, name, value)`, and returns the witness's sentence or
/// the verdict. Each op takes a millisecond. An op without a node has an unknown outcome.
fn sentence(ops: &[(u64, &str, &str, Value)]) -> String {
    let mut lines = Vec::new();
    for (process, (time, node, f, value)) in ops.iter().enumerate() {
        if ["kill", "clock", "membership", "restart", "heal-restart"].contains(f) {
            lines.push(json!({ "time": time * 1_000_000, "process": "nemesis", "type": "info", "f": f, "value": value }));
            continue;
        }
        let key = if *f == "losses" { "$losses" } else { "s" };
        let asked = if *f == "add" { value.clone() } else { Value::Null };
        let outcome = if node.is_empty() { "info" } else { "ok" };
        let node = Some(node).filter(|node| !node.is_empty());
        for (kind, value, time) in [("invoke", &asked, *time), (outcome, value, time + 1)] {
            lines.push(json!({
                "time": time * 1_000_000, "process": process, "type": kind, "f": f, "key": key, "value": value, "node": node,
            }));
        }
    }
    let text = lines.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n") + "\n";
    let history = Reader::<_, Op>::new(text.as_bytes()).read_all().unwrap();
    match AsyncSet.check(&history, &Budget::default()) {
        Verdict::Invalid { witness } => witness.sentence,
        other => other.word().to_owned(),
    }
}

fn add(time: u64, value: u64) -> (u64, &'static str, &'static str, Value) {
    (time, "n1", "add", json!(value))
}

fn read(time: u64, elements: &[u64]) -> (u64, &'static str, &'static str, Value) {
    (time, "n2", "read", json!(elements))
}

fn losses(time: u64, writes: u64, unknown: u64) -> (u64, &'static str, &'static str, Value) {
    (time, "n3", "losses", json!({ "writes": writes, "unknown": unknown, "window": 100 }))
}

#[test]
fn lost_adds_that_were_counted_are_valid() {
    let ops = [add(0, 1), add(10, 2), add(20, 3), read(22, &[1, 2, 3]), read(900, &[1]), losses(950, 2, 0)];
    assert_eq!(sentence(&ops), "valid");
}

#[test]
fn adds_without_a_later_read_may_be_lost() {
    assert_eq!(sentence(&[add(0, 1), losses(950, 1, 0)]), "valid", "it was never read");
    assert_eq!(sentence(&[add(0, 1), read(5, &[1]), add(10, 2), losses(950, 1, 0)]), "valid");
}

#[test]
fn add_that_was_read_after_the_window_must_not_be_lost() {
    let ops = |read_at| [add(0, 1), read(read_at, &[1]), read(900, &[]), losses(950, 1, 0)];
    assert_eq!(sentence(&ops(100)), "valid");
    let said = "1 is lost (index 5), though a read that began 100 ms after its add was answered shows it (index 3), and only \
                the writes of the last 100 ms may be lost";
    assert_eq!(sentence(&ops(101)), said);
    let slow = (0, "n1", "clock", json!({ "nodes": ["n1"], "skew": { "drift": -50 } }));
    let with_slow_clock = |read_at| sentence(&[std::slice::from_ref(&slow), &ops(read_at)[..]].concat());
    assert_eq!(with_slow_clock(200), "valid", "the node measures 100 ms by its clock");
    assert!(with_slow_clock(201).starts_with("1 is lost"));
}

#[test]
fn survivors_are_the_first_elements() {
    let ops = [add(0, 1), add(10, 2), read(20, &[1, 2]), read(900, &[2])];
    let said =
        "2 is still there at the end (index 7), but not everything before it in an earlier read (index 5)";
    assert_eq!(sentence(&ops), said);
    assert_eq!(sentence(&[add(0, 1), read(900, &[1, 1])]), "1 is shown twice (index 3)");
    assert_eq!(sentence(&[add(0, 1), read(900, &[1, 7])]), "7 was never added (index 3)");
}

#[test]
fn reported_losses_must_match_missing_adds() {
    let ops =
        |writes| [add(0, 1), add(10, 2), (20, "", "add", json!(3)), read(900, &[]), losses(950, writes, 0)];
    let said = "2 writes that running processes had acknowledged were lost, and 1 were counted (index 9); the first missing one is 1 (index 1)";
    assert_eq!(sentence(&ops(1)), said);
    assert_eq!(sentence(&ops(2)), "valid");
    assert_eq!(sentence(&ops(3)), "valid", "the client did not get every answer");
    let said = "4 lost writes were counted, but only 2 are missing, and 1 with an unknown outcome (index 9); the first missing one is 1 \
                (index 1)";
    assert_eq!(sentence(&ops(4)), said);
}

#[test]
fn losses_of_an_exited_process_may_be_uncounted() {
    let kill = (20, "n1", "kill", json!({ "nodes": ["n1"] }));
    let ops = |last| [add(0, 1), kill.clone(), add(last, 2), read(900, &[]), losses(950, 1, 1)];
    assert_eq!(sentence(&ops(30)), "valid");
    let ops = |fault| [add(0, 1), fault, add(30, 2), read(900, &[]), losses(950, 0, 1)];
    let said = "1 writes that running processes had acknowledged were lost, and 0 were counted (index 8); the first missing one is 2 (index 4)";
    assert_eq!(sentence(&ops(kill)), said);
    let restart = |time, f| (time, "n1", f, json!({ "nodes": ["n1"] }));
    let ops =
        [restart(5, "restart"), add(10, 1), restart(20, "heal-restart"), read(900, &[]), losses(950, 0, 1)];
    assert_eq!(sentence(&ops), "valid", "a node still responds during a graceful stop");
    let removal = (20, "n1", "membership", json!({ "node": "n1" }));
    let ops = [removal, add(30, 2), read(900, &[]), losses(950, 0, 1)];
    assert_eq!(sentence(&ops), "valid", "a removed node exits after handing off its data");
}
