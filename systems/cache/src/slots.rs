//! Maps keys to hash slots and shards.
//!
//! As in Redis Cluster, a checksum of the key selects one of 16,384 slots. If the key has a *hash tag* in
//! braces, only the tag is hashed. For example, `{user1}.name` and `{user1}.email` share a slot.
//!
//! Each range of 64 consecutive slots forms a shard. A shard has one primary, and is replicated and moved as
//! a unit.

/// The number of hash slots.
pub const SLOTS: u16 = 16_384;
/// The number of shards.
pub const SHARDS: u16 = 256;

/// Returns the slot of a key. If there are any bytes between the first `{` and the next `}`, only those bytes
/// are hashed.
pub fn slot(key: &[u8]) -> u16 {
    let tag = key.iter().position(|byte| *byte == b'{').and_then(|open| {
        let rest = &key[open + 1..];
        rest.iter().position(|byte| *byte == b'}').filter(|length| *length > 0).map(|length| &rest[..length])
    });
    checksum(tag.unwrap_or(key)) % SLOTS
}

/// Returns the shard that contains a slot.
pub fn shard(slot: u16) -> u16 {
    slot / (SLOTS / SHARDS)
}

/// Computes CRC-16/XMODEM, as Redis does: polynomial 0x1021, initial value 0, no reflection and no final XOR.
fn checksum(bytes: &[u8]) -> u16 {
    bytes.iter().fold(0, |sum, byte| TABLE[usize::from((sum >> 8) as u8 ^ byte)] ^ (sum << 8))
}

/// The CRC of each byte value, so that `checksum` can process a byte at a time.
const TABLE: [u16; 256] = {
    let mut table = [0; 256];
    let mut byte: u16 = 0;
    while byte < 256 {
        let mut sum = byte << 8;
        let mut bit = 0;
        while bit < 8 {
            sum = if sum & 0x8000 == 0 { sum << 1 } else { (sum << 1) ^ 0x1021 };
            bit += 1;
        }
        table[byte as usize] = sum;
        byte += 1;
    }
    table
};

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected slots are those that Redis returns for `CLUSTER KEYSLOT`.
    #[test]
    fn slots_match_redis() {
        for (key, expected) in [("123456789", 12_739), ("foo", 12_182), ("", 0)] {
            assert_eq!(slot(key.as_bytes()), expected, "{key}");
        }
        assert_eq!(slot(b"{user1000}.following"), slot(b"user1000"));
        assert_eq!(slot(b"foo{}{bar}"), checksum(b"foo{}{bar}") % SLOTS, "an empty tag is ignored");
        assert_eq!(slot(b"foo{{bar}}zap"), slot(b"{bar"));
        assert_eq!(slot(b"foo{bar}{zap}"), slot(b"bar"));
        assert_eq!((shard(0), shard(63), shard(64), shard(SLOTS - 1)), (0, 0, 1, SHARDS - 1));
    }
}
