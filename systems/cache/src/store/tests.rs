//! Tests the store against a simple model, and tests its memory limit.

use std::collections::BTreeMap;

use bytes::Bytes;
use proptest::prelude::*;

use super::pipeline::AHEAD;
use super::{Limit, Millis, Policy, Store};
use crate::Command;
use crate::command::Expires;
use crate::effect::Effect;
use crate::mutation::{Log, Mutation};

const NOW: Millis = Millis(1 << 20);

/// Executes a command, given as words, and returns the reply.
fn run(store: &mut Store, journal: &mut Vec<Mutation>, now: Millis, words: &[&[u8]]) -> String {
    let words: Vec<Bytes> = words.iter().map(|word| Bytes::copy_from_slice(word)).collect();
    let mut out = Vec::new();
    let command = Command::parse(&words, now).expect("a valid command");
    command.as_call(now, &mut out, |spec, words, context| store.run(spec, words, context, Some(journal)));
    String::from_utf8_lossy(&out).into_owned()
}

/// Stores a key, and returns whether it was accepted.
fn set(store: &mut Store, now: Millis, key: usize, length: usize, until: Option<u64>) -> bool {
    let (key, value) = (format!("key{key:05}"), vec![b'x'; length]);
    let until = until.map(|until| until.to_string());
    let mut words = vec![b"SET", key.as_bytes(), &value];
    words.extend(until.iter().flat_map(|until| [b"PXAT", until.as_bytes()]));
    run(store, &mut Vec::new(), now, &words) == "+OK\r\n"
}

fn has(store: &Store, key: usize) -> bool {
    store.keys.find(format!("key{key:05}").as_bytes()).is_some()
}

#[derive(Clone, Debug)]
enum Step {
    Set { key: u8, length: usize, until: Option<u64> },
    Append { key: u8, length: usize },
    Expire { key: u8, until: Option<u64> },
    Del { key: u8 },
    Pass { time: u64 },
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    // Generate short values, values near the 4 KiB limit of the slab allocator, and values far above it.
    let length = || prop_oneof![0..200_usize, 4000..4200_usize, 0..20_000_usize];
    let until = || proptest::option::of(NOW.0 + 1..NOW.0 + 1000);
    let step = prop_oneof![
        5 => (any::<u8>(), length(), until()).prop_map(|(key, length, until)| Step::Set { key, length, until }),
        2 => (any::<u8>(), length()).prop_map(|(key, length)| Step::Append { key, length }),
        2 => (any::<u8>(), until()).prop_map(|(key, until)| Step::Expire { key, until }),
        3 => any::<u8>().prop_map(|key| Step::Del { key }),
        1 => (0..50_u64).prop_map(|time| Step::Pass { time }),
    ];
    prop::collection::vec(step, 1..300)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    /// The store must match a `BTreeMap`, even though removals and resizes move its entries around in memory.
    #[test]
    fn content_matches_model(steps in steps()) {
        let (mut store, mut copy, mut now) = (Store::with_random_seed(3), Store::default(), NOW);
        let mut expected: BTreeMap<Vec<u8>, (Vec<u8>, Option<u64>)> = BTreeMap::new();
        for (number, step) in steps.into_iter().enumerate() {
            let fill = b'a' + u8::try_from(number % 26).unwrap();
            let name = |key: u8| format!("k{}", u16::from(key) * 7).into_bytes();
            let mut journal = Vec::new();
            let mut run = |words: &[&[u8]]| run(&mut store, &mut journal, now, words);
            match step {
                Step::Set { key, length, until } => {
                    let value = vec![fill; length];
                    match until.map(|until| until.to_string()) {
                        Some(until) => run(&[b"SET", &name(key), &value, b"PXAT", until.as_bytes()]),
                        None => run(&[b"SET", &name(key), &value]),
                    };
                    expected.insert(name(key), (value, until));
                }
                Step::Append { key, length } => {
                    run(&[b"APPEND", &name(key), &vec![fill; length]]);
                    expected.entry(name(key)).or_default().0.extend(vec![fill; length]);
                }
                Step::Expire { key, until } => {
                    match until {
                        Some(until) => run(&[b"PEXPIREAT", &name(key), until.to_string().as_bytes()]),
                        None => run(&[b"PERSIST", &name(key)]),
                    };
                    expected.entry(name(key)).and_modify(|entry| entry.1 = until);
                }
                Step::Del { key } => {
                    run(&[b"DEL", &name(key)]);
                    expected.remove(&name(key));
                }
                Step::Pass { time } => now.0 += time,
            }
            store.expire_noting(now, usize::MAX, &mut Log(Some(&mut journal)));
            expected.retain(|_, (_, until)| until.is_none_or(|until| until > now.0));
            copy.apply_mutations(&journal);
        }
        let mut found = BTreeMap::new();
        for entry in store.keys.iter() {
            found.insert(entry.key().to_vec(), (entry.value().to_vec(), entry.expires().map(|at| at.0)));
        }
        prop_assert_eq!(store.len(), expected.len());
        prop_assert_eq!(&found, &expected);
        prop_assert_eq!(store.digest(), copy.digest(), "the effects make an equal copy");
        prop_assert!(store == copy);
        for key in expected.into_keys() {
            run(&mut store, &mut Vec::new(), now, &[b"DEL", &key]);
        }
        prop_assert_eq!(store.keys.bytes() - store.keys.index_bytes(), 0, "removed entries take no memory");
    }

