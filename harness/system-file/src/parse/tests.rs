//! Tests the parser with valid and invalid system files.

use std::path::Path;

use super::*;
use crate::parse::role::DEFAULT_FAULTS;

const SMALLEST: &str =
    "protocol = \"command\"\nstart = [\"./server\", \"{port}\"]\nclient = [\"./client\"]\n";

fn parse(text: &str) -> Result<Description, String> {
    let clients = vec![
        ("etcd", None),
        ("redis", None),
        ("kurrent", None),
        ("postgres", Some(Account::new("postgres", "postgres"))),
        ("mysql", Some(Account::new("root", "test"))),
    ];
    let context = ParseContext::new(clients, vec!["private", "proxy"], Environment::default);
    let files = Files::Directory(Path::new("/systems/my db").to_owned());
    super::parse(text, &files, &context).map_err(|error| error.to_string())
}

#[test]
fn file_needs_protocol_start_and_client() {
    let file = parse(SMALLEST).unwrap();
    assert_eq!((file.name.as_str(), file.roles[0].nodes, file.primary), ("my-db", Some(3), NodeId(1)));
    assert_eq!(file.protocol, Speaks::Command(vec!["./client".to_owned()]));
    assert_eq!(file.roles[0].faults, Some(DEFAULT_FAULTS.to_vec()));
    assert!(parse("protocol = \"redis\"\nstart = [\"redis-server\"]").is_ok());
}

#[test]
fn variation_has_a_value_or_a_list_for_each_name() {
    let file = parse(&format!("{SMALLEST}vary = [{{ nodes = [3, 5], sync = 'on' }}]")).unwrap();
    assert_eq!(file.variations, [Variation::from_settings(&[("nodes", &["3", "5"]), ("sync", &["on"])])]);
    let error = parse(&format!("{SMALLEST}vary = [{{ nodes = [] }}]")).unwrap_err();
    assert!(error.contains("`vary` has no value for `nodes`"), "{error}");
}

#[test]
fn ops_and_arguments_may_have_capitals() {
    let op = "op.bookSeat = { request = 'PUT /{bookingId}', arguments.bookingId = 'unique' }";
    assert!(parse(&format!("protocol = 'http'\nstart = ['sh', '-c', 'echo ${{HOME}}']\n{op}")).is_ok());
    let arguments = serde_json::json!({ "bookingId": 7 });
    assert_eq!(crate::fill_arguments("/{bookingId}", &arguments, ToString::to_string), "/7");
}

const SERVICE: &str = "protocol = 'http'\nstart = ['app']\n";

#[test]
fn anonymous_sessions_keep_their_retries() {
    use workload::application::Idempotency;

    let scope = |keys: &str| {
        let file = parse(&format!("{SERVICE}op.a.request = 'POST /'\n{keys}")).unwrap();
        file.application.ops["a"].idempotency
    };
    assert_eq!(scope("cookies = true"), None);
    assert_eq!(scope("op.a.idempotent = true"), Some(Idempotency::User));
    assert_eq!(scope("op.a.idempotent = 'session'"), Some(Idempotency::Session));
    assert_eq!(scope("op.a.idempotent = true\ncookies = true"), Some(Idempotency::Session));
}

#[test]
fn values_that_reach_authorization_are_secret() {
    let ops = "options.key.default = ''
        headers.Authorization = 'Bearer {login.data.access} {key}'
        login.request = 'POST /login'
        op.open.request = 'POST /open'
        [op.use]
        request = 'GET /'
        arguments = { pass.last = 'open.ticket', user = 'unique' }
        headers.Authorization = '{user}:{pass}'";
    let secrets = parse(&format!("{SERVICE}{ops}")).unwrap().application.secrets;
    assert_eq!(secrets.iter().collect_vec(), ["key", "pass", "ticket"]);
}

