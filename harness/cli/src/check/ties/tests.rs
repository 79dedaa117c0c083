use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write as _;

use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value, json};

use crate::check::testing::check;

const CLIENTS: usize = 3;

/// A correct system that executes one op at a time.
#[derive(Default)]
struct System {
    /// A counter that supplies a unique value for each write.
    last: u64,
    register: Option<u64>,
    added: Vec<u64>,
    lists: BTreeMap<u64, Vec<u64>>,
    queue: VecDeque<u64>,
    /// The message that each client has dequeued and not acknowledged.
    taken: [Option<u64>; CLIENTS],
    holder: Option<usize>,
}

/// The name of an op, its argument, and the fields of its completion.
type Op = (&'static str, Value, Value);

impl System {
    fn execute(&mut self, model: &str, client: usize, rng: &mut ChaCha8Rng) -> Op {
        let writes = rng.random_bool(0.5);
        self.last += 1;
        let new = self.last;
        let echo = |f, value: Value| (f, value.clone(), json!({ "value": value }));
        let read = |f, value: Value| (f, Value::Null, json!({ "value": value }));
        match model {
            "register" | "kv" | "set" | "counter" if writes => {
                self.register = Some(new);
                self.added.push(new);
                match model {
                    "register" => echo("write", json!(new)),
                    "kv" => echo("put", json!(new.to_string())),
                    _ => echo("add", json!(new)),
                }
            }
            "register" => read("read", json!(self.register)),
            "kv" => read("get", json!(self.register.map_or_default(|value| value.to_string()))),
            "set" => read("read", json!(self.added)),
            "counter" => read("read", json!(self.added.iter().sum::<u64>())),
            "transactions" => {
                let [appended, seen] = [(); 2].map(|()| rng.random_range(0..2));
                self.lists.entry(appended).or_default().push(new);
                let steps = |list| json!([["append", appended, new], ["r", seen, list]]);
                ("txn", steps(Value::Null), json!({ "value": steps(json!(self.lists.get(&seen))) }))
            }
            "lock" | "mutex" if self.holder == Some(client) => {
                self.holder = None;
                echo("release", Value::Null)
            }
            "lock" | "mutex" if self.holder.is_some() => ("acquire", Value::Null, json!({ "type": "fail" })),
            "lock" | "mutex" => {
                self.holder = Some(client);
                echo("acquire", Value::Null)
            }
            "queue" => match self.taken[client].take() {
                Some(message) if writes => echo("ack", json!(message)),
                Some(message) => {
                    self.queue.push_front(message);
                    echo("nack", json!(message))
                }
                None if writes => {
                    self.queue.push_back(new);
                    echo("enqueue", json!(new))
                }
                None => {
                    self.taken[client] = self.queue.pop_front();
                    read("dequeue", json!(self.taken[client]))
                }
            },
            _ => unreachable!("no system for {model}"),
        }
    }
}

/// Simulates a correct system, and returns each client's history as JSON Lines. Timestamps are rounded down
/// to a multiple of `tick`.
fn record(model: &str, seed: u64, tick: u64) -> Vec<String> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut system = System::default();
    let mut files = vec![String::new(); CLIENTS];
    let mut invoked = [None; CLIENTS];
    let mut executed: [Option<(&str, Value)>; CLIENTS] = Default::default();
    let mut write = |client: usize, time: u64, kind: &str, f: &str, fields: Value| {
        let mut line = json!({ "time": time / tick * tick, "process": client, "type": kind, "f": f });
        line.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        writeln!(files[client], "{line}").unwrap();
    };

    // In each step, one client invokes an op, has it executed, or receives its response.
    for time in 0..200 {
        let client = rng.random_range(0..CLIENTS);
        if let Some((f, fields)) = executed[client].take() {
            write(client, time, "ok", f, fields);
        } else if let Some(began) = invoked[client].take() {
            let (f, argument, fields) = system.execute(model, client, &mut rng);
            write(client, began, "invoke", f, json!({ "value": argument }));
            executed[client] = Some((f, fields));
        } else {
            invoked[client] = Some(time);
        }
    }
    files
}

/// Builds one client's history as JSON Lines. Each op is written as `BEGIN END F VALUE`, such as
/// `1 2 write 5`.
fn file(process: u64, ops: &[&str]) -> String {
    let mut file = String::new();
    for op in ops {
        let [begin, end, f, value] = op.splitn(4, ' ').collect::<Vec<_>>()[..] else { panic!("{op}") };
        let argument = if ["read", "dequeue"].contains(&f) { "null" } else { value };
        for (time, kind, value) in [(begin, "invoke", argument), (end, "ok", value)] {
            writeln!(
                file,
                r#"{{"time":{time},"process":{process},"type":"{kind}","f":"{f}","value":{value}}}"#
            )
            .unwrap();
        }
    }
    file
}

