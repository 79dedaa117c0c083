//! Tests that the commands in the manual print what the manual shows.
//!
//! Each `console` block in the README and in `docs/` is a test. A line that starts with `$ ` is a command,
//! and the lines below it must appear in its output. If they include a verdict, the exit code must match it.
//!
//! The examples of a guide build on each other: see [`guides`]. All other examples are independent, and each
//! runs in a temporary directory that looks like a checkout. Of the examples that start real nodes, regular
//! CI runs only the README's, and nightly CI runs the others.

mod demonstrations;
mod guides;
mod output;
mod page;

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

use self::output::{compare, is_compared};
pub(super) use self::page::Example;
use self::page::{all_examples, examples, root};
use super::machine::{PYTHON_PATH, has_fuse};
use super::outcome::BAD_LUCK;
use super::{Run, decide, is_installed};

/// A temporary directory with links to the parts of the checkout that examples read.
fn checkout() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    fs::create_dir(directory.path().join("histories")).unwrap();
    for path in ["docs", "harness", "systems", "histories/corpus"] {
        symlink(root().join(path), directory.path().join(path)).unwrap();
    }
    // `decide` expects the `latest` link directly in the working directory.
    symlink("histories/runs/latest", directory.path().join("latest")).unwrap();
    directory
}

fn run_example(example: &Example) -> Result<(), String> {
    let needs_python = ["own-system", ".py"].iter().any(|part| example.command.contains(part));
    if needs_python && !is_installed("python3") {
        return Ok(());
    }
    if example.command.starts_with("harness crash ") && !has_fuse() {
        return Ok(());
    }
    let Some(arguments) = example.command.strip_prefix("harness ").and_then(shlex::split) else {
        return Err(format!("{}: `{}` is not a harness command", example.page.display(), example.command));
    };

    let directory = checkout();
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(&arguments).current_dir(&directory).env("PATH", &*PYTHON_PATH);
    let is_single_run = arguments[0] == "run";
    if is_single_run && !example.command.contains("--time-limit") {
        // Shorten the run, because the default of 30 s would test nothing more.
        harness.args(["--time-limit", "12"]);
    }
    let run = if is_single_run { decide(&mut harness) } else { Run::from_command(&mut harness) };
    if run.is_skipped() {
        return Ok(());
    }
    compare(example, &run)
}

/// Runs the examples outside the guides that `is_chosen` selects, one after the other.
pub(super) fn assert_examples(is_chosen: impl Fn(&Example) -> bool) {
    let guides = root().join("docs/guides");
    let mut chosen = all_examples();
    chosen.retain(|example| !example.page.starts_with(&guides) && is_chosen(example));
    assert!(!chosen.is_empty(), "the manual has no such example");

    let mut differences: Vec<String> =
        chosen.iter().filter_map(|example| run_example(example).err()).collect();
    // Put `BAD_LUCK` differences last. Nightly CI retries a test whose message starts with that prefix, which
    // must not hide a real difference.
    differences.sort_by_key(|difference| difference.starts_with(BAD_LUCK));
    assert!(differences.is_empty(), "{}", differences.join("\n\n"));
}

#[test]
fn commands_without_real_nodes_print_what_it_says() {
    assert_examples(|example| !example.is_real_run() && !example.is_slow());
}

#[test]
#[ignore = "night: takes long"]
fn slow_searches_print_what_it_says() {
    assert_examples(Example::is_slow);
}

#[test]
fn run_in_the_readme_prints_what_it_says() {
    assert_examples(|example| example.is_real_run() && example.is_in_readme());
}

#[test]
#[ignore = "night: real run"]
fn runs_find_nothing_where_it_says_so() {
    assert_examples(|example| example.is_real_run() && example.exit_code() != 1 && !example.is_in_readme());
}

#[test]
fn every_harness_command_shows_real_output() {
    let shows_output = |example: &Example| {
        example.expected.iter().any(|line| is_compared(example, line) && !line.starts_with("verdict: "))
    };
    let mut examples = all_examples();
    examples.retain(|example| example.command.starts_with("harness ") && !shows_output(example));
    let commands: Vec<&str> = examples.iter().map(|example| example.command.as_str()).collect();
    assert_eq!(commands, [""; 0]);
}

#[test]
fn wrong_example_is_detected() {
    let try_example = |output: &str| {
        let command = "cargo harness check histories/corpus/bad/stale-read.jsonl";
        let page = format!("```console\n$ {command}\n{output}\n```");
        run_example(&examples(Path::new("page"), &page)[0])
    };
    assert_eq!(try_example("…\nverdict: invalid"), Ok(()));
    assert!(try_example("no such line\nverdict: invalid").is_err());
    assert!(try_example("…").is_err(), "the exit code is not 0");
}
