//! Tests the checker on short scripted histories, and against a model broker with and without bugs.

use checker::{Budget, Caveat, Verdict};
use history::{History, Outcome};
use rand::RngExt as _;

use super::op::{Batch, Wanted};
use super::*;
use crate::messages::testing::{Call, MILLISECOND, run, script};
use crate::messages::{Anomaly, Message, Offset};

const AT_LEAST_ONCE: Queue = Queue {
    is_fifo: false,
    is_exactly_once: false,
    flags_repeats: false,
    redelivery: Some(Duration::from_secs(3)),
    abandons: true,
    is_at_most_once: false,
};
const UNKNOWN_TIMEOUT: Queue = Queue { redelivery: None, ..AT_LEAST_ONCE };
const STRICT: Queue = Queue { is_fifo: true, flags_repeats: true, ..AT_LEAST_ONCE };

struct Stored {
    message: Message,
    offset: Offset,
    /// The time at which the message can be redelivered. `None` before its first delivery.
    hidden_until: Option<u64>,
}

/// A model queue that redelivers a message after three seconds. Its optional bug triggers at random.
#[derive(Default)]
struct Broker {
    bug: Option<Anomaly>,
    messages: Vec<Stored>,
    last_offset: i64,
    /// The seconds to add to the redelivery time.
    delay: u64,
    /// True if a hidden message blocks the messages behind it.
    is_ordered: bool,
}

impl Broker {
    fn store(&mut self, message: &Message) -> Offset {
        self.last_offset += 2;
        self.messages.push(Stored {
            message: message.clone(),
            offset: self.last_offset.into(),
            hidden_until: None,
        });
        self.last_offset.into()
    }

    fn serve(&mut self, call: &mut Call<'_>, op: &Op) -> Outcome<Ret> {
        let bug = self.bug.filter(|_| call.rng.random_ratio(1, 4));
        Outcome::Ok(match op {
            Op::Enqueue(message) => {
                let offset = self.store(message);
                match bug {
                    Some(Anomaly::Lost) => drop(self.messages.pop()),
                    Some(Anomaly::Phantom) => _ = self.store(&Message::Number(-self.last_offset)),
                    Some(Anomaly::RefusedButDelivered) => return Outcome::Fail("full".to_owned()),
                    Some(Anomaly::OffsetConflict) => self.last_offset -= 2,
                    Some(Anomaly::StoredTwice) => _ = self.store(message),
                    Some(Anomaly::Overtaken) => self.messages.rotate_right(1),
                    _ => {}
                }
                Ret::Enqueued(Some(offset))
            }
            Op::Dequeue(_) => {
                let candidates = self.messages.iter_mut().take(if self.is_ordered { 1 } else { usize::MAX });
                let mut visible = candidates.filter(|stored| stored.hidden_until <= Some(call.now));
                visible.next().map_or(Ret::Empty, |stored| {
                    let redelivered =
                        stored.hidden_until.is_some() && self.bug != Some(Anomaly::UnflaggedRepeat);
                    stored.hidden_until = Some(call.now + (3 + self.delay) * 1000 * MILLISECOND);
                    Ret::Delivered {
                        batch: Batch::One(stored.message.clone()),
                        offset: Some(stored.offset),
                        redelivered: Some(redelivered),
                    }
                })
            }
            Op::Ack(Batch::One(message)) => {
                let stored = self
                    .messages
                    .iter()
                    .position(|stored| stored.message == *message && stored.hidden_until.is_some());
                if let Some(stored) = stored.filter(|_| bug != Some(Anomaly::DeliveredAfterAck)) {
                    self.messages.remove(stored);
                }
                Ret::Acked { confirmed: true }
            }
            Op::Close => Ret::Done,
            other => unreachable!("clients do not send {other:?}"),
        })
    }
}

fn history(bug: Option<Anomaly>, seed: u64, ops: u64) -> History<Op, Ret> {
    let mut broker = Broker { bug, ..Broker::default() };
    run(&STRICT, seed, ops, |call, op| broker.serve(call, op))
}

/// Checks a history. Returns `valid`, `unknown`, `unfit` if it can't be checked, or the name of the anomaly
/// that makes it invalid.
fn verdict(queue: Queue, history: &History<Op, Ret>) -> String {
    let assessment = queue.assess(history, &Budget::default());
    match (assessment.verdict, assessment.caveat) {
        (Verdict::Invalid { witness }, _) => witness.sentence.split(':').next().unwrap().to_owned(),
        (_, Some(Caveat::Uncheckable(_))) => "unfit".to_owned(),
        (_, Some(_)) => "unknown".to_owned(),
        (_, None) => "valid".to_owned(),
    }
}

