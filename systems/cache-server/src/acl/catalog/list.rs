//! The categories of each command, and the permissions that its arguments need. Both follow Redis 7.0, except
//! for [`AllKeys`], [`AllData`] and this server's own `CACHE` command.

use super::Needs::{
    self, AllData, AllKeys, Bitfield, Channels, FirstAndRest, FirstChannel, Keys, Nothing, Patterns, Set,
};
use crate::acl::selector::Access::{Any, Read, ReadWrite, Write};

/// Each row has categories, the required permissions, and the commands to which both apply.
pub(super) const COMMANDS: &[(&str, Needs, &str)] = &[
    // Strings
    ("read string fast", Keys(Any), "strlen"),
    ("read string fast", Keys(Read), "get mget"),
    ("read string slow", Keys(Read), "getrange lcs substr"),
    ("write string fast", Keys(ReadWrite), "decr decrby getdel getex getset incr incrby incrbyfloat"),
    ("write string fast", Keys(Write), "append setnx"),
    ("write string slow", Keys(Write), "mset msetnx psetex setex setrange"),
    ("write string slow", Set, "set"),
    // Bitmaps
    ("read bitmap fast", Keys(Read), "bitfield_ro getbit"),
    ("read bitmap slow", Keys(Read), "bitcount bitpos"),
    ("write bitmap slow", Bitfield, "bitfield"),
    ("write bitmap slow", FirstAndRest(Write, Read), "bitop"),
    ("write bitmap slow", Keys(ReadWrite), "setbit"),
    // Hashes
    ("read hash fast", Keys(Any), "hexists hlen hstrlen"),
    ("read hash fast", Keys(Read), "hget hmget"),
    ("read hash slow", Keys(Read), "hgetall hkeys hrandfield hscan hvals"),
    ("write hash fast", Keys(ReadWrite), "hincrby hincrbyfloat"),
    ("write hash fast", Keys(Write), "hdel hmset hset hsetnx"),
    // Lists
    ("read list fast", Keys(Any), "llen"),
    ("read list slow", Keys(Read), "lindex lpos lrange"),
    ("write list fast", Keys(ReadWrite), "lpop rpop"),
    ("write list fast", Keys(Write), "lpush lpushx rpush rpushx"),
    ("write list slow", FirstAndRest(ReadWrite, Write), "lmove rpoplpush"),
    ("write list slow", Keys(ReadWrite), "lmpop"),
    ("write list slow", Keys(Write), "linsert lrem lset ltrim"),
    ("write list slow blocking", FirstAndRest(ReadWrite, Write), "blmove brpoplpush"),
    ("write list slow blocking", Keys(ReadWrite), "blmpop blpop brpop"),
    // Sets
    ("read set fast", Keys(Any), "scard sismember"),
    ("read set fast", Keys(Read), "smismember"),
    ("read set slow", Keys(Read), "sdiff sinter sintercard smembers srandmember sscan sunion"),
    ("write set fast", FirstAndRest(ReadWrite, Write), "smove"),
    ("write set fast", Keys(ReadWrite), "spop"),
    ("write set fast", Keys(Write), "sadd srem"),
    ("write set slow", FirstAndRest(Write, Read), "sdiffstore sinterstore sunionstore"),
    // Sorted sets
    ("read sortedset fast", Keys(Any), "zcard"),
    ("read sortedset fast", Keys(Read), "zcount zlexcount zmscore zrank zrevrank zscore"),
    ("read sortedset slow", Keys(Read), "zdiff zinter zintercard zrandmember zrange zrangebylex"),
    ("read sortedset slow", Keys(Read), "zrangebyscore zrevrange zrevrangebylex zrevrangebyscore zscan"),
    ("read sortedset slow", Keys(Read), "zunion"),
    ("write sortedset fast", Keys(ReadWrite), "zincrby zpopmax zpopmin"),
    ("write sortedset fast", Keys(Write), "zadd zrem"),
    ("write sortedset fast blocking", Keys(ReadWrite), "bzpopmax bzpopmin"),
    ("write sortedset slow", FirstAndRest(Write, Read), "zdiffstore zinterstore zrangestore zunionstore"),
    ("write sortedset slow", Keys(ReadWrite), "zmpop"),
    ("write sortedset slow", Keys(Write), "zremrangebylex zremrangebyrank zremrangebyscore"),
    ("write sortedset slow blocking", Keys(ReadWrite), "bzmpop"),
    // Streams
    ("read stream fast", Keys(Any), "xlen"),
    ("read stream slow", Keys(Read), "xrange xrevrange"),
    ("read stream slow blocking", Keys(Read), "xread"),
    ("write stream fast", Keys(Write), "xadd xdel"),
    ("write stream slow", Keys(Write), "xtrim"),
    // Keys of any type
    ("keyspace read fast", Keys(Any), "exists touch type"),
    ("keyspace read fast", Keys(Read), "expiretime pexpiretime pttl ttl"),
    ("keyspace read fast", Nothing, "dbsize"),
    ("keyspace read slow", AllKeys(Read), "randomkey"),
    ("keyspace read slow", Keys(Any), "object|encoding object|freq object|idletime object|refcount"),
    ("keyspace read slow", Nothing, "scan"),
    ("keyspace read slow dangerous", Nothing, "keys"),
    ("keyspace slow", Nothing, "object|help"),
    ("keyspace write fast", FirstAndRest(ReadWrite, Write), "renamenx"),
    ("keyspace write fast", Keys(ReadWrite), "move"),
    ("keyspace write fast", Keys(Write), "expire expireat persist pexpire pexpireat unlink"),
    ("keyspace write fast dangerous", AllKeys(ReadWrite), "swapdb"),
    ("keyspace write slow", FirstAndRest(Read, Write), "copy"),
    ("keyspace write slow", FirstAndRest(ReadWrite, Write), "rename"),
    ("keyspace write slow", Keys(Write), "del"),
    ("keyspace write slow dangerous", AllKeys(Write), "flushall flushdb"),
    // Pub/sub
    ("pubsub fast", FirstChannel, "publish spublish"),
    ("pubsub slow", Channels, "ssubscribe subscribe"),
    ("pubsub slow", Nothing, "pubsub|channels pubsub|numpat pubsub|numsub pubsub|shardchannels"),
    ("pubsub slow", Nothing, "pubsub|shardnumsub punsubscribe sunsubscribe unsubscribe"),
    ("pubsub slow", Patterns, "psubscribe"),
    // Transactions
    ("fast transaction", Keys(Any), "watch"),
    ("fast transaction", Nothing, "discard multi unwatch"),
    ("slow transaction", Nothing, "exec"),
    // Scripts
    ("slow scripting", Keys(Read), "eval_ro evalsha_ro"),
    ("slow scripting", Keys(ReadWrite), "eval evalsha"),
    ("slow scripting", Nothing, "script|exists script|flush script|help script|kill script|load"),
    ("write slow scripting", Nothing, "function|flush"),
    // Connections
    ("admin slow dangerous connection", Nothing, "client|kill client|list client|unblock"),
    ("fast connection", Nothing, "asking auth echo hello ping quit readonly readwrite reset select"),
    ("slow connection", Nothing, "client|caching client|getname client|getredir client|help client|id"),
    ("slow connection", Nothing, "client|info client|reply client|setinfo client|setname client|tracking"),
    ("slow connection", Nothing, "client|trackinginfo command command|count command|docs command|getkeys"),
    ("slow connection", Nothing, "command|help command|info wait"),
    // The server and the cluster
    ("admin fast dangerous", Nothing, "role"),
    ("admin slow dangerous", AllData, "slowlog|get"),
    ("admin slow dangerous", Nothing, "acl|dryrun acl|list acl|load acl|users cache|digest cache|locate"),
    ("admin slow dangerous", Nothing, "cache|moves cache|plan cache|status cache|takeover cluster|forget"),
    ("admin slow dangerous", Nothing, "config|get config|resetstat config|set slowlog|len slowlog|reset"),
    ("fast", Nothing, "time"),
    ("read slow", Keys(Any), "memory|usage"),
    ("slow", Nothing, "acl|cat acl|help acl|whoami cache|help cluster|help cluster|info cluster|keyslot"),
    ("slow", Nothing, "cluster|myid cluster|nodes cluster|shards cluster|slots config|help memory|help"),
    ("slow", Nothing, "pubsub|help slowlog|help"),
    ("slow dangerous", Nothing, "info"),
];

