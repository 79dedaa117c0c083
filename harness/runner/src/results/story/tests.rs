//! Tests the explanations of invariant violations on synthetic runs. All times are in milliseconds.

use std::sync::Arc;
use std::time::Instant;

use serde_json::json;
use workload::application::{Anomaly, Argument, Call, Ruling};

use super::*;
use crate::capture::Transcript;
use crate::logs::Growth;

const API: u16 = 1;
const WORKER: u16 = 2;
const DB: u16 = 3;
const MILLISECOND: u64 = 1_000_000;

#[derive(Default)]
struct Run {
    lines: Vec<Value>,
    output: Vec<(u64, u16, String)>,
    faults: Vec<InjectedFault>,
    excerpts: BTreeMap<u64, Vec<u8>>,
    is_capped: bool,
    max_bytes: Option<u64>,
}

impl Run {
    /// Returns a run in which the orders 1 to 9 were paid, one every ten seconds.
    fn healthy() -> Run {
        let mut run = Run::default();
        for id in 1..10 {
            run.paid_order(id * 10_000, id);
        }
        run
    }

    fn op(&mut self, at: u64, f: &str, value: &Value, result: &Value) {
        let line = |time, kind| json!({ "time": time * MILLISECOND, "process": at, "node": "n1", "type": kind, "f": f, "value": value });
        let mut response = line(at + 10, "ok");
        response["result"] = result.clone();
        self.lines.extend([line(at, "invoke"), response]);
    }

    fn order(&mut self, at: u64, id: u64) {
        self.op(at, "order", &json!({ "order_id": id, "cents": 6 }), &json!({}));
        self.log(at + 5, API, &format!("order {id} stored"));
        self.log(at + 100, WORKER, &format!("order {id} taken"));
    }

    fn paid_order(&mut self, at: u64, id: u64) {
        self.order(at, id);
        self.log(at + 200, WORKER, &format!("order {id} paid"));
    }

    fn log(&mut self, at: u64, node: u16, text: &str) {
        self.output.push((at, node, text.to_owned()));
    }

    /// Adds a fault that lasts 500 ms.
    fn fault(&mut self, at: u64, kind: &str, node: u16) {
        let nodes = [NodeId(node)].into();
        let fault = match kind {
            "kill" => Fault::Kill { nodes },
            "pause" => Fault::Pause { nodes },
            "lose-request" => Fault::Request { kind: RequestFault::LoseRequest, nodes, hit: None },
            _ => Fault::Custom { name: kind.to_owned(), nodes },
        };
        self.faults.push(InjectedFault::new(fault, Time(at * MILLISECOND), Time((at + 500) * MILLISECOND)));
    }

    /// Adds a `lose-request` fault that drops a request with this name and content.
    fn lose(&mut self, at: u64, name: &str, bytes: &[u8]) {
        self.fault(at, "lose-request", WORKER);
        self.faults.last_mut().unwrap().request = Some(report::InterceptedRequest {
            id: at,
            name: name.to_owned(),
            sentence: format!("`{name}` was lost"),
            ..Default::default()
        });
        self.excerpts.insert(at, bytes.to_vec());
    }

    fn story(&self, violation: &application::Finding) -> Option<Story> {
        Some(self.explain(violation)?.story)
    }

    fn explain(&self, violation: &application::Finding) -> Option<Explanation> {
        let zero = Instant::now();
        let files = [API, WORKER, DB].map(|node| {
            let output = Arc::new(Transcript::new("stdout".as_ref()));
            for (at, _, text) in self.output.iter().filter(|(_, other, _)| *other == node).sorted() {
                output.append(zero + Duration::from_millis(*at), format!("{text}\n").as_bytes());
            }
            Growth::new(NodeId(node), output)
        });
        let text = self.lines.iter().sorted_by_key(|line| line["time"].as_u64()).join("\n") + "\n";
        let history = history::Reader::<_, Call>::new(text.as_bytes()).read_all().unwrap();
        let mut specs: Ops =
            ["order", "add_user", "addJob", "get"].map(|f| (f.to_owned(), OpSpec::default())).into();
        specs.get_mut("order").unwrap().arguments.insert("order_id".to_owned(), Argument::Unique);
        specs.get_mut("get").unwrap().only_reads = true;
        let sources = Sources {
            specs: &specs,
            roles: &Roles::single(nemesis::cluster(3)),
            names: &Names::default(),
            circumstances: &Circumstances::new(&history, None, &Names::default()),
            faults: &self.faults,
            excerpts: self.excerpts.iter().map(|(hit, bytes)| (*hit, bytes.as_slice())).collect(),
            output: Output {
                files: &files,
                zero,
                conceal: &|line| line.replace("hunter2", "***"),
                max_bytes: self.max_bytes.unwrap_or(u64::MAX),
            },
            is_capped: self.is_capped,
        };
        let end = Moment { index: u64::MAX, time: 200_000 * MILLISECOND };
        sources.explain(violation, end, &history)
    }
}