#[test]
fn correct_broker_raises_no_alarm() {
    let mut counted = BTreeSet::new();
    for seed in 0..crate::seeds(10_000) {
        let history = history(None, seed, 30);
        assert_eq!(verdict(STRICT, &history), "valid", "seed {seed}");
        if seed < 100 {
            counted.extend(STRICT.find(&history.attempts).anomalies());
        }
    }
    assert_eq!(
        counted,
        [
            Anomaly::Repeated,
            Anomaly::RepeatedAfterReturn,
            Anomaly::OvertakenByRedelivery,
            Anomaly::UnknownButDelivered
        ]
        .into()
    );
}

#[test]
fn each_bug_is_found_as_its_anomaly() {
    use Anomaly::{
        DeliveredAfterAck, Lost, OffsetConflict, Overtaken, Phantom, RefusedButDelivered, StoredTwice,
        UnflaggedRepeat,
    };
    for bug in [
        Lost,
        Phantom,
        RefusedButDelivered,
        OffsetConflict,
        StoredTwice,
        DeliveredAfterAck,
        UnflaggedRepeat,
        Overtaken,
    ] {
        let history = history(Some(bug), 1, 600);
        assert_eq!(verdict(STRICT, &history), bug.to_string());
        let is_optional = matches!(bug, UnflaggedRepeat | Overtaken);
        assert_eq!(verdict(AT_LEAST_ONCE, &history) == "valid", is_optional, "{bug}");
    }
    assert_eq!(verdict(Queue { is_exactly_once: true, ..AT_LEAST_ONCE }, &history(None, 1, 600)), "repeated");
}

#[test]
fn broker_that_forgets_what_it_has_delivered_loses_messages() {
    let verdict_of = |queue: Queue| {
        let mut broker = Broker::default();
        let history = run(&queue, 1, 100, |call, op| {
            // Don't execute calls whose response is lost. That way, only a consumer that disconnects without
            // an ack can expose the bug.
            let outcome = if call.is_answer_lost { Outcome::Ok(Ret::Empty) } else { broker.serve(call, op) };
            broker.messages.retain(|stored| stored.hidden_until.is_none());
            outcome
        });
        verdict(queue, &history)
    };
    assert_eq!(verdict_of(AT_LEAST_ONCE), "lost");
    assert_eq!(verdict_of(Queue { abandons: false, ..AT_LEAST_ONCE }), "valid");
}

/// Runs a broker whose redelivery time is unknown. Returns the verdict, and the seconds from the last enqueue
/// to the end of the drain.
fn run_with_unknown_timeout(mut broker: Broker, queue: Queue, seed: u64) -> (String, u64) {
    let history = run(&queue, seed, 60, |call, op| broker.serve(call, op));
    let last_enqueue = history.attempts.iter().rfind(|attempt| matches!(attempt.op, Op::Enqueue(_))).unwrap();
    let lasted = history.attempts.last().unwrap().invoked.time - last_enqueue.invoked.time;
    (verdict(queue, &history), lasted / (1000 * MILLISECOND))
}

#[test]
fn drain_waits_for_a_slow_redelivery_but_no_longer() {
    for seed in 0..30 {
        for queue in [UNKNOWN_TIMEOUT, Queue { abandons: false, ..UNKNOWN_TIMEOUT }] {
            let (verdict, lasted) =
                run_with_unknown_timeout(Broker { delay: 12, ..Broker::default() }, queue, seed);
            assert_eq!(verdict, "valid", "seed {seed}");
            assert!(lasted < 25, "seed {seed}: {lasted} s");
        }
    }
}

#[test]
fn hidden_messages_are_not_lost_however_slow_the_redelivery_is() {
    for seed in 0..30 {
        for is_ordered in [false, true] {
            let broker = Broker { delay: 300, is_ordered, ..Broker::default() };
            let (verdict, lasted) = run_with_unknown_timeout(broker, UNKNOWN_TIMEOUT, seed);
            assert_eq!(verdict, "unknown", "seed {seed}");
            assert!((40..45).contains(&lasted), "seed {seed}: {lasted} s");
        }
    }
}

