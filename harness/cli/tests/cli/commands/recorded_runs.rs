//! Tests that the checker detects planted bugs in histories recorded from real processes. The simulator can't
//! expose these bugs.

use super::{CORPUS, harness, words};

#[test]
fn bugs_are_detected_in_recorded_histories() {
    for (bug, model, expected) in [
        ("ignore-doubt", "cached-reads", "read 276 (index 15), which process 11's write had replaced"),
        ("split-transaction", "bank", "35 in all"),
    ] {
        let output = harness(&["check", "--model", model, &format!("{CORPUS}/recorded/{bug}.jsonl")]);
        let printed = words(&output);
        assert_eq!(output.status.code(), Some(1), "{bug}: {printed}");
        assert!(printed.contains(expected), "{bug}: {printed}");
    }
}
