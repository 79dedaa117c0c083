use std::collections::BTreeMap;
use std::fs::{self, File};
use std::sync::Arc;
use std::time::{Duration, Instant};

use nemesis::NodeId;
use report::page::LogKind;
use tempfile::TempDir;

use super::*;
use crate::capture::{Capture, Transcript};

/// The output files of two fake nodes, with controlled timestamps. The history begins one second after
/// `start`.
struct Nodes {
    directory: TempDir,
    output: [Arc<Transcript>; 2],
    start: Instant,
}

impl Nodes {
    fn new() -> Nodes {
        let directory = tempfile::tempdir().unwrap();
        let output = ["1", "2"].map(|node| Arc::new(Transcript::new(&directory.path().join(node))));
        Nodes { output, directory, start: Instant::now() }
    }

    fn print(&mut self, millis: u64, node: usize, output: impl AsRef<[u8]>) {
        self.output[node - 1].append(self.start + Duration::from_millis(millis), output.as_ref());
    }

    /// Merges the output with these byte budgets, and returns `nodes.log` and the report. The run has a kill
    /// at 2 s, and stops at 9 s.
    fn merge(&self, copied: u64, searched: u64) -> (String, LogReport) {
        let marks = vec![Mark { seconds: 2.0, node: None, text: "kill n1 begins".to_owned() }];
        let zero = self.start + Duration::from_secs(1);
        let files =
            [1, 2].map(|node| Growth::new(NodeId(node), Arc::clone(&self.output[usize::from(node - 1)])));
        let merge = Merge {
            files: &files,
            zero,
            marks,
            stopped: 9.0,
            patterns: &BTreeMap::new(),
            conceal: &str::to_owned,
        };
        let path = self.directory.path().join(FILE);
        let report = merge.write_within(File::create(&path).unwrap(), copied, searched);
        (fs::read_to_string(path).unwrap(), report)
    }
}

#[test]
fn lines_are_timestamped_and_escaped() {
    let mut nodes = Nodes::new();
    nodes.print(500, 1, "listening\r\n\nhalf a ");
    nodes.print(2000, 2, b"\x1b[31m<b>\xff\r    9.000 n1  * forged\n");
    nodes.print(4000, 1, "line\n\x1b[1;31mCRITICAL\x1b[0m:\tentry 7 diverged\nCRITICAL:\tentry 8 diverged\n");
    nodes.print(11_000, 2, "FATAL: shutting down");
    let (merged, report) = nodes.merge(1 << 20, 1 << 20);
    let expected = [
        "   -0.500 n1  * started",
        "   -0.500 n1  | listening",
        "   -0.500 n1  | half a line",
        "    1.000 n2  * started",
        "    1.000 n2  | <b>\u{fffd}\\u000d    9.000 n1  * forged",
        "    2.000 -   * kill n1 begins",
        "    3.000 n1  ! CRITICAL:    entry 7 diverged",
        "    3.000 n1  ! CRITICAL:    entry 8 diverged",
        "   10.000 n2  | FATAL: shutting down",
    ];
    assert_eq!(merged.lines().collect::<Vec<_>>(), expected);
    assert_eq!(
        report.lines(),
        ["n1 logged at 3.000 s: CRITICAL:\tentry 7 diverged (the first of 2 such lines)"]
    );
    let shown = excerpt(nodes.directory.path(), None, &[]);
    assert_eq!((shown.len(), shown[5].kind, &*shown[5].text), (9, LogKind::Mark, "kill n1 begins"));
}

#[test]
fn flood_is_cut_and_quiet_lines_are_kept() {
    for flood in ["y\n".repeat(50_000).into_bytes(), vec![0xff; 100_000], vec![0; 100_000]] {
        let mut nodes = Nodes::new();
        for round in 1..=4 {
            nodes.print(1000 * round, 1, &flood);
            nodes.print(1000 * round, 2, "quiet\n");
        }
        nodes.print(6000, 1, "\n");
        nodes.print(7000, 1, "FATAL: after the flood\n");
        let (merged, report) = nodes.merge(20_000, 40_000);
        assert!(merged.len() < 40_000, "{} bytes", merged.len());
        assert_eq!(merged.matches("n2  | quiet\n").count(), 4);
        assert!(report.lines()[0].ends_with("after the flood"), "{report:?}");
        assert_eq!(report.unsearched().count(), usize::from(flood[0] == b'y'));
    }
}

#[test]
fn excerpt_is_bounded_and_keeps_the_lines_near_the_contradiction() {
    let mut nodes = Nodes::new();
    for tick in 0..800 {
        nodes.print(1000 + 10 * tick, 1, format!("tick {tick}\nand more\n"));
    }
    nodes.print(2000, 2, "early\n");
    nodes.print(4000, 2, "quiet\n");
    nodes.merge(1 << 20, 1 << 20);
    let shown = excerpt::choose(&nodes.directory.path().join(FILE), &(1.5..=7.5), &[6.0], &[]);
    let has = |text: &str| shown.iter().any(|line| line.text == text);
    assert!(shown.len() < 500 && shown.is_sorted_by(|one, next| one.seconds <= next.seconds));
    assert_eq!(
        ["tick 200", "tick 600", "quiet", "tick 400", "early"].map(has),
        [true, true, true, false, false]
    );
    assert!(shown.iter().any(|line| line.kind == LogKind::Gap));
}

#[test]
fn output_that_a_node_removes_counts_as_not_searched() {
    let mut nodes = Nodes::new();
    let capture = Capture::default();
    nodes.output[0] = capture.open(&nodes.directory.path().join("1")).unwrap();
    nodes.print(2000, 1, "FATAL: diverged\n");
    capture.finish();
    fs::remove_file(nodes.output[0].path()).unwrap();
    let lines = nodes.merge(1 << 20, 1 << 20).1.lines();
    assert!(lines[0].starts_with("16 bytes of the output of n1 were not searched"), "{lines:?}");
}

#[test]
fn output_is_searched_even_if_the_merged_log_cannot_be_written() {
    let mut nodes = Nodes::new();
    nodes.print(2000, 1, "starting\n".repeat(5000) + "FATAL: diverged\n");
    let files = [Growth::new(NodeId(1), Arc::clone(&nodes.output[0]))];
    for free in [0, u64::MAX] {
        let merge = Merge {
            files: &files,
            zero: nodes.start,
            marks: Vec::new(),
            stopped: 9.0,
            patterns: &BTreeMap::new(),
            conceal: &str::to_owned,
        };
        let report = merge.write_to(File::options().write(true).open("/dev/full").unwrap(), free);
        assert_eq!(report.lines(), ["n1 logged at 2.000 s: FATAL: diverged"]);
    }
}
