//! Sends the same random commands from two clients to this server and to Redis. If the replies differ, the
//! sequence is reduced to a short example.

use crate::against_redis::{Random, Server, start};
use crate::client::{Client, Reply};

/// Command templates for strings, hashes and generic keys. Each lowercase word is a placeholder from
/// [`CHOICES`].
///
/// The `BITFIELD` template ends with an operation that always succeeds. This avoids a Redis quirk: if all
/// operations fail, it extends the string without triggering `WATCH`.
pub(crate) const OF_KEYS: &str = "GET key, SET key value, SET key value how, SET key value PXAT time, APPEND key value, \
    BITFIELD key OVERFLOW overflow INCRBY type offset number SET type offset number GET type offset \
    OVERFLOW WRAP INCRBY u1 0 0, \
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

/// Commands for lists, sets, sorted sets and bitmaps. Commands such as `SPOP` request all members or none, so
/// that their results aren't random. The key `lex` has equal scores, because lexicographic ranges are
/// undefined otherwise.
pub(crate) const OF_COLLECTIONS: &str = "LPUSH list member member, RPUSH list member member member, LPUSHX list member, \
    RPUSHX list member, LPOP list, RPOP list, LPOP list index, RPOP list index, LLEN list, LINDEX list index, \
    LSET list index member, LRANGE list index index, LRANGE list 0 -1, LTRIM list index index, LREM list number member, \
    LINSERT list where member member, LPOS list member, LPOS list member lpos index lpos index, \
    LMOVE list list side side, RPOPLPUSH list list, LMPOP 2 list list side, LMPOP number list side COUNT index, \
    BLPOP list list timeout, BRPOP list timeout, BLMOVE list list side side timeout, BRPOPLPUSH list list timeout, \
    BLMPOP timeout 2 list list side COUNT index, \
    SADD set member, SADD set member member member, SREM set member member, SCARD set, SISMEMBER set member, \
    SMISMEMBER set member member, SMEMBERS set, SMOVE set set member, SPOP set everything, SRANDMEMBER set everything, \
    SINTER set set, SUNION set set, SDIFF set set set, SINTERSTORE set set set, SUNIONSTORE set set set, \
    SDIFFSTORE set set set, SINTERCARD 2 set set LIMIT number, SINTERCARD number set, \
    SSCAN set 0 COUNT 10000 MATCH pattern, \
    ZADD zset score member score member, ZADD zset score member score member, ZADD zset zadd zadd score member, \
    ZINCRBY zset score member, ZREM zset member member, ZCARD zset, ZSCORE zset member, ZMSCORE zset member member, \
    ZRANK zset member, ZREVRANK zset member, ZCOUNT zset bound bound, ZRANGE zset 0 -1 WITHSCORES, \
    ZRANGE zset index index zrange zrange, ZRANGE zset bound bound BYSCORE zrange zrange, \
    ZREVRANGE zset index index zrange, ZRANGEBYSCORE zset bound bound zrange, \
    ZREVRANGEBYSCORE zset bound bound LIMIT index index, ZRANGESTORE zset zset index index zrange, \
    ZRANGESTORE zset zset bound bound BYSCORE zrange, ZREMRANGEBYRANK zset index index, \
    ZREMRANGEBYSCORE zset bound bound, ZPOPMIN zset, ZPOPMAX zset index, ZMPOP 2 zset zset extreme COUNT index, \
    BZPOPMIN zset zset timeout, BZPOPMAX zset timeout, BZMPOP timeout 1 zset extreme, ZRANDMEMBER zset everything, \
    ZSCAN zset 0 COUNT 10000 MATCH pattern, ZUNION 2 zset input combine WITHSCORES, ZINTER 2 zset input combine combine, \
    ZDIFF 2 input zset combine, ZUNIONSTORE zset 2 zset input combine, ZINTERSTORE zset 2 input zset combine, \
    ZDIFFSTORE zset number zset input, ZINTERCARD 2 zset input LIMIT number, \
    ZADD lex 0 member 0 member 0 member, ZLEXCOUNT lex name name, ZRANGEBYLEX lex name name zrange, \
    ZREVRANGEBYLEX lex name name zrange, ZRANGE lex name name BYLEX zrange, ZREMRANGEBYLEX lex name name, \
    BITCOUNT key, BITCOUNT key number number unit, BITPOS key bit, BITPOS key bit number, \
    BITPOS key bit number number unit, BITOP operation key key key, BITOP NOT key key, BITFIELD_RO key GET type offset, \
    COPY any any REPLACE, RENAME any any, TYPE any, PEXPIREAT any time, PEXPIRETIME any, SET any value, DEL any, DEL any";

