//! Tests that commands survive encoding and decoding, and that invalid bytes are rejected.

use crate::strategies::any_command;
use ::kv::codec::{Malformed, decode, encode};
use bytes::Bytes;
use kv::{Command, Revision, Step, Txn};
use proptest::prelude::*;

proptest! {
    #[test]
    fn encoded_command_is_decoded(command in any_command()) {
        prop_assert_eq!(decode(encode(&command)), Ok(command));
    }

    #[test]
    fn truncated_command_is_rejected(command in any_command(), at in any::<prop::sample::Index>()) {
        let bytes = encode(&command);
        let at = at.index(bytes.len());
        prop_assert_eq!(decode(bytes.slice(..at)), Err(Malformed::Short));
    }

    #[test]
    fn changed_byte_does_not_panic(
        command in any_command(), at in any::<prop::sample::Index>(), byte in any::<u8>()
    ) {
        let mut bytes = encode(&command).to_vec();
        let at = at.index(bytes.len());
        bytes[at] = byte;
        if let Ok(read) = decode(Bytes::from(bytes.clone())) {
            prop_assert_eq!(encode(&read), bytes, "a command has only one encoding");
        }
    }

    #[test]
    fn random_bytes_do_not_panic(noise in proptest::collection::vec(any::<u8>(), 0..200)) {
        let _ = decode(Bytes::from(noise));
    }
}

#[test]
fn unknown_version_is_rejected() {
    let mut bytes = encode(&Command::Compact(Revision(3))).to_vec();
    bytes[0] = 9;
    assert_eq!(decode(Bytes::from(bytes)), Err(Malformed::Version(9)));
}

#[test]
fn bytes_after_the_end_are_rejected() {
    let mut bytes = encode(&Command::Compact(Revision(3))).to_vec();
    bytes.push(0);
    assert_eq!(decode(Bytes::from(bytes)), Err(Malformed::Trailing(1)));
}

#[test]
fn deep_nesting_is_rejected() {
    let nested = |depth: usize| {
        (1..depth).fold(Txn::default(), |inner, _| Txn { success: vec![Step::Txn(inner)], ..Txn::default() })
    };
    let deepest = Command::Txn(nested(129));
    assert_eq!(decode(encode(&deepest)), Ok(deepest));
    assert_eq!(decode(encode(&Command::Txn(nested(130)))), Err(Malformed::Deep));
}

/// Existing logs use this format. If this test fails, the change needs a new format version.
#[test]
fn version_1_has_this_format() {
    let put = kv::Put {
        key: Bytes::from_static(b"k"),
        value: Some(Bytes::from_static(b"vv")),
        lease: Some(kv::LeaseId(0)),
        previous: true,
    };
    let expected = [
        &[1, 2][..],         // version, put
        &[1, 0, 0, 0, b'k'], // the key
        &[1, 2, 0, 0, 0],    // a value
        b"vv",
        &[1, 0, 0, 0, 0, 0, 0, 0, 0], // a lease: none
        &[1],                         // return the previous version
    ]
    .concat();
    assert_eq!(encode(&Command::Put(put)), expected);
}
