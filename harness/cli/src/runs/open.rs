//! `harness open`: shows a report, or an index of all runs, in a browser.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::Args;
use history::printable;
use report::exit::{CliError, Exit};
use report::past_runs::{self, PastRun};
use report::{RunDirectory, overwrite, render};

use super::{OutputDirectory, resolve};

pub(super) const INDEX: &str = "index.html";

/// Open the HTML report of a run, or an index of all runs, in a browser.
///
/// It uses $BROWSER, or xdg-open on a desktop. It always prints the path of the report.
#[derive(Args, Debug)]
#[command(
    after_help = "Exit code: 0 done, 254 wrong arguments or no such report, 255 the harness itself failed.
Example:   harness open latest"
)]
pub(crate) struct OpenArgs {
    /// A run directory, a name from `harness runs`, `latest` or `latest-search` [default: the index]
    #[arg(value_name = "RUN")]
    run: Option<PathBuf>,

    #[command(flatten)]
    directory: OutputDirectory,
}

/// Runs `harness open`.
pub(crate) fn open(args: &OpenArgs) -> Result<Exit, CliError> {
    let out = &args.directory.out;
    let page = if let Some(run) = &args.run {
        report(run.clone(), out)?
    } else {
        let runs = args.directory.scan()?;
        if runs.is_empty() {
            return Err(CliError::usage(format_args!(
                "there are no runs in {}; start one with `harness run`",
                out.display()
            )));
        }
        write_index(out, &runs)?
    };

    // Resolve the path, so that the browser can't mistake it for a flag, and so that it stays valid when the
    // `latest` symlink changes.
    let page = page.canonicalize().map_err(CliError::internal)?;
    render::text(&format!("{}\n", printable(&page.to_string_lossy())))?;
    if let Some(browser) = browser()
        && let Err(error) = launch(&browser, &page)
    {
        let _ = writeln!(io::stderr(), "note: `{}` could not open the report: {error}", printable(&browser));
    }
    Ok(Exit::Valid)
}

fn report(mut run: PathBuf, out: &Path) -> Result<PathBuf, CliError> {
    resolve(&mut run, Some(out));
    if run.is_file() && run.extension().is_some_and(|extension| extension == "html") {
        return Ok(run);
    }
    if !run.is_dir() {
        return Err(CliError::usage(format_args!(
            "{} is not a run directory; `harness runs` lists them",
            run.display()
        )));
    }
    past_runs::report_of(&run).ok_or_else(|| {
        CliError::usage(format_args!(
            "{} has no report, perhaps because it is still running or was interrupted",
            run.display()
        ))
    })
}

/// Writes `index.html`, which lists all runs, into the output directory. Returns its path.
pub(super) fn write_index(out: &Path, runs: &[PastRun]) -> Result<PathBuf, CliError> {
    let path = out.join(INDEX);
    if path.symlink_metadata().is_ok() && !is_own_index(&path) {
        return Err(CliError::usage(format_args!(
            "{} was not written by the harness; move it away",
            path.display()
        )));
    }
    RunDirectory::open(out)?.write(INDEX, past_runs::index(&out.to_string_lossy(), runs))?;
    Ok(path)
}

pub(super) fn is_own_index(path: &Path) -> bool {
    path.is_file() && !path.is_symlink() && overwrite::may_replace(path).unwrap_or(false)
}

/// Returns `$BROWSER`, or else `xdg-open` if there is a desktop. Without a desktop, `xdg-open` would start a
/// text browser, which can't show the report.
fn browser() -> Option<String> {
    let variable = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
    let has_desktop = variable("DISPLAY").or(variable("WAYLAND_DISPLAY")).is_some();
    variable("BROWSER").or_else(|| has_desktop.then(|| "xdg-open".to_owned()))
}

/// Opens the report with the first browser that works. As in `$BROWSER`, `browsers` is a colon-separated list
/// of commands, and `%s` is replaced by the path.
fn launch(browsers: &str, page: &Path) -> io::Result<()> {
    let mut result = Ok(());
    for browser in browsers.split(':') {
        result = launch_one(browser, page);
        if result.is_ok() {
            break;
        }
    }
    result
}

fn launch_one(browser: &str, page: &Path) -> io::Result<()> {
    let words = shlex::split(browser).unwrap_or_default();
    let (program, arguments) =
        words.split_first().ok_or_else(|| io::Error::other("this is not a command"))?;
    let mut command = Command::new(program);
    command.args(arguments.iter().map(|word| word.replace("%s", &page.to_string_lossy())));
    if !browser.contains("%s") {
        command.arg(page);
    }
    // Redirect the browser's output to stderr, so that scripts find only the report's path on stdout.
    let status = command.stdin(Stdio::null()).stdout(io::stderr()).status()?;
    if status.success() { Ok(()) } else { Err(io::Error::other(status.to_string())) }
}
