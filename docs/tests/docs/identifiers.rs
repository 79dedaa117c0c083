//! Checks that identifiers avoid discouraged terms. Strings are exempt, so a field can keep its stored key
//! with `serde(rename)`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use docs::discouraged_terms_in_name;

use crate::comments::sources;

/// The identifiers that may contain a discouraged term.
const EXCEPTIONS: &[&str] = &[
    // A result of the built-in models, which users match on. The simulator also prints variants of this name
    // in its trace, and includes them in the digest of a run.
    "Refused",
    // A key of system files.
    "refuses_root",
    // The names of bugs, which users pass in flags.
    "AnswerReadsAtOnce",
    "AnswerWritesAtOnce",
    "RefusedReads",
    "RefusedTakesPosition",
    "SkipFolderSync",
    // The names of findings, which are stored.
    "RefusedButDelivered",
    "RefusedToStart",
];

/// Returns the identifiers and keywords in Rust code, without the words in comments and literals.
fn identifiers(source: &str) -> BTreeSet<&str> {
    let mut identifiers = BTreeSet::new();
    let mut rest = source;
    while let Some(first) = rest.chars().next() {
        let word_length = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
        let length = if let Some(length) = comment_or_literal_length(rest) {
            length
        } else if word_length > 0 {
            identifiers.insert(&rest[..word_length]);
            word_length
        } else {
            first.len_utf8()
        };
        rest = &rest[length..];
    }
    identifiers
}

/// Returns the length of the comment, string or character literal that `code` starts with, if any.
fn comment_or_literal_length(code: &str) -> Option<usize> {
    let end_of = |start: usize, end: &str| code[start..].find(end).map(|at| start + at + end.len());
    if code.starts_with("//") {
        return end_of(2, "\n").or(Some(code.len()));
    }
    if code.starts_with("/*") {
        return end_of(2, "*/");
    }
    if let Some(raw) = code.strip_prefix('r').or_else(|| code.strip_prefix("br")) {
        let quoted = raw.trim_start_matches('#');
        let hashes = &raw[..raw.len() - quoted.len()];
        let content = quoted.strip_prefix('"')?;
        return end_of(code.len() - content.len(), &format!("\"{hashes}"));
    }

    // An apostrophe can also start a lifetime, which has no closing apostrophe.
    let is_character =
        code.starts_with(r"'\") || (code.starts_with('\'') && code.chars().nth(2) == Some('\''));
    if !is_character && !code.starts_with('"') {
        return None;
    }
    let mut letters = code.char_indices();
    let (_, quote) = letters.next()?;
    while let Some((at, letter)) = letters.next() {
        if letter == '\\' {
            letters.next();
        } else if letter == quote {
            return Some(at + 1);
        }
    }
    None
}

#[test]
fn identifiers_use_standard_terms() {
    // Check each name once, and report the first file that has it.
    let mut names = BTreeMap::new();
    for file in sources() {
        let source = fs::read_to_string(&file).unwrap();
        // The names in generated files come from the protocols of third parties.
        if source.lines().next().is_some_and(|line| line.contains("@generated")) {
            continue;
        }
        for name in identifiers(&source) {
            names.entry(name.to_owned()).or_insert_with(|| file.clone());
        }
    }

    let mut messages = Vec::new();
    for exception in EXCEPTIONS {
        if names.remove(*exception).is_none() {
            messages.push(format!("the exception `{exception}` is unused"));
        }
    }
    for (name, file) in names {
        for message in discouraged_terms_in_name(&name) {
            messages.push(format!("{}: `{name}`: {message}", file.display()));
        }
    }
    assert!(messages.is_empty(), "{}", messages.join("\n"));
}

#[test]
fn terms_are_found_in_every_style_of_name() {
    assert_eq!(discouraged_terms_in_name("run_folder"), ["\"folder\": write \"directory\""]);
    for name in ["FolderError", "RUN_FOLDER", "input_is_refused", "clear_up", "PATIENCE", "MOST_NODES"] {
        assert_eq!(discouraged_terms_in_name(name).len(), 1, "{name}");
    }
    for name in ["ConnectionRefused", "rotate", "is_nightly", "most_recent", "AT_MOST_ONCE", "recommend"] {
        assert_eq!(discouraged_terms_in_name(name), [""; 0], "{name}");
    }
}

#[test]
fn comments_and_literals_have_no_identifiers() {
    let source = r##"a /* no */ "no \" no" b '"' c '\'' &'d e br#"no " no"# rest // no"##;
    assert_eq!(identifiers(source), BTreeSet::from(["a", "b", "c", "d", "e", "rest"]));
}
