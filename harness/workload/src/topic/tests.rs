//! Tests the checker against a model broker, with and without bugs, and against short scripted histories.

use std::collections::BTreeMap;

use history::{History, NodeId, Outcome, Process};
use rand::RngExt as _;

use super::check::find;
use super::op::Record;
use super::*;
use crate::messages::testing::{Call, run, script};
use crate::messages::{Anomaly, Message, Offset};

/// A model broker whose offsets have gaps, and whose polls may be short or stale. It can be given a bug.
#[derive(Default)]
struct Broker {
    bug: Option<Anomaly>,
    logs: BTreeMap<String, Vec<Record>>,
    /// The position of each consumer in a log, as a number of records.
    positions: BTreeMap<(Process, String), usize>,
    last_offset: i64,
}

impl Broker {
    fn append(&mut self, key: &str, message: &Message) -> Offset {
        self.last_offset += 3;
        self.logs.entry(key.to_owned()).or_default().push((self.last_offset.into(), message.clone()));
        self.last_offset.into()
    }

    fn serve(&mut self, call: &mut Call<'_>, op: &Op) -> Outcome<Ret> {
        let bug = self.bug.filter(|_| call.rng.random_ratio(1, 8));
        let log = self.logs.entry(call.key.to_owned()).or_default();
        let position = self.positions.entry((call.process, call.key.to_owned())).or_default();
        Outcome::Ok(match op {
            Op::Send(_) if bug == Some(Anomaly::Lost) => Ret::Sent(None),
            Op::Send(message) => {
                let offset = self.append(call.key, message);
                match bug {
                    Some(Anomaly::Phantom) => {
                        _ = self.append(call.key, &Message::Number(-self.last_offset));
                    }
                    Some(Anomaly::RefusedButDelivered) => return Outcome::Fail("full".to_owned()),
                    Some(Anomaly::OffsetConflict) => self.last_offset -= 3,
                    Some(Anomaly::StoredTwice) => _ = self.append(call.key, message),
                    Some(Anomaly::SendOrder) => self.last_offset -= 1000,
                    _ => {}
                }
                Ret::Sent(Some(offset))
            }
            Op::Assign(from) => {
                *position = log.iter().position(|(offset, _)| Some(*offset) >= *from).unwrap_or(log.len());
                Ret::Done
            }
            Op::Poll => {
                match bug {
                    Some(Anomaly::Skip) if *position + 3 < log.len() => *position += 1,
                    Some(Anomaly::Rewind) => *position = position.saturating_sub(1),
                    _ => {}
                }
                let mut records: Vec<Record> =
                    log.iter().skip(*position).take(call.rng.random_range(0..9)).cloned().collect();
                *position += records.len();
                if self.bug == Some(Anomaly::Divergence) && call.node == NodeId(2) {
                    records.retain(|record| Some(record) != log.first());
                }
                Ret::Polled(records.into())
            }
            _ => unreachable!("clients do not send it"),
        })
    }
}

fn history(bug: Option<Anomaly>, seed: u64, ops: u64) -> History<Op, Ret> {
    let mut broker = Broker { bug, ..Broker::default() };
    run(&Topic, seed, ops, |call, op| broker.serve(call, op))
}

/// Returns the anomalies in `history`, except `UnknownButDelivered`, which also occurs in correct runs.
fn anomalies(history: &History<Op, Ret>) -> Vec<Anomaly> {
    let mut found = find(&history.attempts).anomalies();
    found.retain(|anomaly| *anomaly != Anomaly::UnknownButDelivered);
    found
}

#[test]
fn correct_broker_raises_no_alarm() {
    for seed in 0..crate::seeds(10_000) {
        let history = history(None, seed, 40);
        assert_eq!(anomalies(&history), [], "seed {seed}");
        let unfinished = anomalies(&history.before(seed % history.lines));
        assert!(
            unfinished.iter().all(|anomaly| matches!(anomaly, Anomaly::Unseen | Anomaly::Unread)),
            "seed {seed}: {unfinished:?}"
        );
    }
}

