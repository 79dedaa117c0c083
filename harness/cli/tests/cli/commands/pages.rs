//! `harness check --html`: the page, and refusals.

use super::{BAD, GOOD, harness};

#[test]
fn page_has_the_verdict_and_the_evidence() {
    let folder = tempfile::tempdir().unwrap();
    for (history, word, sentence, exit) in [
        (BAD, "invalid", "Process 0 read 1 from n1 (index 7), but process 1", 1),
        (GOOD, "valid", "Every answer can be explained.", 0),
    ] {
        let page = folder.path().join(format!("{word}.html"));
        let output = harness(&["check", history, "--html", page.to_str().unwrap()]);
        assert_eq!(output.status.code(), Some(exit));
        let page = std::fs::read_to_string(page).unwrap();
        assert!(page.contains(&format!("<span class=\"badge {word}\">{word}</span>")));
        assert!(page.contains(sentence), "{page}");
        assert!(page.ends_with("</script>\n<!-- harness check -->\n"));
    }
}

#[test]
fn page_for_two_histories_is_refused() {
    let folder = tempfile::tempdir().unwrap();
    let page = folder.path().join("page.html");
    let output = harness(&["check", BAD, GOOD, "--html", page.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(254));
    assert!(String::from_utf8_lossy(&output.stderr).contains("--html draws one history, and 2 were given"));
    assert!(!page.exists());
}

#[test]
fn unwritable_page_is_refused() {
    let output = harness(&["check", BAD, "--html", "/dev/null/page.html"]);
    assert_eq!(output.status.code(), Some(254));
    assert!(String::from_utf8_lossy(&output.stderr).contains("--html /dev/null/page.html"));
}