#[test]
fn op_that_cannot_be_sent_is_rejected() {
    for (ops, said) in [
        ("op.a.request = 'GET /{cookie.id}'", "only with a [login] table, or with `cookies = true`"),
        ("op.a.request = 'GET /{login.id}'", "the file has no [login] table"),
        ("op.a = { request = 'POST /', body.query = '{user{id}}' }", "as in GraphQL, write { id }"),
        ("op.a.steps = [{ request = 'GET /{id}', take.id = 'id' }]", "unknown argument `id`"),
        ("op.a.steps = [{ request = 'GET /', taek = 1 }]", "did you mean `take`?"),
        ("op.a = { fail = [409], steps = [{ request = 'GET /' }] }", "`fail` belongs in each step"),
        ("op.a = { request = 'GET /', take.id.pattern = 'id' }", "needs a group"),
        ("op.a = { request = 'PUT /', body = {}, form = {} }", "`body` or `form`, not both"),
        ("op.a = { request = 'GET /', arguments.id.last = 'a.id' }", "this op would never run"),
        ("op.login.request = 'GET /'\nlogin.request = 'GET /'", "rename [op.login]"),
        ("op.a.request = 'GET /'\nlogin.request = 'GET /{login.id}'", "cannot use its own result"),
        (
            "op.a = { request = 'PUT /', arguments.pin = 'uuid' }\nsecrets = ['pin']",
            "cannot be one of the `secrets`",
        ),
        ("op.a.request = 'GET /'\nport = false", "so they need a port"),
        (
            "op.a.request = 'GET /'\ninvariant = [{ name = 'x', sql = '', every = '1s', eventually = '1s' }]",
            "cannot be combined with `every`",
        ),
    ] {
        let error = parse(&format!("{SERVICE}{ops}")).unwrap_err();
        assert!(error.contains(said), "{ops}: {error}");
    }
}

#[test]
fn output_patterns_match_a_part_of_a_line() {
    let file =
        parse(&format!("{SMALLEST}output = {{ findings = ['lost \\d+'], notes = ['(?i)slow'] }}")).unwrap();
    let output = &file.roles[0].output;
    assert_eq!(output.finding("12:00 lost 3 entries"), Some(r"lost \d+"));
    assert_eq!((output.finding("SLOW sync"), output.note("SLOW sync")), (None, Some("(?i)slow")));
}

#[test]
fn login_defaults_unless_given() {
    let login = |text: &str| {
        let login = parse(&format!("start = [\"db\"]\n{text}")).unwrap().login.unwrap();
        [login.user, login.password.expose().to_owned(), login.database]
    };
    assert_eq!(login("protocol = \"mysql\""), ["root", "", "test"]);
    let given = "protocol = \"postgres\"\nuser = \"root\"\npassword = \"p\"\ndatabase = \"defaultdb\"";
    assert_eq!(login(given), ["root", "p", "defaultdb"]);
    assert_eq!(login("protocol = \"kurrent\"\npassword = \"p\""), ["admin", "p", ""]);
    assert_eq!(login("protocol = \"redis\"\nuser = \"shop\"\npassword = \"p\""), ["shop", "p", ""]);
    let error = parse("protocol = \"redis\"\nstart = [\"db\"]\nuser = \"a\"").unwrap_err();
    assert_eq!(
        error,
        "line 3: login settings are only for the protocols postgres and mysql, and for kurrent and redis with \
         a `password`"
    );
}