    /// Prefetching covers the complete requests of a pipeline, no matter where its bytes are cut off.
    #[test]
    fn read_ahead_covers_complete_requests(
        requests in prop::collection::vec((0..20_u8, proptest::option::of(0..1200_usize), any::<bool>()), 1..30),
        cut in any::<prop::sample::Index>(),
    ) {
        let mut bytes = Vec::new();
        let mut ends = Vec::new();
        for (key, length, lower) in &requests {
            let (key, value) = (vec![b'k'; (*key).into()], length.map(|length| vec![b'\r'; length]));
            let name = match (&value, lower) {
                (Some(_), false) => "SET",
                (Some(_), true) => "set",
                (None, false) => "GET",
                (None, true) => "get",
            };
            let words = [Some(name.as_bytes()), Some(&key), value.as_deref()];
            let words: Vec<&[u8]> = words.into_iter().flatten().collect();
            bytes.extend(format!("*{}\r\n", words.len()).bytes());
            for word in &words {
                bytes.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
            }
            ends.push(bytes.len());
        }
        let cut = cut.index(bytes.len() + 1);
        let complete = ends.iter().filter(|end| **end <= cut).count();
        prop_assert_eq!(Store::default().read_ahead(0, &bytes[..cut]), complete.min(AHEAD));
    }
}

#[test]
fn read_ahead_stops_at_other_requests() {
    let store = Store::default();
    let set = b"*3\r\n$3\r\nSET\r\n$1\r\na\r\n$3\r\nxyz\r\n";
    let get = b"*2\r\n$3\r\nGET\r\n$1\r\na\r\n";
    let all = [&set[..], get, b"*1\r\n$4\r\nPING\r\n", get].concat();
    assert_eq!(store.read_ahead(0, &all), 2);
    assert_eq!(store.read_ahead(0, &get.repeat(100)), AHEAD);
}

#[test]
fn size_classes_are_the_smallest_that_fit() {
    use super::entries::{class, size};
    for length in 1..=4096 {
        let fits = class(length);
        assert!(size(fits) >= length && (fits == 1 || size(fits - 1) < length), "{length}");
        assert!(size(fits) - length < 256, "{length}");
    }
    assert!(class(4097) > class(4096));
}

/// The hash table's memory per key must stay nearly constant as keys are added. If all of the table's
/// partitions were resized at the same time, the memory would double in one step.
#[test]
fn table_memory_per_key_is_even() {
    let mut store = Store::with_random_seed(256);
    for key in 0..400_000 {
        store.keys.put(format!("{key}").as_bytes(), b"", Expires::Never);
        if key > 100_000 && key % 10_000 == 0 {
            let each = store.keys.index_bytes() / key;
            assert!((8..=11).contains(&each), "{each} bytes for each of {key} keys");
        }
    }
}

