//! Compares this server's access decisions with Redis, for random users and random requests.
//!
//! Where Redis is not installed, these tests report that they were skipped, and pass.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::fs;

use cache::command::table;

use super::requests::{REACH_ALL_KEYS, Template};
use super::{Node, log_in};
use crate::against_redis::{Random, Server, start};
use crate::client::Client;

const USERS: usize = 500;
const REQUESTS: usize = 5_000;

const KEYS: [&str; 6] = ["a", "a:1", "a:22", "b:1", "b:x", "c"];
const KEY_PATTERNS: [&str; 8] = ["a*", "a:*", "a:?", "b:*", "[ab]*", "*:1", "c", "[^c]*"];
const CHANNELS: [&str; 4] = ["news", "news.1", "news.22", "chat"];
const CHANNEL_PATTERNS: [&str; 5] = ["news*", "news.*", "news.?", "chat", "?*"];

/// Starts Redis with the same ACL file as the node.
fn start_redis(node: &Node) -> Option<Server> {
    let directory = node.file.parent().unwrap();
    // Raise `hz` so that blocking commands time out quickly. Redis only checks their timeouts `hz` times per
    // second.
    start(
        "redis-server",
        directory,
        &["--save", "", "--bind", "127.0.0.1", "--hz", "500", "--aclfile", "users.acl"],
    )
}

/// False for the commands that Redis 7.0 doesn't have.
fn is_in_redis(name: &str) -> bool {
    !name.starts_with("cache|") && name != "client|setinfo"
}

fn pick<T: Copy>(random: &mut Random, choices: &[T]) -> T {
    choices[random.below(choices.len())]
}

/// Generates random ACL rules for one selector, from these command names and categories.
fn random_selector(random: &mut Random, commands: &[&str], categories: &[&str]) -> String {
    let mut rules = Vec::new();
    for _ in 0..=random.below(4) {
        rules.push(format!(
            "{}{}",
            pick(random, &["~", "~", "%R~", "%W~", "%RW~"]),
            pick(random, &KEY_PATTERNS)
        ));
    }
    for _ in 0..random.below(4) {
        rules.push(format!("&{}", pick(random, &CHANNEL_PATTERNS)));
    }
    rules.push(
        pick(random, &["~*", "%R~*", "%W~*", "&*", "resetchannels", "resetkeys", "+get", "-set"]).to_owned(),
    );
    rules.push(
        pick(random, &["+@all", "allcommands", "+@all", "+@read +@write", "+@slow", "-@all"]).to_owned(),
    );
    for _ in 0..random.below(8) {
        let sign = pick(random, &["+", "-"]);
        let command = pick(random, commands);
        rules.push(match random.below(3) {
            0 => format!("{sign}@{}", pick(random, categories)),
            1 => format!("{sign}{}", command.split('|').next().unwrap()),
            _ => format!("{sign}{command}"),
        });
    }
    rules.join(" ")
}

/// Sends a request as a user, and returns its access error if it is denied.
fn denial(client: &mut Client, user: usize, request: &str) -> Option<String> {
    client.send(&format!("AUTH u{user} sesame\r\n{request}\r\nRESET"));
    assert_eq!(client.receive().0, "+OK");
    // Keep the first reply, and skip the rest up to `RESET`. For example, `SUBSCRIBE` replies once per
    // channel.
    let reply = client.receive().0;
    while client.receive().0 != "+RESET" {}
    (reply.contains("NOPERM") || reply.contains("The user executing the script can't")).then_some(reply)
}

#[test]
fn random_requests_get_the_same_decisions_as_in_redis() {
    let random = &mut Random::seeded();
    let mut templates = Template::all();
    // Skip the commands that Redis lacks, and those that would disrupt the connection that all requests
    // share.
    templates.retain(|template| {
        is_in_redis(&template.name()) && !matches!(template.0, "quit" | "reset" | "acl load")
    });
    let names: Vec<String> = templates.iter().map(|template| template.name()).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let node = Node::start("");
    let categories = node.log_in("admin").send("ACL CAT").receive().1;
    let categories: Vec<&str> = categories.iter().map(|category| category.0.as_str()).collect();

    let mut users = Vec::new();
    for user in 0..USERS {
        let mut line = format!("user u{user} on >sesame {}", random_selector(random, &names, &categories));
        for _ in 0..pick(random, &[0, 0, 1, 2]) {
            write!(line, " ({})", random_selector(random, &names, &categories)).unwrap();
        }
        users.push(line);
    }
    // Give the default user `nopass`, so that `RESET` doesn't log the client out. Redis would disconnect a
    // logged-out client that has unsent replies.
    let others = "user default on nopass\nuser admin on >admin-sesame ~* &* +@all";
    fs::write(&node.file, format!("{}\n{others}", users.join("\n"))).unwrap();
    assert_eq!(node.log_in("admin").ask("ACL LOAD"), "+OK");
    let Some(redis) = start_redis(&node) else { return println!("skipped: redis-server is not installed") };
    let mut our_client = node.anonymous();
    let mut redis_client = Client::connect(redis.stream.peer_addr().unwrap());

    let mut allowed = 0;
    let mut stricter = BTreeMap::<String, usize>::new();
    for _ in 0..REQUESTS {
        let user = random.below(USERS);
        let template = pick(random, &templates);
        let mut request = template.fill(|placeholder| match placeholder {
            "K" => pick(random, &KEYS),
            "C" => pick(random, &CHANNELS),
            _ => pick(random, &CHANNEL_PATTERNS),
        });
        if !template.spec().has(table::NO_SCRIPT) && random.below(5) == 0 {
            request = format!("EVAL 'return redis.pcall(unpack(ARGV))' 0 {request}");
        }

        let ours = denial(&mut our_client, user, &request);
        let theirs = denial(&mut redis_client, user, &request);
        let may_be_stricter =
            REACH_ALL_KEYS.contains(&template.name().as_str()) || template.0.contains("ifeq");
        if may_be_stricter && ours.is_some() {
            *stricter.entry(template.0.to_owned()).or_default() += usize::from(theirs.is_none());
        } else {
            assert_eq!(ours, theirs, "{request}\n{}", users[user]);
        }
        allowed += usize::from(ours.is_none());
    }
    println!("{allowed} of {REQUESTS} requests were allowed; only Redis allowed {stricter:?}");
    assert!((REQUESTS / 3..=REQUESTS * 3 / 4).contains(&allowed), "{allowed} requests were allowed");
}

#[test]
fn categories_have_the_same_commands_as_in_redis() {
    let node = Node::start("");
    let Some(redis) = start_redis(&node) else { return println!("skipped: redis-server is not installed") };
    let mut clients = [node.log_in("admin"), log_in(redis.stream.peer_addr().unwrap(), "admin")];
    let shared: BTreeSet<String> =
        Template::all().into_iter().map(Template::name).filter(|name| is_in_redis(name)).collect();

    for category in clients[0].send("ACL CAT").receive().1 {
        let [ours, theirs] = clients.each_mut().map(|client| {
            let commands = client.send(&format!("ACL CAT {}", category.0)).receive().1;
            commands
                .into_iter()
                .map(|name| name.0)
                .filter(|name| shared.contains(name))
                .collect::<BTreeSet<_>>()
        });
        assert_eq!(ours, theirs, "{}", category.0);
    }
}
