//! Tests the `delete`, `truncate` and `acl` subcommands.

use std::process::Output;

use serde_json::{Value, json};
use wire::event_store::client::streams::{DeleteReq, delete_req};

use super::*;

/// Returns the metadata of a stream, exactly as it is stored.
async fn stored_metadata(server: &Running, stream: &str) -> bytes::Bytes {
    let mut responses = read(&mut server.client().await, of_stream(&format!("$${stream}"), 0)).await.unwrap();
    let Some(Content::Event(read)) = responses.remove(0).content else { panic!("there is no metadata") };
    read.event.unwrap().data
}

#[tokio::test]
async fn commands_match_their_transcript_and_keep_other_metadata() {
    let server = Running::start();
    let mut client = server.client().await;
    append(&mut client, "user-1", vec![event(1, "1"), event(2, "2"), event(3, "3")]).await.unwrap();
    append(&mut client, "$$user-1", vec![event(4, r#"{"$acl": {"$d": "hr"}, "price": 1.10}"#)])
        .await
        .unwrap();

    let expected = include_str!("transcript.txt");
    let run = |arguments| {
        let Output { status, stdout, stderr } = server.run(arguments, "");
        let text = String::from_utf8([stdout, stderr].concat()).unwrap();
        format!("$ {arguments}\n{text}[{}]\n", status.code().unwrap())
    };
    let commands = expected.lines().filter_map(|line| line.strip_prefix("$ "));
    let actual = commands.map(run).collect::<Vec<_>>().concat();
    assert!(actual == expected, "the transcript differs:\n{actual}");
    let metadata = r#"{"$acl":{"$d":"hr","$r":["sales","ann"]},"$tb":9223372036854775807,"price":1.10}"#;
    assert_eq!(stored_metadata(&server, "user-1").await, metadata);
    // Blank input sends no append, so it succeeds even though the stream is tombstoned.
    assert!(server.run("append user-2 noted", "\n").status.success());
    // `run` splits its arguments at spaces, so the trailing space passes an empty stream name.
    assert_eq!(server.run("delete ", "").status.code(), Some(254));
}

#[tokio::test]
async fn concurrent_commands_do_not_overwrite_each_other() {
    let server = Running::start();
    let mut client = server.client().await;
    for stream in ["a", "b", "c", "d", "e"] {
        append(&mut client, stream, vec![event(1, "1")]).await.unwrap();
        let url = format!("http://{}", server.address);
        let commands = [
            "truncate --before 1",
            "acl --read r",
            "acl --write w",
            "acl --delete d",
            "acl --read-metadata mr",
            "acl --write-metadata mw",
        ];
        let children = commands.map(|arguments| {
            let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_event-store"));
            command.args(arguments.split(' ')).args([stream, "--url", &url]);
            command.stdout(std::process::Stdio::null()).spawn().unwrap()
        });
        for mut child in children {
            assert!(child.wait().unwrap().success());
        }
        let metadata: Value = serde_json::from_slice(&stored_metadata(&server, stream).await).unwrap();
        let acl = json!({"$r": ["r"], "$w": ["w"], "$d": ["d"], "$mr": ["mr"], "$mw": ["mw"]});
        assert_eq!(metadata, json!({"$tb": 1, "$acl": acl}));
    }
}

#[tokio::test]
async fn events_that_a_limit_hides_can_be_truncated() {
    let server = Running::start();
    let mut client = server.client().await;
    for (stream, limit) in [("a", "$maxCount"), ("b", "$maxAge")] {
        append(&mut client, stream, vec![event(1, "1"), event(2, "2")]).await.unwrap();
        server.answer(&format!(r#"append $${stream} $metadata {{"{limit}":0}}"#));
        assert_eq!(server.run(&format!("truncate {stream} --before 3"), "").status.code(), Some(254));
        server.answer(&format!("truncate {stream} --before 2"));
        assert_eq!(stored_metadata(&server, stream).await, format!(r#"{{"{limit}":0,"$tb":2}}"#));
    }
}

#[tokio::test]
async fn commands_fail_if_the_metadata_stream_is_deleted() {
    let server = Running::start();
    let mut client = server.client().await;
    server.answer("append a noted 1");
    server.answer("acl a --read hr");
    let assert_commands_fail = |expected: &str| {
        for arguments in ["acl a", "acl a --write hr", "truncate a --before 1"] {
            let output = server.run(arguments, "");
            assert_eq!(output.status.code(), Some(1), "{arguments}");
            assert!(String::from_utf8_lossy(&output.stderr).contains(expected), "{output:?}");
        }
    };

    let options = delete_req::Options {
        stream_identifier: Some(name("$$a")),
        expected_stream_revision: Some(delete_req::options::ExpectedStreamRevision::Any(Empty {})),
    };
    client.delete(DeleteReq { options: Some(options) }).await.unwrap();
    assert_commands_fail("`$$a` is deleted");

    server.answer(r#"append $$a $metadata {"$acl":{"$r":"hr"}}"#);
    assert_eq!(server.answer("acl a").trim(), r#"{"$r":"hr"}"#);

    deletions::tombstone(&mut client, "$$a").await;
    assert_commands_fail("`$$a` is tombstoned");
}