#[test]
fn appending_does_not_copy_the_value_each_time() {
    let mut store = Store::default();
    store.keys.put(b"a", &vec![0; 100_000], Expires::Never);
    let mut sizes = std::collections::BTreeSet::new();
    for _ in 0..100_000 {
        store.keys.append(b"a", b"x");
        sizes.insert(store.used_memory());
    }
    assert!(sizes.len() < 5, "the memory grew {} times", sizes.len());
}

#[test]
fn noeviction_rejects_commands_that_need_memory() {
    let mut store = Store::default();
    store.set_limit(Limit { bytes: 10_000, policy: Policy::NoEviction });
    let accepted = (0..1000).take_while(|key| set(&mut store, NOW, *key, 100, None)).count();
    assert!((60..100).contains(&accepted), "{accepted}");
    let mut ask = |words: &[&[u8]]| run(&mut store, &mut Vec::new(), NOW, words);
    let full = "-OOM command not allowed when used memory > 'maxmemory'.\r\n";
    assert_eq!(ask(&[b"INCR", b"n"]), full);
    assert_eq!(ask(&[b"MSET", b"n", b"1"]), full);
    assert_eq!(ask(&[b"EXISTS", b"key00000"]), ":1\r\n");
    assert_eq!(ask(&[b"DEL", b"key00000", b"key00001", b"key00002"]), ":3\r\n");
    assert_eq!(ask(&[b"INCR", b"n"]), ":1\r\n");
    assert_eq!(store.evicted(), 0);
}

#[test]
fn allkeys_lru_removes_keys_that_are_not_used() {
    let mut store = Store::with_random_seed(4);
    store.set_limit(Limit { bytes: 300_000, policy: Policy::AllKeysLru });
    let (mut now, mut journal) = (NOW, Vec::new());
    for key in 0..6000 {
        now.0 += 100;
        assert!(set(&mut store, now, key, 100, None));
        // Keep reading the first 100 keys, so that LRU doesn't evict them.
        run(&mut store, &mut journal, now, &[b"GET", format!("key{:05}", key % 100).as_bytes()]);
        assert!(store.used_memory() <= 301_000, "{}", store.used_memory());
    }
    let used = (0..100).filter(|key| has(&store, *key)).count();
    assert!(used >= 95, "{used} of 100 keys that were read often are left");
    let old = (100..3000).filter(|key| has(&store, *key)).count();
    assert!(old < 100, "{old} old keys are left");
    assert_eq!(store.evicted(), 6000 - store.len() as u64);
    let evicted = journal.iter().filter(|change| matches!(change, Mutation::Key(Effect::Evicted(_)))).count();
    assert!(evicted > 0 && evicted == journal.len(), "replicas learn which keys were removed");
}

#[test]
fn volatile_policies_spare_keys_that_never_expire() {
    for policy in [Policy::VolatileLru, Policy::VolatileTtl, Policy::VolatileRandom] {
        let mut store = Store::default();
        store.set_limit(Limit { bytes: 100_000, policy });
        for key in 0..2000 {
            let until = (key >= 300).then_some(NOW.0 + 1_000_000 - key as u64);
            assert!(set(&mut store, Millis(NOW.0 + key as u64 * 300), key, 100, until), "{policy}");
        }
        assert!((0..300).all(|key| has(&store, key)), "{policy}");
        let first = (300..600).filter(|key| has(&store, *key)).count();
        // Keys 300 to 599 are the oldest that can be evicted, but they expire last. Only `volatile-ttl`
        // should keep them.
        assert!(if policy == Policy::VolatileTtl { first == 300 } else { first < 30 }, "{policy}: {first}");
        let accepted = (3000..6000).take_while(|key| set(&mut store, NOW, *key, 100, None)).count();
        assert!((200..1000).contains(&accepted), "{policy}: {accepted} keys replaced all that expire");
    }
}

