//! Checks that the manual has no broken links, and that quoted code matches its source.
//!
//! A fenced block right below a line `<!-- quote: PATH -->` must appear in that file, line by line.
//! Indentation is ignored, and a line `…` matches any lines.
#![expect(clippy::unwrap_used, reason = "a panic fails the test")]

use std::fs;
use std::path::{Path, PathBuf};

pub(crate) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().to_owned()
}

/// The manual pages, the READMEs of the project and the harness, the page for contributors and the list of
/// Raft tests, with their text.
pub(crate) fn pages() -> Vec<(PathBuf, String)> {
    let others =
        ["README.md", ".github/CONTRIBUTING.md", "harness/README.md", "systems/raft/tests/README.md"];
    let mut pages = Vec::from(others.map(|page| root().join(page)));
    pages.extend(docs::pages(&root()).unwrap());
    pages.into_iter().map(|path| (path.clone(), fs::read_to_string(path).unwrap())).collect()
}

/// The targets of `[text](target)`.
fn links(text: &str) -> Vec<String> {
    let mut links = Vec::new();
    for part in text.split("](").skip(1) {
        if let Some((target, _)) = part.split_once(')') {
            links.push(target.to_owned());
        }
    }
    links
}

/// Converts a heading to its link anchor.
fn anchor(heading: &str) -> String {
    let kept = heading.trim().to_lowercase();
    let kept = kept.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

fn broken(page: &Path, text: &str) -> Vec<String> {
    let mut broken = Vec::new();
    for link in links(text) {
        if link.contains("://") {
            continue;
        }
        let (path, place) = link.split_once('#').unwrap_or((&link, ""));
        let target = if path.is_empty() { page.to_owned() } else { page.parent().unwrap().join(path) };
        if !target.exists() {
            broken.push(format!("{}: missing file for {link}", page.display()));
        } else if !place.is_empty() {
            let text = fs::read_to_string(&target).unwrap();
            // Skip code blocks, where `#` starts a comment instead of a heading.
            let outside_blocks = text.split("\n```").step_by(2).flat_map(str::lines);
            let headings = outside_blocks.filter_map(|line| line.strip_prefix('#'));
            let mut anchors = headings.map(|line| anchor(line.trim_start_matches('#')));
            if !anchors.any(|anchor| anchor == place) {
                broken.push(format!("{}: missing heading for {link}", page.display()));
            }
        }
    }
    broken
}

fn misquoted(page: &Path, text: &str) -> Vec<String> {
    let mut wrong = Vec::new();
    for part in format!("\n{text}").split("\n<!-- quote: ").skip(1) {
        let (path, rest) = part.split_once(" -->").unwrap();
        let block = rest.trim_start().strip_prefix("```").expect("a quote is a fenced block");
        let (_, block) = block.split_once('\n').unwrap();
        let (block, _) = block.split_once("```").unwrap();
        match fs::read_to_string(root().join(path)) {
            Ok(source) if block.contains(char::is_alphanumeric) && appears_in(block, &source) => {}
            Ok(_) => wrong.push(format!("{}: not what {path} says:\n{block}", page.display())),
            Err(error) => wrong.push(format!("{}: {path}: {error}", page.display())),
        }
    }
    wrong
}

/// True if the groups of lines between `…` markers all appear in `source`, in order.
fn appears_in(block: &str, source: &str) -> bool {
    let source: Vec<&str> = source.lines().map(str::trim).collect();
    let lines: Vec<&str> = block.lines().map(str::trim).collect();
    let mut from = 0;
    for run in lines.split(|line| *line == "…").filter(|run| !run.is_empty()) {
        match source[from..].windows(run.len()).position(|window| window == run) {
            Some(at) => from += at + run.len(),
            None => return false,
        }
    }
    true
}

#[test]
fn links_lead_somewhere() {
    let broken: Vec<String> = pages().iter().flat_map(|(page, text)| broken(page, text)).collect();
    assert_eq!(broken, Vec::<String>::new());
}

/// The source files and scripts below `directory`.
fn sources(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let entry = entry.unwrap();
        let path = entry.path();
        let is_generated = ["target", ".git", "histories/runs"].iter().any(|name| path.ends_with(name));
        if entry.file_type().unwrap().is_dir() && !is_generated {
            files.extend(sources(&path));
        } else if path
            .extension()
            .is_some_and(|ending| ["rs", "py", "sh", "toml", "yml"].iter().any(|e| ending == *e))
        {
            files.push(path);
        }
    }
    files
}

/// Returns the paths of the manual pages that a source file mentions.
fn mentioned_pages(source: &str) -> Vec<&str> {
    let is_in_link = |c: char| c.is_ascii_alphanumeric() || "/-_.#".contains(c);
    let words = source.split(|c| !is_in_link(c)).map(|word| word.trim_end_matches('.'));
    words.filter(|word| word.starts_with("docs/") && word.contains(".md")).collect()
}

#[test]
fn links_in_messages_lead_somewhere() {
    let mut links = 0;
    let mut errors = Vec::new();
    for path in sources(&root()) {
        let source = fs::read_to_string(&path).unwrap();
        for link in mentioned_pages(&source) {
            links += 1;
            let problems = broken(&root().join("README.md"), &format!("[]({link})"));
            errors.extend(problems.iter().map(|_| format!("{}: {link}", path.display())));
        }
    }
    assert!(links > 10, "the search for links is broken");
    assert_eq!(errors, [""; 0]);
}

#[test]
fn book_has_every_page() {
    let summary = root().join("docs/SUMMARY.md");
    let listed = links(&fs::read_to_string(&summary).unwrap());
    let mut missing = docs::pages(&root()).unwrap();
    missing.retain(|page| {
        *page != summary && !listed.iter().any(|link| root().join("docs").join(link) == *page)
    });
    assert_eq!(missing, Vec::<PathBuf>::new());
}

#[test]
fn quotes_match_their_source() {
    let wrong: Vec<String> = pages().iter().flat_map(|(page, text)| misquoted(page, text)).collect();
    assert_eq!(wrong, Vec::<String>::new());
}

#[test]
fn a_dead_link_and_a_wrong_quote_are_noticed() {
    let page = root().join("README.md");
    assert_eq!(broken(&page, "[a](nowhere.md) [b](Cargo.toml) [c](https://example.com)").len(), 1);
    assert_eq!(broken(&page, "[a](#no-such-heading-anywhere)").len(), 1);
    let quote = |line: &str| format!("<!-- quote: Cargo.toml -->\n```toml\n{line}\n```\n");
    assert_eq!(misquoted(&page, &quote("resolver = \"3\"")).len(), 0);
    assert_eq!(misquoted(&page, &quote("resolver = \"1\"")).len(), 1);
    assert!(appears_in("a\n…\nc", "a\nb\nc"));
    assert!(!appears_in("c\n…\na", "a\nb\nc"));
}
