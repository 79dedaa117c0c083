//! The checker against a model of a broker, with and without bugs, and against short histories.

use checker::{Budget, Caveat, Verdict};
use history::{History, Outcome};
use rand::RngExt as _;

use super::*;
use crate::messages::testing::{Call, MILLISECOND, run, script};
use crate::messages::{Anomaly, Message, Offset};

const AT_LEAST_ONCE: Queue = Queue {
    is_fifo: false,
    is_exactly_once: false,
    flags_repeats: false,
    redelivery: Duration::from_secs(3),
};
const STRICT: Queue = Queue { is_fifo: true, flags_repeats: true, ..AT_LEAST_ONCE };

struct Stored {
    message: Message,
    offset: Offset,
    /// Present once it has been delivered.
    hidden_until: Option<u64>,
}

/// A queue that delivers a message again after three seconds. Its bug strikes now and then.
#[derive(Default)]
struct Broker {
    bug: Option<Anomaly>,
    messages: Vec<Stored>,
    last_offset: i64,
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
                let mut visible =
                    self.messages.iter_mut().filter(|stored| stored.hidden_until <= Some(call.now));
                visible.next().map_or(Ret::Empty, |stored| {
                    let redelivered =
                        stored.hidden_until.is_some() && self.bug != Some(Anomaly::UnflaggedRepeat);
                    stored.hidden_until = Some(call.now + 3000 * MILLISECOND);
                    Ret::Delivered {
                        message: stored.message.clone(),
                        offset: Some(stored.offset),
                        redelivered: Some(redelivered),
                    }
                })
            }
            Op::Ack(message) => {
                let stored = self
                    .messages
                    .iter()
                    .position(|stored| stored.message == *message && stored.hidden_until.is_some());
                if let Some(stored) = stored.filter(|_| bug != Some(Anomaly::DeliveredAfterAck)) {
                    self.messages.remove(stored);
                }
                Ret::Acked { confirmed: true }
            }
            Op::Drain => unreachable!("clients do not send it"),
        })
    }
}

fn history(bug: Option<Anomaly>, seed: u64, ops: u64) -> History<Op, Ret> {
    let mut broker = Broker { bug, ..Broker::default() };
    run(&STRICT, seed, ops, |call, op| broker.serve(call, op))
}

/// `valid`, `unknown`, `unfit`, or the anomaly that makes the history invalid.
fn verdict(queue: Queue, history: &History<Op, Ret>) -> String {
    let assessment = queue.assess(history, &Budget::default());
    match (assessment.verdict, assessment.caveat) {
        (Verdict::Invalid { witness }, _) => witness.sentence.split(':').next().unwrap().to_owned(),
        (_, Some(Caveat::Unfit(_))) => "unfit".to_owned(),
        (_, Some(_)) => "unknown".to_owned(),
        (_, None) => "valid".to_owned(),
    }
}

#[test]
fn correct_broker_raises_no_alarm() {
    let mut counted = std::collections::BTreeSet::new();
    for seed in 0..crate::seeds(10_000) {
        let history = history(None, seed, 30);
        assert_eq!(verdict(STRICT, &history), "valid", "seed {seed}");
        if seed < 100 {
            counted.extend(STRICT.find(&history.attempts).anomalies());
        }
    }
    assert_eq!(
        counted,
        [Anomaly::Repeated, Anomaly::OvertakenByRedelivery, Anomaly::UnknownButDelivered].into()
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
fn timeout_at_one_node_restarts_the_drain_at_all() {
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
            drain.observe(Some(history::NodeId(node)), lasted, &Op::Dequeue(None), outcome);
        }
        drain.empty_for().unwrap().as_millis()
    };
    assert_eq!(empty_for(2), 1007 - 1005);
    assert_eq!(empty_for(999), 1007 - 1, "a replica refuses at once");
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
fn details_are_read_in_both_forms_or_refused() {
    let read = |fields: &str| {
        script::<Op>(&[&format!("0 dequeue null -> ok 7 {fields}")]).map(|history| history.attempts)
    };
    let flat = read(r#""offset":[5,1],"redelivered":true"#).unwrap();
    assert_eq!(flat, read(r#""result":{"offset":"5-1","redelivered":true}"#).unwrap());
    let (op, ret) = (&flat[0].op, flat[0].ret().unwrap());
    assert_eq!(history::Operation::read_answer(op, &history::Operation::answer(op, ret)).as_ref(), Ok(ret));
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