#[test]
fn dropped_messages_are_lost_without_a_redelivery_time() {
    let with_delay = |delay| {
        let broker = Broker { bug: Some(Anomaly::Lost), delay, ..Broker::default() };
        run_with_unknown_timeout(broker, UNKNOWN_TIMEOUT, 1)
    };
    assert_eq!(with_delay(0).0, "lost");
    assert_eq!(with_delay(300).0, "lost");
}

#[test]
fn drain_waits_for_an_undelivered_message_only_after_an_unknown_outcome() {
    let mut outstanding = hidden::Outstanding::default();
    let mut waits_after = |number, outcome| {
        let op = Op::Enqueue(Message::Number(number));
        outstanding.invoked(&op);
        outstanding.completed(None, 0..1, &op, &outcome);
        outstanding.missing().is_worth_waiting()
    };
    assert!(!waits_after(1, Outcome::Ok(Ret::Enqueued(None))));
    assert!(waits_after(2, Outcome::Info(String::new())));
}

#[test]
fn only_messages_that_may_be_hidden_need_a_redelivery_time() {
    const TIMEOUT: &str = "5 dequeue null -> info null";
    const SECOND_TIMEOUT: &str = "6 dequeue null -> info null";
    let history = |ops: &[&str]| {
        drained(&[&["0 enqueue 1 -> ok 1", "0 enqueue 2 -> ok 2", "0 enqueue 3 -> ok 3"], ops].concat())
    };
    let after = |ops: &[&str]| verdict(UNKNOWN_TIMEOUT, &history(ops));
    let [first, last] = ["1 dequeue null -> ok 1", "1 dequeue null -> ok 3"];
    let (close, ack) = ("1 close null -> ok null", "1 ack 3 -> ok 3");

    assert_eq!(after(&[first, "1 ack 1 -> ok 1"]), "lost");
    assert_eq!(after(&[first, "1 ack 1 -> info 1"]), "unknown", "the first may block the others");
    assert_eq!(after(&[TIMEOUT]), "unknown", "the first may block the others");
    assert_eq!(after(&[first, close]), "unknown", "the first may block the others");
    assert_eq!(after(&[last, close]), "lost", "the last doesn't block the others");
    assert_eq!(after(&[TIMEOUT, last, ack]), "lost", "one dequeue can't take two messages");
    assert_eq!(after(&[TIMEOUT, SECOND_TIMEOUT, last, ack]), "unknown");
    assert_eq!(verdict(AT_LEAST_ONCE, &history(&[TIMEOUT, SECOND_TIMEOUT, last, ack])), "lost");
    assert!(report_text(UNKNOWN_TIMEOUT, &history(&[first, close])).contains("with --redelivery"));
}

#[test]
fn requeued_message_must_be_redelivered() {
    const EMPTY: &str = "2 dequeue null -> ok null";
    let exactly_once = Queue { is_exactly_once: true, ..AT_LEAST_ONCE };
    let after = |ops: &[&str], empty_answers: usize| {
        let first =
            ["0 enqueue 1 -> ok 1", "0 enqueue 2 -> ok 2", "1 dequeue null -> ok [1,2]", "1 ack 2 -> ok 2"];
        verdict(exactly_once, &script(&[&first, ops, &vec![EMPTY; empty_answers]].concat()).unwrap())
    };
    for back in ["1 close null -> ok null", "1 nack 1 -> ok 1", "1 nack [1] -> ok null"] {
        assert_eq!(after(&[back], 5), "lost", "{back}");
        assert_eq!(after(&[back], 4), "unknown", "{back}");
        assert_eq!(after(&[EMPTY, EMPTY, back], 3), "unknown", "the time begins at {back}");
        assert_eq!(after(&[back, "2 drain null -> ok []"], 0), "unknown", "the drain is too early");
        assert_eq!(after(&[back, "2 dequeue null -> ok 1", "2 ack 1 -> ok 1"], 5), "valid");
        assert_eq!(after(&[back, "2 dequeue null -> ok 2"], 0), "repeated");
        assert_eq!(after(&[back, "2 dequeue null -> ok 1", "3 dequeue null -> ok 1"], 0), "repeated");
    }
    assert_eq!(after(&[], 0), "valid", "the consumer is still at work");
    assert_eq!(after(&["1 ack 1 -> fail 1"], 5), "unknown", "the consumer may still hold it");
    assert_eq!(after(&["1 ack 1 -> info 1"], 5), "valid");
    assert_eq!(after(&["3 close null -> ok null"], 5), "unknown", "another consumer has ended");
}

