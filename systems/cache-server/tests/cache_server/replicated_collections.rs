//! Tests that a replica stays equal to its primary by applying the primary's mutations. The tests use two
//! stores directly, without a server process.

use std::collections::{BTreeSet, VecDeque};

use cache::command::table;
use cache::mutation::Mutation;
use cache::reply::{Counted, Counts};
use cache::store::{Context, Limit, Packing, Policy};
use cache::watches::Watches;
use cache::{Millis, Store};

use crate::against_redis::Random;
use crate::random_commands::{OF_COLLECTIONS, OF_STREAMS, command};

/// A store and its replica.
struct Pair {
    primary: Store,
    replica: Store,
    /// The primary's clock.
    now: Millis,
    /// The mutations that the last command produced on the primary.
    changes: Vec<Mutation>,
}

impl Pair {
    fn new() -> Pair {
        Pair {
            primary: Store::with_random_seed(1),
            replica: Store::with_random_seed(1),
            now: Millis(1),
            changes: Vec::new(),
        }
    }

    /// Executes a command on the primary, and replicates it. Returns the lines of the reply, without the RESP
    /// length headers.
    fn run(&mut self, command: &str) -> Vec<String> {
        let words: Vec<&[u8]> = command.split_whitespace().map(str::as_bytes).collect();
        let mut reply = Vec::new();
        let mut context = Context {
            now: self.now,
            database: 0,
            out: Counted { out: &mut reply, speaks_resp3: false, counts: &mut Counts::default() },
            watches: &mut Watches::default(),
            packing: Packing::default(),
            has_room: None,
        };
        self.changes.clear();
        self.primary.run(table::find(&words).unwrap(), &words, &mut context, Some(&mut self.changes));
        self.replica.apply_mutations(&self.changes);
        let lines = str::from_utf8(&reply).unwrap().lines();
        lines.filter(|line| !line.starts_with(['*', '$'])).map(str::to_owned).collect()
    }

    /// Asserts that the primary equals both the replica and a store rebuilt from a snapshot of the primary.
    fn assert_equal(&self) {
        let mut copy = Store::default();
        copy.apply_mutations(&self.primary.mutations());
        assert!(self.primary == self.replica && self.primary == copy);
        assert_eq!([self.replica.digest(), copy.digest()], [self.primary.digest(); 2]);
    }
}

/// Returns a random member, which is usually short. One in 50 is padded to test the storage limits: a length
/// of 255 needs a longer encoding than 254, and 3000 bytes exceed a block.
fn member(random: &mut Random) -> String {
    let width = if random.below(50) == 0 { [254, 255, 3000][random.below(3)] } else { 1 };
    format!("{:0width$}", random.below(30_000))
}

#[test]
fn replica_follows_random_commands() {
    let (mut pair, mut random) = (Pair::new(), Random::seeded());
    for step in 0..5000 {
        if step % 100 == 0 {
            let members: Vec<String> = (0..200).map(|_| member(&mut random)).collect();
            pair.run(&format!("RPUSH l {}", members.join(" ")));
            pair.run(&format!("SADD s {}", members.join(" ")));
            pair.run(&format!("ZADD y 1 {}", members.join(" 2 ")));
            pair.run("SPOP s 20");
        }
        let command = command(&mut random, if step % 4 == 0 { OF_STREAMS } else { OF_COLLECTIONS });
        pair.run(&command);
        assert!(pair.primary == pair.replica, "step {step}: {command}");
    }
    pair.assert_equal();
}

#[test]
fn large_list_behaves_like_a_deque() {
    let (mut pair, mut random) = (Pair::new(), Random::seeded());
    let mut expected = VecDeque::new();
    for step in 0..30_000 {
        let (element, index) = (member(&mut random), random.below(expected.len().max(1)));
        match random.below(if step < 20_000 { 3 } else { 6 }) {
            0 => {
                pair.run(&format!("LPUSH list {element}"));
                expected.push_front(element);
            }
            1 => {
                pair.run(&format!("RPUSH list {element}"));
                expected.push_back(element);
            }
            2 if !expected.is_empty() => {
                pair.run(&format!("LSET list {index} {element}"));
                expected[index] = element;
            }
            3 => assert_eq!(
                pair.run("LPOP list 3"),
                expected.drain(..expected.len().min(3)).collect::<Vec<_>>()
            ),
            4 => assert_eq!(pair.run("RPOP list").pop(), expected.pop_back()),
            _ => assert_eq!(pair.run(&format!("LINDEX list {index}")).first(), expected.get(index)),
        }
    }
    assert_eq!(pair.run("LRANGE list 0 -1"), Vec::from(expected));
    pair.assert_equal();
}

#[test]
fn large_sorted_set_keeps_its_ranks() {
    let (mut pair, mut random) = (Pair::new(), Random::seeded());
    let members: BTreeSet<String> = (0..20_000).map(|_| member(&mut random)).collect();
    let mut expected: Vec<(usize, String)> =
        members.into_iter().map(|member| (random.below(500), member)).collect();
    for (score, member) in &expected {
        pair.run(&format!("ZADD ranks {score} {member}"));
    }
    expected.sort();
    while expected.len() > 100 {
        let rank = random.below(expected.len());
        assert_eq!(pair.run(&format!("ZRANK ranks {}", expected[rank].1)), [format!(":{rank}")]);
        let count = if random.below(500) == 0 { 2500 } else { 2 };
        let end = expected.len().min(rank + count);
        pair.run(&format!("ZREMRANGEBYRANK ranks {rank} {}", end - 1));
        expected.drain(rank..end);
    }
    let descending: Vec<String> = expected.into_iter().rev().map(|(_, member)| member).collect();
    assert_eq!(pair.run("ZRANGE ranks 0 -1 REV"), descending);
    pair.assert_equal();
}

