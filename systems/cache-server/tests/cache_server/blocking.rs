//! Tests of blocking commands, such as `BLPOP`, on a standalone server.

use crate::client::Client;
use crate::fixtures::wait::until;
use crate::running::Running;

/// Waits until this many clients are blocked.
pub(crate) fn until_blocked(client: &mut Client, count: usize) {
    let expected = format!("blocked_clients:{count}\\r");
    until("the clients are blocked", || client.ask("INFO clients").contains(&expected).then_some(()));
}

/// Connects a client for each command, and lets them block one after the other.
fn block<const N: usize>(server: &Running, commands: [&str; N]) -> [Client; N] {
    let mut observer = Client::connect(server.address);
    let mut count = 0;
    commands.map(|command| {
        let mut client = Client::connect(server.address);
        client.send(command);
        count += 1;
        until_blocked(&mut observer, count);
        client
    })
}

#[test]
fn waiters_are_served_in_the_order_in_which_they_blocked() {
    let server = Running::start();
    let waiters =
        block(&server, ["BLPOP jobs 0", "BLMPOP 0 2 other jobs LEFT COUNT 2", "BLPOP other jobs 0"]);
    assert_eq!(Client::connect(server.address).ask("RPUSH jobs a b c d e; LRANGE jobs 0 -1"), "*1 e");
    assert_eq!(
        waiters.map(|mut client| client.receive().line()),
        ["*2 jobs a", "*2 jobs *2 b c", "*2 jobs d"]
    );
}

#[test]
fn blocking_move_wakes_the_waiters_of_its_destination() {
    let server = Running::start();
    let waiters = block(&server, ["BLPOP second 0", "BLMOVE first second LEFT RIGHT 0"]);
    assert_eq!(Client::connect(server.address).ask("RPUSH first a; EXISTS first second"), ":0");
    assert_eq!(waiters.map(|mut client| client.receive().line()), ["*2 second a", "a"]);
}

#[test]
fn waiter_sees_only_the_result_of_a_transaction() {
    let server = Running::start();
    let [mut waiter] = block(&server, ["BZPOPMIN jobs 0"]);
    let mut client = Client::connect(server.address);
    client.ask("MULTI; ZADD jobs 1 removed; DEL jobs; RPUSH jobs wrong-type; EXEC");
    client.ask("MULTI; DEL jobs; ZADD jobs 2 late; ZADD jobs 1 early; EXEC");
    assert_eq!(waiter.receive().line(), "*3 jobs early 1");
}

#[test]
fn timeout_ends_the_wait_and_the_pipeline_continues() {
    let server = Running::start();
    let mut client = Client::connect(server.address);
    assert_eq!(client.send("BRPOP jobs 0.01\r\nPING").receive().line(), "*-1");
    assert_eq!(client.receive().line(), "+PONG");
}

#[test]
fn disconnected_waiter_pops_nothing() {
    let server = Running::start();
    drop(block(&server, ["BLPOP jobs 0"]));
    let mut client = Client::connect(server.address);
    until_blocked(&mut client, 0);
    assert_eq!(client.ask("RPUSH jobs a; LLEN jobs"), ":1");
}

#[test]
fn waiter_can_be_unblocked() {
    let server = Running::start();
    let (mut waiter, mut client) = (Client::connect(server.address), Client::connect(server.address));
    let id = waiter.ask("CLIENT ID");
    waiter.send("BLPOP jobs 0");
    until_blocked(&mut client, 1);
    assert_eq!(client.ask(&format!("CLIENT UNBLOCK {} ERROR", &id[1..])), ":1");
    assert_eq!(waiter.receive().line(), "-UNBLOCKED client unblocked via CLIENT UNBLOCK");
}

#[test]
fn stream_entry_wakes_every_reader_that_is_behind_it() {
    let server = Running::start();
    let mut client = Client::connect(server.address);
    client.ask("XADD log 1 f old");
    let [mut ahead, mut first, mut second] = block(
        &server,
        [
            "XREAD BLOCK 0 STREAMS log 3",
            "XREAD BLOCK 0 STREAMS log $",
            "XREAD COUNT 1 BLOCK 0 STREAMS other log 9 $",
        ],
    );
    client.ask("SET other wrong-type; MULTI; XADD log 2 f a; XADD log 3 f b; EXEC; XADD log 4 f c");
    assert_eq!(first.receive().line(), "*1 *2 log *2 *2 2-0 *2 f a *2 3-0 *2 f b");
    assert_eq!(second.receive().line(), "*1 *2 log *1 *2 2-0 *2 f a");
    assert_eq!(ahead.receive().line(), "*1 *2 log *1 *2 4-0 *2 f c");
}

#[test]
fn stream_reader_keeps_its_position_when_the_key_is_replaced() {
    let server = Running::start();
    let mut client = Client::connect(server.address);
    client.ask("XADD log MAXLEN 0 5 f trimmed");
    let [mut reader] = block(&server, ["XREAD BLOCK 0 STREAMS log $"]);
    client.ask("DEL log; XADD log 4 f early; XADD new 6 f late; RENAME new log");
    assert_eq!(reader.receive().line(), "*1 *2 log *1 *2 6-0 *2 f late");
}

#[test]
fn plus_reads_the_last_entry_that_exists() {
    let server = Running::start();
    let mut client = Client::connect(server.address);
    client.ask("XADD log 1 f a; XADD log 2 f b; XADD log 3 f c; XDEL log 3; XADD empty MAXLEN 0 1 f a");
    let last = "*2 log *1 *2 2-0 *2 f b";
    assert_eq!(client.ask("XREAD COUNT 5 BLOCK 0 STREAMS missing log empty + + +"), format!("*1 {last}"));
    assert_eq!(
        client.ask("XREAD STREAMS log log + 0"),
        format!("*2 {last} *2 log *2 *2 1-0 *2 f a *2 2-0 *2 f b")
    );
    assert_eq!(client.ask("XREAD STREAMS missing empty + +"), "*-1");

    let [mut reader] = block(&server, ["XREAD BLOCK 0 STREAMS missing empty + +"]);
    client.ask("MULTI; XADD empty 2 f b; XADD empty 3 f c; EXEC");
    assert_eq!(reader.receive().line(), "*1 *2 empty *1 *2 3-0 *2 f c");
}
