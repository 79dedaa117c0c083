//! Tests that ACLs also protect keys that a request doesn't name, as in `SCAN` or `FLUSHALL`.

use super::{Node, expect};
use crate::client::Client;

const SHOP: &str = "user shop on >shop-sesame ~shop:* %W~log:* &* +@all";

/// Starts a node with one key that `shop` may read, and two that it may not.
fn start() -> (Node, Client, Client) {
    let node = Node::start(SHOP);
    let mut admin = node.log_in("admin");
    assert_eq!(admin.ask("MSET shop:1 a log:1 b bank:1 c"), "+OK");
    let shop = node.log_in("shop");
    (node, admin, shop)
}

#[test]
fn scan_and_keys_list_only_readable_keys() {
    let (_node, mut admin, mut shop) = start();
    assert_eq!(admin.send("KEYS *").receive().1.len(), 3);
    assert_eq!(shop.ask("KEYS *"), "*1 shop:1");
    assert_eq!(shop.ask("KEYS bank:*"), "*0");
    assert_eq!(shop.ask("SCAN 0 COUNT 100"), "*2 0 *1 shop:1");
    assert_eq!(
        shop.ask("MULTI; GET shop:1; KEYS *; SCAN 0 COUNT 100; EXEC"),
        "*3 a *1 shop:1 *2 0 *1 shop:1"
    );
    assert_eq!(shop.ask("EVAL \"return redis.call('keys', '*')\" 0"), "*1 shop:1");
    assert_eq!(shop.ask("SCAN x"), "-ERR invalid cursor");

    // A key name that contains RESP framing must not confuse the code that filters the `KEYS` reply.
    assert_eq!(admin.ask(r#"SET "x\r\n$6\r\nshop:2" 1"#), "+OK");
    assert_eq!(shop.ask("KEYS *"), "*1 shop:1");
}

#[test]
fn commands_that_reach_any_key_need_access_to_all_keys() {
    let (node, mut admin, mut shop) = start();
    for command in ["RANDOMKEY", "FLUSHALL", "FLUSHDB", "SWAPDB 0 1", "SLOWLOG GET"] {
        expect(&mut shop, &[(command, "-NOPERM this user has no permissions to access all of the data")]);
        expect(
            &mut shop,
            &[(&format!("EVAL 'return redis.call(unpack(ARGV))' 0 {command}"), "-ERR The user")],
        );
    }
    // `SORT` could read any key through `BY` and `GET`, so it will need its own rule if it is ever supported.
    expect(
        &mut shop,
        &[("SORT shop:1 GET bank:*", "-ERR unknown command"), ("SORT_RO shop:1", "-ERR unknown command")],
    );
    assert_eq!(admin.ask("DBSIZE"), ":3");

    node.load("user reader on >reader-sesame %R~* +@all\nuser auditor on >auditor-sesame %R~* &* +@all");
    expect(&mut node.log_in("reader"), &[("FLUSHALL", "-NOPERM"), ("SLOWLOG GET", "-NOPERM")]);
    assert!(node.log_in("reader").ask("RANDOMKEY").ends_with(":1"));
    expect(&mut node.log_in("auditor"), &[("SLOWLOG GET", "*")]);
}

#[test]
fn write_only_user_cannot_read_a_value() {
    let (_node, _admin, mut shop) = start();
    assert_eq!(shop.ask("SET log:1 x"), "+OK");
    for command in
        ["GET log:1", "SET log:1 y GET", "SET log:1 y IFEQ x", "COPY log:1 shop:2", "RENAME log:1 shop:2"]
    {
        expect(&mut shop, &[(command, "-NOPERM")]);
    }
}

#[test]
fn script_has_the_permissions_of_its_caller() {
    let (_node, mut admin, mut shop) = start();
    let sha = admin.ask("SCRIPT LOAD \"return redis.call('get', 'bank:1')\"");
    assert_eq!(admin.ask(&format!("EVALSHA {sha} 0")), "c");
    expect(
        &mut shop,
        &[
            (&format!("EVALSHA {sha} 0"), "-ERR The user executing the script can't access"),
            ("EVAL \"return redis.pcall('del', 'shop:1', 'bank:1')\" 0", "-ERR The user executing"),
            ("EVAL \"return redis.call('get', 'shop:1')\" 0", "a"),
            ("EVAL 'return 1' 1 bank:1", "-NOPERM"),
            ("EVAL \"return redis.call('acl', 'load')\" 0", "-ERR This Redis command is not allowed"),
            ("EVAL \"return redis.acl_check_cmd('get', 'shop:1')\" 0", ":1"),
            ("EVAL \"return redis.acl_check_cmd('get', 'bank:1')\" 0", "$-1"),
            ("EVAL \"return redis.acl_check_cmd('get')\" 0", "$-1"),
        ],
    );
}

#[test]
fn denied_command_aborts_its_transaction() {
    let (_node, _admin, mut shop) = start();
    expect(
        &mut shop,
        &[("MULTI; SET shop:1 x; GET bank:1", "-NOPERM"), ("EXEC", "-EXECABORT"), ("GET shop:1", "a")],
    );
}

#[test]
fn keyspace_notifications_cover_only_readable_keys() {
    let (node, mut admin, mut shop) = start();
    let mut listener = node.log_in("admin");
    expect(&mut listener, &[("SUBSCRIBE __keyspace@0__:bank:1", "*3 subscribe")]);
    expect(&mut shop, &[("PUBSUB CHANNELS", "*0"), ("PSUBSCRIBE *", "*3 psubscribe")]);

    admin.ask("CONFIG SET notify-keyspace-events KEA; SET bank:1 x; SET log:1 x; SET shop:1 x");
    assert_eq!(listener.receive().line(), "*3 message __keyspace@0__:bank:1 set");
    assert_eq!(shop.receive().line(), "*4 pmessage * __keyspace@0__:shop:1 set");
    assert_eq!(shop.receive().line(), "*4 pmessage * __keyevent@0__:set shop:1");
}

#[test]
fn pubsub_lists_only_allowed_channels() {
    let node = Node::start("user shop on >shop-sesame &shop.* +@all");
    let mut listener = node.log_in("admin");
    listener.ask("SUBSCRIBE bank.1; SUBSCRIBE shop.1; SSUBSCRIBE bank.2");
    expect(&mut node.log_in("shop"), &[("PUBSUB CHANNELS", "*1 shop.1"), ("PUBSUB SHARDCHANNELS", "*0")]);
}

#[test]
fn broadcast_tracking_covers_only_readable_keys() {
    let (node, mut admin, mut shop) = start();
    assert_eq!(shop.ask("HELLO 3; CLIENT TRACKING ON BCAST"), "+OK");
    let mut target = node.log_in("shop");
    let id = target.ask("CLIENT ID");
    target.ask("SUBSCRIBE __redis__:invalidate");
    let mut redirected = node.log_in("shop");
    assert_eq!(redirected.ask(&format!("CLIENT TRACKING ON BCAST REDIRECT {}", &id[1..])), "+OK");

    admin.ask("SET bank:1 x; MSET bank:2 x log:1 x shop:1 x");
    assert_eq!(shop.receive().line(), ">2 invalidate *1 shop:1");
    assert_eq!(target.receive().line(), "*3 message __redis__:invalidate *1 shop:1");
}

#[test]
fn invalidation_never_names_an_unreadable_key() {
    let (node, mut admin, _) = start();
    let mut client = node.log_in("admin");
    let transcript = [
        ("HELLO 3", "%"),
        ("CLIENT TRACKING ON", "+OK"),
        ("GET bank:1", "c"),
        ("AUTH shop shop-sesame", "+OK"),
    ];
    expect(&mut client, &transcript);
    assert_eq!(admin.ask("SET bank:1 x"), "+OK");
    assert_eq!(client.receive().line(), ">2 invalidate _");
}

#[test]
fn invalidations_are_never_redirected_to_another_user() {
    let (node, mut admin, mut shop) = start();
    let mut target = node.log_in("admin");
    let redirect = format!("CLIENT TRACKING ON REDIRECT {}", &target.ask("HELLO 3; CLIENT ID")[1..]);
    expect(&mut shop, &[(&redirect, "-NOPERM")]);

    // The redirect must break if the connection that receives the invalidations switches to another user.
    expect(&mut admin, &[("HELLO 3", "%"), (&redirect, "+OK"), ("GET bank:1", "c")]);
    assert_eq!(target.ask("AUTH shop shop-sesame"), "+OK");
    assert_eq!(node.log_in("admin").ask("SET bank:1 x"), "+OK");
    assert_eq!(target.ask("PING"), "+PONG");
    assert!(admin.receive().line().starts_with(">2 tracking-redir-broken"));
}
