//! The commands in the manual do what the manual says.
//!
//! Each fenced block of the kind `console` in the README and in `docs/` is tested: a line `$ cargo harness …`
//! is run with the program under test, in the root of the repository, and the lines below it must be found in
//! its output, in that order. `…` in a line stands for any text, and a line `…` for any number of lines. In
//! the README and the page about the simulator, which show real runs, every number matches any other. Where a
//! verdict is shown, the exit code must agree. Folders of runs go to a temporary folder, and runs without a time
//! limit are shortened; nothing else is changed.
//!
//! A real run that is *unknown* is repeated twice. The gate makes only the README's, and the night makes the others.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::machine::{PYTHON_PATH, has_fuse};
use super::{Run, decide, is_installed};

/// A command in the manual and its expected output.
pub(super) struct Example {
    page: PathBuf,
    command: String,
    expected: Vec<String>,
}

impl Example {
    fn is_real_run(&self) -> bool {
        self.command.starts_with("cargo harness run ")
    }

    /// Whether it searches for a bug or simulates 20 seeds. The simulator's own tests cover both in the gate.
    fn is_slow(&self) -> bool {
        !self.is_real_run() && [" --bug ", " --seeds 0..20"].iter().any(|flag| self.command.contains(flag))
    }

    fn is_in_readme(&self) -> bool {
        self.page == root().join("README.md")
    }

    pub(super) fn is_real_detection(&self) -> bool {
        self.is_real_run() && self.exit_code() == 1
    }

    fn exit_code(&self) -> i32 {
        // The last verdict that an example shows is that of the whole command.
        let code = |line: &String| match line.strip_prefix("verdict: ").or(line.split("  ").next())? {
            "valid" | "VALID" => Some(0),
            "invalid" | "INVALID" => Some(1),
            "unknown" | "UNKNOWN" => Some(2),
            _ => None,
        };
        self.expected.iter().rev().find_map(code).unwrap_or(0)
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

fn examples() -> Vec<Example> {
    let mut pages = vec![root().join("README.md")];
    pages.extend(docs::pages(&root()).unwrap());
    pages
        .into_iter()
        .flat_map(|page| {
            let text = fs::read_to_string(&page).unwrap();
            in_page(&page, &text)
        })
        .collect()
}

fn in_page(page: &Path, text: &str) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    for block in text.split("```console\n").skip(1) {
        let (block, _) = block.split_once("```").unwrap();
        for line in block.lines() {
            if let Some(command) = line.strip_prefix("$ ") {
                let command = command.to_owned();
                examples.push(Example { page: page.to_owned(), command, expected: Vec::new() });
            } else if let Some(example) = examples.last_mut() {
                example.expected.push(line.to_owned());
            }
        }
    }
    examples
}

/// Whether `line` matches `pattern`, in which `…` stands for any text.
fn fits(pattern: &str, line: &str) -> bool {
    let parts: Vec<&str> = pattern.split('…').collect();
    let Some(mut rest) = line.strip_prefix(parts[0]) else { return false };
    for (place, part) in parts.iter().enumerate().skip(1) {
        let last = place + 1 == parts.len();
        if last {
            return rest.ends_with(part);
        }
        let Some(at) = rest.find(part) else { return false };
        rest = &rest[at + part.len()..];
    }
    rest.is_empty()
}

/// Replaces every number by 0, and several spaces by one.
fn without_figures(line: &str) -> String {
    let mut out = String::new();
    let mut letters = line.chars().peekable();
    while let Some(letter) = letters.next() {
        out.push(if letter.is_ascii_digit() { '0' } else { letter });
        if letter.is_ascii_digit() {
            while letters.next_if(|next| next.is_ascii_digit() || *next == '.').is_some() {}
        }
        if letter == ' ' {
            while letters.next_if_eq(&' ').is_some() {}
        }
    }
    out
}

/// The first expected line that is not found in order.
fn missing<'a>(expected: &'a [String], output: &str) -> Option<&'a String> {
    let mut lines = output.lines();
    expected.iter().filter(|pattern| *pattern != "…").find(|pattern| !lines.any(|line| fits(pattern, line)))
}

/// Splits at spaces, except within single quotes.
fn words(command: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for (place, part) in command.split('\'').enumerate() {
        let is_quoted = place % 2 == 1;
        if is_quoted {
            words.push(part);
        } else {
            words.extend(part.split_whitespace());
        }
    }
    words
}

