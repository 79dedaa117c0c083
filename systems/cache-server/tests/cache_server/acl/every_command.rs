//! Calls every command, subcommand and HTTP route with every kind of login.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::net::TcpStream;

use cache::command::table;
use nemesis_net::Port;

use super::Node;
use super::requests::{REACH_ALL_KEYS, Template};
use crate::client::Client;
use crate::fixtures::http::Request;
use crate::fixtures::wait::until;

/// The only commands that need neither a login nor a permission.
const PUBLIC: [&str; 4] = ["auth", "hello", "quit", "reset"];

fn elements(client: &mut Client, command: &str) -> Vec<String> {
    client.send(command).receive().1.into_iter().map(|element| element.0).collect()
}

#[test]
fn every_command_has_an_access_rule_and_a_test_request() {
    let node = Node::start("");
    let admin = &mut node.log_in("admin");
    let categories = elements(admin, "ACL CAT");
    let with_rule: BTreeSet<String> =
        categories.iter().flat_map(|category| elements(admin, &format!("ACL CAT {category}"))).collect();
    let with_request: BTreeSet<String> = Template::all().into_iter().map(Template::name).collect();
    assert_eq!(with_rule.symmetric_difference(&with_request).collect::<Vec<_>>(), [""; 0]);

    for spec in table::TABLE {
        let has_rule = with_rule.iter().any(|name| name.split('|').next() == Some(spec.name));
        assert!(has_rule, "{} has no access rule", spec.name);
        if table::help(spec.name.as_bytes()).is_none() && spec.name != "acl" {
            continue;
        }
        // After its heading, `HELP` alternates between a subcommand's usage and its description.
        let usages = elements(admin, &format!("{} HELP", spec.name));
        for usage in usages.iter().skip(1).step_by(2).filter(|usage| !usage.starts_with("+(")) {
            let subcommand = usage[1..].split(' ').next().unwrap().to_ascii_lowercase();
            let name = format!("{}|{subcommand}", spec.name);
            assert!(with_rule.contains(&name), "{name} has no access rule");
        }
    }
}

/// Returns the code of an access error, or `allowed`. `EXEC` wraps its errors in `EXECABORT`.
fn decision(client: &mut Client, request: &str) -> &'static str {
    let reply = client.ask(request);
    let reply = reply.replace("EXECABORT Transaction discarded because of: ", "");
    ["NOAUTH", "NOPERM"].into_iter().find(|code| reply.starts_with(&format!("-{code}"))).unwrap_or("allowed")
}

#[test]
fn every_command_checks_the_login_and_the_permissions() {
    let templates = Template::all();
    let mut users = String::new();
    for (index, template) in templates.iter().enumerate() {
        let name = template.name();
        writeln!(users, "user only{index} on >only{index}-sesame ~own:* &own:* +{name}").unwrap();
        writeln!(users, "user except{index} on >except{index}-sesame ~* &* +@all -{name}").unwrap();
    }
    let node = Node::start(&users);
    let mut wrong_password = node.anonymous();
    assert!(wrong_password.ask("AUTH admin only0-sesame").starts_with("-WRONGPASS"));

    for (index, template) in templates.into_iter().enumerate() {
        let name = template.name();
        let is_public = PUBLIC.contains(&name.as_str());
        let request = template.fill(|_| "own:*");

        // `HELLO` needs no permission, but without credentials it still fails with `NOAUTH`.
        let expected = if is_public && name != "hello" { "allowed" } else { "NOAUTH" };
        assert_eq!(decision(&mut node.anonymous(), &request), expected, "anonymous: {request}");
        if name != "quit" {
            assert_eq!(decision(&mut wrong_password, &request), expected, "wrong password: {request}");
        }
        assert_eq!(decision(&mut node.log_in("admin"), &request), "allowed", "admin: {request}");

        let expected = if is_public { "allowed" } else { "NOPERM" };
        assert_eq!(decision(&mut node.log_in(&format!("except{index}")), &request), expected, "-{name}");

        let restricted = format!("only{index}");
        let expected = if REACH_ALL_KEYS.contains(&name.as_str()) { "NOPERM" } else { "allowed" };
        assert_eq!(decision(&mut node.log_in(&restricted), &request), expected, "+{name}: {request}");

        // The request must be denied if any one of its keys or channels is outside the user's patterns.
        for foreign in 0..template.placeholders() {
            let mut positions = 0..;
            let request =
                template.fill(|_| if positions.next() == Some(foreign) { "other:1" } else { "own:*" });
            assert_eq!(decision(&mut node.log_in(&restricted), &request), "NOPERM", "+{name}: {request}");
        }
    }
}

#[test]
fn http_routes_are_public_and_reveal_no_data() {
    let port = Port::reserve().unwrap();
    let flags = [format!("--listen-metrics-urls=http://{}", port.address())];
    let node = Node::start_with("user shop on >shop-sesame ~shop:* +set", &flags);
    assert_eq!(node.log_in("shop").ask("SET shop:1 shop-value"), "+OK");
    until("it listens", || TcpStream::connect(port.address()).ok());

    // The credentials are `admin:wrong`, `shop:shop-sesame` and `admin:admin-sesame`.
    for credentials in
        [None, Some("YWRtaW46d3Jvbmc="), Some("c2hvcDpzaG9wLXNlc2FtZQ=="), Some("YWRtaW46YWRtaW4tc2VzYW1l")]
    {
        let authorization = credentials.map(|encoded| format!("Basic {encoded}"));
        for (route, status) in [
            ("GET /health", 200),
            ("GET /metrics", 200),
            ("POST /health", 405),
            ("POST /metrics", 405),
            ("GET /", 404),
        ] {
            let request =
                Request::new(port.address(), route).header("authorization", authorization.as_deref());
            let response = request.send().unwrap();
            assert_eq!(response.status, status, "{route}: {response:?}");
            assert!(!response.text.contains("shop"), "{route}: {response:?}");
        }
    }
}
