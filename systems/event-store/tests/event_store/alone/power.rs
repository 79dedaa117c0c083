//! Simulates a power failure after each disk operation of a node that writes two event files. Acknowledged
//! events must survive.

use std::collections::BTreeMap;

use events::cursor::Source;
use replica::CallOutcome;
use wal::MemoryDisk;

use super::{DrivenNode, read};

fn files(disk: &MemoryDisk) -> BTreeMap<String, Vec<u8>> {
    disk.image().into_iter().filter(|(name, _)| name.ends_with(".events")).collect()
}

#[test]
fn acknowledged_events_survive_a_power_failure() {
    let disk = MemoryDisk::new();
    let mut driven = DrivenNode::new(&disk, usize::MAX);
    driven.append(0..27);
    let expected = files(&disk);
    assert_eq!(expected.len(), 2);
    let calls = usize::MAX - driven.left;
    assert!(calls > 100, "{calls}");
    for calls in 0..calls {
        for kept in 0_u32..4 {
            let disk = MemoryDisk::new();
            let mut driven = DrivenNode::new(&disk, calls);
            driven.append(0..27);
            let answered =
                driven.answers.iter().filter(|(_, outcome)| matches!(outcome, CallOutcome::Done(_))).count();
            let mut asked = 0;
            disk.cut_power(|| {
                asked += 1;
                kept >> (asked % 2) & 1 == 1
            });
            let mut driven = DrivenNode::new(&disk, usize::MAX);
            let view = driven.node.machine().view();
            let (found, is_damaged) = read(&disk, &view, &Source::All, false);
            let numbers: Vec<u8> = found.iter().map(|event| event.sent.id.0[0]).collect();
            assert!(!is_damaged, "after {calls} calls");
            let next = u8::try_from(numbers.len()).unwrap();
            assert_eq!(numbers, (0..next).collect::<Vec<u8>>(), "after {calls} calls");
            assert!(numbers.len() >= answered, "after {calls} calls: {} of {answered}", numbers.len());
            driven.append(next..27);
            assert!(files(&disk) == expected, "after {calls} calls the files differ");
        }
    }
}
