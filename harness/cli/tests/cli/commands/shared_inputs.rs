//! Histories for which earlier versions had a wrong verdict. They are not part of this repository: without the folder
//! `../shared/inputs`, this test prints that it was not run.

use std::path::Path;

use super::{harness, words};

/// The file with its flags, and the verdict, or a word of the refusal.
const EXPECTED: [(&str, &str); 9] = [
    ("lock-released-by-another.jsonl", "verdict: invalid"),
    ("clients-joined-by-cat.jsonl", "--together"),
    ("clients-joined-by-cat.jsonl --together", "verdict: invalid"),
    ("stale-3-seconds-no-time.jsonl --model cached-reads", "have no time"),
    ("stale-3-seconds-time-in-ms.jsonl --model cached-reads", "--time-unit"),
    ("stale-3-seconds-time-in-ms.jsonl --model cached-reads --time-unit ms", "verdict: invalid"),
    ("time-as-float.jsonl", "verdict: valid"),
    ("refused-cas-with-error.edn --semantics literal", "verdict: invalid"),
    ("register-with-versions.edn", "verdict: valid"),
];

#[test]
fn shared_inputs_have_the_right_verdicts() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/inputs");
    if !folder.is_dir() {
        eprintln!("not run: there is no {}", folder.display());
        return;
    }
    for (line, expected) in EXPECTED {
        let (file, flags) = line.split_once(' ').unwrap_or((line, ""));
        let path = folder.join(file);
        let arguments = ["check", path.to_str().unwrap()].into_iter().chain(flags.split_whitespace());
        let output = harness(&arguments.collect::<Vec<_>>());
        let said = words(&output) + &String::from_utf8_lossy(&output.stderr);
        assert!(said.contains(expected), "{line}: expected `{expected}` in\n{said}");
    }
}
