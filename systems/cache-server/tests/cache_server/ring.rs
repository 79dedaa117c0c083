//! Tests of clusters that use consistent hashing, and of `--placement`.

use std::fmt::Write as _;

use crate::cluster::Cluster;
use crate::fixtures::assert_keys;
use crate::fixtures::wait::until;
use crate::operators::{json, run};

const KEYS: usize = 400;

/// Returns the names of the nodes that hold each key, with the primary first.
fn holders(cluster: &Cluster) -> Vec<Vec<String>> {
    let mut client = crate::client::Client::connect(cluster.nodes[0].address);
    let mut locate = |key| {
        let reply = client.send(&format!("CACHE LOCATE key{key}")).receive();
        reply.1[5].1.iter().map(|node| node.1[0].0.clone()).collect()
    };
    (0..KEYS).map(&mut locate).collect()
}

/// Waits until the cluster has `nodes` nodes and every shard is on its assigned nodes. Returns the nodes that
/// hold each key.
fn until_placed(cluster: &Cluster, nodes: usize) -> Vec<Vec<String>> {
    until("every shard is on its assigned nodes", || {
        let before = cluster.served_by(0, b"CACHE STATUS\r\n")?;
        let is_placed = before.matches("\nnode:").count() == nodes && before.contains("\nunplaced:0\r");
        if !is_placed {
            return None;
        }
        // Retry if the map's version changes during the lookups, because a busy machine can cause a failover.
        let holders = holders(cluster);
        before.contains(&format!("\nversion:{}\r", cluster.status(0, "version"))).then_some(holders)
    })
}

#[test]
fn fifth_node_takes_a_fifth_of_the_copies_and_no_key_is_lost() {
    let mut cluster = Cluster::start_nodes(4, &["--placement", "ring"]);
    let before = until_placed(&cluster, 4);
    for key in 0..KEYS {
        assert_eq!(cluster.ask(format!("SET key{key} {key:03}\r\n").as_bytes()), "+OK\r\n");
    }
    let plan = run(&["plan", "--add", "1"], &cluster.nodes[0]).1;
    assert!(plan.contains(" of 256 shards move, with the ring placement"), "{plan}");

    cluster.join(&[]);
    let after = until_placed(&cluster, 5);
    let mut moved = String::new();
    for (old, new) in before.iter().zip(&after) {
        new.iter().filter(|node| !old.contains(node)).for_each(|node| _ = write!(moved, "{node} "));
    }
    let count = moved.matches("n5 ").count();
    assert_eq!(moved, "n5 ".repeat(count), "copies move only to the new node");
    assert!((3 * KEYS * 17 / 100..=3 * KEYS * 23 / 100).contains(&count), "{count} copies of keys moved");
    for key in 0..KEYS {
        assert_eq!(cluster.ask(format!("GET key{key}\r\n").as_bytes()), format!("$3\r\n{key:03}\r\n"));
    }

    cluster.nodes[0].until_logged("rebalancing finished: moved 155 of 256 shards (155 of 768 copies)");
    let summary = &json(&["status"], &cluster.nodes[4])["cluster"];
    assert_eq!((&summary["placement"], &summary["last_rebalance"]["shards"]), (&"ring".into(), &155.into()));
    assert_keys(summary, "leader term is_founded replication min_copies");
    assert_keys(summary, "unplaced_shards moves_paused lost_shards lost_writes");
    assert_keys(&summary["last_rebalance"], "copies total_copies primaries");

    // The cluster remembers its placement, so a node can restart without `--placement`.
    cluster.nodes[0].process.kill().unwrap();
    cluster.drop_flag(0, "--placement");
    cluster.restart(0);
    cluster.until_whole();
    assert_eq!(cluster.status(0, "placement"), "ring");
}

#[test]
fn conflicting_placement_is_rejected_and_the_node_can_be_forgotten() {
    for (own, other) in [("ring", "balanced"), ("balanced", "ring")] {
        let mut cluster = Cluster::start_with(&["--placement", own]);
        cluster.join(&["--placement", other]);
        let exit = until("n4 exits", || cluster.nodes[3].process.ended().unwrap());
        let log = cluster.nodes[3].log();
        assert_eq!(exit.code(), Some(254), "{log}");
        assert!(log.contains(&format!("--placement {other}: this cluster uses `{own}`")), "{log}");

        assert_eq!(cluster.status(0, "placement"), own);
        assert_eq!(cluster.status(0, "voters"), "1,2,3");
        assert_eq!(cluster.status(0, "unregistered"), "4,n4");
        until("n4 is removed", || {
            cluster.served_by(0, b"CLUSTER FORGET n4\r\n")?;
            (!cluster.served_by(0, b"CACHE STATUS\r\n")?.contains("unregistered")).then_some(())
        });
    }
}
