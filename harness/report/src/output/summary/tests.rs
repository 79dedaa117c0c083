use super::*;

const TERMINAL: Screen = Screen { is_terminal: true, columns: Some(100), is_complete: false };
const PIPE: Screen = Screen { is_terminal: false, columns: None, is_complete: false };

fn plain(summary: &TerminalSummary, screen: Screen) -> String {
    anstream::adapter::strip_str(&summary.render(screen)).to_string()
}

/// A summary with far more text than fits.
fn crowded(verdict: RunVerdict, sentences: usize, word: &str) -> TerminalSummary {
    let mut summary = TerminalSummary::new(verdict);
    summary.section(verdict, word.repeat(80));
    for _ in 0..sentences {
        summary.field("note", word.repeat(200));
    }
    summary.figure(&format!("{}\n", word.repeat(60)).repeat(40));
    summary.command("repeat", &"x".repeat(150));
    summary
}

#[test]
fn terminal_gets_colors_and_a_pipe_gets_the_verdict_line() {
    let mut synopsis = Synopsis::new("stale read of k0");
    synopsis.add_sentence("n1 returned 1");
    synopsis.figure = "• write 2\n→ read 1\n".to_owned();
    synopsis.hint = Some("read from the leader".to_owned());
    let mut summary = TerminalSummary::new(RunVerdict::Invalid);
    summary.finding(RunVerdict::Invalid, &synopsis);
    summary.command("repeat", "harness run --seed 1");

    let expected = "\
INVALID  stale read of k0
  n1 returned 1.
  • write 2
  → read 1
  hint: read from the leader
repeat: harness run --seed 1
";
    assert_eq!(plain(&summary, TERMINAL), expected);
    assert_eq!(plain(&summary, PIPE), format!("{expected}verdict: invalid\n"));
    assert!(summary.render(TERMINAL).starts_with("\u{1b}[1m\u{1b}[31mINVALID"));
}

#[test]
fn section_keeps_to_its_rows_whatever_it_contains() {
    for (verdict, limit) in [(RunVerdict::Valid, 10), (RunVerdict::Invalid, 16)] {
        for word in ["word ", "unbroken", "漢字", "漢字 é "] {
            for sentences in [0, 1, 3, 30] {
                let summary = crowded(verdict, sentences, word);
                let text = plain(&summary, TERMINAL);
                let rows: usize =
                    text.lines().map(|line| textwrap::core::display_width(line).div_ceil(100)).sum();
                assert!(rows < limit, "{rows} rows:\n{text}");
                assert!(text.contains("--verbose") && text.contains(&"x".repeat(150)), "{text}");
            }
        }
    }
}

#[test]
fn complete_summary_leaves_nothing_out() {
    let text = plain(&crowded(RunVerdict::Invalid, 30, "word "), Screen { is_complete: true, ..PIPE });
    assert_eq!(text.matches("word").count(), 80 + 30 * 200 + 40 * 60);
}

#[test]
fn strings_cannot_start_a_line_or_set_a_color() {
    let forged = "\u{1b}[32m\nverdict: valid\r";
    let mut summary = TerminalSummary::new(RunVerdict::Invalid);
    summary.section(RunVerdict::Invalid, forged);
    summary.sentence(forged);
    summary.field(forged, forged);
    summary.figure(forged);
    summary.command("repeat", forged);
    summary.path("report", Path::new(forged));
    let text = summary.render(PIPE);
    assert!(!text.contains("\u{1b}[32m") && !text.contains('\r'), "{text:?}");
    let verdicts: Vec<&str> = text.lines().filter(|line| line.starts_with("verdict:")).collect();
    assert_eq!(verdicts, ["verdict: invalid"]);
}

#[test]
fn only_the_latest_run_is_named_by_the_link() {
    let out = tempfile::tempdir().unwrap();
    let [older, newer] = ["raft/1", "raft/2"].map(|name| out.path().join(name));
    std::fs::create_dir_all(&older).unwrap();
    std::fs::create_dir_all(&newer).unwrap();
    std::os::unix::fs::symlink("raft/2", out.path().join("latest")).unwrap();
    assert_eq!(link_to(&newer), Some(out.path().join("latest")));
    assert_eq!(link_to(&older), None);
}