#[test]
fn errors_name_the_line_and_the_nearest_match() {
    for (more, said) in [
        ("strt = 1", "line 4: unknown key `strt`; did you mean `start`?"),
        ("network = \"own\"", "line 4: unknown network `own` (known: any, private, proxy)"),
        ("faults = ['membership']", "line 4: the fault `membership` needs the protocol `etcd`"),
        ("node-limits = { allowed = '3-1' }", "line 4: `allowed` must list numbers or ranges"),
        ("stop-signal = 'KILL'", "line 4: unknown signal `KILL`"),
        ("unsupported.clok = 'no'", "line 4: unknown fault `clok`"),
        ("port = 80", "line 4: a fixed port needs `network = "),
        ("port = 0\nnetwork = \"private\"", "line 4: a port must be between 1"),
        ("nodes = 99", "line 4: the number of nodes must be between 1 and 15"),
        ("nodes = \"3\"", "line 4: "),
        ("password = 1234", "line 4: the password must be a string in quotes"),
        ("maintenance = ['true']", "line 4: each maintenance command needs a name, as in `maintenance."),
        ("path = 7", "line 4: invalid type: integer `7`, expected a list such as [7]"),
        (
            "[invariant]",
            "line 4: invalid type: map, expected a list; each table in a list needs [[double brackets]]",
        ),
        ("ready = \"udp\"", "line 4: `udp` must be `tcp`, an address"),
        (
            "ready = [\"pg_isready\", \"{prt}\"]",
            "line 4: unknown placeholder `{prt}`; did you mean `{port}`?",
        ),
        ("faults = [\"kil\"]", "line 4: "),
        (
            "faults = [\"wipe\"]",
            "line 4: the fault `wipe` is not available in a system file (available: partition, ",
        ),
        ("primary = \"m1\"", "line 4: nodes are named n1 to n15"),
        ("standbys = [\"n2\", \"db\"]", "line 4: nodes are named n1 to n15"),
        ("name = \"a/b\"", "line 4: a name may contain only"),
        ("setup = []", "line 4: a command must be a list"),
        ("environment = { A = \"{nod}\" }", "line 4: unknown placeholder `{nod}`; did you mean `{node}`?"),
        ("= 3", "line 4: "),
        ("leader = 'n1'", "line 4: `leader` must be an address"),
        ("output.findings = ['a(']", "line 4: `a(` is not a regular expression: "),
        ("output.notes = ['slow|']", "line 4: the pattern `slow|` matches even an empty line"),
        ("output.note = ['slow']", "line 4: unknown field `note`"),
        ("leader = { url = 'db/', contains = 'a' }", "line 4: `db/` must be an address"),
        ("ready = { url = 'http://db/', contains = '' }", "line 4: `contains` is empty"),
        ("ready = { url = 'http://db/', contains = '{nod}' }", "line 4: unknown placeholder `{nod}`"),
        ("templates = ['db.conf']", "line 4: template db.conf: "),
        ("timeouts = { op = '0s' }", "line 4: a time limit must be more than 0"),
        ("timeouts = { stat = '1s' }", "line 4: unknown field `stat`"),
        ("defaults = { isolaton = 'x' }", "line 4: unknown flag `isolaton`; did you mean `isolation`?"),
        ("options.port = { default = 1 }", "line 4: `port` is already a placeholder"),
        ("options.sync = { default = 'no', values = ['on'] }", "line 4: the default `no` is not one of"),
    ] {
        let error = parse(&format!("{SMALLEST}{more}\n")).unwrap_err();
        assert!(error.starts_with(said), "{more}: {error}");
    }
    for (text, said) in [
        ("start = [\"x\"]", "line 1: missing field `protocol`"),
        ("start = [\"x\"]\nprotocol = \"command\"", "line 2: `command` needs a `client`"),
        ("start = [\"x\"]\nprotocol = \"etcd\"\nclient = [\"y\"]", "line 3: `client` is only for"),
        (
            "start = [\"x\"]\nprotocol = \"oracle\"",
            "line 2: unknown protocol `oracle` (known: command, etcd, redis, kurrent, postgres, mysql, http)",
        ),
    ] {
        let error = parse(text).unwrap_err();
        assert!(error.starts_with(said), "{text}: {error}");
    }
}

const ROLES: &str = "\
protocol = 'redis'
connect-to = 'app'
options.cache = { default = 'off', values = ['off', 'on'] }
[role.app]
start = ['app', '{db.address}']
after = 'db'
[role.db]
start = ['db']
";

#[test]
fn roles_are_in_startup_order() {
    let file = parse(ROLES).unwrap();
    assert_eq!(file.roles.iter().map(|role| role.name.as_str()).collect_vec(), ["db", "app"]);
    assert_eq!(file.network, Some(NetworkKind::Private));
}

#[test]
fn top_level_environment_applies_unless_a_role_overrides_it() {
    let text = format!("environment = {{ A = 'all', B = 'all' }}\n{ROLES}environment.B = 'own'");
    let roles = parse(&text).unwrap().roles;
    let values = roles.iter().map(|role| role.environment.values().join(" ")).collect_vec();
    assert_eq!(values, ["all own", "all all"]);
}

