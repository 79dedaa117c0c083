use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write as _;
use std::time::{Duration, Instant};

use checker::draw::html::LogKind;
use nemesis::NodeId;
use tempfile::TempDir;

use super::*;

/// The output files of two fake nodes, with controlled timestamps. The history begins one second after
/// `start`.
struct Nodes {
    folder: TempDir,
    files: Vec<Growth>,
    start: Instant,
}

impl Nodes {
    fn new() -> Nodes {
        let folder = tempfile::tempdir().unwrap();
        let files = [1, 2].map(|node| Growth::new(NodeId(node), folder.path().join(node.to_string())));
        Nodes { files: files.into(), folder, start: Instant::now() }
    }

    fn print(&mut self, millis: u64, node: usize, output: impl AsRef<[u8]>) {
        let growth = &mut self.files[node - 1];
        let mut file = File::options().append(true).create(true).open(&growth.path).unwrap();
        file.write_all(output.as_ref()).unwrap();
        growth.look(self.start + Duration::from_millis(millis), Duration::ZERO);
    }

    /// Merges the output with these byte budgets, and returns `nodes.log` and the report. The run has a kill
    /// at 2 s, and stops at 9 s.
    fn merge(&self, copied: u64, searched: u64) -> (String, LogReport) {
        let marks = vec![Mark { seconds: 2.0, node: None, text: "kill n1 begins".to_owned() }];
        let zero = self.start + Duration::from_secs(1);
        let merge = Merge {
            files: &self.files,
            zero,
            marks,
            stopped: 9.0,
            patterns: &BTreeMap::new(),
            conceal: &str::to_owned,
        };
        let path = self.folder.path().join(FILE);
        let report = merge.write_within(File::create(&path).unwrap(), copied, searched).unwrap();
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
    let shown = excerpt(nodes.folder.path(), None, &[]);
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
    let shown = excerpt::choose(&nodes.folder.path().join(FILE), &(1.5..=7.5), &[6.0], &[]);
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
    nodes.print(2000, 1, "FATAL: diverged\n");
    fs::write(&nodes.files[0].path, "").unwrap();
    nodes.print(3000, 1, "fine\n");
    nodes.print(3000, 2, "panic\n");
    fs::remove_file(&nodes.files[1].path).unwrap();
    let lines = nodes.merge(1 << 20, 1 << 20).1.lines();
    assert!(lines[0].starts_with("16 bytes of the output of n1 were not searched"), "{lines:?}");
    assert!(lines[1].starts_with("6 bytes of the output of n2"), "{lines:?}");
}