/// The commands of Redis 7.0 that this server doesn't have. A rule such as `-debug` may deny them.
pub(super) const UNSUPPORTED: &str = "\
    acl|deluser acl|genpass acl|getuser acl|log acl|save acl|setuser bgrewriteaof bgsave client|no-evict \
    client|pause client|unpause cluster|addslots cluster|addslotsrange cluster|bumpepoch \
    cluster|count-failure-reports cluster|countkeysinslot cluster|delslots cluster|delslotsrange \
    cluster|failover cluster|flushslots cluster|getkeysinslot cluster|links cluster|meet cluster|replicas \
    cluster|replicate cluster|reset cluster|saveconfig cluster|set-config-epoch cluster|setslot \
    cluster|slaves command|getkeysandflags command|list config|rewrite debug dump failover fcall fcall_ro \
    function|delete function|dump function|help function|kill function|list function|load function|restore \
    function|stats geoadd geodist geohash geopos georadius georadius_ro georadiusbymember \
    georadiusbymember_ro geosearch geosearchstore lastsave latency latency|doctor latency|graph \
    latency|help latency|histogram latency|history latency|latest latency|reset lolwut memory|doctor \
    memory|malloc-stats memory|purge memory|stats migrate module module|help module|list module|load \
    module|loadex module|unload monitor pfadd pfcount pfdebug pfmerge pfselftest psync replconf replicaof \
    restore restore-asking save script|debug shutdown slaveof sort sort_ro sync xack xautoclaim \
    xclaim xgroup xgroup|create xgroup|createconsumer xgroup|delconsumer xgroup|destroy xgroup|help \
    xgroup|setid xinfo xinfo|consumers xinfo|groups xinfo|help xinfo|stream xpending xreadgroup xsetid";
