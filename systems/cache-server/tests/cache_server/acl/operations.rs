//! Tests of logging in, of starting a server with users, and of keeping passwords secret.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use nemesis_net::Port;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::{BASE_USERS, Node, expect};
use crate::client::Client;
use crate::fixtures::wait::until;
use crate::running::Running;

const SHOP: &str = "user shop on >shop-sesame ~shop:* +@all -@admin";

/// Runs `cache-server` until it exits. Returns its exit code and its output.
fn run(directory: &Path, arguments: &[&str]) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cache-server"));
    let output = command.current_dir(directory).args(arguments).output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Asserts that no file under this path contains a test password. They all include `sesame`.
fn assert_no_password_in(path: &Path) {
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            assert_no_password_in(&entry.unwrap().path());
        }
    } else {
        assert!(!String::from_utf8_lossy(&fs::read(path).unwrap()).contains("sesame"), "{}", path.display());
    }
}

#[test]
fn connection_has_the_user_of_its_last_successful_login() {
    let node = Node::start(SHOP);
    let mut client = node.anonymous();
    expect(
        &mut client,
        &[
            ("AUTH shop-sesame", "-WRONGPASS"),
            ("AUTH nobody shop-sesame", "-WRONGPASS"),
            ("HELLO 3 AUTH shop admin-sesame", "-WRONGPASS"),
            ("HELLO 3 AUTH shop shop-sesame SETNAME", "-ERR Syntax error"),
            ("HELLO 3 SETNAME auth shop shop-sesame", "-ERR Syntax error"),
            ("ACL WHOAMI", "-NOAUTH"),
            ("HELLO 3 SETNAME cart AUTH shop shop-sesame", "%7"),
            ("AUTH admin shop-sesame; ACL WHOAMI", "shop"),
            ("CLIENT GETNAME", "cart"),
            ("AUTH admin admin-sesame; ACL WHOAMI", "admin"),
            ("RESET; ACL WHOAMI", "-NOAUTH"),
        ],
    );
}

#[test]
fn admin_can_inspect_users_and_disconnect_them() {
    let node = Node::start(SHOP);
    let mut shop = node.log_in("shop");
    let mut admin = node.log_in("admin");
    assert!(admin.ask("CLIENT LIST").contains("user=shop"));
    expect(
        &mut admin,
        &[
            ("ACL USERS", "*3 admin default shop"),
            ("ACL DRYRUN shop GET shop:1", "+OK"),
            ("ACL DRYRUN shop GET bank:1", "This user has no permissions to access one of the keys"),
            ("ACL DRYRUN shop GET", "-ERR wrong number of arguments"),
            ("ACL SETUSER shop off", "-ERR ACL SETUSER is not supported"),
            ("CLIENT KILL USER nobody", "-ERR No such user"),
            ("CLIENT KILL USER shop", ":1"),
        ],
    );
    assert!(shop.is_closed());
}

#[test]
fn lost_password_can_be_reset_without_losing_data() {
    let node = Node::start("");
    let mut admin = node.log_in("admin");
    assert_eq!(admin.ask("SET a 1"), "+OK");

    fs::write(&node.file, BASE_USERS.replace("admin-sesame", "new-sesame")).unwrap();
    kill(Pid::from_raw(node.running.process.pid().try_into().unwrap()), Signal::SIGHUP).unwrap();
    assert!(admin.is_closed());
    expect(
        &mut node.anonymous(),
        &[("AUTH admin admin-sesame", "-WRONGPASS"), ("AUTH admin new-sesame; GET a", "1")],
    );
}

#[test]
fn failed_logins_are_slowed_down() {
    let node = Node::start("");
    let started = Instant::now();
    let replies =
        node.running.ask(format!("{}AUTH admin admin-sesame\r\n", "AUTH a b\r\n".repeat(20)).as_bytes());
    assert!(replies.matches("WRONGPASS").count() == 20 && replies.ends_with("+OK\r\n"), "{replies}");
    assert!(started.elapsed() >= Duration::from_millis(200));
}