#[test]
fn mistakes_with_roles_name_their_line() {
    for (from, to, expected) in [
        ("after = 'db'", "after = 'bd'", "line 6: unknown role `bd`"),
        (
            "start = ['db']",
            "start = ['db']\nafter = 'app'",
            "line 6: roles wait for each other, so none can start: app after db after app",
        ),
        ("connect-to = 'app'", "connect-to = 'web.leader'", "line 2: unknown role `web` (known: app, db)"),
        ("connect-to = 'app'", "", "line 1: missing field `connect-to`"),
        ("connect-to = 'app'", "nodes = 3", "line 2: in a file with roles, `nodes` belongs in a [role.NAME]"),
        ("connect-to = 'app'", "network = 'proxy'", "line 2: a file with roles needs the private network"),
        ("{db.address}", "{store.address}", "line 5: unknown role in `{store.address}`"),
        ("start = ['db']", "nodes = 1", "line 7: missing field `start`"),
        ("start = ['db']", "strat = ['db']", "line 8: unknown key `strat`; did you mean `start`?"),
        (
            "start = ['db']",
            "start = ['db']\nagree = ['true']",
            "line 9: `agree` must come before the first table",
        ),
        ("start = ['db']", "system = 'redis'\nport = 1", "line 9: a role with `system` cannot have `port`"),
        ("after = 'db'", "only-if = 'cache=yes'", "line 6: unknown value `yes`"),
        (
            "after = 'db'",
            "only-if = 'cache=on'",
            "line 2: `connect-to` must end with a role that has no `only-if`",
        ),
        ("[role.app]", "[role.all]", "line 4: a role cannot be named `all`"),
    ] {
        let error = parse(&ROLES.replace(from, to)).unwrap_err();
        assert!(error.starts_with(expected), "{to}: {error}");
    }
}

#[test]
fn key_below_environment_gets_a_warning() {
    let warnings = |more: &str| parse(&format!("{SMALLEST}{more}")).unwrap().warnings;
    let misplaced = warnings("[environment]\nHOME = '/'\nnetwork = 'private'");
    assert!(
        matches!(&misplaced[..], [only] if only.starts_with("line 6: `network` is below")),
        "{misplaced:?}"
    );
    assert_eq!(warnings("environment = { user = 'me' }"), [""; 0]);
}

#[test]
fn durability_rule_that_could_miss_a_loss_is_rejected() {
    let file = |rule: &str| {
        parse(&format!(
            "protocol = 'http'
            start = ['app']
            [op]
            add.request = 'POST /'
            add.arguments = {{ id = 'unique', name.text = 'n{{id}}', size = {{ min = 1, max = 9 }}, tag.text = 't{{size}}' }}
            take = {{ request = 'POST /', take.number = 'n' }}
            drop = {{ request = 'DELETE /', arguments.id.earlier = 'add.id' }}
            list = {{ request = 'GET /', final = true }}
            [[invariant]]
            name = 'kept'
            {rule}"
        ))
    };
    let listed = |field: &str| file(&format!("acknowledged = '{field}'\nappears-in.op = 'list.items'"));
    let with = |keys: &str| file(&format!("acknowledged = 'add.id'\n{keys}"));
    for accepted in [
        listed("add.name"),
        listed("add.result.id"),
        listed("take.number"),
        with("appears-in.op = 'list'\nunless = 'drop.id'\neventually = '1s'"),
        with("appears-in.sql = 'SELECT DISTINCT (SELECT id FROM a LIMIT 1) FROM b -- LIMIT 1'"),
    ] {
        accepted.unwrap();
    }
    for (result, words) in [
        (listed("ad.id"), "line 11: unknown op `ad`; did you mean `add`?"),
        (listed("take.numbr"), "unknown field `numbr`; did you mean `number`?"),
        (listed("add"), "name the argument or the field"),
        (listed("add.size"), "two ops can have the same `size`"),
        (listed("add.tag"), "two ops can have the same `tag`"),
        (listed("list.id"), "`list` only reads"),
        (with(""), "needs either `appears-in.sql"),
        (with("appears-in = 'list'"), "expected `appears-in.sql"),
        (with("sql = 'SELECT 1'"), "write the query as `appears-in.sql`"),
        (with("appears-in.op = 'drop'"), "line 12: the op `drop` needs `final = true`"),
        (with("appears-in.op = 'list'\nunless = ['add.id']"), "would exempt every write"),
        (with("appears-in.op = 'list'\nunless = 'list.id'"), "`list` only reads"),
        (with("appears-in.op = 'list'\non = 'db'"), "`on` is only for"),
        (with("appears-in.sql = 'SELECT id FROM a limit 9'"), "remove LIMIT"),
        (with("appears-in.sql = 'SELECT DISTINCT id FROM a'\nexactly-once = true"), "remove DISTINCT"),
        (file("exactly-once = true\nsql = 'SELECT 1'"), "need `acknowledged"),
    ] {
        let error = result.unwrap_err();
        assert!(error.contains(words), "{error}");
    }
}