#[test]
fn allkeys_lfu_keeps_keys_that_were_used_often() {
    let fill = |policy, minutes: u64| {
        let mut store = Store::default();
        store.set_limit(Limit { bytes: 300_000, policy });
        let mut journal = Vec::new();
        for key in (0..100).cycle().take(10_000) {
            if key < 100 && !has(&store, key) {
                assert!(set(&mut store, NOW, key, 100, None));
            }
            run(&mut store, &mut journal, NOW, &[b"GET", format!("key{key:05}").as_bytes()]);
        }
        let later = Millis(NOW.0 + minutes * 60_000);
        // A different length moves the entry, and its LFU counter must move with it.
        assert!((0..50).all(|key| set(&mut store, later, key, 200, None)));
        assert!((100..6000).all(|key| set(&mut store, Millis(later.0 + 1000), key, 100, None)));
        (0..100).filter(|key| has(&store, *key)).count()
    };
    assert_eq!(fill(Policy::AllKeysLfu, 0), 100);
    assert!(fill(Policy::AllKeysLru, 0) < 10, "they were not used lately");
    assert!(fill(Policy::AllKeysLfu, 300) < 50, "they were not used for hours");
}

#[test]
fn allkeys_random_removes_any_key() {
    let mut store = Store::default();
    store.set_limit(Limit { bytes: 100_000, policy: Policy::AllKeysRandom });
    assert!((0..2000).all(|key| set(&mut store, NOW, key, 100, None)));
    let [old, new] = [0..1000, 1000..2000].map(|keys| keys.filter(|key| has(&store, *key)).count());
    assert!(
        old > 50 && new > old && store.used_memory() <= 101_000,
        "{old} of 1000 old keys, {new} new ones"
    );
}

#[test]
fn eviction_is_the_same_each_time() {
    let fill = || {
        let mut store = Store::default();
        store.set_limit(Limit { bytes: 50_000, policy: Policy::AllKeysLru });
        for key in 0..3000 {
            set(&mut store, Millis(key as u64 * 50), key, key % 500, None);
        }
        store.digest()
    };
    assert_eq!(fill(), fill());
}

#[test]
fn renamed_hash_is_not_sent_again() {
    let (mut store, mut copy, mut journal) = (Store::default(), Store::default(), Vec::new());
    let long = [b'x'; 1000];
    let mut execute = |words: &[&[u8]]| run(&mut store, &mut journal, NOW, words);
    execute(&[b"HSET", b"a", b"field", &long]);
    execute(&[b"EXPIRE", b"a", b"100"]);
    execute(&[b"RENAME", b"a", b"renamed"]);
    execute(&[b"COPY", b"renamed", b"copied"]);
    assert_eq!(
        execute(&[b"HSTRLEN", b"copied", b"field"]) + &execute(&[b"TTL", b"renamed"]),
        ":1000\r\n:100\r\n"
    );
    assert!(journal.iter().map(Mutation::size).sum::<usize>() < 2 * long.len());
    copy.apply_mutations(&journal);
    assert_eq!(store, copy);
    assert_eq!(run(&mut store, &mut Vec::new(), NOW, &[b"DEL", b"a", b"renamed", b"copied"]), ":2\r\n");
    assert_eq!(store.keys.bytes(), store.keys.index_bytes(), "removed entries take no memory");
}

#[test]
fn expired_keys_make_room_under_every_policy() {
    for policy in Policy::ALL {
        let mut store = Store::default();
        for key in 0..200 {
            set(&mut store, NOW, key, 100, (key >= 100).then_some(NOW.0 + 1));
        }
        store.set_limit(Limit { bytes: store.used_memory() * 3 / 4, policy });
        assert!(set(&mut store, Millis(NOW.0 + 1), 200, 100, None), "{policy}");
        assert!((0..100).all(|key| has(&store, key)) && store.evicted() == 0, "{policy}");
    }
}

#[test]
fn large_shard_is_split_into_parts_and_keeps_its_keys() {
    let mut store = Store::default();
    (0..60_000).for_each(|key| assert!(set(&mut store, NOW, key, 1, None)));
    assert!(store.keys.entries_of(0).unwrap().count() < 1_000);
    assert!((0..60_000).all(|key| has(&store, key)));
    // A cluster scans each shard with a single `SCAN` and the maximum count, so that call must cover all
    // parts.
    let scan = run(&mut store, &mut Vec::new(), NOW, &[b"SCAN", b"0", b"COUNT", b"9223372036854775807"]);
    assert!(scan.starts_with("*2\r\n$1\r\n0\r\n*60000\r\n"));
}
