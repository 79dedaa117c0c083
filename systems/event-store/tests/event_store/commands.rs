//! Tests the `append` and `read` subcommands.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

use serde_json::Value;

use super::*;

#[tokio::test]
async fn events_can_be_appended_and_read_on_the_command_line() {
    let server = Running::start();
    server.client().await;
    assert_eq!(server.answer("append orders placed 7"), "orders: appended at position 1");
    let output = server.run("append orders paid", "{\"by\":\"card\"}\n\n{\"by\":\n");
    assert_eq!(output.stdout, b"orders: 2 events appended, up to position 3\n", "{output:?}");
    server.answer("append stock counted -5");
    let read = |arguments: &str| -> Vec<String> {
        let events = server.answer(arguments);
        let events = events.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let event = |event: Value| {
            assert!(event["time"].as_str().unwrap().starts_with("20"), "{event}");
            format!("{} {} {} {}", event["position"], event["revision"], event["type"], event["data"])
        };
        events.map(event).collect()
    };
    let [first, second] = [r#"1 0 "placed" 7"#, r#"2 1 "paid" {"by":"card"}"#];
    // Data that isn't valid JSON is printed as a string.
    let third = r#"3 2 "paid" "{\"by\":""#;
    let last = r#"4 0 "counted" -5"#;
    assert_eq!(read("read orders"), [first, second, third]);
    assert_eq!(read("read orders --from 1 --to 1"), [second]);
    assert_eq!(read("read orders --as-of 2"), [first, second]);
    assert_eq!(read("read orders --as-of 0"), [""; 0]);
    assert_eq!(read("read $all --from 3"), [third, last]);
    for (arguments, why) in [
        ("read order", "there is no stream `order`"),
        ("read orders --as-of 5", "position 5 does not exist yet; the last one is 4"),
        ("read orders --as-of 2000-01-01T00:00:00Z", "the time is before the first event"),
        ("append $all placed 7", "$all is reserved"),
        ("append $projections placed 7", "only be changed through the service events.v1.Projections"),
    ] {
        let rejection = server.rejection(arguments, "");
        assert!(rejection.contains(why), "{arguments}: {rejection}");
    }
}

#[tokio::test]
async fn binary_data_is_printed_as_base64() {
    let server = Running::start();
    let mut client = server.client().await;
    let latin = ProposedMessage { data: b"caf\xE9".as_slice().into(), ..event(1, "") };
    let both = ProposedMessage { custom_metadata: b"\xFF".as_slice().into(), ..latin.clone() };
    append(&mut client, "a", vec![event(2, "\"café\""), latin]).await.unwrap();
    append(&mut client, "b", vec![ProposedMessage { id: event(3, "").id, ..both }]).await.unwrap();
    let events = server.answer("read $all");
    let events: Vec<Value> = events.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let parts = ["data", "data_base64", "metadata", "metadata_base64"];
    let found = events.iter().map(|event| parts.map(|part| event[part].as_str()));
    let expected = [
        [Some("café"), None, None, None],
        [Some("caf\u{fffd}"), Some("Y2Fm6Q=="), None, None],
        [Some("caf\u{fffd}"), Some("Y2Fm6Q=="), Some("\u{fffd}"), Some("/w==")],
    ];
    assert_eq!(found.collect::<Vec<_>>(), expected);
}

/// Unescaped control characters could clear the screen or forge a line of output.
#[tokio::test]
async fn control_characters_in_names_are_escaped() {
    let server = Running::start();
    let mut client = server.client().await;
    let name = "a\u{1b}[2J\n\u{202e}b";
    server.create("name = 'fails'\n[[rule]]\nset.x = 'data.x'");
    append(&mut client, name, vec![event(1, "{}")]).await.unwrap();
    let run = |arguments: &[&str]| {
        let url = format!("http://{}", server.address);
        let program = env!("CARGO_BIN_EXE_event-store");
        let output = Command::new(program).args(arguments).args(["--url", &url]).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    assert!(server.rejection("query fails", "").contains("in stream `a\\u001b[2J\\u000a\\u202eb`"));
    for arguments in [
        &["projection", "list"][..],
        &["verify"],
        &["query", "fails"],
        &["read", name],
        &["read", "$all"],
        &["read", &format!("{name}b")],
        &["append", name, "t", "1"],
    ] {
        let said = run(arguments);
        let is_escaped = said.contains("[2J") && !said.contains(['\u{1b}', '\u{202e}']);
        assert!(is_escaped && !said.contains("\n\\u202e"), "{arguments:?}: {said:?}");
    }
    let stopped = server.until_logged("a projection has stopped");
    assert!(stopped.contains("[2J\\u000a\\u202eb`"), "{stopped:?}");
}

#[tokio::test]
async fn lines_too_large_together_are_appended_one_by_one() {
    let mut server = Running::start();
    server.kill_and_restart(&["--max-append-size", "1024"]);
    server.client().await;
    let line = format!("\"{}\"\n", "x".repeat(700));
    let output = server.run("append orders placed", &line.repeat(3));
    assert_eq!(output.stdout, b"orders: 3 events appended, up to position 3\n", "{output:?}");
    let output =
        server.run("append orders placed", &format!("1\n{}2\n", line.repeat(2).replace("\"\n\"", "")));
    let why = String::from_utf8(output.stderr).unwrap();
    assert!(why.contains("after 1 events: ") && why.contains("but the limit is 1024"), "{why}");
    assert_eq!(server.answer("read orders").lines().count(), 4);
}

#[tokio::test]
async fn reader_can_follow_a_stream() {
    let server = Running::start();
    server.client().await;
    server.answer("append orders placed 1");
    server.answer("append orders placed 2");
    let url = format!("http://{}", server.address);
    let mut reader = Command::new(env!("CARGO_BIN_EXE_event-store"))
        .args(["read", "orders", "--from", "1", "--follow", "--url", &url])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(reader.stdout.take().unwrap()).lines();
    let mut next = || serde_json::from_str::<Value>(&lines.next().unwrap().unwrap()).unwrap()["data"].clone();
    assert_eq!(next(), 2);
    server.answer("append orders placed 3");
    assert_eq!(next(), 3);
    reader.kill().unwrap();
    reader.wait().unwrap();
}

/// The listener stands in for a node that hangs: the kernel accepts connections, but nothing responds.
#[tokio::test]
async fn url_list_skips_nodes_that_are_down_or_hang() {
    let server = Running::start();
    server.client().await;
    let down = Port::reserve().unwrap();
    let hanging = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let run = |url: String| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_event-store"));
        command.args(["append", "orders", "placed", "1", "--url", &url]).output().unwrap()
    };

    // Retry if the client also timed out on the healthy node, which can happen on a busy machine. Nothing is
    // appended in that case.
    let nodes = format!("{},{},{}", down.address(), hanging.local_addr().unwrap(), server.address);
    let was_too_slow = format!("{}/ did not respond", server.address);
    let output = poll(
        || run(format!("kurrentdb://{nodes}?tls=false")),
        |output| !String::from_utf8_lossy(&output.stderr).contains(&was_too_slow),
    );
    assert_eq!(output.stdout, b"orders: appended at position 1\n", "{output:?}");

    let output = run(format!("http://{0},http://{0}", down.address()));
    assert!(String::from_utf8_lossy(&output.stderr).contains("no node is available"), "{output:?}");
}
