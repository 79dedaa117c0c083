//! Tests commands and their replies on a store with a simulated clock.

use bytes::Bytes;
use cache::command::table::TABLE;
use cache::{Command, Millis, Store};

/// Executes `(command, expected reply)` pairs on a new store. In a reply, `~` means CRLF. The pseudo-command
/// `+500` advances the clock by 500 ms.
fn run_steps(steps: &[(&str, &str)]) {
    let (mut store, mut now) = (Store::default(), Millis(1_000_000));
    for (command, expected) in steps {
        if let Some(time) = command.strip_prefix('+') {
            now.0 += time.parse::<u64>().unwrap();
            continue;
        }
        let words: Vec<Bytes> =
            command.split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
        let mut out = Vec::new();
        match Command::parse(&words, now) {
            Ok(command) => store.execute(&command, now, &mut out),
            Err(rejected) => cache::reply::error(&mut out, &rejected.to_string()),
        }
        assert_eq!(String::from_utf8(out).unwrap().replace("\r\n", "~"), *expected, "{command}");
    }
}

#[test]
fn keys_are_written_read_and_removed() {
    run_steps(&[
        ("GET a", "$-1~"),
        ("SET a 1", "+OK~"),
        ("get a", "$1~1~"),
        ("SET a 22 GET", "$1~1~"),
        ("STRLEN a", ":2~"),
        ("EXISTS a a b", ":2~"),
        ("DEL a b", ":1~"),
        ("DEL a", ":0~"),
        ("APPEND a xy", ":2~"),
        ("APPEND a z", ":3~"),
        ("GET a", "$3~xyz~"),
        ("DBSIZE", ":1~"),
        ("FLUSHALL", "+OK~"),
        ("DBSIZE", ":0~"),
    ]);
}

#[test]
fn set_writes_only_if_its_condition_holds() {
    run_steps(&[
        ("SET a 1 XX", "$-1~"),
        ("SET a 1 NX", "+OK~"),
        ("SET a 2 NX", "$-1~"),
        ("SET a 2 IFEQ 3", "$-1~"),
        ("SET a 2 IFEQ 1", "+OK~"),
        ("SET b 2 IFEQ 2", "$-1~"),
        ("SET a 3 IFEQ 1 GET", "$1~2~"),
        ("GET a", "$1~2~"),
        ("SET a 3 XX NX", "-ERR syntax error~"),
    ]);
}

#[test]
fn integers_are_incremented_and_decremented() {
    run_steps(&[
        ("INCR n", ":1~"),
        ("INCRBY n 41", ":42~"),
        ("DECRBY n 2", ":40~"),
        ("DECR n", ":39~"),
        ("SET n 9223372036854775807", "+OK~"),
        ("INCR n", "-ERR increment or decrement would overflow~"),
        ("SET n 07", "+OK~"),
        ("INCR n", "-ERR value is not an integer or out of range~"),
        ("INCRBY n x", "-ERR value is not an integer or out of range~"),
    ]);
}

/// `TTL` rounds as Redis does, so 9.5 seconds are reported as 10.
#[test]
fn ttl_is_rounded_to_the_nearest_second() {
    run_steps(&[
        ("SET a 1 EX 10", "+OK~"),
        ("TTL a", ":10~"),
        ("+500", ""),
        ("TTL a", ":10~"),
        ("+1", ""),
        ("TTL a", ":9~"),
    ]);
}

#[test]
fn keys_expire_at_their_time() {
    run_steps(&[
        ("SET a 1 PX 100", "+OK~"),
        ("SET b 1 EX 1", "+OK~"),
        ("SET c 1 PX 100", "+OK~"),
        ("SET c 2 KEEPTTL", "+OK~"),
        ("SET d 1 PX 100", "+OK~"),
        ("SET d 2", "+OK~"),
        ("INCR c", ":3~"),
        ("PTTL c", ":100~"),
        ("+99", ""),
        ("GET a", "$1~1~"),
        ("+1", ""),
        ("GET a", "$-1~"),
        ("EXISTS a b c d", ":2~"),
        ("TTL b", ":1~"),
        ("TTL a", ":-2~"),
        ("TTL d", ":-1~"),
        ("PERSIST b", ":1~"),
        ("PERSIST b", ":0~"),
        ("EXPIRE d -1", ":1~"),
        ("EXPIRE d 10", ":0~"),
        ("PEXPIRE b 50", ":1~"),
        ("+50", ""),
        ("DBSIZE", ":0~"),
        ("SET a 1 PX 0", "-ERR invalid expire time in 'set' command~"),
        ("EXPIRE a 9223372036854775807", "-ERR invalid expire time in 'expire' command~"),
    ]);
}

#[test]
fn expiry_time_changes_only_if_its_condition_holds() {
    run_steps(&[
        ("SET a 1", "+OK~"),
        ("EXPIRE a 10 XX", ":0~"),
        ("EXPIRE a 10 GT", ":0~"),
        ("EXPIRE a 10 LT", ":1~"),
        ("EXPIRE a 10 NX", ":0~"),
        ("EXPIRE a 20 GT", ":1~"),
        ("EXPIRE a 20 GT", ":0~"),
        ("EXPIRE a 5 LT", ":1~"),
        ("PEXPIRETIME a", ":1005000~"),
        ("EXPIRETIME a", ":1005~"),
        ("GETEX a PERSIST", "$1~1~"),
        ("PEXPIRETIME a", ":-1~"),
        ("GETEX a EX 0", "-ERR invalid expire time in 'getex' command~"),
    ]);
}

#[test]
fn invalid_commands_get_the_errors_of_redis() {
    run_steps(&[
        ("GET", "-ERR wrong number of arguments for 'get' command~"),
        ("Get a b", "-ERR wrong number of arguments for 'get' command~"),
        ("DEL", "-ERR wrong number of arguments for 'del' command~"),
        ("FOO a b", "-ERR unknown command 'FOO', with args beginning with: 'a' 'b' ~"),
        ("SET a 1 EX", "-ERR syntax error~"),
    ]);
}

#[test]
fn expired_keys_are_removed_without_a_read() {
    let (mut store, mut out) = (Store::default(), Vec::new());
    for key in 0..10 {
        let words = [format!("SET k{key} 1 PX {}", 10 + key)];
        let words: Vec<Bytes> =
            words[0].split(' ').map(|word| Bytes::copy_from_slice(word.as_bytes())).collect();
        store.execute(&Command::parse(&words, Millis(0)).unwrap(), Millis(0), &mut out);
    }
    store.expire(Millis(14), 3);
    assert_eq!(store.len(), 7, "one call removes at most the given number of keys");
    store.expire(Millis(14), 100);
    assert_eq!(store.len(), 5);
}

/// Many requests share one receive buffer. The store must copy keys and values, because a slice would keep
/// the whole buffer alive.
#[test]
fn store_keeps_no_request_in_memory() {
    let mut store = Store::default();
    for command in ["SET a 1", "SET a 1 EX 9", "EXPIRE a 99", "APPEND a 2", "SET b 1 EX 9", "INCR b"] {
        let request = Bytes::copy_from_slice(command.as_bytes());
        let words: Vec<Bytes> =
            request.split(|byte| *byte == b' ').map(|word| request.slice_ref(word)).collect();
        store.execute(&Command::parse(&words, Millis(0)).unwrap(), Millis(0), &mut Vec::new());
        drop(words);
        assert!(request.is_unique(), "{command}");
    }
}

#[test]
fn commands_have_different_names() {
    let names: std::collections::BTreeSet<&str> = TABLE.iter().map(|spec| spec.name).collect();
    assert_eq!(names.len(), TABLE.len());
}