/// Commands for streams. They avoid `*` and `~`, whose results depend on the clock and on the storage layout.
pub(crate) const OF_STREAMS: &str = "XADD stream new_id field value, XADD stream new_id field value field value, \
    XADD stream trim trim new_id field value, XADD stream NOMKSTREAM trim new_id field value, \
    XADD stream id field value field, XLEN stream, XDEL stream id id, XTRIM stream MAXLEN index trim, \
    XTRIM stream MINID id, XRANGE stream - +, XRANGE stream id_bound id_bound count, \
    XREVRANGE stream id_bound id_bound count, XREAD count STREAMS stream stream after after, \
    XREAD BLOCK millis count STREAMS stream after, XREAD STREAMS stream stream after, COPY stream stream REPLACE, \
    RENAME stream stream, TYPE stream, DEL stream, PEXPIREAT stream time, PEXPIRETIME stream, LLEN stream, \
    SCAN 0 COUNT 10000 TYPE STREAM";

/// Scripts that add 300 elements, so that a collection spans several of the store's internal blocks.
const FILLS: &str =
    "EVAL fill_list 1 list, EVAL fill_set 1 set, EVAL fill_zset 1 zset, EVAL fill_stream 1 stream";

const OTHERS: &str = "MULTI, MULTI, MULTI, EXEC, EXEC, EXEC, EXEC, EXEC, DISCARD, WATCH key, WATCH key key, UNWATCH, \
    SWAPDB database database, FLUSHDB, HELLO protocol, EVAL script 1 key value, EVAL script 1 key value, \
    EVAL_RO script 1 key value, EVAL script number key";

const CHOICES: &[(&str, &str)] = &[
    ("list", "l|l|l|m|m|a"),
    ("set", "s|s|s|t|t|b"),
    ("zset", "y|y|y|z|z|c"),
    ("input", "y|z|s|a"),
    ("any", "l|m|s|t|y|z|a|b|c"),
    ("member", "1|2|7|150|-3|x|xy|''"),
    ("index", "0|0|1|2|3|-1|-1|-2|130|-140|1000|-1000|x"),
    ("score", "0|1|1|2|-1.5|0.1|1e20|2.5e-7|inf|-inf|nan|x"),
    ("bound", "0|1|(1|2|(2|-1.5|70|-inf|-inf|+inf|+inf|(inf|x"),
    ("name", "-|-|+|+|[1|(1|[x|(x|[7|(|x"),
    ("side", "LEFT|LEFT|RIGHT|RIGHT|UP"),
    ("extreme", "MIN|MIN|MAX|MAX|LEFT"),
    ("where", "BEFORE|AFTER|AFTER|AT"),
    ("lpos", "RANK|COUNT|MAXLEN"),
    ("timeout", "0.001|0.001|0.001|-1|x"),
    ("everything", "0|10000|x"),
    ("zadd", "|NX|XX|GT|LT|CH|INCR"),
    ("zrange", "||REV|WITHSCORES|LIMIT 1 2|LIMIT 0 -1|LIMIT -1 5"),
    ("combine", "|WITHSCORES|WEIGHTS 2 -1|WEIGHTS 0 inf|WEIGHTS 1|AGGREGATE MIN|AGGREGATE MAX|AGGREGATE SUM"),
    ("unit", "|BYTE|BIT|BIT"),
    ("operation", "AND|OR|XOR|NOT|NAND"),
    ("fill_list", "'for i = 1, 300 do redis.call(\"rpush\", KEYS[1], i % 9) end'"),
    ("fill_set", "'for i = 1, 300 do redis.call(\"sadd\", KEYS[1], i) end'"),
    ("fill_zset", "'for i = 1, 300 do redis.call(\"zadd\", KEYS[1], i % 100, i) end'"),
    ("fill_stream", "'for i = 1, 300 do redis.call(\"xadd\", KEYS[1], \"5-*\", i, i) end'"),
    ("stream", "v|v|v|w|w|a"),
    ("id", "0|1|2-1|5|5|5-1|5-2|5-150|7|-|5-x"),
    ("new_id", "0|0-*|1|2-1|2-*|5-*|5-*|5-*|5-*|7-*|x"),
    ("id_bound", "-|-|+|+|2|5|5-1|5-150|(0-0|(2|(5|(5-1|(+|x"),
    ("after", "0|0|2|5-1|5-150|$|$|>|-"),
    ("trim", "||||MAXLEN 2|MAXLEN = 0|MAXLEN 200|MINID 5-1|LIMIT 0|LIMIT 1"),
    ("count", "|||COUNT 1|COUNT 2|COUNT 0|COUNT -1|COUNT x"),
    ("millis", "1|1|1|-1|x"),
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

/// The index of a client, and the command that it sends.
type Step = (usize, String);

/// Chooses one of these command templates, and fills it in.
pub(crate) fn command(random: &mut Random, templates: &'static str) -> String {
    let mut pick = |all: &'static str, separator| {
        all.split(separator).nth(random.below(all.split(separator).count())).unwrap()
    };
    let words = pick(templates, ", ").split(' ');
    let fill = |word| CHOICES.iter().find(|(name, _)| *name == word).map_or(word, |(_, all)| pick(all, "|"));
    words.map(fill).collect::<Vec<_>>().join(" ")
}

