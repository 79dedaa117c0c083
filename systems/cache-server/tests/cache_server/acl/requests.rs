//! Request templates for the ACL tests, with at least one valid request for every command and subcommand.

use cache::command::table;

/// In these templates, `K` stands for a key, `C` for a channel and `P` for a channel pattern.
const TEMPLATES: &str = "\
    append K v; decr K; decrby K 1; get K; getdel K; getex K; getrange K 0 1; getset K v; incr K; incrby K 1; \
    incrbyfloat K 1; lcs K K; mget K K; mset K v K v; msetnx K v K v; psetex K 9 v; set K v; set K v get; \
    set K v ifeq v; setex K 9 v; setnx K v; setrange K 0 v; strlen K; substr K 0 1; \
    bitcount K; bitfield K get u8 0; bitfield K overflow sat get u8 0; bitfield K get u8 0 set u8 0 1; \
    bitfield_ro K get u8 0; bitop and K K K; bitpos K 1; getbit K 0; setbit K 0 1; \
    hdel K f; hexists K f; hget K f; hgetall K; hincrby K f 1; hincrbyfloat K f 1; hkeys K; hlen K; hmget K f; \
    hmset K f v; hrandfield K; hscan K 0; hset K f v; hsetnx K f v; hstrlen K f; hvals K; \
    blmove K K left left 0.001; blmpop 0.001 2 K K left; blpop K K 0.001; brpop K K 0.001; brpoplpush K K 0.001; \
    lindex K 0; linsert K before a b; llen K; lmove K K left left; lmpop 2 K K left; lpop K; lpos K a; lpush K a; \
    lpushx K a; lrange K 0 1; lrem K 0 a; lset K 0 a; ltrim K 0 1; rpop K; rpoplpush K K; rpush K a; rpushx K a; \
    sadd K a; scard K; sdiff K K; sdiffstore K K K; sinter K K; sintercard 2 K K; sinterstore K K K; \
    sismember K a; smembers K; smismember K a; smove K K a; spop K; srandmember K; srem K a; sscan K 0; \
    sunion K K; sunionstore K K K; \
    bzmpop 0.001 2 K K min; bzpopmax K K 0.001; bzpopmin K K 0.001; zadd K 1 a; zcard K; zcount K 0 1; zdiff 2 K K; \
    zdiffstore K 2 K K; zincrby K 1 a; zinter 2 K K; zintercard 2 K K; zinterstore K 2 K K; zlexcount K - +; \
    zmpop 2 K K min; zmscore K a; zpopmax K; zpopmin K; zrandmember K; zrange K 0 1; zrangebylex K - +; \
    zrangebyscore K 0 1; zrangestore K K 0 1; zrank K a; zrem K a; zremrangebylex K - +; zremrangebyrank K 0 1; \
    zremrangebyscore K 0 1; zrevrange K 0 1; zrevrangebylex K + -; zrevrangebyscore K 1 0; zrevrank K a; \
    zscan K 0; zscore K a; zunion 2 K K; zunionstore K 2 K K; \
    xadd K * f v; xdel K 1; xlen K; xrange K - +; xread streams K 0; xread count 1 block 1 streams K K 0 $; \
    xrevrange K + -; xtrim K maxlen 0; \
    copy K K; del K K; exists K K; expire K 9; expireat K 9; expiretime K; memory help; memory usage K; move K 1; \
    object encoding K; object freq K; object help; object idletime K; object refcount K; persist K; pexpire K 9; \
    pexpireat K 9; pexpiretime K; pttl K; rename K K; renamenx K K; touch K K; ttl K; type K; unlink K K; \
    dbsize; flushall; flushdb; keys *; randomkey; scan 0; swapdb 0 1; \
    psubscribe P P; publish C m; pubsub channels; pubsub help; pubsub numpat; pubsub numsub; pubsub shardchannels; \
    pubsub shardnumsub; punsubscribe; spublish C m; ssubscribe C C; subscribe C C; sunsubscribe a; unsubscribe a; \
    discard; exec; multi; unwatch; watch K K; eval return 2 K K a; eval_ro return 1 K; evalsha 0 1 K; \
    evalsha_ro 0 1 K; script exists 0; script flush; script help; script kill; script load return; \
    acl cat; acl dryrun admin ping; acl help; acl list; acl load; acl users; acl whoami; \
    asking; auth a b; echo a; hello 2; ping; quit; readonly; readwrite; reset; select 1; wait 0 0; \
    client caching yes; client getname; client getredir; client help; client id; client info; client kill id 999999; \
    client list; client reply on; client setinfo lib-name a; client setname a; client tracking off; \
    client trackinginfo; client unblock 999999; \
    cache digest; cache help; cache locate a; cache moves pause; cache plan; cache status; cache takeover; \
    cluster forget n9; cluster help; cluster info; cluster keyslot a; cluster myid; cluster nodes; cluster shards; \
    cluster slots; command; command count; command docs get; command getkeys get a; command help; command info get; \
    config get save; config help; config resetstat; config set maxmemory 0; function flush; info cluster; role; \
    slowlog get; slowlog help; slowlog len; slowlog reset; time";

/// The commands that this server denies unless the user may access all keys. Redis doesn't check keys for
/// them.
pub(super) const REACH_ALL_KEYS: [&str; 5] = ["flushall", "flushdb", "randomkey", "slowlog|get", "swapdb"];

#[derive(Clone, Copy, Debug)]
pub(super) struct Template(pub(super) &'static str);

impl Template {
    pub(super) fn all() -> Vec<Template> {
        TEMPLATES.split("; ").map(Template).collect()
    }

    pub(super) fn spec(self) -> &'static table::Spec {
        table::named(self.0.split(' ').next().unwrap().as_bytes()).unwrap()
    }

    /// Returns the command's name in ACL rules, such as `get` or `config|get`.
    pub(super) fn name(self) -> String {
        let command = self.spec().name;
        let has_subcommands =
            table::help(command.as_bytes()).is_some() || matches!(command, "acl" | "function");
        match self.0.split(' ').nth(1) {
            Some(subcommand) if has_subcommands => format!("{command}|{subcommand}"),
            _ => command.to_owned(),
        }
    }

    pub(super) fn placeholders(self) -> usize {
        self.0.split(' ').filter(|word| is_placeholder(word)).count()
    }

    /// Returns a request in which `fill` has replaced each placeholder.
    pub(super) fn fill(self, mut fill: impl FnMut(&str) -> &'static str) -> String {
        let words = self.0.split(' ').map(|word| if is_placeholder(word) { fill(word) } else { word });
        words.collect::<Vec<_>>().join(" ")
    }
}

fn is_placeholder(word: &str) -> bool {
    matches!(word, "K" | "C" | "P")
}