fn rows(column: &str, values: &[u64]) -> application::Finding {
    let mut violation = application::Finding::new("rule", Ruling::Invalid, String::new());
    violation.rows = values.iter().map(|value| vec![(column.to_owned(), value.to_string())]).collect();
    violation
}

fn logged(story: &Story) -> Vec<&str> {
    let lines = story.events.iter().filter(|event| event.op.is_none() && event.fault_id.is_none());
    lines.map(|event| event.text.as_str()).collect()
}

#[test]
fn lost_job_names_the_kill_after_its_last_line() {
    let mut run = Run::healthy();
    run.order(15_000, 77);
    run.fault(14_000, "kill", WORKER);
    run.fault(15_200, "kill", API);
    run.fault(15_400, "kill", WORKER);
    run.fault(16_000, "kill", WORKER);
    // A client polls the order during another fault.
    run.fault(33_000, "pause", DB);
    run.op(33_100, "get", &json!({ "order_id": 77 }), &json!({}));
    run.log(33_105, API, "GET /orders/77");

    let story = run.story(&rows("order_id", &[77])).unwrap();
    assert_eq!(story.fault_ids, [2]);
    assert_eq!(logged(&story), ["order 77 stored", "order 77 taken", "GET /orders/77"]);
    assert_eq!(
        story.notes[0],
        r#"Not found for this ID, but logged for 9 of 9 other IDs: a line like "order 1 paid" from n2."#
    );
}

#[test]
fn late_retry_names_the_fault_during_the_first_attempt() {
    let mut run = Run::healthy();
    run.order(8_000, 77);
    run.fault(12_000, "pause", WORKER);
    run.fault(32_000, "pause", DB);
    run.log(32_400, WORKER, "order 77 timed out");
    run.fault(55_000, "kill", WORKER);
    run.log(92_000, WORKER, "order 77 paid");
    run.fault(92_200, "kill", WORKER);
    assert_eq!(run.story(&rows("order_id", &[77])).unwrap().fault_ids, [1]);
}

#[test]
fn kill_between_the_lost_and_the_kept_writes_comes_first() {
    let mut run = Run::healthy();
    run.fault(25_000, "kill", API);
    run.fault(45_000, "kill", DB);
    run.fault(75_000, "kill", WORKER);
    let story = run.story(&rows("order_id", &[1, 2, 3, 4])).unwrap();
    assert_eq!((story.id_count, story.fault_ids[0]), (4, 1));
}

#[test]
fn repeated_fault_outranks_one_that_overlaps_more_ids() {
    let mut run = Run::healthy();
    run.fault(11_000, "pause", DB);
    run.faults[0].heal_effective = Time::seconds(14);
    for id in [11, 13, 25, 35, 45] {
        run.order(id * 1000, id);
        run.fault(id * 1000 + 150, "kill", WORKER);
    }
    let story = run.story(&rows("order_id", &[11, 13, 25, 35, 45])).unwrap();
    assert_eq!(story.fault_ids.iter().map(|id| run.faults[*id].name()).collect_vec(), ["kill"; 3]);
}

#[test]
fn distant_fault_is_not_named() {
    let mut run = Run::healthy();
    run.fault(2_000, "kill", DB);
    run.fault(45_000, "pause", API);
    assert!(run.story(&rows("order_id", &[2])).unwrap().fault_ids.is_empty());
}

