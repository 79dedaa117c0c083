//! Tests against external clusters, which the tests start on loopback with passwords, TLS and existing data.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{fs, thread};

use nemesis_net::{Launch, Port, Process, Supervisor};
use tempfile::TempDir;

use super::processes::becomes_true;
use super::{
    Run, assert_survives, command, decide, has_namespaces, has_postgres, is_installed, run, test_dir,
};

/// A password with characters that need escaping in a URL, a shell or `.pgpass`.
const PASSWORD: &str = "s3cr/et:p@ss";
const IN_URL: &str = "s3cr%2Fet%3Ap%40ss";
const SHORT: &str = "--time-limit 1.5 --rate 200";
/// Limits the number of clients. TLS and SCRAM logins are slow in a debug build, and count towards the
/// timeout of a client's first op.
const FEW_LOGINS: &str = "--concurrency 2";

/// Creates a CA named `ca`, a `localhost` certificate signed by it, and the self-signed certificate `other`.
const CERTIFICATES: &str = "set -e
new() { openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -keyout $1.key -out $1.pem -subj /CN=$@; }
new ca
new other
new server -CA ca.pem -CAkey ca.key -addext subjectAltName=DNS:localhost -addext basicConstraints=CA:FALSE
";

/// A database server that the test starts, and its temporary directory. Its shell scripts can use `$PORT`,
/// `$SECOND_PORT` and `$PASSWORD`.
struct Server {
    process: Process,
    ports: [Port; 2],
    dir: TempDir,
}

impl Server {
    /// Starts a server with the shell script `script`, and waits until the script `ready` succeeds.
    fn start(script: &str, ready: &str) -> Server {
        let dir = test_dir(&[]);
        let ports = [Port::reserve().unwrap(), Port::reserve().unwrap()];
        let launch = Launch {
            program: "sh".into(),
            arguments: vec!["-c".into(), format!("{CERTIFICATES}{script}").into()],
            directory: Some(dir.path().to_owned()),
            environment: variables(&ports).map(|(name, value)| (name.into(), Some(value.into()))).into(),
            stdout: dir.path().join("log"),
            stderr: dir.path().join("log"),
            refuses_root: true,
            ..Launch::default()
        };
        let mut server = Server { process: Supervisor::start().unwrap().spawn(launch).unwrap(), ports, dir };
        let deadline = Instant::now() + Duration::from_mins(2);
        while TcpStream::connect(server.ports[0].address()).is_err() || server.try_shell(ready).is_err() {
            let is_starting = server.process.ended().unwrap().is_none() && Instant::now() < deadline;
            assert!(is_starting, "{}", server.shell("cat log"));
            thread::sleep(Duration::from_millis(100));
        }
        server
    }

    fn try_shell(&self, script: &str) -> Result<String, String> {
        let mut shell = Command::new("sh");
        let output =
            shell.args(["-ec", script]).current_dir(&self.dir).envs(variables(&self.ports)).output().unwrap();
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }

    #[track_caller]
    fn shell(&self, script: &str) -> String {
        self.try_shell(script).unwrap()
    }

    /// Replaces `HOST` in the flags with the server's name and port, and `PORT` with its port.
    fn fill(&self, flags: &str) -> String {
        flags.replace("HOST", "localhost:PORT").replace("PORT", &self.ports[0].address().port().to_string())
    }

    fn run(&self, flags: &str) -> Run {
        self.run_with(&[], flags)
    }

    /// Executes a run with these environment variables, and retries if it is inconclusive.
    fn run_with(&self, variables: &[(&str, &str)], flags: &str) -> Run {
        self.assert_password_hidden(decide(self.command(flags).envs(variables.iter().copied())))
    }

    fn command(&self, flags: &str) -> Command {
        let mut harness = command(self.dir.path(), &self.fill(flags));
        harness.env("HOME", self.dir.path());
        harness
    }

    /// Asserts that the password appears in neither the run's output nor its files.
    fn assert_password_hidden(&self, run: Run) -> Run {
        assert!(!run.to_string().contains("s3cr"), "{run}");
        assert_eq!(self.shell("! [ -e latest ] || grep -rl s3cr latest/ || true"), "");
        run
    }