fn run_example(example: &Example) -> Result<(), String> {
    let needs_python = ["own-system", ".py"].iter().any(|part| example.command.contains(part));
    if needs_python && !is_installed("python3") {
        return Ok(());
    }
    if example.command.starts_with("cargo harness crash ") && !has_fuse() {
        return Ok(());
    }
    let Some(arguments) = example.command.strip_prefix("cargo harness ") else {
        return Err(format!("`{}` is not a command of ours", example.command));
    };
    let mut arguments = words(arguments);
    let folder = tempfile::tempdir().unwrap();
    let out = folder.path().to_str().unwrap();
    // The replay of a simulated run leaves no folder.
    if matches!(arguments[0], "run" | "sim") && !arguments.contains(&"--replay") {
        arguments.extend(["--out", out]);
    }
    // Its last words belong to the program under test.
    if arguments[0] == "crash" {
        arguments.splice(1..1, ["--out", out]);
    }
    if arguments[0] == "run" && !arguments.contains(&"--time-limit") {
        arguments.extend(["--time-limit", "12"]);
    }
    let mut harness = Command::new(env!("CARGO_BIN_EXE_harness"));
    harness.args(&arguments).env("PATH", &*PYTHON_PATH);
    let run = if example.is_real_run() {
        // Real runs need only the manual's examples, and repeat in a folder of their own.
        symlink(root().join("docs"), folder.path().join("docs")).unwrap();
        decide(harness.current_dir(&folder))
    } else {
        Run::of(harness.current_dir(root()))
    };
    if run.is_skipped() {
        return Ok(());
    }

    // A terminal shows the progress before the result.
    let mut found = format!("{}{}", run.stderr, run.stdout);
    let mut expected = example.expected.clone();
    if ["README.md", "simulator.md"].iter().any(|page| example.page.ends_with(page)) {
        expected = expected.iter().map(|line| without_figures(line)).collect();
        found = without_figures(&found);
    }
    let code = example.exit_code();
    if code != 1 && run.code == Some(1) {
        return Err(format!("false alarm: $ {}\n{run}", example.command));
    }
    if let Some(line) = missing(&expected, &found) {
        return Err(format!(
            "{}: `{line}` is missing in\n$ {}\n{run}",
            example.page.display(),
            example.command
        ));
    }
    if run.code != Some(code) {
        return Err(format!("expected exit code {code}\n$ {}\n{run}", example.command));
    }
    Ok(())
}

/// Runs the examples that `is_chosen` selects, one after the other.
pub(super) fn assert_examples(is_chosen: impl Fn(&Example) -> bool) {
    let chosen: Vec<Example> = examples().into_iter().filter(is_chosen).collect();
    assert!(!chosen.is_empty(), "the manual has such examples");
    let wrong: Vec<String> = chosen.iter().filter_map(|example| run_example(example).err()).collect();
    assert!(wrong.is_empty(), "{}", wrong.join("\n\n"));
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

/// The commands that a page shows, in blocks and in the text.
fn commands_in(page: &str) -> BTreeSet<String> {
    let text = fs::read_to_string(root().join(page)).unwrap();
    // A fence has three backticks, so every second part is code, in a block or not.
    let code_lines = text.split('`').skip(1).step_by(2).flat_map(str::lines);
    let mut commands = BTreeSet::new();
    for line in code_lines {
        let command = line.trim_start_matches("$ ").trim_start_matches("cargo ");
        let command = command.split(" #").next().unwrap().trim_end();
        let has_arguments = command.split(' ').count() > 2;
        if has_arguments && (command.starts_with("harness ") || command.starts_with("pg_virtualenv ")) {
            commands.insert(command.to_owned());
        }
    }
    commands
}

/// Most demonstrations need luck or other databases, so `.ci/nightly` runs them from a list.
#[test]
fn night_has_every_demonstration() {
    let mut shown = commands_in("README.md");
    shown.extend(commands_in("docs/findings.md"));

    let list = fs::read_to_string(root().join(".ci/demonstrations.txt")).unwrap();
    let rows = list.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let command_of = |row: &str| row.split_whitespace().skip(2).collect::<Vec<_>>().join(" ");
    let listed: BTreeSet<String> = rows.map(command_of).collect();
    assert_eq!(shown, listed);
}

#[test]
fn wrong_example_is_detected() {
    let page = "```console\n$ cargo harness list workloads\n…\n  register  …\n```";
    let examples = in_page(Path::new("page"), page);
    assert_eq!(run_example(&examples[0]), Ok(()));
    for wrong in ["  no-such-workload  …", "verdict: invalid"] {
        let page = format!("```console\n$ cargo harness list workloads\n{wrong}\n```");
        assert!(run_example(&in_page(Path::new("page"), &page)[0]).is_err(), "{wrong}");
    }
    assert!(fits("a … c", "a b c") && !fits("a … c", "a b d") && !fits("a", "a b"));
}
