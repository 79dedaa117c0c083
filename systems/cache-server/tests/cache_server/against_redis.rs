//! Checks that this server's replies match Redis's, including error messages. A few known differences, such
//! as TTL rounding, are tolerated.
//!
//! Where Redis is not installed, this test reports that it was skipped, and passes.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::time::{Duration, Instant};

use nemesis_net::{Launch, Port, Process, Supervisor};

use crate::fixtures::server::launch;
use crate::fixtures::wait::{TIMEOUT, until};

/// Commands that both servers support. This omits `IFEQ` (not in Redis 7.0), `DBSIZE` (Redis counts expired
/// keys), and `GETEX` with an invalid time (Redis rejects it only if the key exists).
const COMMANDS: [&str; 145] = [
    "ROLE",
    "ROLE x",
    "GET a",
    "GET b",
    "GET",
    "GET a b",
    "STRLEN a",
    "STRLEN c",
    "STRLEN",
    "SET a 1",
    "SET a 22",
    "SET b x",
    "SET a",
    "SET a 1 NX",
    "SET b 2 NX",
    "SET c 3 XX",
    "SET a 4 XX",
    "SET a 1 NX XX",
    "SET a 1 GET",
    "SET c 1 GET",
    "SET a 1 EX 1000",
    "SET a 1 PX 1000000",
    "SET b 1 EX 0",
    "SET b 1 EX -1",
    "SET b 1 EX x",
    "SET b 1 EX",
    "SET b 1 FOO",
    "SET a 5 KEEPTTL",
    "SET a 5 KEEPTTL EX 5",
    "SET a 5 EXAT 1",
    "SET a 6 PXAT 99999999999999",
    "SET a 1 EX 9223372036854775807",
    "APPEND a xy",
    "APPEND c 7",
    "APPEND a",
    "INCR a",
    "INCR b",
    "INCR c",
    "DECR a",
    "INCRBY a 40",
    "INCRBY a x",
    "INCRBY a 9223372036854775807",
    "DECRBY a 3",
    "DECRBY a -9223372036854775808",
    "INCRBY a 07",
    "DEL a",
    "DEL a b c",
    "DEL",
    "UNLINK b",
    "EXISTS a a b",
    "EXISTS",
    "EXPIRE a 1000",
    "EXPIRE a -1",
    "EXPIRE c 1000",
    "EXPIRE a x",
    "TTL a",
    "TTL c",
    "PERSIST a",
    "PERSIST c",
    "PING",
    "PING hello",
    "PING a b",
    "ECHO x",
    "GETDEL a",
    "GETDEL",
    "GETEX a",
    "GETEX a EX 100",
    "GETEX a PERSIST",
    "GETEX a PERSIST EX 1",
    "GETEX b PXAT 1",
    "GETEX c FOO",
    "MGET a b c",
    "MGET",
    "MSET a 1 b 2",
    "MSET a",
    "MSET a 1 b",
    "SETNX a 1",
    "SETNX c 9",
    "SETNX a",
    "SETEX a 100 x",
    "SETEX a 0 x",
    "SETEX a x x",
    "PSETEX b 100000 y",
    "PSETEX b -1 y",
    "TYPE a",
    "TYPE c",
    "EXPIREAT a 99999999999",
    "EXPIREAT a 1",
    "EXPIREAT a 100000000000000000",
    "PEXPIREAT b 99999999999999",
    "PEXPIRE a 1000000",
    "EXPIRE a 500 NX",
    "EXPIRE a 500 XX",
    "EXPIRE a 90 LT",
    "EXPIRE a 10 NX XX",
    "EXPIRE a 10 GT LT",
    "EXPIRE a 10 FOO",
    "FLUSHALL FOO",
    "SELECT 99",
    "SELECT x",
    "SELECT 0",
    "WAIT 0 0",
    "WAIT 0 -1",
    "WAIT x 1",
    "CLIENT SETNAME x",
    "CLIENT GETNAME",
    "CLIENT SETNAME",
    "CLIENT FOO",
    "HELLO 4",
    "HELLO x",
    "HELLO 2 FOO",
    "AUTH x",
    "AUTH default x",
    "AUTH y x",
    "CLUSTER SLOTS",
    "CLUSTER",
    "COMMAND INFO nothing",
    "CONFIG GET appendonly",
    "CONFIG GET",
    "CONFIG FOO",
    "RESET",
    "SET a 1 NX NX",
    "SET a 1 XX XX",
    "SET a 1 EX 1000 EX 2000",
    "SET a 1 EX 1000 PX 2000",
    "SET a 1 KEEPTTL KEEPTTL",
    "GETEX a EX 1000 EX 2000",
    "GETEX a PERSIST PERSIST",
    "EXPIRE a -9999999999999999",
    "EXPIREAT a -9999999999999999",
    "SET a \"x y\"",
    "SET 'a' \"\"",
    "SET a ' x'",
    r#"SET a "\"\x41\n\q\x4g""#,
    r"SET a 'it\'s \n'",
    r#"SET a"" b"c d""#,
    "INFO nothing",
    "CONFIG GET append?nly",
    "CONFIG GET APPENDONL[x-y] appendonly",
    "CONFIG GET nothing*",
    "MGET a a d",
    "PTTL d",
    "EXPIRETIME d",
    "GETEX d",
    "SET d 1 XX GET",
];