#[test]
fn mistakes_in_ops_and_invariants_are_rejected() {
    let file =
        |protocol: &str, rest: &str| parse(&format!("protocol = '{protocol}'\nstart = ['app']\n{rest}"));
    let get = |rest: &str| file("http", &format!("[op.a]\nrequest = 'GET /'\n{rest}"));
    assert!(get("").unwrap().application.ops["a"].only_reads);
    for (result, words) in vec![
        (file("http", ""), "line 1: the protocol `http` needs at least one [op.NAME] table"),
        (file("redis", "[op.a]"), "needs the protocol http, postgres, mysql or command"),
        (file("http", "[op.a]\nrequest = '/a'"), "line 4: `request` must be a method and a path"),
        (file("http", "[op.a]\nrequest = 'GET /{id}'"), "line 4: unknown argument `id`"),
        (
            file("postgres", "[op.a]\narguments.id = 'unique'\nsql = \"SELECT '{id}'\""),
            "must not be within quotes",
        ),
        (file("postgres", "[op.a]\nsql = ['SELECT 1', '/* now */ commit']"), "`COMMIT` is not allowed"),
        (file("mysql", "[op.a]\nsql = 'SELECT 1; SELECT 2'"), "several statements as a list"),
        (get("body = { n = '{seatId}' }"), "unknown argument `seatId`"),
        (get("[[invariant]]\nname = 'x'\nmodel = ['c']\nkey = 'k'"), "the op `a` has no argument `k`"),
        (get("[login]\nrequest = 'POST /'\npage = 'in'"), "line 7: `page` must be a path"),
        (get("idempotent = 'yes'"), "line 5: `idempotent` must be true, false or"),
        (get("wieght = 1"), "line 5: unknown key `wieght`; did you mean `weight`?"),
        (get("body = { n = ['{m}'] }"), "unknown argument `m`"),
        (get("ok = [200]\nfail = [200]"), "line 6: the status 200 is listed twice"),
        (get("arguments.n = { min = 2, max = 1 }"), "`min` is greater than `max`"),
        (get("arguments.n = { min = 2 }"), "expected \"unique\", \"uuid\", { min"),
        (get("arguments.n.earlier = 'b.id'"), "unknown op `b`"),
        (get("arguments.n.earlier = 'a.id'"), "would never run"),
        (get("final = true"), "at least one op needs a `weight`"),
        (get("[[invariant]]\nname = 'x'"), "line 6: an invariant needs exactly one of"),
        (get("[[invariant]]\nname = 'x'\ncommand = ['c']\nevery = '1s'"), "only for an invariant with `sql`"),
        (file("redis", "[[invariant]]\nname = 'x'\ncommand = ['c']"), "needs custom ops"),
    ] {
        let error = result.unwrap_err();
        assert!(error.contains(words), "{error}");
    }
}

fn parse_with_invariant(text: &str) -> Result<Description, String> {
    parse(&format!("start = ['app']\n{text}\n[[invariant]]\nname = 'x'\ncommand = ['check']"))
}

#[test]
fn commands_need_no_protocol_and_run_one_at_a_time() {
    let file = parse_with_invariant(
        "environment = { URL = '{address}', MODE = 'all' }
        op.a = { run = ['test', '{id}'], arguments.id = 'uuid', environment.MODE = '{id}' }",
    )
    .unwrap();
    assert_eq!(file.protocol, Speaks::OnlyCommands);
    assert_eq!(file.defaults["concurrency"], "1");
    let environment = &file.application.commands["a"].environment;
    assert_eq!([&environment["URL"], &environment["MODE"]], ["{address}", "{id}"]);
}

