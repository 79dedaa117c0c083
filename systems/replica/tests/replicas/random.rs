//! Random runs with faults: messages are lost, repeated or very late, links are cut, disks are slow, power
//! failures keep a random part of unsynced data, and clients repeat requests.
//!
//! In the end all faults are healed, and every node must serve again within seconds.

use proptest::prelude::*;
use wal::MemoryDisk;

use crate::clients::Clients;
use crate::cluster::{ELECTION, NODES, config};

proptest! {
    #![proptest_config(ProptestConfig { cases: 256, max_shrink_iters: 2000, ..ProptestConfig::default() })]

    #[test]
    fn random_runs_keep_all_guarantees_and_serve_in_the_end(
        numbers in prop::collection::vec(any::<u64>(), 0..900),
    ) {
        let mut clients = Clients::new(config(u64::MAX));
        clients.run_until_served();
        for number in numbers {
            clients.step(number);
        }
        clients.run_until_served();
        clients.check_acknowledged();
    }
}

/// Shows that the test above can fail. Disks that ignore syncs lose an acknowledged line, and the client
/// checks detect this without the Raft invariants.
#[test]
#[should_panic(expected = "position")]
fn lost_acknowledged_write_is_detected() {
    let mut clients = Clients::new(config(u64::MAX));
    clients.cluster.invariants = None;
    clients.run_until_served();
    clients.cluster.disks.values().for_each(MemoryDisk::lie_about_sync);
    clients.write(NODES[0]);
    clients.run(2);
    for id in NODES {
        clients.restart(id, |disk| disk.cut_power(|| false));
    }
    clients.run_until_served();
    clients.check_acknowledged();
}

/// The liveness check detects an election timer that never fires.
#[test]
#[should_panic(expected = "does not serve")]
fn timer_that_is_not_armed_is_detected() {
    let mut clients = Clients::new(config(u64::MAX));
    clients.cluster.unarmed = Some(ELECTION);
    clients.run_until_served();
}
