//! `harness completions`: a script with which a shell completes commands and flags.

use clap::Args;
use clap_complete::Shell;
use report::exit::{CliError, Exit};
use report::render;

/// Print a shell completion script.
#[derive(Args, Debug)]
#[command(after_help = "Exit code: 0 done, 254 wrong arguments.
Example:   mkdir -p ~/.local/share/bash-completion/completions
           harness completions bash > ~/.local/share/bash-completion/completions/harness")]
pub(crate) struct CompletionsArgs {
    /// Shell to generate completions for
    shell: Shell,
}

/// Prints the completion script for the requested shell.
pub(crate) fn completions(args: &CompletionsArgs, mut harness: clap::Command) -> Result<Exit, CliError> {
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut harness, "harness", &mut script);
    render::verbatim(&String::from_utf8_lossy(&script))?;
    Ok(Exit::Valid)
}
