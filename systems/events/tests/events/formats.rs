//! Pins the exact bytes of the on-disk formats. Changing a format requires a new version number, and the old
//! version must stay readable.

use bytes::Bytes;
use events::{Append, Command, EventId, Expected, Limits, NewEvent, Store, Write};
use raft::machine::Attachment;
use raft::{Entry, EntryId, Payload, StateMachine as _, Wall};
use sha2::{Digest as _, Sha256};

const SMALL: Limits = Limits { bytes: 1 << 20, events: 2 };

/// Creates a store with four events: one in stream `b`, two in `a`, and one that sets the metadata of `a`.
fn store(limits: Limits) -> Store {
    let mut store = Store::with(limits);
    for (index, stream, data) in
        [(1, "b", "1"), (2, "a", "2"), (3, "a", "3"), (4, "$$a", r#"{"$maxCount":5}"#)]
    {
        let event = NewEvent {
            id: EventId(u128::from(index).to_be_bytes()),
            kind: "x".into(),
            data: data.into(),
            ..NewEvent::default()
        };
        let write = Write { stream: stream.into(), expected: Expected::Any, events: vec![event] };
        let command = Command::Append(Append { writes: vec![write], checks: Vec::new() }).encode(None);
        let stamp = Wall(100 + index);
        let entry = Entry { id: EntryId::new(index, 1), stamp, request: None, payload: Payload::Noop };
        store.apply(&entry, &command);
    }
    store
}

fn hex(bytes: &[u8]) -> String {
    format!("{:x}", Bytes::copy_from_slice(bytes))
}

fn next_file(store: &Store) -> Vec<u8> {
    store.unstored().expect("a tail is full").collect::<Vec<Bytes>>().concat()
}

#[test]
fn event_file_format_stays_the_same() {
    let file = next_file(&store(SMALL));
    let number = |number: u64| hex(&number.to_le_bytes());
    let mut expected = [hex(b"evt-file"), "0100".into(), number(1), number(1), "00".repeat(32)].concat();
    for (position, stream) in [(1, "62"), (2, "61")] {
        // Length, position, revision, stamp, flags, id, stream, type, metadata, data.
        expected +=
            &[hex(&56_u32.to_le_bytes()), number(position), number(0), number(100 + position)].concat();
        expected += &["02", &"00".repeat(15), &format!("0{position}"), "0100", stream, "0100", "78"].concat();
        expected += &["00000000", "01000000", &format!("3{position}")].concat();
    }
    let streams = expected.len() / 2;
    for (stream, distance) in [("61", "01"), ("62", "00")] {
        expected += &["0100", stream, &number(0), "01000000", "01000000", distance].concat();
    }
    let filter = expected.len() / 2;
    // Copy the Bloom filter from the actual file. It has ten bits per stream, rounded up to 8 bytes.
    expected += &hex(&file[filter..filter + 8]);
    let marks = expected.len() / 2;
    expected += &["01000000", &number(58), &number(1), &number(101)].concat();
    expected += &["01000000", &number(streams as u64), "0100", "61"].concat();
    for part in [streams as u64, filter as u64, marks as u64, 2, 2, 102, 2] {
        expected += &number(part);
    }
    expected += &hex(b"evt-last");
    assert_eq!(hex(&file), expected);
    assert_eq!(
        hex(&Sha256::digest(&file)),
        "91c5606e5b8d25f5cf0db185fab0afd33dd5a37fbc5f357572811d32e0f4bff5"
    );
}

#[test]
fn snapshot_format_stays_the_same() {
    let mut store = store(SMALL);
    store.stored(Attachment { length: 9, hash: [8; 32] });
    let pieces: Vec<String> = store.freeze().map(|piece| hex(&piece)).collect();
    let expected = [
        "0300001000000000000200000000000000010000000400000000000000",
        "00090000000000000008080808080808080808080808080808080808080808080808080808080808080200000000000000",
        "010300242461000000000000000004000000000000000000000000000000020000000000000002000000000000000001006101\
         000000000000000300000000000000000000000000000001000000000000000200000000000000000100620000000000000000\
         010000000000000000000000000000000100000000000000010000000000000000",
        "020100610f0000007b22246d6178436f756e74223a357d",
        "0300000000000000000000000000000001a5f101864cdf63af0000000000000000010000000000000000000000000000000000\
         0000000000028cec01864cdc63af00000000000000000200000000000000000000000000000000000000000000038cec01864c\
         dc63af01000000000000000300000000000000000000000000000000000000000000049c281fbb17fd18a10000000000000000\
         0400000000000000",
        "04380000000300000000000000010000000000000067000000000000000200000000000000000000000000000003010061010078\
         00000000010000003348000000040000000000000000000000000000006800000000000000020000000000000000000000000000\
         00040300242461010078000000000f0000007b22246d6178436f756e74223a357d",
    ];
    assert_eq!(pieces, expected);
    // Rewrite the header as version 2, which doesn't list where full tails end. It must restore to the same
    // state.
    let mut pieces: Vec<Bytes> = store.freeze().collect();
    pieces[0] = [&[2][..], &pieces[0][1..17]].concat().into();
    let mut old = Store::new();
    old.restore(&mut pieces.into_iter()).unwrap();
    assert_eq!(old, store);
}

/// Nodes with different settings end their files at the same events, since the limits are in the log.
#[test]
fn limits_come_with_the_commands() {
    let append = |id: u64| {
        let event =
            NewEvent { id: EventId(u128::from(id).to_be_bytes()), kind: "x".into(), ..NewEvent::default() };
        let write = Write { stream: "a".into(), expected: Expected::Any, events: vec![event] };
        Command::Append(Append { writes: vec![write], checks: Vec::new() })
    };
    let mut store = Store::with(Limits::default());
    for (index, max) in (1..).zip([9, 9, 9, 2, 2, 9, 9]) {
        let command = append(index).encode(Some(Limits { bytes: 1 << 20, events: max }));
        assert_eq!(Command::decode(command.clone()), Ok(append(index)));
        let entry =
            Entry { id: EntryId::new(index, 1), stamp: Wall(index), request: None, payload: Payload::Noop };
        store.apply(&entry, &command);
    }
    assert_eq!(hex(&append(1).encode(Some(SMALL)))[..36], *"030000100000000000020000000000000000");
    let mut ends = Vec::new();
    while let Some(file) = store.unstored() {
        let file = file.collect::<Vec<Bytes>>().concat();
        ends.push(file[file.len() - 32..file.len() - 24].to_vec());
        store.stored(Attachment { length: file.len() as u64, hash: Sha256::digest(&file).into() });
    }
    assert_eq!(ends, [4_u64.to_le_bytes()], "the fourth event ends the first file, and the second is open");
}

/// A version 1 snapshot consists only of event records, from which the rest of the state is rebuilt.
#[test]
fn snapshot_of_version_1_is_read() {
    let expected = store(Limits::default());
    let (view, mut records) = (expected.view(), Vec::new());
    (1..=4).for_each(|position| view.event(position).unwrap().encode(&mut records));
    let mut old = Store::with(SMALL);
    old.restore(&mut [Bytes::from_static(&[1]), records.into()].into_iter()).unwrap();
    assert_eq!(old, expected);
}

#[test]
fn damaged_snapshot_causes_no_panic() {
    let mut store = store(SMALL);
    store.stored(Attachment { length: 9, hash: [8; 32] });
    let pieces: Vec<Bytes> = store.freeze().collect();
    for place in 0..pieces.len() {
        for byte in 0..pieces[place].len() {
            let mut pieces = pieces.clone();
            pieces[place].truncate(byte);
            let whole = Store::new().restore(&mut pieces.clone().into_iter());
            // Only a truncated header (piece 0) must always fail. Other pieces stay valid if they are cut at
            // an item boundary.
            assert!(whole.is_err() || place > 0, "{byte} bytes of piece {place}");
            for bit in 0..8 {
                let mut changed = store.freeze().collect::<Vec<Bytes>>();
                let mut bytes = changed[place].to_vec();
                bytes[byte] ^= 1 << bit;
                changed[place] = bytes.into();
                let _ = Store::new().restore(&mut changed.into_iter());
            }
        }
    }
}