#[test]
fn passwords_appear_in_no_reply_or_log() {
    let node = Node::start_with(SHOP, &["--requirepass=default-sesame".to_owned()]);
    let mut admin = node.log_in("admin");
    node.edit("user shop on shop-sesame");
    for command in [
        "CONFIG SET slowlog-log-slower-than 0",
        "AUTH shop wrong-sesame",
        "AUTH wrong-sesame",
        "HELLO 2 AUTH admin admin-sesame",
        "ACL SETUSER shop >new-sesame",
        "ACL DRYRUN shop AUTH shop shop-sesame",
        "CONFIG SET requirepass new-sesame",
        "CONFIG SET masterauth new-sesame",
        "ACL LOAD",
        "ACL LIST",
        "CONFIG GET *",
        "CLIENT LIST",
        "INFO",
        "SLOWLOG GET -1",
    ] {
        let reply = admin.ask(command);
        assert!(!reply.contains("sesame"), "{command}: {reply}");
    }
    assert!(admin.ask("SLOWLOG GET -1").contains("HELLO ... (4 more arguments)"));
    node.running.until_logged("failed to load the ACL file");
    assert!(!node.running.log().contains("sesame"), "{}", node.running.log());
}

#[test]
fn ignored_password_is_logged_once() {
    let running = Running::start();
    let mut client = Client::connect(running.address);
    assert_eq!(client.ask("AUTH default sesame; HELLO 2 AUTH default sesame; AUTH default sesame"), "+OK");
    // Trigger another log message and wait for it, so that all earlier messages have been written.
    expect(&mut client, &[("ACL LOAD", "-ERR this server has no ACL file")]);
    running.until_logged("failed to load the ACL file");
    assert_eq!(running.log().matches("a client sent a password, which was ignored").count(), 1);
    assert!(!running.log().contains("sesame"));
}

#[test]
fn users_can_come_from_the_configuration_file() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("redis.conf");
    fs::write(&file, "user shop on \">shop-sesame\" ~shop:* +get \"(%R~other:* +strlen)\"\n").unwrap();
    let flags = [format!("--config-file={}", file.display())];
    let running = Running::start_in(directory, &flags);
    let mut shop = super::log_in(running.address, "shop");
    expect(&mut shop, &[("GET shop:1", "$-1"), ("STRLEN other:1", ":0"), ("GET other:1", "-NOPERM")]);

    // As in Redis, anonymous clients keep full access unless the configuration defines the `default` user.
    expect(&mut Client::connect(running.address), &[("SET a 1", "+OK")]);
    running.until_logged("can still do everything as the user `default`");
}

#[test]
fn unsafe_setup_is_a_startup_error() {
    let directory = tempfile::tempdir().unwrap();
    let write = |name, content: &str| fs::write(directory.path().join(name), content).unwrap();
    write("users.acl", &format!("{BASE_USERS}{SHOP}"));
    write("invalid.acl", "\u{feff}user default off\r\nuser shop on >shop-sesame +select|0\r\n");
    write("shop.password", "shop-sesame\n");
    write("empty.password", "");

    // Pass a port that is in use, so that the server still exits if it wrongly accepts an unsafe setup.
    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = format!("--port={}", taken.local_addr().unwrap().port());
    let cluster = "--name=n1 --initial-cluster=n1=http://127.0.0.1:1,n2=http://127.0.0.1:2";
    for (flags, expected) in [
        ("--aclfile invalid.acl".to_owned(), "invalid.acl:2: rule 3: `select` has no subcommands"),
        ("--aclfile missing.acl".to_owned(), "missing.acl: No such file"),
        ("--aclfile .".to_owned(), ".: an ACL file must be a regular file"),
        (format!("{cluster} --listen-peer-urls=http://0.0.0.0:1"), "protected mode is on"),
        (
            format!("--aclfile users.acl {cluster} --listen-peer-urls=http://0.0.0.0:1"),
            "users are configured, but",
        ),
        (
            format!("--user default off {cluster} --listen-peer-urls=http://0.0.0.0:1"),
            "users are configured, but",
        ),
        (
            format!("--aclfile users.acl {cluster} --peer-password-file=shop.password"),
            "the restricted user `shop`",
        ),
        (format!("{cluster} --peer-password-file=empty.password"), "--peer-password-file: "),
    ] {
        let arguments: Vec<&str> = std::iter::once(port.as_str()).chain(flags.split(' ')).collect();
        let (code, output) = run(directory.path(), &arguments);
        assert!(code == 254 && output.starts_with(&format!("cache-server: {expected}")), "{flags}: {output}");
        assert!(!output.contains("sesame"), "{output}");
    }
}