/// Generates a random command for a random client, usually from the templates in `focus`.
fn step(random: &mut Random, focus: &'static str) -> Step {
    let (client, kind) = (random.below(2), random.below(10));
    let templates = match kind {
        0 | 1 => OTHERS,
        4 if focus != OF_KEYS && random.below(3) == 0 => FILLS,
        _ if random.below(10) > 0 => focus,
        _ => OF_KEYS,
    };
    let command = command(random, templates);
    let script = match kind {
        2 => "EVAL 'return redis.call(unpack(ARGV))' 0 ",
        3 => "EVAL 'return redis.pcall(unpack(ARGV))' 0 ",
        _ => "",
    };
    (client, format!("{script}{command}"))
}

/// Removes legitimate differences: the order of keys and set members, and server information.
fn normalize(command: &str, reply: &mut Reply, queued: &mut Vec<String>) {
    let is_any_of = |names: &str| command.split(' ').any(|word| names.split(' ').any(|name| name == word));
    match command {
        _ if reply.0 == "+QUEUED" => queued.push(command.to_owned()),
        "EXEC" | "DISCARD" => {
            for (command, reply) in queued.drain(..).zip(&mut reply.1) {
                normalize(&command, reply, &mut Vec::new());
            }
        }
        _ if command.starts_with("HELLO") => reply.1.clear(),
        _ if command.contains("KEYS ") => reply.1.sort(),
        _ if is_any_of("SMEMBERS SPOP SRANDMEMBER ZRANDMEMBER SINTER SUNION SDIFF") => reply.1.sort(),
        _ if is_any_of("SCAN SSCAN ZSCAN") && reply.1.len() == 2 => reply.1[1].1.sort(),
        _ => {}
    }
}

fn replies(server: &Server, steps: &[Step]) -> Vec<String> {
    let mut clients = [0, 1].map(|_| (Client::connect(server.stream.peer_addr().unwrap()), Vec::new()));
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
    let directory = tempfile::tempdir().unwrap();
    // Raise `hz` so that blocking commands time out quickly. Redis only checks their timeouts `hz` times per
    // second.
    let Some(redis) = start("redis-server", directory.path(), &["--save", "", "--hz", "500"]) else {
        return println!("skipped: redis-server is not installed");
    };
    let ours = start(env!("CARGO_BIN_EXE_cache-server"), directory.path(), &[]).unwrap();
    let differ = |steps: &[Step]| replies(&ours, steps) != replies(&redis, steps);
    let reduce = |mut steps: Vec<Step>| {
        for place in (0..steps.len()).rev() {
            let removed = steps.remove(place);
            if !differ(&steps) {
                steps.insert(place, removed);
            }
        }
        format!("{steps:?}\n   ours: {:?}\n  Redis: {:?}", replies(&ours, &steps), replies(&redis, &steps))
    };
    let mut random = Random::seeded();
    let count = if std::env::var_os("HARNESS_NIGHT").is_some() { 2500 } else { 250 };
    let focuses = [OF_KEYS, OF_COLLECTIONS, OF_KEYS, OF_COLLECTIONS, OF_STREAMS];
    let sequences = (0..count).map(|number| {
        (0..100).map(|_| step(&mut random, focuses[number % focuses.len()])).collect::<Vec<_>>()
    });
    let differences: Vec<String> = sequences.filter(|steps| differ(steps)).take(3).map(reduce).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
