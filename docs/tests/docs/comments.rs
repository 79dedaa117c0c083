//! Checks that comments avoid discouraged terms, and are no wider than code.
//!
//! Text in backticks is exempt, so that a comment can mention any identifier, flag or stored key.
#![expect(clippy::unwrap_used, reason = "a test that can't continue has failed")]

use std::fs;
use std::path::{Path, PathBuf};

use docs::discouraged_terms;

use crate::pages::root;

/// Returns the paths of all Rust files in the repository.
pub(crate) fn sources() -> Vec<PathBuf> {
    let mut files = Vec::new();
    for directory in ["checker", "docs", "harness", "histories", "nemesis", "systems"] {
        collect_sources(&root().join(directory), &mut files);
    }
    assert!(files.iter().any(|file| file.ends_with(file!())), "the search misses files");
    files
}

/// Adds the Rust files under `directory`, except for build output.
fn collect_sources(directory: &Path, files: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() && !path.ends_with("target") {
            collect_sources(&path, files);
        } else if path.extension() == Some("rs".as_ref()) {
            files.push(path);
        }
    }
}

/// Returns the line width that rustfmt enforces for code. It doesn't wrap comments.
fn max_width() -> usize {
    let settings = fs::read_to_string(root().join(".rustfmt.toml")).unwrap();
    let width = settings.lines().find_map(|line| line.strip_prefix("max_width = "));
    width.unwrap().parse().unwrap()
}

/// Returns the comment on a line, which may follow code.
fn comment(line: &str) -> Option<&str> {
    if let Some(text) = line.trim_start().strip_prefix("//") {
        return Some(text);
    }
    let (code, text) = line.rsplit_once(" // ")?;
    let code = code.replace(r"\\", "").replace("\\\"", "").replace("'\"'", "");
    let is_in_string = code.matches('"').count() % 2 == 1;
    (!is_in_string).then_some(text)
}

/// Returns the problems in a file, each with a line number. A term is reported on its comment's last line.
fn problems(source: &str, max_width: usize) -> Vec<(usize, String)> {
    let lines: Vec<&str> = source.lines().collect();
    let mut problems = Vec::new();
    let mut prose = String::new();
    for (index, line) in lines.iter().enumerate() {
        let Some(text) = comment(line) else { continue };
        if line.chars().count() > max_width {
            problems.push((index + 1, format!("the comment is wider than {max_width} columns")));
        }
        prose.push(' ');
        prose += text;
        // Check a comment as a whole, because a phrase or a code block may span its lines.
        if lines.get(index + 1).is_some_and(|next| comment(next).is_some()) {
            continue;
        }
        problems.extend(discouraged_terms(&prose).into_iter().map(|message| (index + 1, message)));
        prose.clear();
    }
    problems
}

#[test]
fn comments_follow_the_style() {
    let max_width = max_width();
    let mut messages = Vec::new();
    for file in sources() {
        let source = fs::read_to_string(&file).unwrap();
        // Don't limit the line width of generated files. Their wording is still checked, because their
        // comments come from our `.proto` files.
        let is_generated = source.lines().next().is_some_and(|line| line.contains("@generated"));
        let max_width = if is_generated { usize::MAX } else { max_width };
        for (line, problem) in problems(&source, max_width) {
            messages.push(format!("{}:{line}: {problem}", file.display()));
        }
    }
    assert!(messages.is_empty(), "{}", messages.join("\n"));
}

#[test]
fn problems_are_found_in_comments_only() {
    let lines = |source| problems(source, 40).into_iter().map(|(line, _)| line).collect::<Vec<_>>();
    assert_eq!(lines("/// Stops at\n/// once.\nfn stop() {}"), [2]);
    assert_eq!(lines("open(path); // the folder\nread(); // is empty"), [2]);
    assert_eq!(lines("skip('\"'); // the folder"), [1]);
    assert_eq!(lines("// This line has more than forty characters."), [1]);
    assert_eq!(lines("/// Returns a [`Refusal`].\nfn refuse(folder: &str) { \"a // folder\" }"), [0; 0]);
}