/// Client-side caching commands, plus some reads and writes. `ID` is replaced by the last connection's ID.
/// `NOLOOP` without `BCAST` is omitted, because Redis stops tracking a key when such a client writes it.
const TRACKING: [&str; 53] = [
    "CLIENT TRACKING ON",
    "CLIENT TRACKING ON",
    "CLIENT TRACKING ON OPTIN",
    "CLIENT TRACKING ON OPTOUT",
    "CLIENT TRACKING ON OPTIN OPTOUT",
    "CLIENT TRACKING ON BCAST",
    "CLIENT TRACKING ON BCAST NOLOOP",
    "CLIENT TRACKING ON BCAST OPTIN",
    "CLIENT TRACKING ON BCAST PREFIX a PREFIX b",
    "CLIENT TRACKING ON BCAST PREFIX a PREFIX ab",
    "CLIENT TRACKING ON PREFIX a",
    "CLIENT TRACKING ON REDIRECT ID",
    "CLIENT TRACKING ON REDIRECT ID REDIRECT ID",
    "CLIENT TRACKING ON REDIRECT 999999",
    "CLIENT TRACKING ON REDIRECT x",
    "CLIENT TRACKING ON FOO",
    "CLIENT TRACKING OFF",
    "CLIENT TRACKING OFF",
    "CLIENT TRACKING FOO",
    "CLIENT TRACKING",
    "CLIENT CACHING YES",
    "CLIENT CACHING NO",
    "CLIENT CACHING",
    "CLIENT GETREDIR",
    "CLIENT TRACKINGINFO",
    "SUBSCRIBE __redis__:invalidate",
    "UNSUBSCRIBE __redis__:invalidate",
    "UNSUBSCRIBE",
    "HELLO 2",
    "HELLO 3",
    "RESET",
    "PING",
    "GET a",
    "GET a",
    "GET b",
    "MGET a b ab",
    "STRLEN ab",
    "SET a 1",
    "SET b 1",
    "SET ab 1",
    "DEL a",
    "EXPIRE b 1000",
    "GETDEL ab",
    "MSET b 1 ab 2 a 3 b 4",
    "DEL b a ab",
    "EVAL \"return 1\" 1 a",
    "EVAL_RO \"return redis.call('get', KEYS[1])\" 2 a b",
    "EVAL \"redis.call('set', KEYS[1], 1) return redis.call('get', KEYS[2])\" 3 b a ab",
    "EVAL \"return redis.call('set', KEYS[1], 1)\" 2 a b",
    "XADD as 1-* f v",
    "XTRIM as MAXLEN 1",
    "XREAD COUNT 1 STREAMS as 0",
    "FLUSHALL",
];