#[track_caller]
fn assert_merged(files: &[String], flags: &str, expected: &str) {
    let output = check(files, &format!("--together --time-unit ms {flags}"));
    assert!(output.contains(expected), "{flags}: expected `{expected}` in\n{output}\n{}", files.join("\n"));
}

#[test]
fn rounding_timestamps_never_makes_a_valid_history_invalid() {
    let first_seed: u64 = std::env::var("PROPTEST_RNG_SEED").map_or(0, |seed| seed.parse().unwrap());
    let seeds = if std::env::var_os("HARNESS_NIGHT").is_some() { 100 } else { 2 };
    for (model, flags) in [
        ("register", ""),
        ("register", "--expect monotonic-reads --expect read-your-writes"),
        ("kv", ""),
        ("set", ""),
        ("counter", ""),
        ("lock", ""),
        ("mutex", ""),
        ("queue", "--expect exactly-once"),
        ("transactions", "--isolation strict-serializable"),
    ] {
        for seed in (0..seeds).map(|offset| first_seed.wrapping_add(offset)) {
            // Get the expected verdict from exact timestamps. It is unknown for the queue, whose history
            // doesn't end by draining it.
            let flags = format!("--model {model} {flags}");
            let exact = check(&record(model, seed, 1), &format!("--together --time-unit ms {flags}"));
            let verdict = exact.lines().last().unwrap();
            assert!(
                verdict == "verdict: valid" || (model, verdict) == ("queue", "verdict: unknown"),
                "{exact}"
            );
            for tick in [4, 15, 50, 1000] {
                assert_merged(&record(model, seed, tick), &flags, verdict);
            }
        }
    }
}

#[test]
fn violation_between_distinct_timestamps_is_found_among_ties() {
    for (model, flags, late) in [
        ("register", "", &["500 500 write 9001", "501 501 write 9002", "502 502 read 9001"][..]),
        ("set", "", &["500 500 add 9001", "501 501 read []"]),
        (
            "queue",
            "--expect exactly-once",
            &["500 500 enqueue 9001", "501 501 dequeue 9001", "502 502 dequeue 9001"],
        ),
        ("lock", "", &["500 500 acquire null", "501 501 acquire null"]),
    ] {
        for seed in 0..2 {
            let mut files = record(model, seed, 15);
            files.extend(late.iter().zip(10..).map(|(op, process)| file(process, &[op])));
            assert_merged(&files, &format!("--model {model} {flags}"), "verdict: invalid");
            if model != "lock" {
                assert_merged(&files, &format!("--model {model} {flags}"), "9001");
            }
        }
    }
}

#[test]
fn order_within_each_client_counts_at_equal_timestamps() {
    let writer = file(0, &["7 7 write 1", "7 7 write 2", "7 7 write 3"]);
    let with = |ops: &[&str]| [writer.clone(), file(1, ops)];
    assert_merged(&with(&["7 7 read 1", "7 7 read 1", "7 7 read 1"]), "", "verdict: valid");
    assert_merged(&with(&["7 7 write 4", "7 7 write 5", "7 7 read 4"]), "", "process 1 read 4");
    assert_merged(&with(&["7 7 read 2", "7 7 read 1"]), "", "keeps each client's own ops in sequence");
}

#[test]
fn lock_may_pass_on_when_its_holder_times_out() {
    let mut holder = file(0, &["1 2 acquire null"]);
    holder.push_str("{\"time\":3,\"process\":0,\"type\":\"invoke\",\"f\":\"acquire\"}\n");
    holder.push_str("{\"time\":9,\"process\":0,\"type\":\"info\",\"f\":\"acquire\"}\n");
    let next = file(1, &["4 9 acquire null", "9 10 release null"]);
    assert_merged(&[next, holder], "", "verdict: valid");
}

#[test]
fn single_file_keeps_its_line_order_and_names_the_tie() {
    let with_read_at = |time: u64| {
        let lines = file(0, &["1 2 write 1", "3 4 write 2"]) + &file(1, &[&format!("{time} 9 read 1")]);
        check(&[lines], "")
    };
    let note = "index 3 and 4 have the same timestamp";
    assert!(with_read_at(4).contains(note) && with_read_at(4).contains("verdict: invalid"));
    assert!(!with_read_at(5).contains(note));
}
