//! `harness check` on histories of queues, logs and sessions.

use std::fs;
use std::path::Path;
use std::process::Command;

const RECORDED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../shared/inputs/queues");

/// Runs `harness check` on this history. Returns the exit code, and stdout, stderr and any `page.html` as one
/// string.
pub(super) fn check(history: &[u8], flags: &str) -> (i32, String) {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("history"), history).unwrap();
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    let output =
        harness.args(["check", "history"]).args(flags.split_whitespace()).current_dir(&dir).output().unwrap();
    let page = fs::read(dir.path().join("page.html")).unwrap_or_default();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr, page].concat()).unwrap())
}

/// Returns EDN for sequential ops, one second apart. Each tuple is a process, function, argument and result.
fn edn(ops: &[(u8, &str, &str, &str)]) -> Vec<u8> {
    let lines = ops.iter().zip(0_u64..).flat_map(|((process, f, asked, answered), second)| {
        let time = second * 1_000_000_000;
        [("invoke", asked), ("ok", answered)].map(|(kind, value)| {
            format!("{{:time {time} :process {process} :type :{kind} :f :{f} :value {value}}}\n")
        })
    });
    lines.collect::<String>().into()
}

#[track_caller]
pub(super) fn assert_checks(history: &[u8], flags: &str, code: i32, words: &str) {
    let (found, printed) = check(history, flags);
    assert!(found == code && printed.contains(words), "{flags}: exit code {found}\n{printed:.3000}");
}

#[test]
fn guarantees_of_a_queue_are_checked_on_request() {
    let history = edn(&[
        (0, "enqueue", "1", "1"),
        (0, "enqueue", "2", "2"),
        (1, "dequeue", "nil", "2"),
        (1, "dequeue", "nil", "1"),
        (1, "dequeue", "nil", "1"),
    ]);
    for rule in ["overtaken message", "repeated message"] {
        assert_checks(&history, "--expect fifo,exactly-once --json", 1, rule);
    }
    assert_checks(&history, "", 0, "repeated (Jepsen: duplicated): 1, allowed without --expect exactly-once");
    assert_checks(&history, "--expect exactly-once", 1, "repeated: ");
    assert_checks(&history, "--expect fifo", 1, "overtaken: 1 was enqueued before 2");
    assert_checks(&history, "--expect monotonic-reads", 254, "applies only to the register workload");
    assert_checks(&history, "--expect fifi", 254, "exactly-once, fifo");
}

#[test]
fn loss_depends_on_the_time_of_redelivery() {
    let mut ops = vec![(0, "enqueue", "1", "1")];
    ops.extend([(1, "dequeue", "nil", "nil"); 6]);
    let history = edn(&ops);
    assert_checks(&history, "--html page.html", 1, r#""lost":{"count":1"#);
    assert_checks(&history, "--redelivery 10", 2, "1 acknowledged message is unseen");
    assert_checks(&history, "--redelivery 10 --online", 2, "--online had no effect");
}

#[test]
fn unacknowledged_message_is_lost_only_with_a_time_of_redelivery() {
    let mut ops = vec![(0, "enqueue", "1", "1"), (1, "dequeue", "nil", "1"), (1, "close", "nil", "nil")];
    ops.extend([(2, "dequeue", "nil", "nil"); 6]);
    assert_checks(&edn(&ops), "", 2, "redelivery time with --redelivery");
    assert_checks(&edn(&ops), "--redelivery 3", 1, "lost: ");
}

#[test]
fn threads_may_share_a_file_but_joined_files_are_rejected() {
    let line = |time: u64, process: u8, kind: &str| {
        format!(r#"{{"time":{time},"process":{process},"type":"{kind}","f":"enqueue","value":{process}}}"#)
            + "\n"
    };
    let shared = [line(20, 0, "invoke"), line(10, 1, "invoke"), line(40, 0, "ok"), line(30, 1, "ok")];
    assert_checks(shared.concat().as_bytes(), "", 2, "unseen");
    let joined = [line(30, 0, "invoke"), line(40, 0, "ok"), line(10, 1, "invoke"), line(20, 1, "ok")];
    assert_checks(joined.concat().as_bytes(), "", 254, "--together");
}

#[test]
fn kafka_transactions_are_reported_as_unsupported() {
    let history = edn(&[(0, "txn", "[[:send 1 7] [:poll]]", "[[:send 1 [0 7]] [:poll {}]]")]);
    assert_checks(&history, "", 254, "Kafka's transactions are not supported");
}

#[test]
fn sessions_allow_stale_reads_but_not_going_back() {
    let mut ops = vec![
        (0, "write", "1", "1"),
        (0, "write", "2", "2"),
        (1, "read", "nil", "1"),
        (1, "read", "nil", "2"),
    ];
    assert_checks(&edn(&ops), "", 1, "verdict: invalid");
    assert_checks(&edn(&ops), "--expect monotonic-reads", 0, "not linearizability");
    assert_checks(&edn(&ops), "--expect read-your-writes", 2, "Nothing to check");
    ops.push((1, "read", "nil", "1"));
    assert_checks(
        &edn(&ops),
        "--expect monotonic-reads,read-your-writes",
        1,
        "monotonic-reads: process 1's read",
    );
}

#[test]
#[ignore = "needs ../shared; CI runs this test if that directory exists"]
fn shared_histories_of_brokers_have_their_verdicts() {
    for (name, code, words) in [
        ("redis-7.0.15-lost.jsonl.gz", 1, "INVALID  lost message"),
        ("nats-2.9.10-delivered-after-ack.jsonl.gz", 1, "\n  delivered-after-ack: process"),
        ("rabbitmq-4.2.5-clean.jsonl.gz", 0, "verdict: valid"),
        ("rabbitmq-not-drained.jsonl.gz", 2, "messages are unseen"),
        ("total-queue-lost.edn", 1, "lost: 1, not allowed"),
        ("kafka-lost.edn", 1, "lost (Jepsen: lost-write): 1, not allowed"),
    ] {
        let unpacked = Command::new("gzip").arg("-dcf").arg(Path::new(RECORDED).join(name)).output().unwrap();
        assert_checks(&unpacked.stdout, "", code, words);
    }
}