#[test]
fn received_number_is_followed_only_under_its_own_name() {
    let mut run = Run::healthy();
    run.op(100, "add_user", &json!({}), &json!({ "id": 6 }));
    run.op(200, "addJob", &json!({}), &json!({ "data": [{ "id": 6, "ticket": 31 }] }));
    run.log(300, WORKER, "user 6 left\nid=6\njob 6 failed\n6 retries\nticket 31 closed");

    assert_eq!(logged(&run.story(&rows("job_id", &[6])).unwrap()), ["job 6 failed"]);
    for column in ["id", "cents", "count", "shop_id"] {
        assert_eq!(run.story(&rows(column, &[6])), None, "{column}");
    }
    // `ticket` doesn't look like an ID, but is traced because a durability invariant identifies writes by it.
    let mut lost = rows("ticket", &[31]);
    lost.anomaly = Some(Anomaly::LostWrite);
    lost.ops = vec![2];
    assert_eq!(logged(&run.story(&lost).unwrap()), ["job 6 failed", "ticket 31 closed"]);
}

#[test]
fn program_names_an_id_in_its_reason_or_through_an_operation() {
    let value = |reason: &str, ops: &[u64]| {
        let mut violation = application::Finding::new("rule", Ruling::Invalid, reason.to_owned());
        violation.ops = ops.to_vec();
        Run::healthy().story(&violation).map(|story| story.value)
    };
    assert_eq!(value("2 charges for order 7", &[]).unwrap(), "7");
    assert_eq!(value("2 charges", &[5]).unwrap(), "3");
    assert_eq!(value("2 charges", &[]), None);
}

#[test]
fn rare_line_survives_a_flood_and_is_redacted() {
    let mut run = Run::default();
    run.order(0, 77);
    let flood = (0..1000).map(|attempt| format!("order 77 attempt {attempt}")).join("\n");
    run.log(500, WORKER, &format!("{flood}\n{} order 77 dropped by hunter2\n{flood}", "é".repeat(900)));

    let story = run.story(&rows("order_id", &[77])).unwrap();
    assert!(logged(&story)[4].ends_with("é order 77 dropped by ***"), "{story:?}");
    assert_eq!(story.notes.last().unwrap(), "Not shown: 1997 more log lines.");
}

#[test]
fn cut_leaves_no_part_of_a_secret() {
    let mut run = Run::default();
    for padding in 140..170 {
        run.lines.clear();
        run.op(0, "order", &json!({ "order_id": 77, "text": "x".repeat(padding) + "hunter2" }), &json!({}));
        run.output = vec![(5, API, format!("{} order 77 hunter2 ok", "x".repeat(4082)))];
        let text = run.story(&rows("order_id", &[77])).unwrap().lines().join("\n");
        assert!(text.contains("order 77 …") && !text.contains("hun"), "{text}");
    }
}

#[test]
fn row_is_followed_by_its_own_id_and_guesses_are_marked() {
    let mut run = Run::default();
    run.op(0, "order", &json!({ "order_id": "ref-123" }), &json!({ "id": 6 }));
    let mut violation = rows("id", &[6]);
    violation.rows[0].push(("owner".to_owned(), "ref-123".to_owned()));
    assert_eq!(run.story(&violation).unwrap().value, "6");

    let guess = run.explain(&rows("purchase_id", &[6])).unwrap();
    assert!(guess.ops.is_empty() && guess.sentences[0].contains("assumes"));
}

#[test]
fn duplicated_id_is_followed_without_false_aliases() {
    let mut run = Run::default();
    run.op(
        0,
        "addJob",
        &json!({}),
        &json!({ "id": 6, "by": "worker-1", "hash": "sha256", "why": "insufficient_funds" }),
    );
    for at in 1..7 {
        run.op(at * 100, "addJob", &json!({}), &json!({ "id": 6 }));
    }
    run.log(900, WORKER, "job 6 failed\nuser id=6\nworker-1 is idle\nsha256\ninsufficient_funds");
    assert_eq!(logged(&run.story(&rows("job_id", &[6])).unwrap()), ["job 6 failed"]);
    assert_eq!(run.story(&rows("user_id", &[6])), None);
}

#[test]
fn tied_and_concurrent_faults_are_described_as_such() {
    let mut run = Run::healthy();
    run.fault(10_000, "pause", API);
    run.fault(10_000, "pause", WORKER);
    let sentences = run.explain(&rows("order_id", &[1])).unwrap().sentences;
    assert!(sentences[0].contains("tied") && sentences[1].contains("at the same time"), "{sentences:?}");
}

