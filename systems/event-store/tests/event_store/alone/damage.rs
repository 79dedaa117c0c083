//! Flips a bit in each byte of a data directory, one at a time. The node must never return wrong data.

use events::View;
use events::cursor::Source;
use replica::OpenError;
use wal::MemoryDisk;

use super::{DrivenNode, STREAMS, open, read};

/// Builds a data directory with a snapshot that refers to two event files, followed by more log entries.
fn directory() -> (MemoryDisk, View) {
    let disk = MemoryDisk::new();
    let mut driven = DrivenNode::new(&disk, usize::MAX);
    driven.append(0..27);
    let view = driven.node.machine().view();
    assert_eq!(view.position(), 27);
    driven.node.close().unwrap();
    while disk.run_one().is_some() {}
    (disk, view)
}

#[test]
fn flipped_bit_never_shortens_or_changes_a_stream() {
    let (disk, all) = directory();
    let sources: Vec<Source> =
        STREAMS.map(|name| Source::Stream(name.into())).into_iter().chain([Source::All]).collect();
    let sound: Vec<_> = sources
        .iter()
        .flat_map(|source| [false, true].map(|is_back| (source, is_back)))
        .map(|(source, is_back)| (source, is_back, read(&disk, &all, source, is_back).0))
        .collect();
    assert_eq!(sound.iter().map(|(.., events)| events.len()).sum::<usize>(), 4 * 27);
    let (node, _) = open(&disk.copy()).unwrap();
    let (last, state) = (node.raft().log().last(), node.machine().view());
    assert!(
        state.position() >= 20 && last.index > node.status().applied,
        "{last} behind {:?}",
        node.status()
    );
    let (mut rejected, mut unread) = (0, 0);
    for (name, content) in disk.image() {
        for byte in 0..content.len() {
            let disk = disk.copy();
            disk.flip(&name, byte * 8 + byte % 8);
            match open(&disk) {
                Err(OpenError::Log(wal::OpenError::Corrupt(why))) => {
                    assert!(!name.ends_with(".events"));
                    assert_eq!(why.file, name, "byte {byte}");
                    rejected += 1;
                }
                Err(why) => assert!(why.to_string().contains(&name), "byte {byte} of {name}: {why}"),
                // The node may start if the flipped bit is redundant or not read at startup, but it must
                // recover the same state.
                Ok((node, _)) => {
                    assert_eq!(node.raft().log().last(), last, "byte {byte} of {name}");
                    assert_eq!(node.machine().view(), state, "byte {byte} of {name}");
                }
            }
            if !name.ends_with(".events") {
                continue;
            }
            for (source, is_back, events) in &sound {
                let (found, is_damaged) = read(&disk, &all, source, *is_back);
                assert!(events.starts_with(&found), "byte {byte} of {name}, {source:?}");
                assert!(is_damaged || found.len() == events.len(), "byte {byte} of {name}, {source:?}");
                unread += usize::from(is_damaged);
            }
        }
    }
    assert!(rejected > 1_000 && unread > 1_000, "{rejected} failed starts, {unread} reads with an error");
}
