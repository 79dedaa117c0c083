//! A flipped bit may prevent a node from starting, but must not make it forget a vote.

use history::Key;
use sim::{ReplayFile, ReplayOp, RunOptions};

/// A follower with a slow disk is asked for its vote while it catches up one entry at a time. Then the leader
/// is killed, and a bit flips on the follower's disk. The disk holds so little data that the flip often hits
/// the vote.
///
/// The vote is stored twice. With a single copy, its damage would look like a torn write, and the node would
/// use the state before the vote.
#[test]
fn vote_survives_any_bit_flip() {
    let mut file = ReplayFile::parse(include_str!("../../rot.json")).unwrap();
    let write = |number: u64| ReplayOp {
        time: 150_000_000 + number * 20_000_000,
        client: number % 6,
        key: Some(Key::new(format!("k{}", number / 40))),
        f: "write".to_owned(),
        value: number.into(),
        is_final_read: false,
    };
    file.ops = (0..90).map(write).collect();
    let mut noticed = 0;
    for seed in 0..200 {
        file.seed = seed;
        let run = file.run(RunOptions::none()).unwrap().result;
        assert!(!run.outcome.is_failure(), "seed {seed}: {}", run.outcome);
        noticed += u64::from(run.coverage.startup_errors > 0);
    }
    assert!(noticed > 20, "damage was found in {noticed} runs only");
}