/// Tests a rolling migration to ACLs. A node with ACL users and a peer password must work with a node that
/// only has `requirepass`.
#[test]
fn cluster_moves_from_requirepass_to_users_one_node_at_a_time() {
    let directory = tempfile::tempdir().unwrap();
    let root = directory.path().display();
    fs::write(directory.path().join("peer.password"), "old-sesame\n").unwrap();
    fs::write(directory.path().join("admin.password"), "admin-sesame\n").unwrap();
    let peers = [(); 2].map(|()| Port::reserve().unwrap());
    let flags = |name: &str, credentials: String| {
        let members =
            format!("--initial-cluster=n1=http://{},n2=http://{}", peers[0].address(), peers[1].address());
        [format!("--name={name}"), members, format!("--data-dir={root}/data/{name}"), credentials]
    };
    let old_flags = flags("n1", "--requirepass=old-sesame".to_owned());
    let old = Running::start_with(&old_flags);
    let users = "user shop on >shop-sesame ~{shop}:* &* +@all -@admin";
    let new = Node::start_with(users, &flags("n2", format!("--peer-password-file={root}/peer.password")));
    let mut admin = new.log_in("admin");
    until("both nodes hold every shard", || {
        admin.ask("CACHE STATUS").contains("smallest_set:2").then_some(())
    });

    // Replication streams need the peer password.
    let mut stream = Client::connect(peers[1].address());
    assert!(stream.send("cache/1\n").is_closed());
    new.running.until_logged("stream rejected");

    // A forbidden request gets `NOPERM` instead of a redirect. Permissions also filter notifications from
    // other nodes.
    let mut shop = new.log_in("shop");
    expect(&mut shop, &[("GET a", "-NOPERM"), ("GET b", "-NOPERM"), ("CLUSTER FORGET n1", "-NOPERM")]);
    expect(&mut shop, &[("SUBSCRIBE __keyevent@0__:set", "*3 subscribe")]);
    let mut old_client = Client::connect(old.address);
    old_client.ask("AUTH old-sesame");
    // Publish until a message arrives, because a node drops messages for a peer that is slow to respond.
    let first_message = until("a message reaches the other node", || {
        old_client.ask("PUBLISH __keyevent@0__:set bank:1; PUBLISH __keyevent@0__:set {shop}:1");
        Some(shop.ask("PING")).filter(|reply| !reply.contains("pong"))
    });
    assert_eq!(first_message, "*3 message __keyevent@0__:set {shop}:1");

    // `SCAN` must hide forbidden keys in a cluster too, where it merges the replies of several shards.
    until("the node stores a key", || (0..20).find(|key| admin.ask(&format!("SET {key} x")) == "+OK"));
    assert_eq!(new.log_in("shop").ask("SCAN 0 COUNT 100"), "*2 0 *0");

    let node = format!("--node={}", new.running.address);
    let login = ["--user", "admin", "--password-file", "admin.password"];
    for (command, expected) in [
        (&["status"][..], "different users: your login is rejected by n1"),
        (&["locate", "a"], "slot 15495"),
        (&["plan", "--add=1"], "move"),
    ] {
        let (code, output) = run(directory.path(), &[command, &[&node], &login].concat());
        assert!(code == 0 && output.contains(expected), "{command:?}: {output}");
    }
    for (flags, expected) in [
        (&[][..], "requires a password"),
        (&["--user", "shop", "--requirepass", "admin-sesame"], "the login failed"),
        (&["--user", "shop", "--requirepass", "shop-sesame"], "NOPERM"),
    ] {
        let (code, output) = run(directory.path(), &[&["status", &node], flags].concat());
        assert!(code == 1 && output.contains(expected) && !output.contains("sesame"), "{flags:?}: {output}");
    }
    assert_no_password_in(&directory.path().join("data"));
    assert!(!(old.log() + &new.running.log()).contains("sesame"));
}
