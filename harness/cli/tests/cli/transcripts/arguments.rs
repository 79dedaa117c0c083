//! Tests that the error for a wrong argument names the argument, makes only relevant suggestions, and exits
//! with 254.

use super::Transcript;

/// Runs each line as a command, and compares the transcript with the file of this name.
#[track_caller]
fn assert_transcript(name: &str, commands: &str) {
    let mut transcript = Transcript::new();
    for command in commands.lines() {
        transcript.run(command.trim());
    }
    transcript.assert_matches(name);
}

#[test]
fn unknown_flags_and_commands_get_only_related_suggestions() {
    assert_transcript(
        "arguments-suggestions",
        "run --duration 10
        run --for 10
        run --test-count 5
        run --nemisis kill
        run --color always
        search --duration 10
        check --output page.html history.jsonl
        crash --check ./check.sh ./save.py
        rnu
        test
        dance",
    );
}

#[test]
fn short_forms_mean_the_same_as_the_full_ones() {
    // These commands fail on purpose: each error shows how the arguments were parsed, without starting a
    // cluster.
    assert_transcript(
        "arguments-short-forms",
        "run postgress
        run missing.toml
        run cache --workload bank --faults partitoin
        run raft --system cache
        run --nemesis partition kill
        search --faults kill missing.toml
        sim etcd
        list runs
        report",
    );
}

#[test]
fn unknown_name_gets_a_suggestion_or_the_known_names() {
    assert_transcript(
        "arguments-names",
        "run --workload regster
        run --workload juggling
        run --system event-stor
        run --system oracle
        run --nemesis earthquake
        run --bug skip-synk
        run --bug heisenbug
        check --model stack history.jsonl
        sim --nemesis earthquake
        sim --workload regster
        suite bugs-cash
        suite bugs-raft --only skip-synk
        suite bugs-raft --method moon
        suite bugs-event-store --only vote-twice
        bench raft --against oracle",
    );
}

#[test]
fn invalid_values_are_rejected() {
    assert_transcript(
        "arguments-values",
        "run --nodes 0
        run --concurrency many
        run --time-limit -1
        run --interval 5,
        run --rate=-3
        run --seed -1
        sim --seeds 9..3
        sim --seeds 4..4
        sim --seeds all
        sim --seeds -1
        sim --seeds 99999999999999999999
        sim --nodes 0
        sim --concurrency 0n
        sim --concurrency 999999999999999999999n
        sim --rate NaN
        sim --rate=-3
        sim --rate 1000 --time-limit 86400
        sim --time-limit 1e9
        sim --threads 0
        suite bugs-raft --budget 0
        suite bugs-raft --budget 1e99
        bench raft --nodes 0
        bench raft --failover 0
        bench raft --clients 1,0
        bench raft --clients 1,1000000
        bench cache --nodes 0
        bench cache --pipeline 1,0
        crash --max-states 0 --check 'ls {data}' -- true",
    );
}

#[test]
fn contradicting_flags_are_rejected() {
    assert_transcript(
        "arguments-conflicts",
        "sim --nemesis partition --nodes 1
        sim --trace
        sim --replay replay.json --seeds 0..5
        suite bugs-raft --method black-box --shrink
        suite bugs-event-store --method processes
        suite bugs-event-store --table x.md
        bench raft --failover 3 --nodes 2
        bench raft --failover 3 --rounds 2
        bench cache --memory --failover 1
        bench cache --failover 1 --against redis",
    );
}

#[test]
fn unusable_paths_are_named() {
    assert_transcript(
        "arguments-paths",
        "check no/such/history.jsonl
        run --schedule no/such/schedule.toml
        run --seed 1 --out /dev/null/x
        sim --schedule no/such/schedule.toml
        sim --replay no/such/replay.json
        sim --out /dev/null/x
        sim --out /proc/x
        suite bugs-raft --out /proc/x
        suite bugs-raft --junit /no/such/junit.xml",
    );
}
