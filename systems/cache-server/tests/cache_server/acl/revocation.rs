//! Tests of what `ACL LOAD` does to the connections that are already open.

use std::fs;

use super::{Node, expect};
use crate::fixtures::wait::until;

const BEFORE: &str = "user shop on >shop-sesame ~a:* ~b:* &a.* &b.* +@all";
const AFTER: &str = "user shop on >shop-sesame ~a:* &a.* +@all";

#[test]
fn open_connection_gets_the_new_permissions() {
    let node = Node::start(BEFORE);
    let mut shop = node.log_in("shop");
    expect(&mut shop, &[("SET b:1 x", "+OK")]);
    node.load(AFTER);
    expect(&mut shop, &[("GET b:1", "-NOPERM"), ("GET a:1", "$-1")]);
    node.load(BEFORE);
    expect(&mut shop, &[("GET b:1", "x")]);
}

#[test]
fn connection_is_closed_if_its_login_would_now_fail() {
    let node = Node::start(BEFORE);
    for users in ["", "user shop off >shop-sesame ~* +@all", "user shop on >new-sesame ~* +@all"] {
        node.load(BEFORE);
        let mut shop = node.log_in("shop");
        node.load(users);
        assert!(shop.is_closed(), "{users}");
        expect(&mut node.anonymous(), &[("AUTH shop shop-sesame", "-WRONGPASS")]);
    }

    // Adding a second password keeps existing connections open, so passwords can be rotated without downtime.
    node.load(BEFORE);
    let mut shop = node.log_in("shop");
    node.load(&format!("{BEFORE} >new-sesame"));
    expect(&mut shop, &[("PING", "+PONG"), ("AUTH shop new-sesame", "+OK")]);
}

#[test]
fn user_that_deletes_itself_runs_nothing_more() {
    let node = Node::start(BEFORE);
    let mut shop = node.log_in("shop");
    node.edit("");
    let reply = shop.ask("MULTI; ACL LOAD; SET a:1 x; EXEC");
    assert!(reply.starts_with("*2 +OK -NOPERM"), "{reply}");
    assert!(shop.is_closed());
    expect(&mut node.log_in("admin"), &[("GET a:1", "$-1")]);
}

#[test]
fn queued_commands_are_checked_again_at_exec() {
    let node = Node::start(BEFORE);
    let mut shop = node.log_in("shop");
    assert_eq!(
        shop.ask("MULTI; SET a:1 x; SET b:1 x; EVAL \"return redis.call('set', 'b:2', 'x')\" 0"),
        "+QUEUED"
    );
    node.load(AFTER);
    let replies = shop.send("EXEC").receive().1;
    assert_eq!(replies[0].0, "+OK");
    assert!(replies[1].0.starts_with("-NOPERM ACLs rules changed"), "{replies:?}");
    assert!(replies[2].0.starts_with("-ERR The user executing the script"), "{replies:?}");
    expect(&mut node.log_in("admin"), &[("KEYS *", "*1 a:1")]);
}

#[test]
fn blocked_client_cannot_pop_after_a_revocation() {
    let node = Node::start(BEFORE);
    let mut admin = node.log_in("admin");
    let [mut kept, mut revoked, mut mover] = ["shop"; 3].map(|user| node.log_in(user));
    kept.send("BLPOP a:1 0");
    revoked.send("BLPOP a:2 b:1 0");
    mover.send("BLMOVE a:2 b:2 LEFT LEFT 0");
    until("all are blocked", || admin.ask("INFO clients").contains("blocked_clients:3").then_some(()));

    node.load(AFTER);
    admin.ask("RPUSH a:1 x; RPUSH a:2 x; RPUSH b:1 x");
    assert_eq!(kept.receive().line(), "*2 a:1 x");
    assert!(revoked.receive().0.starts_with("-NOPERM") && mover.receive().0.starts_with("-NOPERM"));
    expect(&mut admin, &[("EXISTS a:2 b:1", ":2")]);
    expect(&mut revoked, &[("PING", "+PONG")]);
}

#[test]
fn subscriber_is_closed_if_it_loses_a_channel() {
    let node = Node::start(BEFORE);
    let subscribe = |command| {
        let mut client = node.log_in("shop");
        expect(&mut client, &[(command, "*3")]);
        client
    };
    let kept = ["SUBSCRIBE a.1", "PSUBSCRIBE a.*"].map(subscribe);
    let revoked = ["SUBSCRIBE b.1", "PSUBSCRIBE b.*", "SSUBSCRIBE b.1"].map(subscribe);

    node.load(AFTER);
    expect(
        &mut node.log_in("admin"),
        &[("PUBLISH b.1 x", ":0"), ("SPUBLISH b.1 x", ":0"), ("PUBLISH a.1 x", ":2")],
    );
    assert!(revoked.into_iter().all(|mut client| client.is_closed()));
    assert!(kept.into_iter().all(|mut client| client.receive().line().ends_with("a.1 x")));
}

#[test]
fn subscriber_cannot_escape_a_revocation_by_changing_its_user() {
    const GUEST: &str = "user guest on >guest-sesame +ping";
    let node = Node::start(&format!("{BEFORE}\n{GUEST}"));
    let mut client = node.log_in("shop");
    assert_eq!(client.ask("HELLO 3; SUBSCRIBE b.1; AUTH guest guest-sesame"), "+OK");
    node.load(GUEST);
    expect(&mut node.log_in("admin"), &[("PUBLISH b.1 x", ":0")]);
    assert!(client.is_closed());
}

#[test]
fn tracking_client_is_closed_if_its_permissions_change() {
    let node = Node::start(BEFORE);
    let mut shop = node.log_in("shop");
    shop.ask("HELLO 3; CLIENT TRACKING ON; GET b:1");
    node.load(BEFORE);
    expect(&mut shop, &[("PING", "+PONG")]);
    node.load(AFTER);
    node.log_in("admin").ask("SET b:1 x");
    assert!(shop.is_closed());
}

#[test]
fn invalid_file_changes_nothing() {
    let node = Node::start(BEFORE);
    let mut admin = node.log_in("admin");
    let users = admin.ask("ACL LIST");

    node.edit(&format!("{AFTER}\nuser other on other-sesame"));
    let error = admin.ask("ACL LOAD");
    assert!(error.contains("users.acl:4: rule 2: unknown rule") && !error.contains("sesame"), "{error}");
    fs::write(&node.file, "").unwrap();
    expect(&mut admin, &[("ACL LOAD", "-ERR the ACL file no longer defines the user `default`")]);
    fs::remove_file(&node.file).unwrap();
    assert!(admin.ask("ACL LOAD").contains("No such file"));

    assert_eq!(admin.ask("ACL LIST"), users);
    expect(&mut node.anonymous(), &[("PING", "-NOAUTH")]);
}

#[test]
fn anonymous_connection_is_closed_when_the_default_user_is_disabled() {
    let node = Node::start("");
    let mut admin = node.log_in("admin");
    fs::write(&node.file, "user default on nopass ~* +@read\nuser admin on >admin-sesame ~* &* +@all")
        .unwrap();
    assert_eq!(admin.ask("ACL LOAD"), "+OK");
    let mut anonymous = node.anonymous();
    expect(&mut anonymous, &[("GET a", "$-1"), ("SET a 1", "-NOPERM")]);
    node.load("");
    assert!(anonymous.is_closed());
}