pub(crate) struct Server {
    pub(crate) stream: TcpStream,
    _process: Process,
    _port: Port,
}

pub(crate) fn start(program: &str, directory: &Path, more: &[&str]) -> Option<Server> {
    let port = Port::reserve().unwrap();
    let flags = ["--port", &port.address().port().to_string()];
    let launch = Launch {
        directory: Some(directory.to_owned()),
        ..launch(program, &[&flags, more].concat(), directory)
    };
    let process = Supervisor::start().unwrap().spawn(launch).ok()?;
    let stream = until("it listens", || TcpStream::connect(port.address()).ok());
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    Some(Server { stream, _process: process, _port: port })
}

impl Server {
    /// Sends a command followed by an `ECHO` end marker, and returns all replies.
    fn ask(&mut self, command: &str) -> String {
        ask(&mut self.stream, &format!("{command}\r\nECHO <end>\r\n"))
    }
}

/// Sends `commands` and reads until the end marker, which the last command returns. An invalidation may
/// follow the marker.
fn ask(stream: &mut TcpStream, commands: &str) -> String {
    stream.write_all(commands.as_bytes()).unwrap();
    let (mut said, mut piece) = (Vec::new(), [0; 4096]);
    while !said.windows(5).any(|part| part == b"<end>") || !said.ends_with(b"\r\n") {
        let length = stream.read(&mut piece).unwrap();
        assert!(length > 0, "{commands}: the connection ended");
        said.extend_from_slice(&piece[..length]);
    }
    String::from_utf8_lossy(&said).into_owned()
}

/// Three connections to one server.
struct Clients {
    streams: Vec<TcpStream>,
    /// The client ID of the last connection.
    last: String,
    _always: TcpStream,
    _server: Server,
}

impl Clients {
    fn connect(server: Server) -> Clients {
        let connect = |_| {
            let stream = TcpStream::connect(server.stream.peer_addr().unwrap()).unwrap();
            stream.set_read_timeout(Some(TIMEOUT)).unwrap();
            stream
        };
        // Keep tracking enabled on one extra connection, so that neither server drops its table of tracked
        // keys when the others turn tracking off.
        let mut always = connect(3);
        ask(&mut always, "CLIENT TRACKING ON OPTIN\r\nPING <end>\r\n");
        let mut streams: Vec<TcpStream> = (0..3).map(connect).collect();
        let number = ask(&mut streams[2], "CLIENT ID\r\nPING <end>\r\n");
        let last = number.trim_start_matches(':').split('\r').next().unwrap().to_owned();
        Clients { streams, last, _always: always, _server: server }
    }

    /// Sends a command from one client, and returns the data that each client receives.
    fn ask(&mut self, client: usize, command: &str) -> Vec<String> {
        let command = command.replace("ID", &self.last);
        let reply = ask(&mut self.streams[client], &format!("{command}\r\nPING <end>\r\n"));
        let mut said: Vec<String> =
            self.streams.iter_mut().map(|stream| ask(stream, "PING <end>\r\n")).collect();
        // Leave out the reply to `HELLO`, because the servers report different versions.
        if !command.starts_with("HELLO") {
            said[client].insert_str(0, &reply);
        }
        // Remove the end markers, because their position can differ. In broadcast mode, Redis sends
        // invalidations after the first marker.
        let marks = ["*2\r\n$4\r\npong\r\n$5\r\n<end>\r\n", "$5\r\n<end>\r\n"];
        let number = format!(":{}\r\n", self.last);
        let plain = |text: String| {
            let mut text = marks.iter().fold(text, |text, mark| text.replace(mark, ""));
            // Mask the client ID only where it can occur, because another command may return the same number.
            if command.starts_with("CLIENT") {
                text = text.replace(&number, ":ID\r\n");
            }
            // Normalize the null in an invalidate-all message. Redis encodes it for the protocol of the
            // redirecting client, not the receiver.
            let text = text.replace("invalidate\r\n_\r\n", "invalidate\r\n$-1\r\n");
            let text = once(&text, ">2\r\n$10\r\ninvalidate\r\n$-1\r\n");
            once(&text, "*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n$-1\r\n")
        };
        // Sort the lines, because a reply and an invalidation may arrive in either order.
        let sorted = |text: String| {
            let mut lines: Vec<&str> = text.split("\r\n").collect();
            lines.sort_unstable();
            lines.join(" ")
        };
        said.into_iter().map(plain).map(sorted).collect()
    }
}

