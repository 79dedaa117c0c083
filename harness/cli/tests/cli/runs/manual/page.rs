//! Extracts the examples from the pages of the manual.

use std::fs;
use std::path::{Path, PathBuf};

/// A command in a `console` block, and the output that the page shows for it.
pub(crate) struct Example {
    pub(super) page: PathBuf,
    /// The command, with `harness` in place of `cargo harness`.
    pub(super) command: String,
    pub(super) expected: Vec<String>,
}

/// Something that a page tells its reader to do.
pub(super) enum Step {
    Run(Example),
    /// A fenced block below the line `<!-- file: PATH -->`.
    WriteFile {
        path: String,
        content: String,
    },
    /// A fenced block below the line `<!-- append: PATH -->`.
    AppendToFile {
        path: String,
        content: String,
    },
}

impl Example {
    /// True if the command starts real nodes, so that no two runs of it are alike.
    pub(super) fn is_real_run(&self) -> bool {
        let commands = ["harness run ", "harness search ", "harness reduce ", "harness recheck "];
        commands.iter().any(|command| self.command.starts_with(command))
    }

    /// True if this is a slow example without real nodes: it searches for a planted bug, or simulates 20
    /// seeds. Such examples only run in nightly CI.
    pub(super) fn is_slow(&self) -> bool {
        !self.is_real_run() && [" --bug ", " --seeds 0..20"].iter().any(|flag| self.command.contains(flag))
    }

    pub(super) fn is_in_readme(&self) -> bool {
        self.page == root().join("README.md")
    }

    pub(crate) fn is_real_detection(&self) -> bool {
        self.is_real_run() && self.exit_code() == 1
    }

    /// Returns the expected exit code, based on the last verdict in the example's output. It is 0 if there is
    /// no verdict.
    pub(super) fn exit_code(&self) -> i32 {
        let code = |line: &String| match line.strip_prefix("verdict: ").or(line.split("  ").next())? {
            "valid" | "VALID" | "FIXED" => Some(0),
            "invalid" | "INVALID" | "STILL FAILS" | "OTHER BUG" => Some(1),
            "unknown" | "UNKNOWN" => Some(2),
            _ => None,
        };
        self.expected.iter().rev().find_map(code).unwrap_or(0)
    }
}

pub(super) fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

/// The examples of the README and of all pages of the manual.
pub(super) fn all_examples() -> Vec<Example> {
    let mut pages = vec![root().join("README.md")];
    pages.extend(docs::pages(&root()).unwrap());
    pages.iter().flat_map(|page| examples(page, &fs::read_to_string(page).unwrap())).collect()
}

pub(super) fn examples(page: &Path, text: &str) -> Vec<Example> {
    let example = |step| match step {
        Step::Run(example) => Some(example),
        Step::WriteFile { .. } | Step::AppendToFile { .. } => None,
    };
    steps(page, text).into_iter().filter_map(example).collect()
}

/// The steps of a page, in order.
pub(super) fn steps(page: &Path, text: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    let mut lines = text.lines();
    let mut previous = "";
    while let Some(line) = lines.next() {
        assert!(
            !line.starts_with(' ') || line.trim() != "```console",
            "{}: indented example",
            page.display()
        );
        if let Some(language) = line.trim_end().strip_prefix("```") {
            let block: Vec<&str> = lines.by_ref().take_while(|line| *line != "```").collect();
            let content = block.join("\n") + "\n";
            if let Some(path) = directive(previous, "file") {
                steps.push(Step::WriteFile { path, content });
            } else if let Some(path) = directive(previous, "append") {
                steps.push(Step::AppendToFile { path, content });
            } else if language == "console" {
                steps.extend(in_block(page, &block).into_iter().map(Step::Run));
            }
        }
        previous = line;
    }
    steps
}

/// The value in a line such as `<!-- file: system.toml -->`.
fn directive(line: &str, name: &str) -> Option<String> {
    let value = line.strip_prefix(&format!("<!-- {name}: "))?.strip_suffix(" -->")?;
    Some(value.to_owned())
}

fn in_block(page: &Path, block: &[&str]) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    for line in block {
        if let Some(command) = line.strip_prefix("$ ") {
            let command = command.replacen("cargo harness ", "harness ", 1);
            examples.push(Example { page: page.to_owned(), command, expected: Vec::new() });
        } else {
            let example = examples.last_mut().expect("a console block starts with a command");
            example.expected.push((*line).to_owned());
        }
    }
    examples
}
