//! Tests the subcommands that rebuild a projection, and take and list its snapshots.

use serde_json::Value;

use super::*;
use crate::emitted::{Cluster, run_with_retries};

const MAILS: &str = "name = 'mails'\n[[rule]]\ntype = 'placed'\ncount = 'orders'\nemit.type = 'mail-due'\n";

/// The snapshots of `mails` on a node.
fn snapshots(node: &Running) -> Vec<Value> {
    let listed: Value =
        serde_json::from_str(&run_with_retries(node, "projection snapshots mails --json", "")).unwrap();
    listed["snapshots"].as_array().unwrap().clone()
}

#[tokio::test]
async fn rebuild_replaces_a_damaged_snapshot_and_emits_nothing_again() {
    let server = Running::start();
    server.client().await;
    server.create(MAILS);
    server.answer("append orders placed 1");
    poll(|| server.metric("event_store_position"), |position| *position == 3);
    assert!(server.answer("projection snapshots mails").starts_with("mails has no snapshots on this node"));

    let taken = server.answer("projection snapshot mails");
    let file = taken.strip_prefix("mails: saved the state at position 3 to ").unwrap();
    let listed = &snapshots(&server)[0];
    assert_keys(listed, "time bytes error");
    assert_eq!(
        (&listed["position"], &listed["records"], &listed["file"]),
        (&3.into(), &1.into(), &file.into())
    );
    let past = server.run("query mails --as-of 3", "");
    assert_eq!(past.stderr, b"as of position 3; 0 events applied for this query\n");

    std::fs::write(file, "damaged").unwrap();
    assert!(server.answer("projection snapshots mails").ends_with("(unusable: it is truncated)"));
    let rebuilt = server.run("projection rebuild mails", "");
    assert!(rebuilt.stderr.starts_with(b"mails: replaying all events from the start\n"), "{rebuilt:?}");
    assert_eq!(rebuilt.stdout, b"mails: rebuilt up to position 4, with 1 record\n");
    assert!(snapshots(&server).is_empty());
    assert_eq!(server.answer("read emitted-mails-1").lines().count(), 1);
    server.answer("verify");
}

#[test]
fn replay_points_to_projection_rebuild() {
    let error_of = |arguments: &str| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_event-store"));
        let output = command.args(arguments.split(' ')).env("NO_COLOR", "1").output().unwrap();
        assert_eq!(output.status.code(), Some(254), "{output:?}");
        String::from_utf8(output.stderr).unwrap()
    };
    let expected = "\
error: unrecognized subcommand 'replay'

  tip: to replay all events into a projection, use 'event-store projection rebuild'
  tip: to redeliver the parked events of a consumer group, use 'event-store group replay'

Usage: event-store ";
    for arguments in ["replay", "replay mails", "projection replay mails"] {
        let error = error_of(arguments);
        assert!(error.starts_with(expected), "{arguments}: {error}");
    }

    // Other unknown subcommands keep clap's suggestion.
    let error = error_of("apend");
    assert!(error.contains("'append'"), "{error}");
}

#[tokio::test]
async fn stopped_or_unknown_projection_is_an_error() {
    let server = Running::start();
    server.client().await;
    server.create("name = 'totals'\n[[rule]]\nsum.total = 'data.amount'");
    server.answer("append orders placed {}");
    for (arguments, expected) in [
        ("projection rebuild totals", "the rebuild of `totals` failed: the projection stopped at position 2"),
        ("projection snapshot totals", "no snapshot of `totals` was taken: it has stopped at position 2"),
        ("projection rebuild total", "unknown projection `total`; known: totals"),
        ("projection snapshots ../totals", "unknown projection `../totals`"),
    ] {
        let error = server.rejection(arguments, "");
        assert!(error.contains(expected), "{arguments}: {error}");
    }
}

#[tokio::test]
async fn every_node_rebuilds_even_one_that_was_down() {
    let mut cluster = Cluster::start().await;
    run_with_retries(&cluster.nodes[0], "projection create -", MAILS);
    for node in &cluster.nodes {
        run_with_retries(node, "projection snapshot mails", "");
    }
    cluster.nodes[2].process.kill().unwrap();
    let result = run_with_retries(&cluster.nodes[0], "projection rebuild mails", "");
    assert!(
        result.starts_with("mails: rebuilt on n1 ") && result.contains("not confirmed on n3"),
        "{result}"
    );

    // Every node must rebuild, including n3 after its restart. A finished rebuild removes the snapshot taken
    // above.
    cluster.restart(2).await;
    for node in &cluster.nodes {
        poll(|| snapshots(node), Vec::is_empty);
    }
}