/// Deduplicates `message`. Redis repeats an invalidate-all message if several clients redirect to one
/// connection.
fn once(text: &str, message: &str) -> String {
    if text.contains(message) { text.replace(message, "") + message } else { text.to_owned() }
}

/// Parses the reply to a `TTL` command. Returns `None` for other commands, and for keys without an expiry.
fn seconds_left(command: &str, reply: &str) -> Option<u64> {
    let number = reply.strip_prefix(':')?.lines().next()?;
    number.parse().ok().filter(|_| command.starts_with("TTL "))
}

#[test]
fn replies_match_redis() {
    let directory = tempfile::tempdir().unwrap();
    let Some(mut redis) = start("redis-server", directory.path(), &["--save", ""]) else {
        return println!("skipped: redis-server is not installed");
    };
    let mut ours = start(env!("CARGO_BIN_EXE_cache-server"), directory.path(), &[]).unwrap();
    let mut random = Random::seeded();
    let mut longest_step = Duration::ZERO;
    for step in 0..20_000 {
        let command = COMMANDS[random.below(COMMANDS.len())];
        let began = Instant::now();
        let (our_reply, its_reply) = (ours.ask(command), redis.ask(command));
        longest_step = longest_step.max(began.elapsed());
        if let Some((ours, its)) = seconds_left(command, &our_reply).zip(seconds_left(command, &its_reply)) {
            // Allow for rounding, and for the delay between the two servers, both when the TTL was set and
            // when it is read.
            let tolerance = (2 * longest_step).as_secs() + 1;
            assert!(ours.abs_diff(its) <= tolerance, "step {step}: {command}: {ours} instead of {its}");
            continue;
        }
        assert_eq!(our_reply, its_reply, "step {step}: {command}");
        if command.starts_with("SELECT") {
            // Select a valid database again. After a failed `SELECT`, Redis keeps using the previous
            // database, but we reject commands.
            assert_eq!(ours.ask("SELECT 0"), redis.ask("SELECT 0"));
        }
    }
    let counts = |server: &mut Server| {
        let said = server.ask("INFO stats");
        let lines = said.lines().filter(|line| line.starts_with("keyspace_"));
        lines.map(str::to_owned).collect::<Vec<_>>()
    };
    let found = counts(&mut ours);
    assert_eq!((found.len(), &found), (2, &counts(&mut redis)));
}

/// Covers approximate stream trimming (`~`) and extreme IDs, which the tests in `random_commands.rs` omit.
#[test]
fn approximate_trimming_and_extreme_ids_match_redis() {
    let directory = tempfile::tempdir().unwrap();
    let Some(mut redis) = start("redis-server", directory.path(), &["--save", ""]) else {
        return println!("skipped: redis-server is not installed");
    };
    let mut ours = start(env!("CARGO_BIN_EXE_cache-server"), directory.path(), &[]).unwrap();
    let commands = "EVAL \"for i = 1, 12050 do redis.call('xadd', 's', i, 'f', 'v') end\" 0; \
        XTRIM s MAXLEN ~ 12000; XTRIM s MAXLEN ~ 0 LIMIT 99; XTRIM s MAXLEN ~ 0 LIMIT 250; XTRIM s MINID ~ 450; \
        XTRIM s MAXLEN ~ 0; XADD s MAXLEN ~ 500 LIMIT 0 20000 f v; XLEN s; XTRIM s MAXLEN ~ 0; EXISTS s; \
        XTRIM s MAXLEN ~; XTRIM s MAXLEN ~ 1 LIMIT -1; XTRIM s LIMIT 0; XTRIM s FOO 1; XADD s MAXLEN ~ 1; \
        XADD s 99999999999999-TOP f v; XADD s * f v; XADD s * f v; XADD s TOP-TOP f v; XADD s * f v; \
        XRANGE s (TOP-TOP +; XRANGE s TOP +; XRANGE s TOP0 +; XRANGE s - + COUNT; XREAD STREAMS s TOP-TOP; \
        XREAD COUNT 1 STREAMS; XREAD GROUP a b STREAMS s 0; XREAD NOACK STREAMS s 0; OBJECT ENCODING s; \
        COMMAND GETKEYS XREAD COUNT 1 STREAMS streams block 0 0";
    for command in commands.replace("TOP", &u64::MAX.to_string()).split("; ") {
        assert_eq!(ours.ask(command), redis.ask(command), "{command}");
    }
    let error = ours.ask("XGROUP CREATE s workers $");
    assert!(error.starts_with("-ERR") && error.contains("consumer groups"), "{error}");
}

