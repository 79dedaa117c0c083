//! Runs the same `etcdctl` commands against etcd and `raft-node`, and compares output, errors and exit codes.
//! Addresses, IDs, versions, sizes and times are masked.
//!
//! `transcript.txt` has the commands for a single node, `three.txt` those for three nodes, and `members.txt`
//! those that change members. A line `$ …` is a command, lines `< …` below it are its standard input, and `#`
//! begins a comment. Both servers start empty, so their revisions agree.

use std::io::Write as _;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use interop::Cluster;
use regex::Regex;

/// How long a cluster may take to be ready.
const READY_TIMEOUT: Duration = Duration::from_mins(1);

/// One `etcdctl` command from a transcript, with its standard input.
struct Step {
    arguments: Vec<String>,
    input: String,
}

/// Splits a line into words, honoring shell-style quotes.
fn words(line: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    let mut quoted = None;
    for c in line.chars() {
        match (quoted, c) {
            (Some(quote), c) if c == quote => quoted = None,
            (None, '\'' | '"') => {
                quoted = Some(c);
                word.get_or_insert_default();
            }
            (None, ' ') => words.extend(word.take()),
            _ => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

fn steps(transcript: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for line in transcript.lines() {
        if let Some(command) = line.strip_prefix("$ ") {
            steps.push(Step { arguments: words(command), input: String::new() });
        } else if let Some(input) = line.strip_prefix('<') {
            let step = steps.last_mut().expect("input belongs to a command");
            step.input.push_str(input.strip_prefix(' ').unwrap_or(input));
            step.input.push('\n');
        }
    }
    steps
}

/// Runs an `etcdctl` command, and returns its output and exit code with varying values masked.
fn run(step: &Step, endpoints: &str) -> String {
    let mut command = Command::new("etcdctl");
    // Unset all `ETCDCTL_*` variables, which would change the result.
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"ETCDCTL_"))
    {
        command.env_remove(name);
    }
    let mut child = command
        .env("ETCDCTL_API", "3")
        .arg(format!("--endpoints={endpoints}"))
        .args(&step.arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("etcdctl starts");
    // Ignore a write error, because a command that doesn't read its input may already have exited.
    let _ = child.stdin.take().expect("it is piped").write_all(step.input.as_bytes());
    let output = child.wait_with_output().expect("etcdctl ends");
    let text = format!(
        "{}{}exit {:?}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr),
        output.status.code()
    );
    let text = mask(&text);
    if step.arguments.first().is_some_and(|command| command == "alarm") {
        // etcd 3.5 includes a header in this response, but 3.4 doesn't.
        let header = Regex::new(r#""header":\{[^}]*\}"#).expect("it is a pattern");
        return header.replace_all(&text, "").into_owned();
    }
    text
}

fn step(command: &str, input: String) -> Step {
    Step { arguments: words(command), input }
}

/// Waits until all nodes have a leader and know all members.
fn await_ready(cluster: &Cluster) {
    let is_ready = |endpoint: &str| {
        let listed = run(&step("member list", String::new()), endpoint);
        run(&step("endpoint health", String::new()), endpoint).ends_with("exit Some(0)")
            && listed.matches("http://ADDRESS").count() == 2 * cluster.size()
    };
    for endpoint in cluster.endpoints().split(',') {
        let deadline = Instant::now() + READY_TIMEOUT;
        while !is_ready(endpoint) {
            assert!(Instant::now() < deadline, "{endpoint} is not healthy, or does not know all members");
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

/// Starts an etcd cluster and a `raft-node` cluster, and waits for both. Returns `None` if the test is
/// skipped.
fn both(size: usize) -> Option<[Cluster; 2]> {
    if !interop::are_there(&["etcd", "etcdctl"]) {
        return None;
    }
    let both = [Cluster::etcd(size), Cluster::raft_node(size)];
    both.iter().for_each(await_ready);
    Some(both)
}

/// Masks everything that differs between servers or runs. That includes table padding, which depends on the
/// content.
fn mask(text: &str) -> String {
    let masks = [
        (r"127\.0\.0\.1:\d+", "ADDRESS"),
        (r"\b[0-9a-f]{13,16}\b", "ID"),
        (r#""(cluster_id|member_id|ID|leader)":\d+"#, r#""$1":ID"#),
        (r#""(raft_term|raftTerm|raftIndex|raftAppliedIndex|dbSize|dbSizeInUse)":\d+"#, r#""$1":N"#),
        (
            r#""(ClusterID|MemberID|ID|RaftTerm|Leader|RaftIndex|RaftAppliedIndex|DBSize|DBSizeInUse)" : \d+"#,
            r#""$1" : N"#,
        ),
        (r#""?[Vv]ersion"?(:| : )"3\.[^"]*""#, "version"),
        (
            r"3\.\d+\.\d+, [0-9.]+ [kM]?B, (true|false), (true|false), \d+, \d+, \d+",
            "VERSION, SIZE, $1, $2, TERM, INDEX, APPLIED",
        ),
        (
            r"(?m)\| +3\.\d+\.\d+ \| +[0-9.]+ [kM]?B \| +(true|false) \| +(true|false) \| +\d+ \| +\d+ \| +\d+ \|",
            "| VERSION | SIZE | $1 | $2 | TERM | INDEX | APPLIED |",
        ),
        (r"(?m)^\+[-+]+\+$", "+--+"),
        (r"(?m) +\|", " |"),
        (r"(?m)\| +", "| "),
        (r"(?m)\| (true|false) \| [0-9.]+[a-zµ]+ \|", "| $1 | TIME |"),
        (r"took = [0-9.]+[a-zµ]+", "took = TIME"),
        (r#""Took" : \S+"#, r#""Took" : TIME"#),
        (r#""ts":"[^"]*""#, "\"ts\":TIME"),
        (r"endpoint://client-[0-9a-f-]+/", "endpoint://CLIENT/"),
        (r#""took":"[^"]*""#, "\"took\":TIME"),
    ];
    masks.iter().fold(text.to_owned(), |text, (pattern, with)| {
        Regex::new(pattern).expect("a mask is a pattern").replace_all(&text, *with).into_owned()
    })
}

/// Runs each step against etcd and `raft-node`, normalizes both outputs with `view`, and asserts that they
/// match.
fn compare(steps: &[Step], [etcd, ours]: [&str; 2], view: impl Fn(&str) -> String) {
    let mut differences = Vec::new();
    for step in steps {
        let expected = view(&run(step, etcd));
        let found = view(&run(step, ours));
        if expected != found {
            let command = step.arguments.join(" ");
            differences.push(format!("$ {command}\n--- etcd\n{expected}\n--- raft-node\n{found}\n"));
        }
    }
    assert!(differences.is_empty(), "{} of {}:\n{}", differences.len(), steps.len(), differences.join("\n"));
}

#[test]
fn etcdctl_sees_no_difference() {
    let Some([etcd, ours]) = both(1) else { return };
    let steps = steps(include_str!("transcript.txt"));
    assert!(steps.len() > 50, "the transcript covers the tool");
    compare(&steps, [&etcd.endpoints(), &ours.endpoints()], str::to_owned);
}

/// Repeats the transcript with `http://` endpoints, because some commands treat URLs differently from
/// `host:port`.
#[test]
fn etcdctl_sees_no_difference_with_urls() {
    let Some([etcd, ours]) = both(1) else { return };
    compare(&steps(include_str!("transcript.txt")), [&etcd.urls(), &ours.urls()], str::to_owned);
}

/// Sorts the lines, because the order of members and responses differs between clusters.
fn in_any_order(text: &str) -> String {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines.join("\n")
}

#[test]
fn etcdctl_sees_no_difference_with_three_nodes() {
    let Some([etcd, ours]) = both(3) else { return };
    let steps = steps(include_str!("three.txt"));
    let second = |list: String| list.split(',').nth(1).expect("there are three").to_owned();
    for [etcd, ours] in [
        [etcd.endpoints(), ours.endpoints()],
        [etcd.urls(), ours.urls()],
        [second(etcd.endpoints()), second(ours.endpoints())],
        [second(etcd.urls()), second(ours.urls())],
    ] {
        compare(&steps, [&etcd, &ours], in_any_order);
    }
}

/// Returns the ID of the first started member, or the first unstarted member if `started` is false.
fn member(started: bool, endpoint: &str) -> Option<String> {
    let arguments = ["--endpoints", endpoint, "member", "list"];
    let list = Command::new("etcdctl").args(arguments).output().expect("etcdctl runs");
    let list = String::from_utf8_lossy(&list.stdout).into_owned();
    let mut members = list.lines().filter_map(|line| line.split_once(", "));
    members.find(|(_, rest)| rest.starts_with("started") == started).map(|(id, _)| id.to_owned())
}

#[test]
fn etcdctl_sees_no_difference_when_members_change() {
    let Some([etcd, ours]) = both(1) else { return };
    let named = |step: &Step, endpoint: &str| {
        let name = |word: &String| match &word[..] {
            "NEW" => member(false, endpoint).unwrap_or_else(|| word.clone()),
            "OLD" => member(true, endpoint).unwrap_or_else(|| word.clone()),
            _ => word.clone(),
        };
        let step = Step { arguments: step.arguments.iter().map(name).collect(), input: String::new() };
        in_any_order(&run(&step, endpoint)).replace("  ", " ")
    };
    for step in steps(include_str!("members.txt")) {
        let expected = named(&step, &etcd.endpoints());
        let found = named(&step, &ours.endpoints());
        // Ignore the `ETCD_INITIAL_CLUSTER` line, in which etcd lists the members in hash map order.
        let list = |text: String| {
            text.split('\n')
                .filter(|line| !line.starts_with("ETCD_INITIAL_CLUSTER="))
                .collect::<Vec<_>>()
                .join("\n")
        };
        assert_eq!(list(found), list(expected), "$ {}", step.arguments.join(" "));
    }
}

/// Both servers reject oversized requests with the same error, and leave the data unchanged.
#[test]
fn oversized_requests_are_rejected_like_etcd() {
    let Some([etcd, ours]) = both(1) else { return };
    let puts: Vec<String> = (0..1000).map(|number| format!("put k{number} x\n")).collect();
    let steps = [
        step("put big", "x".repeat(10 << 20)),
        step("put large", "x".repeat(1_600_000)),
        step("txn", format!("\n{}\n\n", puts.concat())),
        step("get '' --prefix -w json", String::new()),
    ];
    compare(&steps, [&etcd.endpoints(), &ours.endpoints()], str::to_owned);
}

#[test]
fn masks_hide_only_ids_addresses_and_times() {
    assert_eq!(
        mask("127.0.0.1:2379 is healthy: successfully committed proposal: took = 1.5ms"),
        "ADDRESS is healthy: successfully committed proposal: took = TIME"
    );
    assert_eq!(
        mask(r#"{"header":{"cluster_id":1,"member_id":2,"revision":3,"raft_term":4}}"#),
        r#"{"header":{"cluster_id":ID,"member_id":ID,"revision":3,"raft_term":N}}"#
    );
    assert_eq!(mask("+------+---+\n|   ID |   A B |\n+------+---+"), "+--+\n| ID | A B |\n+--+");
    assert_ne!(mask(r#"{"revision":3}"#), mask(r#"{"revision":4}"#));
    assert_eq!(words("put a 'two words' \"\""), ["put", "a", "two words", ""]);
}
