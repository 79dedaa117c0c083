//! The summaries of commands that make many runs. Simulated runs repeat exactly, and searches are merged from
//! stored parts.
//!
//! A command prints progress lines if it takes a few seconds. In the expected files, a line `...` matches
//! those.

use super::Transcript;

/// A simulator replay file in which a partitioned leader serves a stale read.
#[cfg(feature = "bugs")]
const STALE_READ: &str = include_str!("../../../../sim/tests/replay.json");
/// The `part.json` of a search that found and reduced one bug.
const SEARCH: &str = include_str!("stored/search-part.json");
/// A `part.json` from an earlier release, without synopses or a list of runs.
const EARLIER_PART: &str = include_str!("stored/earlier-part.json");

#[test]
fn sim_says_what_it_has_tested_and_what_to_change() {
    let mut transcript = Transcript::new();
    transcript.run("sim --nemesis partition,kill --time-limit 5 --seeds 0..6");
    // `bit-flip` only acts while a node is down. These runs are too short for that, so the fault has no
    // effect.
    transcript.run("sim --nemesis bit-flip --time-limit 0.1 --rate 300 --seeds 0..4");
    transcript.assert_matches("sim");
}

#[cfg(feature = "bugs")]
#[test]
fn sim_explains_a_failure_and_a_replay() {
    let mut transcript = Transcript::new();
    // Use a bug that shows at the first write, so that reducing the failure is quick.
    transcript.run("sim --bug ack-before-quorum --time-limit 1 --seeds 0..4");
    transcript.write("stale-read.json", STALE_READ);
    transcript.run("sim --replay stale-read.json");
    transcript.assert_matches("sim-failure");
}

#[test]
fn merge_says_which_parts_are_missing() {
    let mut transcript = Transcript::new();
    transcript.run("sim --time-limit 1 --seeds 0..4 --part 1/2 --out parts");
    transcript.run("merge parts");
    transcript.run("sim --time-limit 1 --seeds 0..4 --part 2/2 --out parts");
    transcript.run("merge parts");
    transcript.assert_matches("merge");
}

#[test]
fn search_explains_its_finding_and_what_was_reduced() {
    let mut transcript = Transcript::new();
    transcript.write("search/part-1-of-1/part.json", SEARCH);
    transcript.write("search/part-1-of-1/finding-1/README.md", "");
    transcript.run("merge search");
    transcript.assert_matches("search");
}

#[test]
fn part_of_an_earlier_release_has_a_summary() {
    let mut transcript = Transcript::new();
    transcript.write("parts/part-1-of-2/part.json", EARLIER_PART);
    transcript.run("merge parts");
    transcript.assert_matches("merge-earlier-release");
}

#[cfg(feature = "bugs")]
#[test]
fn model_checker_prints_its_counterexample_before_the_summary() {
    let mut transcript = Transcript::new();
    transcript.run("model --profile figure-8 --threads 1");
    transcript.run("model --profile figure-8 --bug commit-old-term --threads 1");
    transcript.run("model --bounds deep --time-limit 0.05 --threads 1");
    transcript.assert_matches("model");
}

#[cfg(feature = "bugs")]
#[test]
fn suite_keeps_its_table() {
    let mut transcript = Transcript::new();
    transcript.run("suite bugs-raft --only vote-twice --control 1 --threads 1");
    transcript.run("suite bugs-raft --only commit-old-term --budget 1 --control 1 --threads 1");
    transcript.assert_matches("suite");
}
