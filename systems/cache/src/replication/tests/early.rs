//! Tests early replies in async mode.

use super::*;

const WINDOW: Duration = Duration::from_millis(100);

impl TestCluster {
    fn wait(&mut self, millis: u64) {
        self.now += Duration::from_millis(millis);
    }

    fn release(&mut self, node: u16, wait: Option<&Wait>) -> Progress {
        self.nodes.get_mut(&node).unwrap().release(wait.expect("it concerns data"), self.now)
    }

    /// Records in the map the last record number that the new primary `node` inherited, and gives the updated
    /// map to all processes.
    fn report(&mut self, node: u16) {
        let process = &self.nodes[&node];
        let report = Proposal::Report { by: process.incarnation(), shards: process.reports() };
        assert!(self.map.apply(Index(self.map.version.0 + 1), &report, Bugs::none()));
        (1..=3).for_each(|node| self.learn(node));
    }
}

#[test]
fn reply_waits_when_the_oldest_batch_is_older_than_the_window() {
    let mut cluster = TestCluster::with_window(Some(WINDOW));
    let (_, first) = cluster.ask(1, "SET key 1");
    assert_eq!(cluster.release(1, first.as_ref()), Progress::Free);
    cluster.wait(99);
    let (_, second) = cluster.ask(1, "GET key");
    assert_eq!(cluster.release(1, second.as_ref()), Progress::Free);
    cluster.wait(1);
    let (_, third) = cluster.ask(1, "SET key 3");
    assert_eq!(cluster.release(1, third.as_ref()), Progress::Waiting);
    // An acknowledgment from only one of the two replicas doesn't release the reply.
    cluster.deliver(1, 2);
    cluster.deliver(2, 1);
    assert_eq!(cluster.release(1, third.as_ref()), Progress::Waiting);
    cluster.settle();
    assert_eq!(cluster.release(1, third.as_ref()), Progress::Free);
}

#[test]
fn all_replies_wait_in_a_synchronous_cluster() {
    let mut cluster = TestCluster::new();
    let (_, wait) = cluster.ask(1, "SET key 1");
    assert_eq!(cluster.release(1, wait.as_ref()), Progress::Waiting);
}

#[test]
fn replaced_primary_counts_acknowledged_writes_that_its_successor_lacks() {
    let mut cluster = TestCluster::with_window(Some(WINDOW));
    for command in ["SET a 1", "SET b 1"] {
        let (_, wait) = cluster.ask(1, command);
        assert_eq!(cluster.release(1, wait.as_ref()), Progress::Free);
    }
    cluster.deliver(1, 2);
    for command in ["SET c 1", "GET c", "DEL d", "SET e 1"] {
        let (_, wait) = cluster.ask(1, command);
        assert_eq!(cluster.release(1, wait.as_ref()), Progress::Free);
    }
    let (_, unanswered) = cluster.ask(1, "SET f 1");
    cluster.change(2, 2, &[2, 3], None);
    cluster.learn(2);
    cluster.learn(3);
    cluster.flush(2);
    assert_eq!(cluster.nodes[&2].reports(), [], "n3 has yet to acknowledge the takeover");
    assert!(!cluster.nodes[&2].serves(0, false), "n2 doesn't serve before it has reported (E2)");
    cluster.settle();
    cluster.report(2);
    assert_eq!(cluster.answer(2, "DBSIZE"), ":2\r\n");
    assert_eq!(cluster.release(1, unanswered.as_ref()), Progress::Void);
    let lost: Vec<u64> = cluster.nodes[&1].lost_writes().iter().map(|lost| lost.count).collect();
    assert_eq!(lost, [2], "a read and a command without effect do not count");
}

#[test]
fn replicas_count_once_they_have_all_acknowledged_writes() {
    let mut cluster = TestCluster::with_window(Some(WINDOW));
    let mut invocation = AwaitedBatches::default();
    assert_eq!(cluster.nodes[&1].replicas_with(&invocation), Some(2));
    invocation.add(&cluster.ask(1, "SET a 1").1.unwrap());
    assert_eq!(cluster.nodes[&1].replicas_with(&invocation), Some(0));
    cluster.deliver(1, 2);
    cluster.deliver(2, 1);
    assert_eq!(cluster.nodes[&1].replicas_with(&invocation), Some(1));
    cluster.settle();
    assert_eq!(cluster.nodes[&1].replicas_with(&invocation), Some(2));
    cluster.change(2, 2, &[2, 3], None);
    cluster.learn(1);
    assert_eq!(
        cluster.nodes[&1].replicas_with(&invocation),
        Some(0),
        "it has no replicas, and nothing is missing"
    );
}

#[test]
fn replaced_primary_cannot_count_replicas() {
    let mut cluster = TestCluster::with_window(Some(WINDOW));
    let mut invocation = AwaitedBatches::default();
    invocation.add(&cluster.ask(1, "SET a 1").1.unwrap());
    cluster.change(2, 2, &[2, 3], None);
    cluster.learn(1);
    assert_eq!(cluster.nodes[&1].replicas_with(&invocation), None);
}
