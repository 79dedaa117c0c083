//! Regression tests on histories for which earlier versions gave a wrong verdict. The files are outside this
//! repository, in `../shared/inputs`.

use std::fs;
use std::path::{Path, PathBuf};

use super::{harness, words};

/// Each file with its flags, and the expected verdict or part of the error message.
const EXPECTED: [(&str, &str); 13] = [
    ("lock-released-by-another.jsonl", "verdict: invalid"),
    ("clients-joined-by-cat.jsonl", "--together"),
    ("clients-joined-by-cat.jsonl --together", "verdict: invalid"),
    ("stale-3-seconds-no-time.jsonl --model cached-reads", "have no time"),
    ("stale-3-seconds-time-in-ms.jsonl --model cached-reads", "--time-unit"),
    ("stale-3-seconds-time-in-ms.jsonl --model cached-reads --time-unit ms", "verdict: invalid"),
    ("time-as-float.jsonl", "verdict: valid"),
    ("refused-cas-with-error.edn --semantics literal", "verdict: invalid"),
    ("register-with-versions.edn", "verdict: valid"),
    ("transactions/reads-in-result.jsonl", "belongs in `value`"),
    ("transactions/starts-at-zero.jsonl", "--initial 0"),
    ("transactions/windows-1252.jsonl", "Windows-1252"),
    ("transactions/misspelt-txn.jsonl", "did you mean `txn`?"),
];

fn inputs() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/inputs")
}

/// Runs `harness check` on a file, and returns the exit code and all output.
fn check(path: &Path, flags: &str) -> (Option<i32>, String) {
    let arguments = ["check", path.to_str().unwrap()].into_iter().chain(flags.split_whitespace());
    let output = harness(&arguments.collect::<Vec<_>>());
    (output.status.code(), words(&output) + &String::from_utf8_lossy(&output.stderr))
}

#[test]
#[ignore = "needs ../shared; CI runs this test if that directory exists"]
fn shared_inputs_have_the_right_verdicts() {
    let dir = inputs();
    for (line, expected) in EXPECTED {
        let (file, flags) = line.split_once(' ').unwrap_or((line, ""));
        let (_, said) = check(&dir.join(file), flags);
        assert!(said.contains(expected), "{line}: expected `{expected}` in\n{said}");
    }
}

/// Each row of `INDEX.tsv` has a file name, flags, and a description that starts with the expected exit code.
#[test]
#[ignore = "needs ../shared; CI runs this test if that directory exists"]
fn shared_transactions_end_as_their_index_says() {
    let dir = inputs().join("transactions");
    let mut wrong = Vec::new();
    for line in fs::read_to_string(dir.join("INDEX.tsv")).unwrap().lines().skip(1) {
        let [file, flags, end, ..] = line.split('\t').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let expected: i32 = end.split([' ', ',', ';']).next().unwrap().parse().unwrap();
        let (code, said) = check(&dir.join(file), flags);
        let verdicts = said.lines().filter(|line| line.starts_with("verdict:")).count();
        if code != Some(expected) || verdicts != usize::from(expected != 254) {
            wrong.push(format!("{file} {flags}: {code:?} instead of {expected}:\n{said}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}
