//! Tests that a projection emits each event exactly once and in order, even if leaders are killed.

use serde_json::Value;

use super::*;

const MAILS: &str = r#"
name = "mails"

[[rule]]
type = "Tested"
emit.type = "mail-due"
emit.data.to = "data.customer"
"#;
/// The total number of events to append.
const EVENTS: u64 = 10_000;
const BATCH_SIZE: u64 = 50;

/// A three-node cluster.
pub(super) struct Cluster {
    pub(super) nodes: Vec<Running>,
    flags: Vec<Vec<String>>,
    // Keeps the peer ports reserved while the cluster exists.
    _peers: Vec<Port>,
}

impl Cluster {
    pub(super) async fn start() -> Cluster {
        let peers = free_ports(3);
        let all = initial_cluster(&peers);
        let flags =
            |node| ["--name".to_owned(), format!("n{node}"), "--initial-cluster".to_owned(), all.clone()];
        let flags: Vec<Vec<String>> = (1..=3).map(|node| flags(node).into()).collect();
        let nodes = flags.iter().map(|flags| Running::start_with(flags));
        let cluster = Cluster { nodes: nodes.collect(), flags, _peers: peers };
        for node in &cluster.nodes {
            node.client().await;
        }
        cluster
    }

    /// Waits for a leader, and returns its index.
    pub(super) fn leader(&self) -> usize {
        let leader = || self.nodes.iter().position(|node| node.metric("raft_is_leader") == 1);
        poll(leader, Option::is_some).unwrap()
    }

    /// Kills the leader, and starts it again.
    async fn kill_leader(&mut self) {
        let leader = self.leader();
        self.nodes[leader].process.kill().unwrap();
        self.restart(leader).await;
    }

    /// Starts a node that was killed.
    pub(super) async fn restart(&mut self, index: usize) {
        self.nodes[index].start_again(&self.flags[index]);
        self.nodes[index].client().await;
    }
}

/// Retries an idempotent subcommand until it succeeds, and returns its stdout. It may fail during an
/// election, but must not report corruption.
pub(super) fn run_with_retries(node: &Running, arguments: &str, input: &str) -> String {
    let output = poll(|| node.run(arguments, input), |output| output.status.code() != Some(1));
    assert!(output.status.success(), "{arguments}: {output:?}");
    String::from_utf8(output.stdout).unwrap().trim_end().to_owned()
}

/// Returns the customer number of every emitted event, ordered by projection version and then by position.
async fn customers(node: &Running) -> Vec<u64> {
    let messages = retry(async || {
        let result = read(&mut node.client().await, all(AllFrom::Start, u64::MAX)).await;
        result.inspect_err(|why| assert_eq!(why.code(), Code::Unavailable, "{why}"))
    })
    .await;
    let mut outputs: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
    for message in messages {
        let Some(Content::Event(event)) = message.content else { continue };
        let event = event.event.unwrap();
        let stream = event.stream_identifier.unwrap().stream_name;
        let Some(version) = stream.strip_prefix(b"emitted-mails-") else { continue };
        let data: Value = serde_json::from_slice(&event.data).unwrap();
        let version = str::from_utf8(version).unwrap().parse().unwrap();
        outputs.entry(version).or_default().push(data["to"].as_u64().unwrap());
    }
    assert_eq!(outputs.len(), 2, "both versions have emitted something");
    outputs.into_values().flatten().collect()
}