#[test]
fn fault_that_matches_other_ids_better_is_not_named() {
    let mut run = Run::healthy();
    run.fault(10_500, "pause", API);
    run.faults[0].heal_effective = Time::seconds(99);
    assert_eq!(
        run.explain(&rows("order_id", &[1])).unwrap().sentences[0],
        "No fault stands out by its timing."
    );
}

#[test]
fn ineffective_custom_fault_hits_nothing() {
    let mut run = Run::healthy();
    run.order(15_000, 77);
    run.fault(15_200, "evict", WORKER);
    for took_effect in [true, false] {
        let effect = if took_effect { Effect::Observed } else { Effect::NotObserved };
        run.faults[0].effect = Some(effect(String::new()));
        let sentences = run.explain(&rows("order_id", &[77])).unwrap().sentences;
        assert_eq!(sentences[0].contains("This fault hit"), took_effect, "{sentences:?}");
    }
}

#[test]
fn absent_lines_are_listed_in_order_unless_a_limit_was_reached() {
    let mut run = Run::healthy();
    run.output.retain(|(.., text)| text != "order 1 stored" && !text.contains('9'));
    let first_note = |run: &Run| run.story(&rows("order_id", &[9])).unwrap().notes.remove(0);
    assert!(first_note(&run).contains("order 2 stored"));
    run.max_bytes = Some(10);
    assert!(first_note(&run).contains("was not searched"));
    assert!(logged(&run.story(&rows("order_id", &[8])).unwrap()).is_empty());
    run.max_bytes = None;
    run.is_capped = true;
    assert!(!run.story(&rows("order_id", &[9])).unwrap().notes.concat().contains("Not found"));
}

#[test]
fn uuid_in_an_exchange_outranks_timing() {
    let uuid = "00112233-4455-6677-8899-aabbccddeeff";
    let raw = 0x0011_2233_4455_6677_8899_aabb_ccdd_eeff_u128.to_be_bytes();
    for bytes in [uuid.as_bytes(), &raw[..]] {
        let mut run = Run::default();
        run.op(1000, "order", &json!({ "order_id": uuid }), &json!({ "id": 77 }));
        run.lose(1005, "LLEN", b"");
        run.lose(50_000, &"UPDATE ".repeat(30), bytes);
        let Explanation { story, sentences, .. } = run.explain(&rows("id", &[77])).unwrap();
        assert_eq!(story.fault_ids[0], 1);
        assert!(sentences[0].ends_with("…` was lost. That exchange contained an offending ID."));
        assert!(sentences[0].chars().count() < 190);
    }
}

#[test]
fn short_id_must_be_a_whole_value_at_a_plausible_time() {
    let is_found = |earlier: &str, at, text: &str| {
        let mut run = Run::default();
        run.order(1000, 77);
        run.lose(500, "GET", earlier.as_bytes());
        run.lose(at, "SET", text.as_bytes());
        run.explain(&rows("order_id", &[77])).unwrap().sentences[0].contains("contained")
    };
    for text in ["/orders/77 ", "{\"n\":77}", "\0\0\0\x02\0M", "\0\0\0\x0277C"] {
        assert!(is_found("", 1100, text), "{text:?}");
        assert!(!is_found(text, 1100, text) && !is_found("", 60_000, text), "{text:?}");
    }
    for text in ["177", "77a", "$77\r\n", "10.77.0.1:77", "Content-Length: 77"] {
        assert!(!is_found("", 1100, text), "{text:?}");
    }
}

#[test]
fn equal_faults_pool_their_ids_and_are_cited_once() {
    let mut run = Run::default();
    for (id, name) in [(11, "GET"), (22, "SET"), (33, "SET")] {
        run.order(id * 1000, id);
        run.lose(id * 1000 + 100, name, id.to_string().as_bytes());
    }
    let cited = run.story(&rows("order_id", &[11, 22, 33])).unwrap().fault_ids;
    assert!(matches!(cited[..], [1 | 2, 0]), "{cited:?}");
}

#[test]
fn exchange_with_only_other_ids_ranks_last() {
    let mut run = Run::default();
    run.order(1000, 66);
    run.order(5000, 77);
    run.lose(5150, "GET", b"66");
    run.lose(5160, "SET", b"");
    assert_eq!(run.story(&rows("order_id", &[77])).unwrap().fault_ids, [1, 0]);
}
