//! Pub/sub and keyspace notifications on a single node.

use crate::against_redis::{Random, Server, start};
use crate::client::Client;
use crate::fixtures::wait::until;
use crate::random_commands::{OF_COLLECTIONS, OF_KEYS, OF_STREAMS, command};
use crate::running::Running;

#[test]
fn message_reaches_channels_patterns_and_shard_channels() {
    let server = Running::start();
    let [mut channel, mut pattern, mut shard, mut publisher] =
        [(); 4].map(|()| Client::connect(server.address));
    assert_eq!(channel.ask("SUBSCRIBE news"), "*3 subscribe news :1");
    assert_eq!(pattern.ask("HELLO 3; PSUBSCRIBE n*"), ">3 psubscribe n* :1");
    assert_eq!(shard.ask("SSUBSCRIBE news"), "*3 ssubscribe news :1");
    assert_eq!(publisher.ask("PUBLISH news one"), ":2");
    assert_eq!(publisher.ask("SPUBLISH news two"), ":1");
    assert_eq!(channel.receive().line(), "*3 message news one");
    assert_eq!(pattern.receive().line(), ">4 pmessage n* news one");
    assert_eq!(shard.receive().line(), "*3 smessage news two");

    assert_eq!(channel.ask("UNSUBSCRIBE"), "*3 unsubscribe news :0");
    assert_eq!(pattern.ask("RESET"), "+RESET");
    assert_eq!(publisher.ask("PUBLISH news three"), ":0");
}

#[test]
fn slow_subscriber_is_disconnected() {
    let server = Running::start();
    let (mut subscriber, mut publisher) = (Client::connect(server.address), Client::connect(server.address));
    subscriber.ask("SUBSCRIBE news");
    assert_eq!(publisher.ask("CONFIG SET pubsub-buffer-limit 1mb"), "+OK");
    let publish = "EVAL 'return redis.call(\"publish\", \"news\", string.rep(\"x\", 500000))' 0";
    until("the subscriber is gone", || (publisher.ask(publish) == ":0").then_some(()));
    server.until_logged("closing a subscriber");
}

#[test]
fn script_cannot_publish_without_limit() {
    let server = Running::start();
    let mut subscriber = Client::connect(server.address);
    let mut publisher = Client::connect(server.address);
    subscriber.ask("SUBSCRIBE news");
    let publish = |count| {
        let script = format!(
            "local m = string.rep(\"x\", 2^20) for i = 1, {count} do redis.call(\"publish\", \"news\", m) end"
        );
        format!("EVAL '{script} return 1' 0")
    };
    // The 64 MiB limit on published data applies to each request separately.
    assert_eq!(publisher.ask(&publish(10)), ":1");
    assert_eq!(publisher.ask(&publish(60)), ":1");
    let mut second_subscriber = Client::connect(server.address);
    second_subscriber.ask("SUBSCRIBE news");
    assert!(publisher.ask(&publish(70)).contains("at most 64 MiB"));
}

/// Executes commands. Returns the notifications that each of them causes.
fn notifications(server: &Server, commands: &[String]) -> Vec<Vec<String>> {
    let [mut client, mut subscriber] = [(); 2].map(|()| Client::connect(server.stream.peer_addr().unwrap()));
    assert_eq!(client.ask("CONFIG SET notify-keyspace-events KA"), "+OK");
    subscriber.ask("PSUBSCRIBE *");
    let caused_by = |command: &String| {
        client.ask(command);
        client.ask("PUBLISH end end");
        std::iter::repeat_with(|| subscriber.receive().line())
            .take_while(|line| !line.ends_with("end end"))
            .collect()
    };
    commands.iter().map(caused_by).collect()
}

#[test]
fn keyspace_notifications_match_redis() {
    let directory = tempfile::tempdir().unwrap();
    let Some(redis) = start("redis-server", directory.path(), &["--save", "", "--hz", "500"]) else {
        return println!("skipped: redis-server is not installed");
    };
    let ours = start(env!("CARGO_BIN_EXE_cache-server"), directory.path(), &[]).unwrap();
    let mut random = Random::seeded();
    let commands: Vec<String> =
        (0..6000).map(|step| command(&mut random, [OF_KEYS, OF_COLLECTIONS, OF_STREAMS][step % 3])).collect();
    let both = notifications(&ours, &commands).into_iter().zip(notifications(&redis, &commands));
    let differences: Vec<_> =
        commands.iter().zip(both).filter(|(_, (ours, theirs))| ours != theirs).take(10).collect();
    assert!(differences.is_empty(), "{differences:#?}");
}
