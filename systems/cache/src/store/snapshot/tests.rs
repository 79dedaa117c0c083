//! Tests that a snapshot keeps its contents while the store changes.

use std::collections::BTreeMap;

use crate::command::table;
use crate::store::eviction::random;
use crate::store::{Context, Millis, Store};

fn run(store: &mut Store, command: &str) -> String {
    let words: Vec<&[u8]> = command.split(' ').map(str::as_bytes).collect();
    let mut reply = Vec::new();
    Context::plain(Millis(1), &mut reply, |context| {
        store.run(table::find(&words).unwrap(), &words, context, None);
    });
    String::from_utf8(reply).unwrap()
}

/// Returns a command for one of many small keys, or for one of a few large keys of each type.
fn random_command(seed: &mut u64) -> String {
    let mut below = |limit: u64| usize::try_from(random(seed) % limit).unwrap();
    let key = if below(3) == 0 { below(300) } else { 0 };
    let member = below(5_000);
    let value = "v".repeat(if below(50) == 0 { below(90_000) } else { below(40) });
    let any = ["string", "hash", "list", "set", "zset"][below(5)];
    match below(24) {
        0 | 1 => format!("SET string{member} {value}"),
        2 => format!("APPEND string{key} {member}{value}"),
        3 => format!("SETRANGE string{key} {member} x"),
        4..=6 => format!("HSET hash{key} {member} {value}"),
        7 => format!("HDEL hash{key} {member}"),
        8..=10 => format!("RPUSH list{key} {member}{value}"),
        11 => format!("LPOP list{key}"),
        12..=14 => format!("SADD set{key} {member}"),
        15 => format!("SREM set{key} {member}"),
        16..=18 => format!("ZADD zset{key} {} {member}", value.len()),
        19 => format!("ZPOPMIN zset{key}"),
        20 => format!("PEXPIRE {any}{key} 1{member}"),
        21 => format!("PERSIST {any}{key}"),
        22 => format!("DEL {any}{}", key + 1),
        _ => format!("GET string{member}"),
    }
}

#[test]
fn snapshot_is_unaffected_by_later_commands() {
    let endings = ["DBSIZE", "FLUSHALL", "RENAME hash0 list0", "DEL string0 hash0 list0 set0 zset0"];
    for (mut seed, ending) in (0..).zip(endings) {
        // `control` gets the same commands as `store` but is never snapshotted, so any difference is caused
        // by the snapshot.
        let mut store = Store::default();
        let mut control = Store::default();
        let mut run_on_both = |store: &mut Store, command: &str| {
            assert_eq!(run(store, command), run(&mut control, command));
        };
        (0..30_000).for_each(|_| run_on_both(&mut store, &random_command(&mut seed)));
        let mut expected = store.clone();

        let mut copy = Store::default();
        for (step, mutation) in store.snapshot().enumerate() {
            assert!(mutation.cost() < 400 << 10, "a large value wasn't split");
            copy.apply_mutations(&[mutation]);
            (0..5).for_each(|_| run_on_both(&mut store, &random_command(&mut seed)));
            if step == 100 {
                run_on_both(&mut store, ending);
            }
        }

        assert!(copy == expected && copy.digest() == expected.digest(), "{ending}");
        assert_eq!(
            run(&mut copy, "HKEYS hash0"),
            run(&mut expected, "HKEYS hash0"),
            "scan cursors stay valid"
        );
        assert!(store == control, "{ending}");
        assert_eq!(store.used_memory(), control.used_memory());
    }
}

#[test]
fn large_hash_grows_and_shrinks_across_chunks() {
    let mut store = Store::default();
    let mut expected = BTreeMap::new();
    let mut seed = 1;
    for step in 0..40_000 {
        let field = random(&mut seed) % 1_000;
        let reply =
            expected.get(&field).map_or("$-1\r\n".to_owned(), |value| format!("$5\r\n{value:05}\r\n"));
        assert_eq!(run(&mut store, &format!("HGET hash {field}")), reply);
        if step % 10_000 < 2_000 {
            run(&mut store, &format!("HSET hash {field} {step:05}"));
            expected.insert(field, step);
        } else {
            run(&mut store, &format!("HDEL hash {field}"));
            expected.remove(&field);
        }
        assert_eq!(run(&mut store, "HLEN hash"), format!(":{}\r\n", expected.len()));
    }
}