    /// Asserts that the SQL database at `url` passes six workloads, from `cas-register` to `lock`.
    fn assert_sql_workloads(&self, url: &str) {
        // Raise the op timeout. On a busy machine, a login can exceed the default, and the client would then
        // start over.
        let limits = "--op-timeout 10 --time-limit 2 --rate 100";
        for workload in ["cas-register", "set", "counter", "unique-ids", "bank", "lock"] {
            self.run(&format!("--system {url} --workload {workload} {FEW_LOGINS} {limits}"))
                .assert_verdict("valid");
        }
    }

    #[track_caller]
    fn assert_rejects(&self, url: &str, why: &str) {
        let run = self.run(&format!("--system {url} --time-limit 1"));
        let sentence = run.stderr.lines().last().unwrap_or_default();
        assert!(
            run.code == Some(254) && sentence.starts_with("harness: ") && sentence.contains(why),
            "{run}"
        );
    }
}

fn variables(ports: &[Port; 2]) -> [(&'static str, String); 3] {
    let [first, second] = ports.each_ref().map(|port| port.address().port().to_string());
    [("PORT", first), ("SECOND_PORT", second), ("PASSWORD", PASSWORD.to_owned())]
}

const POSTGRES: &str = r#"for folder in /usr/lib/postgresql/*/bin; do PATH=$folder:$PATH; done
initdb --no-sync --username postgres --auth trust data
printf '%s\n' 'local all all trust' 'hostssl all all 127.0.0.1/32 scram-sha-256' >data/pg_hba.conf
printf '%s\n' "CREATE USER tester PASSWORD '$PASSWORD'" 'CREATE DATABASE scratch OWNER tester' | postgres --single -D data postgres
exec postgres -D data -h 127.0.0.1 -p $PORT -k "$PWD" -c fsync=off -c deadlock_timeout=10ms -c wal_level=logical \
    -c ssl=on -c ssl_cert_file=../server.pem -c ssl_key_file=../server.key
"#;
const PSQL: &str = r#"psql -X -h "$PWD" -p $PORT -U tester scratch -tA"#;
const WRITE_PGPASS: &str =
    r"printf '%s\n' 'localhost:*:scratch:tester:s3cr/et\:p@ss' >.pgpass; chmod 600 .pgpass";

const LISTENERS: &str = "
SELECT pg_create_logical_replication_slot('capture', 'test_decoding');
SELECT pg_create_logical_replication_slot('harmless', 'pgoutput');
CREATE PUBLICATION everything FOR ALL TABLES;
CREATE PUBLICATION of_schema FOR TABLES IN SCHEMA public;
CREATE PUBLICATION harmless FOR TABLE lists;
CREATE FUNCTION stop() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RAISE; END';
CREATE EVENT TRIGGER harmless ON ddl_command_start WHEN TAG IN ('CREATE VIEW') EXECUTE FUNCTION stop();
CREATE EVENT TRIGGER audit ON ddl_command_start EXECUTE FUNCTION stop();
";

#[test]
fn postgres_is_left_as_it_was_found() {
    if !has_postgres() || !has_namespaces() {
        return;
    }
    let server = Server::start(POSTGRES, &format!("{PSQL} -c 'CREATE TABLE lists AS SELECT 7 AS id'"));
    // Drop the `\restrict` and `\unrestrict` lines, in which newer versions of `pg_dump` print a random key.
    let dump = || server.shell(r#"pg_dump -h "$PWD" -p $PORT -U postgres scratch | grep -v 'restrict '"#);
    let before = dump();
    assert!(before.contains("COPY public.lists (id)"), "{before}");

    let flags = format!("HOST/scratch?sslrootcert=ca.pem --isolation read-committed {FEW_LOGINS}");
    let first = server.run(&format!(
        "--system postgres://tester:{IN_URL}@{} {SHORT}",
        flags.replace('?', "?channel_binding=require&connect_timeout=5&")
    ));
    first.assert_verdict("valid");
    assert!(first.stderr.contains("this run creates the tables harness_"), "{first}");
    server.shell(WRITE_PGPASS);
    server.assert_sql_workloads("postgres://tester@HOST/scratch?ca=ca.pem");
    assert_eq!(dump(), before);

    // Partitioning the clients leaves transactions open, which must not stop the harness from dropping its
    // tables.
    let fault = "--nemesis partition:clients->node --interval 1,1 --time-limit 4 --rate 100";
    let mut cut = server.command(&format!("--system postgres://tester@{flags} {fault}"));
    let cut = server.assert_password_hidden(assert_survives(&mut cut, &["partition"]));
    assert_eq!((cut.faults().len(), dump()), (1, before), "{cut}");

    server.assert_rejects(
        "postgres://tester:s3cr-wrong@HOST/scratch?ca=ca.pem",
        "password authentication failed",
    );
    server.assert_rejects("postgres://tester@HOST/scratch?ca=other.pem", "not signed by a trusted CA");
    server.assert_rejects("postgres://tester@127.0.0.1:PORT/scratch?ca=ca.pem", "not valid for name");
    let any_name = "postgres://tester:s3cr-wrong@127.0.0.1:PORT/scratch?ca=ca.pem&sslmode=verify-ca";
    server.assert_rejects(any_name, "password authentication failed");
    server.assert_rejects(&any_name.replace("ca.pem", "other.pem"), "not signed by a trusted CA");
    server.assert_rejects("postgres://tester@HOST/postgres?ca=ca.pem", "no password was found");
    server.assert_rejects("postgres://tester@HOST/scratch?ca=missing.pem", "missing.pem");

    // The harness must reject a database whose publications, replication slots or event triggers would react
    // to the test tables. This run connects to the Unix socket through the `PG*` variables.
    server.shell(&format!(
        r#"psql -X -h "$PWD" -p $PORT -U postgres scratch -v ON_ERROR_STOP=1 <<'END'{LISTENERS}END"#
    ));
    let sockets = server.dir.path().to_str().unwrap();
    let port = server.fill("PORT");
    let variables = [("PGHOST", sockets), ("PGPORT", &port), ("PGUSER", "tester"), ("PGDATABASE", "scratch")];
    let rejected = server.run_with(&variables, "--system postgres:// --time-limit 1");
    for name in ["publication `everything`", "publication `of_schema`", "slot `capture`", "trigger `audit`"] {
        assert!(rejected.code == Some(254) && rejected.stderr.contains(name), "{name}: {rejected}");
    }
    assert!(!rejected.stderr.contains("harmless"), "{rejected}");
}

/// The harness starts the application, and only the database is external.
#[test]
#[ignore = "night: real run"]
fn invariant_queries_an_external_database() {
    if !has_postgres() || !has_namespaces() {
        return;
    }
    let server = Server::start(POSTGRES, &format!("{PSQL} -c 'CREATE TABLE lists AS SELECT 7 AS id'"));
    server.shell(WRITE_PGPASS);
    let file = server.fill(APPLICATION);
    fs::write(server.dir.path().join("system.toml"), file).unwrap();
    let mixed = server.run(&format!("--system system.toml {SHORT}"));
    mixed.assert_verdict("unknown");
    assert!(mixed.reason().contains("violated before the run began, by (id = 7)"), "{mixed}");
}

const APPLICATION: &str = r#"
protocol = "http"
connect-to = "app"
role.db.addresses = "postgres://tester@HOST/scratch?ca=ca.pem"
role.app = { nodes = 1, after = "db", start = ["sh", "-c", "[ {db.host} = localhost ] && exec python3 -m http.server -b {host} {port}"] }
op.get.request = "GET /ca.pem"
invariant = [{ name = "no seven", sql = "SELECT id FROM lists WHERE id = 7" }]
"#;

const MARIADB: &str = r#"PATH=/usr/sbin:$PATH
set -- --no-defaults --datadir="$PWD/data" --innodb-log-file-size=8M --skip-name-resolve
mariadb-install-db "$@" --skip-test-db --auth-root-authentication-method=normal
printf '%s\n' 'CREATE DATABASE scratch;' 'CREATE TABLE scratch.lists AS SELECT 7 AS id;' \
    "GRANT ALL ON scratch.* TO tester IDENTIFIED BY '$PASSWORD' REQUIRE SSL;" >init.sql
exec mariadbd "$@" --bind-address=127.0.0.1 --port=$PORT --socket="$PWD/socket" --init-file="$PWD/init.sql" \
    --ssl-cert="$PWD/server.pem" --ssl-key="$PWD/server.key"
"#;

#[test]
fn mariadb_is_left_as_it_was_found() {
    if !is_installed("/usr/sbin/mariadbd") || !is_installed("mariadb") || !has_namespaces() {
        return;
    }
    let tables = "mariadb --no-defaults -S socket -u root -BN scratch -e 'SHOW TABLES'";
    let server = Server::start(MARIADB, tables);
    fs::write(server.dir.path().join(".my.cnf"), format!("[client]\nuser=tester\npassword=\"{PASSWORD}\"\n"))
        .unwrap();
    server.assert_sql_workloads("mysql://HOST/scratch?ssl-ca=ca.pem");

    // With user-defined SQL ops, the harness creates no tables. Run twice, to show that `unique` arguments
    // don't repeat across runs.
    let file = "protocol = 'mysql'\naddresses = 'mysql://HOST/scratch?ca=ca.pem'\n\
        op.add = { sql = 'INSERT INTO lists VALUES ({n})', arguments.n = 'unique' }\n\
        invariant = [{ name = 'ids differ', sql = 'SELECT id FROM lists GROUP BY id HAVING count(*) > 1' }]";
    fs::write(server.dir.path().join("system.toml"), server.fill(file)).unwrap();
    for _ in 0..2 {
        server.run(&format!("--system system.toml {SHORT}")).assert_verdict("valid");
    }
    server.shell("mariadb --no-defaults -S socket -u root scratch -e 'INSERT INTO lists VALUES (7)'");
    let broken = server.run(&format!("--system system.toml {SHORT}"));
    broken.assert_verdict("unknown");
    assert!(broken.reason().contains("violated before the run began, by (id = 7)"), "{broken}");
    assert_eq!(server.shell(tables), "lists\n");

    server.assert_rejects("mysql://tester:s3cr-wrong@HOST/scratch?ca=ca.pem", "Access denied");
    server.assert_rejects("mysql://HOST/scratch?ca=other.pem", "not signed by a trusted CA");

    // Configure the server as a replica, which the harness must reject. Its source need not be reachable.
    server.shell(r#"mariadb --no-defaults -S socket -u root -e "CHANGE MASTER TO MASTER_HOST='127.0.0.1', MASTER_PORT=$SECOND_PORT""#);
    fs::write(server.dir.path().join(".my.cnf"), "[client]\nuser=root\nsocket=socket\n").unwrap();
    server.assert_rejects("mysql://localhost/scratch", "it is a replica that accepts writes");
}

/// Starts Redis with a self-signed certificate. The user can only access `harness_*` keys, which shows that
/// no workload needs others.
const REDIS: &str = r#"exec redis-server --bind 127.0.0.1 --port $SECOND_PORT --tls-port $PORT --save '' \
    --tls-cert-file other.pem --tls-key-file other.key --tls-auth-clients no \
    --user tester on ">$PASSWORD" '~harness_*' '&*' +@all -config -flushall -flushdb"#;
const REDIS_CLI: &str = "redis-cli -p $SECOND_PORT -n 2";

#[test]
fn redis_keeps_its_other_keys() {
    if !is_installed("redis-server") || !has_namespaces() {
        return;
    }
    let server =
        Server::start(REDIS, &format!("{REDIS_CLI} mset k0 mine object mine harness_ mine | grep OK"));
    let keys = || server.shell(&format!("{REDIS_CLI} keys '*' | sort"));
    let before = keys();
    let url = "rediss://tester:@HOST/2?ca=other.pem";
    let workloads =
        "cas-register set counter unique-ids bank list-append cached-reads cache-transactions lock,--fencing";
    for workload in workloads.split(' ') {
        let flags =
            format!("--system {url} --time-limit 1 --rate 200 --workload {}", workload.replace(',', " "));
        let run = server.run_with(&[("REDISCLI_AUTH", PASSWORD)], &flags);
        run.assert_verdict("valid");
        assert!(!run.to_string().contains("NOPERM"), "{run}");
        assert_eq!(keys(), before, "{workload}");
    }
    server.assert_rejects("rediss://tester:s3cr-wrong@HOST?ca=other.pem", "WRONGPASS");
    server.assert_rejects("rediss://tester:@HOST?ca=ca.pem", "self-signed certificate");

    // The harness must reject the server if the Redis user couldn't delete the test keys afterwards, or if
    // writing them could evict other keys.
    let with_password = format!("rediss://tester:{IN_URL}@HOST/2?ca=other.pem");
    for (change, undo, why) in [
        ("acl setuser tester -scan", "acl setuser tester +scan", "would not be able to remove"),
        (
            "config set maxmemory 20mb maxmemory-policy allkeys-lru",
            "config set maxmemory 0",
            "could evict other keys",
        ),
    ] {
        server.shell(&format!("{REDIS_CLI} {change}"));
        server.assert_rejects(&with_password, why);
        server.shell(&format!("{REDIS_CLI} {undo}"));
    }

    // The harness must reject the server if subscribers would get keyspace notifications for the test keys.
    server.shell(&format!("{REDIS_CLI} config set notify-keyspace-events EA"));
    let mut listener = TcpStream::connect(server.ports[1].address()).unwrap();
    listener.write_all(b"SUBSCRIBE __keyevent@2__:set\r\n").unwrap();
    listener.read_exact(&mut [0]).unwrap();
    server.assert_rejects(&with_password, "the subscribers of `__keyevent@2__:set`");
    drop(listener);
    server.shell(&format!("{REDIS_CLI} config set notify-keyspace-events ''"));

    // A killed run leaves its keys behind, and `harness heal` removes them.
    let mut harness = command(server.dir.path(), &server.fill(&format!("--system {url} --time-limit 30")));
    let mut killed = harness.env("REDISCLI_AUTH", PASSWORD).stderr(Stdio::null()).spawn().unwrap();
    assert!(becomes_true(|| keys() != before));
    assert!(heal(&server.dir.path().join("latest"), PASSWORD).stderr.contains("still in progress"));
    killed.kill().unwrap();
    killed.wait().unwrap();
    let killed = fs::canonicalize(server.dir.path().join("latest")).unwrap();
    let next = Run::from_command(&mut server.command(&format!("--system {with_password} --time-limit 0.1")));
    assert!(next.stderr.contains(&format!("heal {}\n", killed.display())), "{next}");
    let next = server.assert_password_hidden(next);
    assert_eq!(super::record(&server.dir, "case.json")["password_variable"], "SECRET_URL_PASSWORD", "{next}");
    let rejected = heal(&killed, "wrong");
    assert!(
        rejected.code == Some(255) && rejected.stderr.contains("could not heal or remove: the keys"),
        "{rejected}"
    );
    assert_eq!((heal(&killed, PASSWORD).code, keys()), (Some(0), before));
}

/// Runs `harness heal` on a run directory, with a Redis password.
pub(super) fn heal(dir: &Path, password: &str) -> Run {
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    Run::from_command(harness.arg("heal").arg(dir).env("REDISCLI_AUTH", password))
}

const ETCD: &str = "exec etcd --data-dir data --bcrypt-cost 4 --cert-file server.pem --key-file server.key \
    --listen-client-urls https://127.0.0.1:$PORT --advertise-client-urls https://localhost:$PORT \
    --listen-peer-urls http://127.0.0.1:$SECOND_PORT --initial-advertise-peer-urls http://127.0.0.1:$SECOND_PORT \
    --initial-cluster default=http://127.0.0.1:$SECOND_PORT";
const ETCDCTL: &str = "ctl() { etcdctl --endpoints https://localhost:$PORT --cacert ca.pem \"$@\"; }; ";

#[test]
fn etcd_keeps_its_other_keys_leases_and_old_revisions() {
    if !is_installed("etcd") || !has_namespaces() {
        return;
    }
    let server = Server::start(ETCD, &format!("{ETCDCTL} ctl get k0"));
    server.shell(&format!(
        "{ETCDCTL} ctl put k0 old; ctl put k0 new; ctl user add root:root; ctl user grant-role root root
        ctl user add tester --new-user-password \"$PASSWORD\"; ctl role add tester; ctl user grant-role tester tester
        ctl role grant-permission tester --prefix readwrite harness_; ctl auth enable"
    ));
    let content = || {
        server.shell(&format!(
            "{ETCDCTL} ctl --user root:root get --prefix ''; ctl --user root:root get k0 --rev 2"
        ))
    };
    assert_eq!(content(), "k0\nnew\nk0\nold\n");

    let url = format!("etcds://tester:{IN_URL}@HOST?ca=ca.pem");
    for workload in ["cas-register", "bank", "list-append", "set", "counter", "unique-ids", "lock"] {
        let run = server.run(&format!("--system {url} --workload {workload} --time-limit 1 --rate 200"));
        run.assert_verdict("valid");
        assert!(!run.to_string().contains("permission denied"), "{run}");
        assert_eq!(content(), "k0\nnew\nk0\nold\n", "{workload}");
    }
    server.assert_rejects(&format!("{url} --workload watch"), "compacts the history of the whole store");
    server.assert_rejects("etcds://tester:s3cr-wrong@HOST?ca=ca.pem", "invalid user ID or password");
    server.assert_rejects(&url.replace("ca.pem", "other.pem"), "not signed by a trusted CA");
}

#[test]
fn flags_that_need_node_control_are_rejected_before_connecting() {
    let schedule = "[[step]]\nat = '1s'\nlasting = '1s'\nfault = 'partition'\nblocks = [['n1'], ['n2']]";
    let dir = test_dir(&[
        ("schedule.toml", schedule),
        ("system.toml", "protocol = 'etcd'\naddresses = ['a']\nstart = ['b']"),
    ]);
    // Nothing listens on these ports, so a run that tried to connect would fail with a different error.
    let [one, other] = [Port::reserve().unwrap(), Port::reserve().unwrap()];
    let url = format!("etcd://user:s3cr@{},{}", one.address(), other.address());
    for (flags, why) in [
        ("--nemesis kill", "did not start these nodes"),
        ("--nemesis membership", "did not start these nodes"),
        ("--nemesis power", "did not start these nodes"),
        ("--nemesis all", "no fault to inject"),
        ("--nemesis partition", "'partition:clients->node'"),
        ("--nemesis packets:n1->n2", "'packets:clients->node'"),
        ("--schedule schedule.toml", "only between the clients and"),
        ("--nodes 3", "needs exactly one address"),
        ("--set quota-backend-bytes=1", "--set is not supported"),
        ("--network private", "--network private is not supported"),
        ("--no-such-flag", "--no-such-flag"),
        ("", "Connection refused"),
    ] {
        let run = run(&dir, &format!("--system {url} {flags}"));
        assert!(run.code == Some(254) && run.stderr.contains(why), "{flags}: {run}");
        assert!(!run.to_string().contains("s3cr"), "{run}");
    }
    for wrong in [
        "redis://u:s3cr@localhost",
        "--system password=s3cr",
        "--system jdbc:mysql://u:s3cr@localhost",
        "--system redis://u:s3cr",
    ] {
        let run = run(&dir, wrong);
        assert!(run.code == Some(254) && !run.to_string().contains("s3cr"), "{run}");
    }
    let both = run(&dir, "--system system.toml");
    assert!(both.stderr.contains("line 3: external nodes cannot have `start`"), "{both}");
}
