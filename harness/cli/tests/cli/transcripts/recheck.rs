//! `harness recheck`, on the engines whose runs are deterministic and need no cluster.

use super::Transcript;
use super::crash::with_program;
use crate::commands::json_keys::assert_keys;
use crate::runs::machine::has_fuse;

#[cfg(feature = "bugs")]
#[test]
fn simulated_finding_is_fixed_only_without_its_bug() {
    let mut transcript = Transcript::new();
    transcript.hide_progress();
    transcript.prepare("sim --bug ack-before-quorum --time-limit 1 --seeds 0..4 --out fixed");
    transcript.run("recheck fixed/latest --bug ack-before-quorum --bug skip-read-quorum");
    transcript.run("recheck fixed --bug none");
    transcript.run("recheck fixed/latest --bug none --json");
    transcript.assert_matches("recheck-sim");

    // Users keep this file in their repositories, so later releases must read it.
    let saved = std::fs::read(transcript.directory().join("fixed/latest/finding.json")).unwrap();
    let keys = "format engine name naming faults rate.failed rate.runs threads setup.system setup.options \
                setup.workload setup.nodes setup.concurrency setup.rate setup.time_limit setup.faults \
                setup.schedule setup.bugs setup.seed";
    assert_keys(&serde_json::from_slice(&saved).unwrap(), keys);
}

#[test]
fn crash_finding_is_fixed_by_a_sync_but_not_by_silence() {
    if !has_fuse() {
        return;
    }
    let mut transcript = with_program("echo color=green > draft; $2 draft; mv draft settings; $2 .; echo $3");
    transcript
        .prepare("crash --seed 1 --check 'sh check.sh {data} {output}' -- sh save.sh {data} true saved");
    let stored = |file: &str| -> serde_json::Value {
        let path = transcript.directory().join("histories/runs/latest").join(file);
        serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
    };
    let work = "acknowledgements changes written_bytes stored_bytes files";
    assert_keys(&stored("finding.json")["setup"]["work"], work);
    let flags = "setup check crash-model sector max-states seed time-limit check-timeout no-shrink \
                 reduce-for threads program";
    assert_keys(&stored("results.json")["case"], flags);

    transcript.run("recheck latest");
    transcript.run("recheck latest -- sh save.sh {data} sync saved");
    transcript.write("reject.sh", "echo attempt > $1/log; sync $1/log $1");
    transcript.run("recheck latest -- sh reject.sh {data}");
    transcript.assert_matches("recheck-crash");
}

#[test]
fn what_cannot_be_rechecked_is_rejected() {
    let mut transcript = Transcript::new();
    transcript.write("empty/.gitkeep", "");
    transcript.write("fixed/notes/README.md", "");
    transcript.write("sim/replay.json", "{}");
    transcript.write("old/case.json", "{}");
    for arguments in [
        "recheck missing",
        "recheck empty",
        "recheck fixed",
        "recheck sim --bin ./server",
        "recheck old --for 0",
        "search --known old",
    ] {
        transcript.run(arguments);
    }
    transcript.assert_matches("recheck-errors");
}