#[test]
fn invalidations_match_redis() {
    let directory = tempfile::tempdir().unwrap();
    let Some(redis) = start("redis-server", directory.path(), &["--save", ""]) else {
        return println!("skipped: redis-server is not installed");
    };
    let ours = start(env!("CARGO_BIN_EXE_cache-server"), directory.path(), &[]).unwrap();
    let (mut ours, mut redis) = (Clients::connect(ours), Clients::connect(redis));
    let mut random = Random::seeded();
    let mut steps = Vec::new();
    let count = if std::env::var_os("HARNESS_NIGHT").is_some() { 20_000 } else { 2_500 };
    for _ in 0..count {
        let (client, command) = (random.below(3), TRACKING[random.below(TRACKING.len())]);
        // Skip a writing script if the client uses `NOLOOP`, because Redis ignores that option for scripts in
        // broadcast mode.
        if command.contains("'set'") {
            let modes = [&mut ours, &mut redis].map(|clients| clients.ask(client, "CLIENT TRACKINGINFO"));
            if modes[0][client].contains("noloop") {
                continue;
            }
        }
        steps.push(format!("{client}: {command}"));
        let recent = &steps[steps.len().saturating_sub(60)..];
        assert_eq!(ours.ask(client, command), redis.ask(client, command), "{recent:#?}");
    }
}

/// Compares the exact messages, unlike `invalidations_match_redis`, which ignores the order of lines.
#[test]
fn broadcast_invalidations_are_batched_as_in_redis() {
    let directory = tempfile::tempdir().unwrap();
    let Some(redis) = start("redis-server", directory.path(), &["--save", ""]) else {
        return println!("skipped: redis-server is not installed");
    };
    let ours = start(env!("CARGO_BIN_EXE_cache-server"), directory.path(), &[]).unwrap();
    let [ours, redis] = [ours, redis].map(|mut server| {
        server.ask("HELLO 3\r\nCLIENT TRACKING ON BCAST PREFIX b PREFIX a");
        let replies = server.ask("MSET b2 1 a2 1 c 1 a1 1\r\nSET b1 1\r\nSET a2 2") + &server.ask("");
        replies.replace("$5\r\n<end>\r\n", "").replace("\r\n", " ")
    });
    assert_eq!(ours, redis);
    assert!(ours.ends_with("invalidate *2 $2 a1 $2 a2 >2 $10 invalidate *2 $2 b1 $2 b2 "), "{ours}");
}

pub(crate) struct Random(u64);

impl Random {
    /// Creates a generator with the property tests' seed, which is fixed in CI.
    pub(crate) fn seeded() -> Random {
        Random(std::env::var("PROPTEST_RNG_SEED").map_or(1, |seed| seed.parse().unwrap()))
    }

    pub(crate) fn below(&mut self, max: usize) -> usize {
        // A linear congruential generator with Knuth's constants. Its upper bits are random enough for tests.
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.0 >> 33).unwrap() % max
    }
}
