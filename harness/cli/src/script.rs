//! `harness script`: runs a golden script against the Raft core.

use std::path::PathBuf;

use clap::Args;
use raft::script::play;
use report::exit::{CliError, Exit};
use report::{RunVerdict, TerminalSummary, render};

/// Run a test script against the Raft core, and print the output of each command.
///
/// A script drives a cluster step by step, without clocks, disks or clients. The expected output recorded in
/// the file is ignored, and the actual output is printed in its place. For a failing run, `harness sim`
/// writes script.txt if the failure can be expressed as a script.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 no violation, 1 a property was violated or a node halted, 254 wrong arguments,
           255 the harness itself failed.
Example:   harness script systems/raft/tests/scripts/commit_figure_8.txt"
)]
pub(crate) struct ScriptArgs {
    /// Script to run
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Omit the commands and the messages between nodes
    #[arg(long)]
    brief: bool,
}

/// Runs `harness script`.
pub(crate) fn script(args: &ScriptArgs) -> Result<Exit, CliError> {
    let name = args.file.display();
    let text =
        history::read_text(&args.file).map_err(|error| CliError::usage(format_args!("{name}: {error}")))?;
    let played = play(&text).map_err(|error| CliError::usage(format_args!("{name}: {error}")))?;
    let verdict = match (&played.violation, &played.halted) {
        (None, None) => RunVerdict::Valid,
        _ => RunVerdict::Invalid,
    };
    let text = if args.brief { brief(&played.text) } else { played.text };
    render::text(&format!("{text}\n"))?;

    // The summary needs only a headline, because the script's output already shows the details at the failing
    // step.
    let headline = match (&played.violation, &played.halted) {
        (Some(violation), _) => format!("violation of the invariant \"{}\"", violation.property()),
        (None, Some(_)) => "a node halted".to_owned(),
        (None, None) => "no invariant was violated".to_owned(),
    };
    let mut summary = TerminalSummary::new(verdict);
    summary.section(verdict, headline);
    summary.print(false)?;
    Ok(verdict.into())
}

/// Shortens a script's output for `--brief`. Keeps comments and state changes, and drops commands and
/// messages between nodes.
fn brief(played: &str) -> String {
    let mut paragraphs = Vec::new();
    for paragraph in played.split("\n\n") {
        let (commands, output) = paragraph.split_once("---\n").unwrap_or((paragraph, ""));
        let comments = commands.lines().filter(|line| line.starts_with('#'));
        let effects = output.lines().filter(|line| *line != "ok" && !line.contains(" → "));
        let kept: Vec<&str> = comments.chain(effects).collect();
        if !kept.is_empty() {
            paragraphs.push(kept.join("\n") + "\n");
        }
    }
    paragraphs.join("\n")
}
