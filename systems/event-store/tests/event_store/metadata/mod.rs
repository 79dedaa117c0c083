//! The subcommands `delete`, `truncate` and `acl`.

use std::process::Output;

use serde_json::{Value, json};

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
}

#[tokio::test]
async fn concurrent_commands_do_not_overwrite_each_other() {
    let server = Running::start();
    let mut client = server.client().await;
    for stream in ["a", "b", "c", "d", "e"] {
        append(&mut client, stream, vec![event(1, "1")]).await.unwrap();
        let url = format!("http://{}", server.port.address());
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
