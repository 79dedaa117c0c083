//! Writes strings and streams to databases 1 and 2 of an unsharded cache, because the workloads only use
//! database 0.
//!
//! The writes reuse the workload's keys, so its checker notices a write that ends up in database 0. The final
//! comparison of all copies notices a replica that has missed a write or generated its own stream ID.

use cache::Millis;
use cache::command::table;
use cache::replication::Node;
use cache::reply::{Counted, Counts};
use cache::store::{Context, Packing};
use cache::watches::Watches;

/// Executes a write in database 1 or 2, or does nothing. The event loop's iteration count `pass` selects the
/// write.
pub(super) fn write(node: &mut Node, key: &[u8], pass: u64, now: Millis) {
    let (database, words): (usize, &[&[u8]]) = match pass % 16 {
        0..=2 => (1, &[b"SET", key, b"other"]),
        3 => (1, &[b"FLUSHDB"]),
        4..=6 => (2, &[b"XADD", b"stream", b"*", b"key", key]),
        7 => (2, &[b"XTRIM", b"stream", b"MAXLEN", b"4"]),
        _ => return,
    };
    let spec = table::named(words[0]).expect("the cache has this command");
    let mut response = Vec::new();
    let mut context = Context {
        now,
        database,
        out: Counted { out: &mut response, speaks_resp3: false, counts: &mut Counts::default() },
        watches: &mut Watches::default(),
        packing: Packing::default(),
        has_room: None,
    };
    // A node may reject the write during a failover, but a write that it executes must succeed.
    if node.call(spec, words, &mut context).is_ok() {
        assert!(!response.starts_with(b"-"), "{}: {}", spec.name, response.escape_ascii());
    }
}