#[test]
fn each_bug_is_found_as_its_anomaly() {
    use Anomaly::{
        Divergence, Lost, OffsetConflict, Phantom, RefusedButDelivered, Rewind, SendOrder, Skip, StoredTwice,
    };
    for bug in
        [Lost, Phantom, RefusedButDelivered, OffsetConflict, StoredTwice, Skip, Rewind, SendOrder, Divergence]
    {
        let found = anomalies(&history(Some(bug), 1, 400));
        assert!(found.contains(&bug), "{bug}: {found:?}");
    }
}

fn of_script(ops: &[&str]) -> Vec<Anomaly> {
    anomalies(&script(ops).unwrap())
}

#[test]
fn consumer_that_begins_later_proves_no_loss() {
    let sends = [r#"0 send 1 -> ok 1 "offset":5"#, r#"0 send 2 -> ok 2 "offset":9"#];
    let read_from = |assign: &str| of_script(&[sends[0], sends[1], assign, "1 poll null -> ok [[9,2]]"]);
    assert_eq!(read_from(r#"1 assign {"from":6} -> ok null"#), [Anomaly::Unseen]);
    assert_eq!(read_from(r#"1 assign {"from":5} -> ok null"#), [Anomaly::Lost, Anomaly::Skip]);
    assert_eq!(read_from(r#"1 assign {"from":10} -> ok null"#), [Anomaly::Rewind, Anomaly::Unseen]);
}

#[test]
fn final_read_must_have_every_message() {
    let polled = [
        r#"0 send 1 -> ok 1 "offset":5"#,
        r#"0 send 2 -> ok 2 "offset":9"#,
        "0 poll null -> ok [[5,1],[9,2]]",
    ];
    let read =
        |poll: &str| of_script(&[&polled[..], &[r#"1 assign {"from":null} -> ok null"#, poll]].concat());
    assert_eq!(read("1 poll null -> ok [[5,1],[9,2]]"), []);
    assert_eq!(read("1 poll null -> ok [[9,2]]"), [Anomaly::Lost, Anomaly::Skip]);
    assert_eq!(read("1 poll null -> ok []"), [Anomaly::Unread]);
}

#[test]
fn unanswered_poll_of_a_group_explains_a_gap() {
    let send = r#"0 send [["send",7,1],["send",7,2]] -> ok [["send",7,[0,1]],["send",7,[1,2]]]"#;
    let rest = ["2 subscribe [7] -> ok [7]", r#"2 poll [["poll"]] -> ok [["poll",{"7":[[1,2]]}]]"#];
    assert_eq!(of_script(&[send, rest[0], rest[1]]), [Anomaly::Lost]);
    assert_eq!(of_script(&[send, r#"1 poll [["poll"]] -> info null"#, rest[0], rest[1]]), [Anomaly::Unseen]);
}

#[test]
#[should_panic(expected = "seed 1")]
fn node_that_only_times_out_leaves_final_reads_missing() {
    let mut broker = Broker::default();
    run(&Topic, 1, 40, |call, op| match op {
        Op::Poll if call.node == NodeId(2) => Outcome::Info("no such stream".to_owned()),
        _ => broker.serve(call, op),
    });
}

#[test]
fn jepsens_consumers_keep_only_the_positions_of_their_keys() {
    let send = r#"0 send [["send",7,1],["send",7,2]] -> ok [["send",7,[0,1]],["send",7,[1,2]]]"#;
    let poll = r#"1 poll [["poll"]] -> ok [["poll",{"7":[[0,1],[1,2]]}]]"#;
    let twice_with = |select: &str| of_script(&[send, poll, select, poll]);
    assert_eq!(twice_with("1 assign [7,8] -> ok [7,8]"), [Anomaly::Rewind]);
    assert_eq!(twice_with("1 assign [8] -> ok [8]"), []);
    assert_eq!(twice_with("1 subscribe [7] -> ok [7]"), [Anomaly::Rebalanced]);
}

#[test]
fn transactions_and_changed_steps_are_rejected() {
    let error = |op: &str| script::<Op>(&[op]).unwrap_err();
    assert!(error(r#"0 txn [["poll"]] -> ok [["poll",{}]]"#).contains("transactions are not supported"));
    assert!(error(r#"0 send [["send",7,1],["poll"]] -> info null"#).contains("steps of one kind"));
    assert!(
        error(r#"0 send [["send",7,1]] -> ok [["send",7,[0,2]]]"#)
            .contains("repeats those of its invocation")
    );
}

#[test]
fn jepsens_rules_order_one_client_and_want_every_message_polled() {
    let verdicts = |ops: &[&str]| {
        let (history, budget) = (script(ops).unwrap(), checker::Budget::default());
        (Topic.check(&history, &budget).word(), check::ByJepsen.check(&history, &budget).word())
    };
    let (first, poll) = (r#"0 send 1 -> ok 1 "offset":9"#, "2 poll null -> ok [[5,2],[9,1]]");
    assert_eq!(verdicts(&[first, r#"1 send 2 -> ok 2 "offset":5"#, poll]), ("invalid", "valid"));
    assert_eq!(verdicts(&[first, r#"0 send 2 -> ok 2 "offset":5"#, poll]), ("invalid", "invalid"));
    assert_eq!(verdicts(&[first, poll]), ("invalid", "valid"));
    assert_eq!(verdicts(&[first]), ("valid", "invalid"));
}

#[test]
fn polled_message_must_stay_even_if_its_send_timed_out() {
    let polled = ["3 send 1 -> info 1", "1 poll null -> ok [[0,1]]", r#"0 send 2 -> ok 2 "offset":1"#];
    let final_read = [r#"2 assign {"from":null} -> ok null"#, "2 poll null -> ok [[1,2]]"];
    assert!(of_script(&[&polled[..], &final_read].concat()).contains(&Anomaly::Lost));
}

/// Returns the name of each finding with the positions of its ops. Process 2 uses n2, and so on.
fn findings(ops: &[&str]) -> Vec<String> {
    let mut history = script::<Op>(ops).unwrap();
    for attempt in &mut history.attempts {
        attempt.node = Some(NodeId(attempt.process.0.try_into().unwrap()));
    }
    let assessment = Topic.assess(&history, &checker::Budget::default());
    let diagnosis = checker::Diagnosis::from_assessment(&history.untyped(), &assessment, None).unwrap();
    let positions = diagnosis.op_indexes().map(|ops| ops.iter().map(|index| index / 2).collect::<Vec<_>>());
    diagnosis.anomalies().zip(positions).map(|(name, ops)| format!("{name} {ops:?}")).collect()
}

#[test]
fn acknowledged_message_that_a_node_lacks_comes_before_an_earlier_skip() {
    let mut ops = vec![
        r#"1 send 1 -> ok 1 "offset":1"#,
        "1 send 2 -> info 2",
        r#"4 send 3 -> ok 3 "offset":3"#,
        r#"4 send 4 -> ok 4 "offset":4"#,
        "3 poll null -> ok [[1,1],[3,3],[4,4]]",
        "2 poll null -> ok [[1,1],[2,2],[4,4]]",
    ];
    assert_eq!(findings(&ops), ["message missing at a node [2, 5]", "skipped message [4, 5]"]);

    // Let n2 return message 3 later. The message is then not missing at n2, and only the skip is reported.
    ops.extend([r#"2 assign {"from":3} -> ok null"#, "2 poll null -> ok [[3,3]]"]);
    assert_eq!(findings(&ops), ["skipped message [2, 5]"]);
}

#[test]
fn loss_explains_its_skip_and_its_reused_offset_but_nothing_else() {
    let mut ops = vec![
        r#"1 send 1 -> ok 1 "offset":1"#,
        r#"1 send 2 -> ok 2 "offset":2"#,
        r#"1 send 3 -> ok 3 "offset":1"#,
        r#"1 send 4 -> ok 4 "offset":3"#,
        "2 poll null -> ok [[1,3],[3,4]]",
    ];
    assert_eq!(findings(&ops), ["lost write [0, 4]"]);
    ops.push("2 poll null -> ok [[3,4],[4,9]]");
    assert_eq!(findings(&ops), ["lost write [0, 5]", "phantom message [5]", "consumer rewind [4, 5]"]);
}