#[test]
fn scan_finds_every_lasting_member_across_a_failover() {
    let mut pair = Pair::new();
    for number in 0..2000 {
        pair.run(&format!("SADD set lasting{number} removed{number}"));
    }
    let (mut cursor, mut found) = ("0".to_owned(), BTreeSet::new());
    for step in 0.. {
        let mut reply = pair.run(&format!("SSCAN set {cursor} MATCH lasting*"));
        cursor = reply.remove(0);
        found.extend(reply);
        if cursor == "0" {
            assert!(step > 100, "the scan took only {step} steps");
            break;
        }
        pair.run(&format!("SREM set removed{step}"));
        std::mem::swap(&mut pair.primary, &mut pair.replica);
    }
    assert_eq!(found.len(), 2000);
}

#[test]
fn change_to_a_large_collection_is_small() {
    let mut pair = Pair::new();
    for number in 0..5000 {
        pair.run(&format!("SADD set {number}"));
    }
    pair.run("SPOP set");
    assert!(format!("{:?}", pair.changes).len() < 200, "{:?}", pair.changes);
}

#[test]
fn renamed_collection_keeps_its_members_and_its_memory() {
    let mut pair = Pair::new();
    pair.run(&format!("RPUSH old {}", "element ".repeat(1000)));
    let memory = pair.primary.used_memory();
    pair.run("RENAME old new");
    assert_eq!(pair.run("LLEN new"), [":1000"]);
    assert_eq!(pair.primary.used_memory(), memory);
    pair.assert_equal();
}

#[test]
fn collections_count_toward_the_memory_limit() {
    let mut pair = Pair::new();
    pair.primary.set_limit(Limit { bytes: 200_000, policy: Policy::AllKeysRandom });
    let members = (0..1000).map(|number| number.to_string()).collect::<Vec<_>>().join(" ");
    for key in 0..100 {
        pair.run(&format!("SADD {key} {members}"));
    }
    assert!((10..30).contains(&pair.primary.len()), "{} sets are left", pair.primary.len());
    pair.assert_equal();

    // Overwriting a collection frees its members.
    pair.primary.set_limit(Limit::default());
    for key in 0..100 {
        pair.run(&format!("SET {key} x"));
    }
    assert!(pair.primary.used_memory() < 5000, "{}", pair.primary.used_memory());
}

#[test]
fn oversized_random_sample_is_rejected() {
    let mut pair = Pair::new();
    pair.run(&format!("SADD set {}", "x".repeat(1000)));
    assert_eq!(pair.run("SRANDMEMBER set -3").len(), 3);
    for count in [-1_000_000, -2_000_000, i64::MIN] {
        assert_eq!(pair.run(&format!("SRANDMEMBER set {count}")), ["-ERR value is out of range"]);
    }
}

#[test]
fn stream_ids_keep_growing_on_a_primary_with_a_slower_clock() {
    let mut pair = Pair::new();
    pair.now = Millis(900);
    assert_eq!(pair.run("XADD log MAXLEN 0 * f v"), ["900-0"]);

    pair.now = Millis(100);
    std::mem::swap(&mut pair.primary, &mut pair.replica);
    assert_eq!(pair.run("XADD log MAXLEN 0 * f v"), ["900-1"]);

    // Rebuild the primary from a snapshot of the replica. The stream's last ID must survive, although no
    // entries are left.
    pair.primary = Store::default();
    pair.primary.apply_mutations(&pair.replica.mutations());
    pair.run("RENAME log renamed");
    pair.run("COPY renamed copied");
    assert_eq!(pair.run("XADD copied * f v"), ["900-2"]);
    pair.assert_equal();
}

#[test]
fn digest_includes_the_last_id_of_an_empty_stream() {
    let mut pair = Pair::new();
    pair.run("XADD log MAXLEN 0 1 f v");
    let before = pair.primary.digest();
    pair.run("XADD log MAXLEN 0 2 f v");
    assert_ne!(pair.primary.digest(), before);
}

#[test]
fn large_stream_is_replicated_in_small_changes() {
    let mut pair = Pair::new();
    let mut random = Random::seeded();
    let mut expected = VecDeque::new();
    for time in 1..20_000 {
        let entry = [format!("{time}-0"), "f".to_owned(), member(&mut random)];
        pair.run(&format!("XADD log MAXLEN 8000 {}", entry.join(" ")));
        expected.push_back(entry);
        if expected.len() > 8000 {
            expected.pop_front();
        }
        if random.below(4) == 0 {
            let [id, ..] = expected.remove(random.below(expected.len())).unwrap();
            assert_eq!(pair.run(&format!("XDEL log {id} {id}")), [":1"]);
        }
    }
    assert_eq!(pair.run("XRANGE log - +"), Vec::from(expected).concat());
    pair.assert_equal();

    pair.run("XADD log MAXLEN 0 * f v");
    assert!(format!("{:?}", pair.changes).len() < 500, "{:?}", pair.changes);
    assert!(pair.primary.used_memory() < 5000, "{}", pair.primary.used_memory());
    pair.assert_equal();
}