#[test]
fn timeout_explains_only_the_messages_that_it_could_take() {
    let fifo = Queue { is_fifo: true, ..AT_LEAST_ONCE };
    let verdict_of = |ops: &str| {
        let enqueues = (1..=4).map(|message| format!("0 enqueue {message} -> ok {message}"));
        let dequeues = ops.split(' ').zip(1..).map(|(op, process)| match op.strip_prefix('?') {
            Some("") => format!("{process} dequeue null -> info null"),
            Some(max) => format!(r#"{process} dequeue {{"max":{max}}} -> info null"#),
            None => format!("{process} dequeue null -> ok {op}"),
        });
        let ops: Vec<String> = enqueues.chain(dequeues).collect();
        verdict(fifo, &script(&ops.iter().map(String::as_str).collect::<Vec<_>>()).unwrap())
    };
    for (ops, expected) in [
        ("? 2 3 4 1", "valid"),
        ("? 3 1 2 4", "overtaken"),
        ("? ? 3 2 1 4", "valid"),
        ("? 3 ? 1 2 4", "overtaken"),
        ("? 2 1 ? 4 3", "valid"),
        ("? 2 1 4 3", "overtaken"),
        ("?3 4 1 2 3", "valid"),
        ("?2 4 [1,2] 3", "overtaken"),
        ("? [3,4] [1,2]", "valid"),
        ("? 4 [1,2] 3", "unknown"),
        ("[2,1] [3,4]", "overtaken"),
    ] {
        assert_eq!(verdict_of(ops), expected, "{ops}");
    }
}

#[test]
fn numeric_string_matches_its_number_and_other_values_are_phantoms() {
    let after = |answer: &str| {
        let dequeue = format!("1 dequeue null -> ok {answer}");
        verdict(AT_LEAST_ONCE, &script(&[r#"0 enqueue 7 -> ok "7" "offset":-1"#, &dequeue]).unwrap())
    };
    assert_eq!(after(r#""7" "offset":"12""#), "valid");
    for phantom in [r#""07""#, "7.5", "true", r#"{"id":7}"#, "[7,null]"] {
        assert_eq!(after(phantom), "phantom", "{phantom}");
    }
}

#[test]
fn unfinished_drain_never_shows_a_loss() {
    for seed in 0..100 {
        let history = history(None, seed, 60);
        for line in (0..history.lines).step_by(7) {
            let verdict = verdict(AT_LEAST_ONCE, &history.before(line));
            assert!(verdict == "valid" || verdict == "unknown", "seed {seed}, line {line}: {verdict}");
        }
    }
}

#[test]
fn loss_needs_proof() {
    const EMPTY: &str = "1 dequeue null -> ok null";
    const TIMEOUT: &str = "2 dequeue null -> info null";
    let after = |ops: &[&str]| {
        let enqueued = ["0 enqueue 1 -> ok 1", "0 enqueue \"b\" -> ok \"b\"", "0 dequeue null -> ok 1"];
        verdict(AT_LEAST_ONCE, &script(&[&enqueued, ops].concat()).unwrap())
    };
    assert_eq!(after(&[EMPTY; 5]), "lost");
    assert_eq!(after(&[EMPTY; 4]), "unknown");
    assert_eq!(after(&["1 drain null -> ok []"]), "lost");
    assert_eq!(after(&["1 drain null -> ok [\"b\"]"]), "valid");
    assert_eq!(
        after(&[TIMEOUT, "1 drain null -> ok []"]),
        "unknown",
        "without acks, the timeout may have taken it"
    );

    let acked = "0 ack 1 -> ok 1";
    assert_eq!(after(&[acked, TIMEOUT, EMPTY, EMPTY, EMPTY, EMPTY, EMPTY]), "lost");
    assert_eq!(
        after(&[acked, EMPTY, EMPTY, TIMEOUT, EMPTY, EMPTY, EMPTY]),
        "unknown",
        "a timeout is not empty"
    );
    assert_eq!(after(&[acked, TIMEOUT, "1 drain null -> ok []"]), "unknown", "it may come again");
    assert_eq!(after(&["0 enqueue 1 -> ok 1"]), "unfit");
}

#[test]
fn timeout_on_one_node_restarts_the_drain_on_all_nodes() {
    let (empty, unknown) = (Outcome::Ok(Ret::Empty), Outcome::Info(String::new()));
    let empty_for = |unknown_since: u64| {
        let mut drain = drain::Drain::default();
        let ops = [
            (1, 0, 1, &empty),
            (2, unknown_since, 1000, &unknown),
            (1, 1004, 1005, &empty),
            (1, 1007, 9000, &empty),
        ];
        for (node, began, ended, outcome) in ops {
            let lasted = began * MILLISECOND..ended * MILLISECOND;
            drain.observe(Some(history::NodeId(node)), lasted, &Op::Dequeue(Wanted::Any), outcome);
        }
        drain.empty_for().unwrap().as_millis()
    };
    assert_eq!(empty_for(2), 1007 - 1005);
    assert_eq!(empty_for(999), 1007 - 1, "a fast error from a replica is not a timeout");
}

#[test]
fn expected_guarantees_also_hold_in_drains_and_without_flags() {
    let after = |ops: &[&str]| {
        verdict(STRICT, &script(&[&["0 enqueue 1 -> ok 1", "0 enqueue 2 -> ok 2"], ops].concat()).unwrap())
    };
    assert_eq!(after(&["1 drain null -> ok [1,2]"]), "valid");
    assert_eq!(after(&["1 drain null -> ok [2,1]"]), "overtaken");
    let (plain, flagged) = ("1 dequeue null -> ok 1", r#"1 dequeue null -> ok 1 "redelivered":true"#);
    assert_eq!(after(&[plain, flagged, "1 drain null -> ok [2]"]), "valid");
    assert_eq!(after(&[flagged, plain, "1 drain null -> ok [2]"]), "unflagged-repeat");
}

#[test]
fn details_are_read_in_both_forms_or_rejected() {
    let read = |fields: &str| {
        script::<Op>(&[&format!("0 dequeue null -> ok 7 {fields}")]).map(|history| history.attempts)
    };
    let flat = read(r#""offset":[5,1],"redelivered":true"#).unwrap();
    assert_eq!(flat, read(r#""result":{"offset":"5-1","redelivered":true}"#).unwrap());
    let (op, ret) = (&flat[0].op, flat[0].ret().unwrap());
    assert_eq!(
        history::Operation::read_completion(op, &history::Operation::completion(op, ret)).as_ref(),
        Ok(ret)
    );
    for wrong in [
        r#""offset":1.5"#,
        r#""redelivered":1"#,
        r#""confirmed":true"#,
        r#""result":3"#,
        r#""offset":1,"result":{"offset":2}"#,
    ] {
        assert!(read(wrong).is_err(), "{wrong}");
    }
}

/// Builds a history of these ops, followed by enough empty dequeues to prove a loss.
fn drained(ops: &[&str]) -> History<Op, Ret> {
    script(&[ops, &["9 dequeue null -> ok null"; 5]].concat()).unwrap()
}

/// Checks a history, and returns the reason for the verdict followed by the checker's remarks.
fn report_text(queue: Queue, history: &History<Op, Ret>) -> String {
    let assessment = queue.assess(history, &Budget::default());
    let reason = match assessment.verdict {
        Verdict::Invalid { witness } => witness.sentence,
        _ => assessment.caveat.map_or_default(|caveat| caveat.to_string()),
    };
    format!("{reason}\n{}", assessment.remarks.join("\n"))
}

#[test]
fn unacked_message_must_be_redelivered_even_if_its_enqueue_timed_out() {
    let ops = ["0 enqueue 1 -> info 1", "1 dequeue null -> ok 1", "1 close null -> ok null"];
    assert_eq!(verdict(AT_LEAST_ONCE, &drained(&ops)), "lost");
    assert_eq!(verdict(AT_LEAST_ONCE, &drained(&ops[..1])), "valid");
    assert!(report_text(AT_LEAST_ONCE, &drained(&ops)).contains("--always-ack"));
}

#[test]
fn message_is_lost_only_if_every_holder_gave_it_back() {
    let taken = ["0 enqueue 1 -> ok 1", "1 dequeue null -> ok 1", "2 dequeue null -> ok 1"];
    let closes = ["2 close null -> ok null", "1 close null -> ok null"];
    let after = |closes: &[&str]| verdict(AT_LEAST_ONCE, &drained(&[&taken, closes].concat()));
    assert_eq!(after(&closes[..1]), "unknown");
    assert_eq!(after(&closes[1..]), "unknown");
    assert_eq!(after(&closes), "lost");
}

#[test]
fn close_gives_back_the_messages_of_all_queues() {
    let exactly_once = Queue { is_exactly_once: true, ..AT_LEAST_ONCE };
    for key_of_close in [None, Some("other")] {
        let ops = [
            "0 enqueue 1 -> ok 1",
            "1 dequeue null -> ok 1",
            "1 close null -> ok null",
            "2 dequeue null -> ok 1",
        ];
        let mut history = script::<Op>(&ops).unwrap();
        for attempt in &mut history.attempts {
            attempt.key =
                if attempt.op == Op::Close { key_of_close } else { Some("q") }.map(history::Key::new);
        }
        assert_eq!(verdict(exactly_once, &history), "valid");
    }
}

#[test]
fn close_of_an_idle_consumer_keeps_the_proof_of_a_loss() {
    let acked = ["0 enqueue 1 -> ok 1", "0 enqueue 2 -> ok 2", "1 dequeue null -> ok 1", "1 ack 1 -> ok 1"];
    let closes = ["1 close null -> ok null", "9 close null -> ok null"];
    let ops = [&acked[..], &["9 dequeue null -> ok null"; 5], &closes].concat();
    assert_eq!(verdict(AT_LEAST_ONCE, &script(&ops).unwrap()), "lost");
}

#[test]
fn destructive_pop_without_a_response_explains_one_missing_message() {
    let at_most_once = Queue { is_at_most_once: true, ..AT_LEAST_ONCE };
    let after = |enqueues: &[&str]| {
        let ops = [enqueues, &["1 dequeue null -> info null"], &["9 dequeue null -> ok null"; 5]].concat();
        verdict(at_most_once, &script(&ops).unwrap())
    };
    assert_eq!(after(&["0 enqueue 1 -> ok 1"]), "valid");
    assert_eq!(after(&["0 enqueue 1 -> ok 1", "0 enqueue 2 -> ok 2"]), "lost");
}

#[test]
fn timeout_explains_an_order_or_a_loss_but_not_both() {
    let fifo = Queue { is_fifo: true, ..AT_LEAST_ONCE };
    let enqueues = ["0 enqueue 1 -> ok 1", "0 enqueue 2 -> ok 2", "0 enqueue 3 -> ok 3"];
    let timeouts = ["4 dequeue null -> info null", "5 dequeue null -> info null"];
    let reversed = ["1 dequeue null -> ok 3", "1 dequeue null -> ok 2"];
    let with = |count: usize| drained(&[&enqueues, &timeouts[..count], &reversed].concat());
    assert_eq!(verdict(fifo, &with(1)), "lost");
    assert_eq!(verdict(fifo, &with(2)), "unknown");
    assert_eq!(verdict(AT_LEAST_ONCE, &with(1)), "unknown");
}

#[test]
fn redelivered_flag_requires_an_earlier_dequeue() {
    let fifo = Queue { is_fifo: true, ..AT_LEAST_ONCE };
    let enqueues = ["0 enqueue 1 -> ok 1", "0 enqueue 2 -> ok 2", "0 enqueue 3 -> ok 3"];
    let marked = [3, 2, 1].map(|message| format!(r#"1 dequeue null -> ok {message} "redelivered":true"#));
    let after =
        |ops: &[&str]| script(&[&enqueues, ops, &marked.each_ref().map(String::as_str)].concat()).unwrap();
    let explanations = ["4 dequeue null -> ok null", "5 dequeue null -> info null"];
    assert_eq!(verdict(fifo, &after(&[])), "unknown");
    assert_eq!(verdict(fifo, &after(&explanations[..1])), "unknown");
    assert_eq!(verdict(fifo, &after(&explanations)), "valid");
    assert_eq!(verdict(AT_LEAST_ONCE, &after(&[])), "valid");
}

#[test]
fn batch_must_not_exceed_its_limit() {
    let with = |limit: u8| {
        let dequeue = format!(r#"1 dequeue {{"max":{limit}}} -> ok [1,2]"#);
        verdict(AT_LEAST_ONCE, &script(&["0 enqueue 1 -> ok 1", "0 enqueue 2 -> ok 2", &dequeue]).unwrap())
    };
    assert_eq!([with(1), with(2)], ["oversized-batch", "valid"]);
}

#[test]
fn early_drain_is_explained_once() {
    let ops = ["0 enqueue 1 -> ok 1", "1 dequeue null -> ok 1", "1 nack 1 -> ok 1", "2 drain null -> ok []"];
    let text = report_text(AT_LEAST_ONCE, &script(&ops).unwrap());
    assert_eq!(
        text.matches("a `drain` that begins at least 4 s after it was given back").count(),
        1,
        "{text}"
    );
}