#[test]
fn commands_can_accompany_other_ops() {
    for other in ["protocol = 'http'\nop.b.request = 'GET /'", "protocol = 'mysql'\nop.b.sql = 'SELECT 1'"] {
        let file = parse_with_invariant(&format!("{other}\nop.a.run = ['test']")).unwrap();
        assert_eq!(file.application.commands.keys().collect_vec(), ["a"]);
        assert!(!file.application.ops["a"].only_reads && !file.defaults.contains_key("concurrency"));
    }
}

#[test]
fn timeout_of_commands_falls_back_to_the_timeout_of_ops() {
    for (timeouts, seconds) in [("", 120), ("op = '3s'", 3), ("op = '3s', command = '9s'", 9)] {
        let file =
            parse_with_invariant(&format!("timeouts = {{ {timeouts} }}\nop.a.run = ['test']")).unwrap();
        assert_eq!(file.timeouts.for_command().as_secs(), seconds);
    }
}

#[test]
fn mistakes_in_commands_are_rejected() {
    let error = parse("start = ['app']\nop.a.run = ['test']").unwrap_err();
    assert!(error.starts_with("line 2: an op with `run` needs an [[invariant]]"), "{error}");
    for (text, words) in [
        ("op.a.command = ['test']", "line 2: unknown key `command`; did you mean `run`?"),
        ("protocol = 'http'", "`run = ["),
        ("op.a.run = []", "a command must be a list"),
        ("op.a.run = 'pytest -q'", "expected a list"),
        ("op.a.run = ['test']\nop.b.request = 'GET /'", "missing field `protocol`"),
        ("protocol = 'http'\nop.a = { run = ['test'], request = 'GET /' }", "cannot have `request`"),
        ("protocol = 'http'\nop.a = { request = 'GET /', environment.A = '' }", "only for an op with `run`"),
        ("op.a = { run = ['test', '{order_ix}'], arguments.order_id = 'uuid' }", "mean `{order_id}`?"),
        ("op.a = { run = ['test', '{orderIx}'], arguments.orderId = 'uuid' }", "mean `orderId`?"),
        ("op.a = { run = ['test'], environment.URL = '{adress}' }", "mean `{address}`?"),
        ("op.a = { run = ['test'], arguments.port = 'unique' }", "`port` is already a placeholder"),
        ("op.a.run = ['test', '{env.TOKEN}']", "only for HTTP requests"),
    ] {
        let error = parse_with_invariant(text).unwrap_err();
        assert!(error.contains(words), "{text}: {error}");
    }
}

fn parse_with_services(text: &str) -> Result<Description, ParseError> {
    let services = [("web1", 1), ("web2", 2), ("DB.main", 1), ("leader", 1)];
    let services = services.map(|(name, replicas)| (name.to_owned(), replicas)).into();
    let context = ParseContext::new(vec![("redis", None)], vec!["private"], Environment::default);
    let text = format!("compose = 'compose.yaml'\nprotocol = 'redis'\n{text}");
    super::parse(&text, &Files::Directory("/app".into()), &context.with_services(services))
}

#[test]
fn every_service_gets_a_role() {
    let file = parse_with_services("connect-to = 'web'\nrole.web.services = ['web1', 'web2']").unwrap();
    let roles = file.roles.iter().map(|role| format!("{}:{}", role.name, role.nodes.unwrap())).join(" ");
    assert_eq!(roles, "db-main:1 leader-service:1 web:3");
    assert_eq!(file.compose.unwrap().files, [Path::new("/app/compose.yaml")]);
}

#[test]
fn mistakes_in_roles_of_services_are_rejected() {
    for (text, expected) in [
        ("role.web3.port = 80", "line 3: unknown long-running service `web3`"),
        ("role.a.services = 'web1'\nrole.b.services = 'web1'", "line 4: the service `web1` is in two roles"),
        ("role.web1.services = 'web2'", "line 3: the service `web1` needs this name"),
        ("role.web1.start = ['web']", "line 3: with `compose`, a role cannot have `start`"),
        ("port = 80", "line 3: with `compose`, `port` belongs in"),
    ] {
        let error = parse_with_services(text).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}