#[tokio::test]
#[ignore = "night: takes long"]
async fn events_emitted_once_while_leaders_are_killed() {
    let mut cluster = Cluster::start().await;
    run_with_retries(&cluster.nodes[0], "projection create -", MAILS);
    for first in (0..EVENTS).step_by(usize::try_from(BATCH_SIZE).unwrap()) {
        let customers = first..first + BATCH_SIZE;
        let events = || customers.clone().map(|number| event(number, &format!(r#"{{"customer":{number}}}"#)));
        // Retries reuse the event IDs, so a lost response doesn't cause duplicates.
        let mut turn = 0;
        loop {
            let mut client = cluster.nodes[turn % 3].client().await;
            if let Ok(append_resp::Result::Success(_)) =
                append(&mut client, "orders", events().collect()).await
            {
                break;
            }
            turn += 1;
        }
        if first % 2_000 == 1_000 {
            cluster.kill_leader().await;
        }
        if first == EVENTS / 2 {
            run_with_retries(&cluster.nodes[0], "projection replace -", &format!("{MAILS}# 2"));
        }
    }
    // Wait until only the new version is listed and has emitted its events. The old version is removed once
    // all of its output is stored.
    let is_complete =
        |list: &String| list.lines().count() == 2 && list.ends_with("running, 4950 events emitted");
    for node in &cluster.nodes {
        poll(|| run_with_retries(node, "projection list", ""), is_complete);
    }
    assert!(customers(&cluster.nodes[0]).await.into_iter().eq(0..EVENTS), "each once, and in order");
    for node in &cluster.nodes {
        let report = run_with_retries(node, "verify", "");
        assert!(report.contains("emitted events"), "{report}");
    }
}

#[tokio::test]
async fn foreign_event_in_output_stops_only_its_projection() {
    let server = Running::start();
    let mut client = server.client().await;
    append(&mut client, "emitted-mails-1", vec![event(1, "{}")]).await.unwrap();
    server.create(MAILS);
    server.create("name = 'count'\n[[rule]]\ncount = 'events'");
    let rejection = server.rejection("query mails", "");
    let why = "`mails` has stopped at position 1, event `Tested` in stream `emitted-mails-1`: the projection did not emit this event into its output";
    assert!(rejection.contains(why), "{rejection}");
    assert_eq!(server.answer("query count --key all"), r#"{"events":1}"#);
    assert!(server.rejection("projection resume mails", "").contains("Replace it with a version that"));
    poll(|| server.metric("event_store_stopped_projections"), |stopped| *stopped == 1);
    // Now that the projection exists, clients can't write to its output stream.
    let rejected = append(&mut client, "emitted-mails-1", vec![event(2, "{}")]).await.unwrap_err();
    assert!(
        rejected.message().contains("the output of a projection, and only that projection can write to it"),
        "{rejected}"
    );
}

#[tokio::test]
async fn replacement_says_where_its_output_begins() {
    let server = Running::start();
    let mut client = server.client().await;
    let created = server.run("projection create -", MAILS);
    let expected = "mails: created; it emits events into the stream emitted-mails-1\n";
    assert_eq!(created.stdout, expected.as_bytes(), "{created:?}");
    let customer = |number| event(number, &format!(r#"{{"customer":{number}}}"#));
    append(&mut client, "a", vec![customer(1), event(2, "{}"), customer(3)]).await.unwrap();
    assert!(server.rejection("query mails", "").contains("position 3"));
    let skipping = MAILS.replace("emit.type", "on_error = 'skip'\nemit.type");
    let rejection = server.rejection("projection replace -", &skipping);
    assert!(
        rejection.contains("has emitted nothing for the events from position 3 on. Add `emit_from = 3`"),
        "{rejection}"
    );
    let from = format!("emit_from = 3\n{skipping}");
    let replaced = server.run("projection replace -", &from);
    let expected = "mails: replaced; it emits events into the stream emitted-mails-2\n";
    assert_eq!(replaced.stdout, expected.as_bytes(), "{replaced:?}");
    let rejection = server.rejection("projection replace -", &format!("{from}# 2"));
    assert!(rejection.contains("`emit_from` is still that of the current version"), "{rejection}");
    let emitted = poll(|| server.answer("read emitted-mails-*"), |emitted| emitted.lines().count() >= 2);
    let customers: Vec<Value> = emitted
        .lines()
        .map(|line| serde_json::from_str::<Value>(line).unwrap()["data"]["to"].clone())
        .collect();
    assert_eq!(customers, [1, 3]);
}
