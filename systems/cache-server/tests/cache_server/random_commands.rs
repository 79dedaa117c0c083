//! Two clients send random commands of all kinds to this server and to Redis. A sequence with different replies is
//! minimized.

use crate::against_redis::{Random, Server, start};
use crate::client::{Client, Reply};

/// Commands for keys, which a script can call, too. A word in lower case stands for one of its [`CHOICES`].
const OF_KEYS: &str = "GET key, SET key value, SET key value how, SET key value PXAT time, APPEND key value, \
    BITFIELD key OVERFLOW overflow INCRBY type offset number SET type offset number GET type offset, \
    GETBIT key number, SETBIT key number bit, GETDEL key, GETEX key PERSIST, GETRANGE key number number, \
    SETRANGE key number value, GETSET key value, LCS key key lcs, MGET key key, MSET key value key value, \
    MSETNX key value key value, SETNX key value, STRLEN key, INCR key, DECRBY key number, INCRBYFLOAT key float, \
    HSET key field value, HSET key field value field value, HSET key field value field, HMSET key field value, \
    HSETNX key field value, HDEL key field field, HEXISTS key field, HGET key field, HMGET key field field, HGETALL key, \
    HKEYS key, HVALS key, HLEN key, HSTRLEN key field, HINCRBY key field number, HINCRBYFLOAT key field float, \
    HSCAN key 0 MATCH pattern, HRANDFIELD key 0, COPY key key, COPY key key DB database REPLACE, DEL key key, \
    UNLINK key, EXISTS key key, TOUCH key, MOVE key database, RENAME key key, RENAMENX key key, TYPE key, \
    PEXPIREAT key time when, PEXPIRE key -1, PEXPIRETIME key, PERSIST key, DBSIZE, SELECT database, KEYS pattern, \
    SCAN 0 COUNT 10000 MATCH pattern, SCAN 0 COUNT 10000 TYPE HASH, GET, NOTHING key";

const OTHERS: &str = "MULTI, MULTI, MULTI, EXEC, EXEC, EXEC, EXEC, EXEC, DISCARD, WATCH key, WATCH key key, UNWATCH, \
    SWAPDB database database, FLUSHDB, HELLO protocol, EVAL script 1 key value, EVAL script 1 key value, \
    EVAL_RO script 1 key value, EVAL script number key";

const CHOICES: [(&str, &str); 17] = [
    ("overflow", "WRAP|SAT|FAIL"),
    ("type", "u1|u4|i3|i8|u9|u50|i51|i13|u64"),
    ("offset", "0|3|7|#1|9"),
    ("key", "a|b|c|ab"),
    ("field", "a|b|ab|''"),
    ("value", "1|-7|2.5|x|xyx|''"),
    ("number", "0|1|2|5|-1|-3|20|x"),
    ("float", "1|-0.5|2.5e1|x"),
    ("bit", "0|1|2"),
    ("how", "NX|XX|GET|KEEPTTL|NX GET"),
    ("time", "99999999999000|99999999998000"),
    ("when", "|NX|XX|GT|LT"),
    ("lcs", "|LEN|IDX|IDX WITHMATCHLEN MINMATCHLEN 2"),
    ("pattern", "*|a*|?|[^a]"),
    ("database", "0|0|15"),
    ("protocol", "2|3"),
    (
        "script",
        "'return {KEYS[1], tonumber(ARGV[1]), true, false, {3.9}}'|'return {ok = ARGV[1]}'|'return nothing'|\
         'return redis.error_reply(\"NO way\")'|'return cjson.encode({ARGV, {a = 0.5}})'|'return ('|\
         'return cjson.decode(\"[1, [null, true]]\")'|'return redis.sha1hex(KEYS[1] or 1)'|\
         'return {bit.bxor(5, -3, 9), bit.rshift(-1, 4), bit.arshift(-99, 2), bit.tohex(bit.ror(255, 4), -3)}'|\
         'redis.call(\"set\", \"a\", 1.5) return redis.call(\"hlen\", \"b\")'",
    ),
];

/// A client and its command.
type Step = (usize, String);

fn step(random: &mut Random) -> Step {
    let (client, kind) = (random.below(2), random.below(10));
    let mut pick = |all: &'static str, separator| {
        all.split(separator).nth(random.below(all.split(separator).count())).unwrap()
    };
    let words = pick(if kind < 2 { OTHERS } else { OF_KEYS }, ", ").split(' ');
    let fill = |word| CHOICES.iter().find(|(name, _)| *name == word).map_or(word, |(_, all)| pick(all, "|"));
    let command = words.map(fill).collect::<Vec<_>>().join(" ");
    let script = match kind {
        2 => "EVAL 'return redis.call(unpack(ARGV))' 0 ",
        3 => "EVAL 'return redis.pcall(unpack(ARGV))' 0 ",
        _ => "",
    };
    (client, format!("{script}{command}"))
}

/// Removes what may differ: the order of keys, and what a server says about itself.
fn normalize(command: &str, reply: &mut Reply, queued: &mut Vec<String>) {
    match command {
        _ if reply.0 == "+QUEUED" => queued.push(command.to_owned()),
        "EXEC" | "DISCARD" => {
            for (command, reply) in queued.drain(..).zip(&mut reply.1) {
                normalize(&command, reply, &mut Vec::new());
            }
        }
        _ if command.starts_with("HELLO") => reply.1.clear(),
        _ if command.contains("KEYS ") => reply.1.sort(),
        _ if command.contains("SCAN 0") => reply.1[1].1.sort(),
        _ => {}
    }
}

fn replies(server: &Server, steps: &[Step]) -> Vec<String> {
    let mut clients = [0, 1].map(|_| (Client::of(server.stream.peer_addr().unwrap()), Vec::new()));
    assert_eq!(clients[0].0.ask("FLUSHALL"), "+OK");
    let ask = |(client, command): &Step| {
        let (client, queued) = &mut clients[*client];
        let mut reply = client.send(command).receive();
        normalize(command, &mut reply, queued);
        reply.line()
    };
    steps.iter().map(ask).collect()
}

#[test]
fn random_commands_get_the_replies_of_redis() {
    let folder = tempfile::tempdir().unwrap();
    let Some(redis) = start("redis-server", folder.path(), &["--save", ""]) else {
        return println!("skipped: redis-server is not installed");
    };
    let ours = start(env!("CARGO_BIN_EXE_cache-server"), folder.path(), &[]).unwrap();
    let differ = |steps: &[Step]| replies(&ours, steps) != replies(&redis, steps);
    let minimize = |mut steps: Vec<Step>| {
        for place in (0..steps.len()).rev() {
            let removed = steps.remove(place);
            if !differ(&steps) {
                steps.insert(place, removed);
            }
        }
        format!("{steps:?}\n   ours: {:?}\n  Redis: {:?}", replies(&ours, &steps), replies(&redis, &steps))
    };
    let mut random = Random::seeded();
    let count = if std::env::var_os("HARNESS_NIGHT").is_some() { 1000 } else { 150 };
    let sequences = (0..count).map(|_| (0..100).map(|_| step(&mut random)).collect::<Vec<_>>());
    let differences: Vec<String> = sequences.filter(|steps| differ(steps)).take(3).map(minimize).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
